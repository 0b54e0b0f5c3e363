//! Builds and runs the simulation of the cluster. See docs/development/simulation.md.

use std::process::Command;

use anyhow::Context as _;

/// The command that builds and starts the simulator; its options can be appended.
pub fn command() -> anyhow::Result<Command> {
    crate::cargo::command(&["run", "--profile", "simulation", "--package", "andiron-simulator", "--"])
}

/// Runs the simulator and exits with its status.
pub fn run(options: &[String]) -> anyhow::Result<()> {
    let status = command()?.args(options).status().context("starting cargo")?;
    std::process::exit(status.code().unwrap_or(1))
}
