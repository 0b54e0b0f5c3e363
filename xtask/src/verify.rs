//! The checks before a merge, and the command that fixes what a tool can fix.

use std::collections::BTreeSet;

use crate::cargo::{self, TESTED};
use crate::phases::Phases;
use crate::process::{self, side_by_side};
use crate::programs;

/// All crates, with the default features but for `spark`. The other projects' crates keep the features that they have in `TESTED`.
const WITHOUT_SPARK: [&str; 6] = [
    "--workspace",
    "--exclude",
    "xtask",
    "--no-default-features",
    "--features",
    "andiron/tested,andiron/share-test-build,andiron-simulator/cluster",
];

#[derive(clap::Args, Default)]
pub struct Verify {
    /// Leave the engine out: the broker half alone, without DataFusion
    #[arg(long)]
    broker: bool,
    /// Run all Rust tests, without rotation
    #[arg(long)]
    full: bool,
}

/// Format, tidy, Python's lints and types, clippy, tests.
pub fn verify(options: &Verify, phases: &Phases) -> anyhow::Result<()> {
    let format = || process::run(&mut cargo::command(&["fmt", "--all", "--check"])?);
    phases.run("format and tidy", || side_by_side(&[&format, &crate::tidy::run]))?;
    let tests = || {
        let tests = phases.run("compile the tests", || compile_tests(options.broker))?;
        let run_tests = || phases.run("Rust tests", || programs::run_tests(&tests, options.full, phases));
        side_by_side(&[&run_tests, &|| other_builds(options.broker, phases)])
    };
    side_by_side(&[&tests, &|| phases.run("ruff and mypy", crate::python::lint)])?;
    println!("verify: all passed");
    Ok(())
}

fn compile_tests(broker: bool) -> anyhow::Result<Vec<programs::Program>> {
    println!("== clippy and the tests");
    // `--lib` adds the libraries without unit tests, which clippy would otherwise not see.
    let mut build = cargo::development(&["test", "--no-run", "--lib", "--tests"])?;
    match broker {
        true => build.args(WITHOUT_SPARK).args(spark_half()?.iter().flat_map(|name| ["--exclude", name])),
        false => build.args(TESTED),
    };
    programs::build(build, &mut |_| ())
}

/// What is small enough to be compiled while the tests run.
fn other_builds(broker: bool, phases: &Phases) -> anyhow::Result<()> {
    let run = |name: &str, arguments: &[&str]| {
        println!("== {name}: cargo {}", arguments.join(" "));
        phases.run(name, || process::run(&mut cargo::development(arguments)?))
    };
    run("xtask", &["test", "--quiet", "-p", "xtask"])?;
    if broker {
        return Ok(());
    }
    run("examples and fuzz targets", &[&["build", "--examples", "--bins", "--tests"], &TESTED[..]].concat())?;
    // `cargo check` would check all dependencies, and `cargo build` would replace the binary under test.
    run("compile without Spark", &[&["test", "--no-run", "--bin", "andiron"], &WITHOUT_SPARK[..]].concat())
}

/// Our crates that need DataFusion even without the feature `spark`.
fn spark_half() -> anyhow::Result<BTreeSet<String>> {
    let mut tree = cargo::command(&["tree", "--invert", "datafusion-common", "--prefix", "none"])?;
    let tree = process::output(tree.args(WITHOUT_SPARK))?;
    let names = tree.lines().filter_map(|line| line.split(' ').next());
    Ok(names.filter(|name| name.starts_with("andiron-")).map(str::to_owned).collect())
}

/// What verify asks for, done where a tool can do it.
pub fn fix() -> anyhow::Result<()> {
    let clippy = ["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"];
    process::run(&mut cargo::command(&clippy)?)?;
    process::run(&mut cargo::command(&["fmt", "--all"])?)
}
