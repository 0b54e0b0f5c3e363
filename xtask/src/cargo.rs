//! The commands of cargo, and the builds that several tasks share.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use crate::programs;

/// The selection that the tests are built with. It shares everything with [`ANDIRON`]. Cargo unites the features of what is selected,
/// and the features of xtask's dependencies would compile DataFusion once more.
pub const TESTED: [&str; 5] = ["--workspace", "--exclude", "xtask", "--features", "andiron/tested"];

/// The selection of the binary alone, as the demo and the tests use it.
pub const ANDIRON: [&str; 4] = ["-p", "andiron", "--features", "tested"];

/// Cargo with these arguments, in the workspace's root.
pub fn command(arguments: &[&str]) -> anyhow::Result<Command> {
    like_cargo(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()), arguments)
}

/// The same for a program that calls cargo.
pub fn like_cargo(program: impl AsRef<OsStr>, arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = Command::new(program);
    // What cargo said of xtask is not true of what is built now: the build script of ring looks at it, and would run again,
    // with all that stands on it, DataFusion included, each time cargo is called by hand in between.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|own| name.to_string_lossy().starts_with(own)) {
            command.env_remove(name);
        }
    }
    command.args(arguments).current_dir(crate::tidy::root()?);
    Ok(command)
}

/// Cargo for the build that the demo and the tests share. Warnings are errors, and clippy is the compiler of the tests.
///
/// `cargo clippy` would check all dependencies and all our crates in a pass of their own.
pub fn development(arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = command(arguments)?;
    command.env("RUSTC_WORKSPACE_WRAPPER", crate::tidy::root()?.join("xtask/rustc-wrapper.sh"));
    // Incremental compilation makes a first build slower, and pays only while the sources are being edited.
    if std::env::var_os("CARGO_INCREMENTAL").is_none() {
        command.env("CARGO_INCREMENTAL", "0");
    }
    Ok(command)
}

/// Builds the `andiron` binary and returns where it is.
pub fn andiron(release: bool) -> anyhow::Result<PathBuf> {
    built("the andiron binary", build_of_andiron(release)?, "andiron")
}

/// The command that builds the binary alone: optimised, or as the demo and the tests use it.
pub fn build_of_andiron(release: bool) -> anyhow::Result<Command> {
    match release {
        true => command(&["build", "--release", "-p", "andiron"]),
        false => development(&[&["build"], &ANDIRON[..]].concat()),
    }
}

/// Builds the integration tests of our client and returns the program that runs them.
pub fn client_tests() -> anyhow::Result<PathBuf> {
    let build =
        ["test", "--no-run", "-p", "andiron", "-p", "andiron-client", "--features", "andiron/tested", "--test", "it"];
    built("the tests of our client", development(&build)?, "it")
}

/// Builds the program that measures latencies and returns where it is.
pub fn latency() -> anyhow::Result<PathBuf> {
    // With `andiron` the dependencies have the features with which they are built already.
    let build = command(&["build", "--release", "-p", "andiron", "-p", "andiron-client", "--example", "latency"])?;
    built("the program that measures latencies", build, "latency")
}

/// Builds, and returns where the program `target` is.
pub fn built(what: &str, build: Command, target: &str) -> anyhow::Result<PathBuf> {
    println!("== {what}");
    programs::path_of(target, programs::build(build, &mut |_| ())?)
}
