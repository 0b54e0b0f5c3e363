//! Checks the other platforms of a release from Debian on x86-64: docs/development/releases.md.

use std::process::Command;

use crate::{dist, python};

const MACOS: &str = "aarch64-apple-darwin";
const LINUX: &str = "aarch64-unknown-linux-gnu";

pub fn run() -> anyhow::Result<()> {
    crate::process::run(
        Command::new("rustup").args(["target", "add", MACOS, LINUX]).current_dir(crate::tidy::root()?),
    )?;
    let interpreter = python::environment("dist")?;
    for target in [MACOS, LINUX] {
        let mut check = dist::zig(&interpreter, "check")?;
        crate::process::run(check.args(["--locked", "--workspace", "--all-targets", "--target", target]))?;
    }

    let mut build = dist::zig(&interpreter, "zigbuild")?;
    build.args(["--locked", "--package", "andiron", "--no-default-features", "--target", &dist::with_old_glibc(LINUX)]);
    python::compat_script("emulated", &crate::cargo::built("the broker for arm64", build, "andiron")?, &[])
}
