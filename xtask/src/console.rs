//! The console's page. Its bundle is committed, so that building the binary needs no Node.

use std::process::Command;

use crate::process::{is_installed, run};

/// Formats, lints and type-checks `web/`, and writes the bundle.
pub fn build() -> anyhow::Result<()> {
    npm_script("build")
}

/// Checks the sources, and that the bundle is built from them. Returns what it has skipped: only CI fails for lack of Node.
pub fn check() -> anyhow::Result<Option<String>> {
    let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
    if !is_ci && !is_installed("npm") {
        return Ok(Some("the checks of the console's page: no npm".to_owned()));
    }
    npm_script("check").map(|()| None)
}

fn npm_script(name: &str) -> anyhow::Result<()> {
    println!("== the console's page: npm run {name}");
    let folder = crate::tidy::root()?.join("web");
    run(Command::new("npm").args(["ci", "--prefer-offline", "--include=dev"]).current_dir(&folder))?;
    run(Command::new("npm").args(["run", name]).current_dir(&folder))
}
