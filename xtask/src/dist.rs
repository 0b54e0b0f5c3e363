//! Builds the files of a release for this machine's platform. The scripts of xtask/dist pack and check them.

mod notices;

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::Args;

use crate::{python, tidy};

/// The oldest supported glibc, that of RHEL 8.
const GLIBC: &str = "2.28";
/// The first release for arm64.
const MACOS: &str = "11.0";
/// Cargo's options for the binary of a release.
const SELECTION: [&str; 6] = ["--locked", "--package", "andiron", "--no-default-features", "--features", "spark"];

#[derive(Args)]
pub struct Dist {
    /// Pack this binary, and compile none. On Linux the wheel's name then has the glibc that it needs
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// A new or empty folder for the files
    #[arg(long, value_name = "FOLDER", default_value = "dist")]
    out: PathBuf,
}

pub fn run(dist: &Dist) -> anyhow::Result<()> {
    let root = tidy::root()?;
    let changes =
        crate::process::output(Command::new("git").args(["status", "--porcelain", "-uno"]).current_dir(&root))?;
    ensure!(changes.is_empty(), "a release is made of one commit, but these changes are not committed:\n{changes}");
    fs::create_dir_all(&dist.out).with_context(|| format!("creating {}", dist.out.display()))?;
    ensure!(fs::read_dir(&dist.out)?.next().is_none(), "{} is not empty", dist.out.display());

    let interpreter = python::environment("dist")?;
    let binary = match &dist.binary {
        Some(given) => given.canonicalize().with_context(|| format!("finding {}", given.display()))?,
        None => build(&interpreter)?,
    };
    let notices = dist.out.join("LICENSES-THIRD-PARTY");
    fs::write(&notices, notices::collect(&root)?)?;

    let mut pack = python::command_of(&interpreter)?;
    pack.arg(root.join("xtask/dist/pack.py")).args([&binary, &notices, &dist.out]).arg(target());
    if cfg!(target_os = "macos") {
        pack.arg(format!("--macos={MACOS}"));
    } else if dist.binary.is_none() {
        pack.arg(format!("--glibc={GLIBC}"));
    }
    let packed = crate::process::run(&mut pack);
    fs::remove_file(notices)?;
    packed
}

fn target() -> String {
    let system = if cfg!(target_os = "macos") { "apple-darwin" } else { "unknown-linux-gnu" };
    format!("{ARCH}-{system}")
}

/// On Linux, Zig links against an older glibc than the machine has.
fn build(interpreter: &Path) -> anyhow::Result<PathBuf> {
    let mut cargo;
    if cfg!(target_os = "macos") {
        cargo = crate::cargo::command(&["build"])?;
        cargo.env("MACOSX_DEPLOYMENT_TARGET", MACOS);
    } else {
        cargo = zig(interpreter, "zigbuild")?;
        cargo.args(["--target", &with_old_glibc(&target())]);
    }
    cargo.args(["--profile", "dist"]).args(SELECTION);
    crate::cargo::built("the binary of the release", cargo, "andiron")
}

/// A target as [`zig`] takes it.
pub fn with_old_glibc(target: &str) -> String {
    format!("{target}.{GLIBC}")
}

/// A command of cargo, with Zig from the environment of `interpreter` as the C compiler and linker.
pub fn zig(interpreter: &Path, command: &str) -> anyhow::Result<Command> {
    let programs = interpreter.parent().context("the interpreter has no folder")?;
    let mut cargo = crate::cargo::like_cargo(programs.join("cargo-zigbuild"), &[command])?;
    cargo.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?));
    Ok(cargo)
}
