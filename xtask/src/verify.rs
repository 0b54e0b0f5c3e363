//! The gate and the command that mends what it finds.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, bail};

/// The crates that stand without DataFusion; they build and are tested in a minute or two.
pub const BROKER_HALF: [&str; 13] = [
    "andiron-protocol",
    "andiron-storage",
    "andiron-replication",
    "andiron-metadata",
    "andiron-coordinator",
    "andiron-schemas",
    "andiron-registry",
    "andiron-broker",
    "andiron-security",
    "andiron-client",
    "andiron-streaming",
    "andiron-simulator",
    "andiron-fuzz",
];

/// The selection that the tests and the binary under test are built with. It is one and the same, because cargo unites the
/// features of what is selected, and another selection would compile DataFusion once more; xtask is left out for that reason.
/// The `bench` profile shares its dependencies with `release`.
pub const TESTED: [&str; 9] =
    ["--profile", "bench", "--workspace", "--exclude", "xtask", "--lib", "--bins", "--tests", "--examples"];

/// Format, tidy, Python's lints and types, clippy, tests. With `broker`, the engine is left out.
///
/// Clippy is the compiler of the tests: one pass lints and builds our crates, and the dependencies, which `cargo clippy` would
/// check in a pass of their own, are compiled once.
pub fn verify(broker: bool) -> anyhow::Result<()> {
    cargo("format", &["fmt", "--all", "--check"])?;
    println!("== tidy");
    crate::tidy::run()?;
    crate::python::lint()?;
    let half: Vec<&str> = BROKER_HALF.iter().flat_map(|name| ["-p", name]).collect();
    let without_spark = ["-p", "andiron-server", "-p", "andiron", "--no-default-features"];
    cargo("clippy and tests of xtask", &["test", "-p", "xtask"])?;
    if broker {
        cargo("clippy and tests, broker half", &[&["test", "--profile", "bench"], &half[..]].concat())?;
        cargo(
            "clippy and tests, server and cli without Spark",
            &[&["test", "--profile", "bench"], &without_spark[..]].concat(),
        )?;
    } else {
        cargo("clippy and tests", &[&["test", "--no-fail-fast"], &TESTED[..]].concat())?;
        cargo("the binary without Spark", &[&["check"], &without_spark[..]].concat())?;
    }
    println!("verify: all passed");
    Ok(())
}

/// What verify asks for, done where a tool can do it.
pub fn fix() -> anyhow::Result<()> {
    run("clippy", command(&["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"])?)?;
    cargo("format", &["fmt", "--all"])
}

/// Runs cargo with these arguments and clippy as the compiler of the workspace's crates; `what` names it in the output.
pub fn cargo(what: &str, arguments: &[&str]) -> anyhow::Result<()> {
    println!("== {what}: cargo {}", arguments.join(" "));
    run(what, linting(arguments)?)
}

fn run(what: &str, mut command: Command) -> anyhow::Result<()> {
    let status = command.status().context("starting cargo")?;
    if !status.success() {
        bail!("{what} failed: {}", describe(&command));
    }
    Ok(())
}

fn describe(command: &Command) -> String {
    let words = command.get_args().map(|word| word.to_string_lossy().into_owned());
    std::iter::once("cargo".to_owned()).chain(words).collect::<Vec<_>>().join(" ")
}

/// Cargo with clippy as the compiler of the workspace's crates, warnings refused: what `cargo clippy -- -D warnings` sets.
pub fn linting(arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = command(arguments)?;
    let driver = Path::new(&cargo_program()).with_file_name("clippy-driver");
    command.env("RUSTC_WORKSPACE_WRAPPER", driver).env("CLIPPY_ARGS", "-Dwarnings__CLIPPY_HACKERY__");
    Ok(command)
}

fn cargo_program() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Cargo with these arguments, in the workspace's root.
pub fn command(arguments: &[&str]) -> anyhow::Result<Command> {
    let mut command = Command::new(cargo_program());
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
