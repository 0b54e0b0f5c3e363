//! Builds programs with cargo, and runs those that hold the Rust tests.

use std::cmp::Reverse;
use std::io::BufReader;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, ensure};
use cargo_metadata::{Artifact, Message};

use crate::phases::Phases;
use crate::process::{self, side_by_side};
use crate::rotation;

/// A program that cargo has built.
pub struct Program {
    /// The folder of its package.
    folder: PathBuf,
    target: String,
    /// Whether it runs tests, as opposed to the target's own `main`.
    is_test: bool,
    path: PathBuf,
}

/// Runs a cargo command that builds, and returns the programs. `on_compiled` gets each target as soon as it is ready.
pub fn build(mut cargo: Command, on_compiled: &mut dyn FnMut(&Artifact)) -> anyhow::Result<Vec<Program>> {
    // People read cargo's progress on stderr, this program where things are on stdout.
    let mut child = process::start(cargo.arg("--message-format=json-render-diagnostics").stdout(Stdio::piped()))?;
    let messages = BufReader::new(child.stdout.take().context("cargo has no standard output")?);

    let mut programs = Vec::new();
    for message in Message::parse_stream(messages) {
        let Message::CompilerArtifact(artifact) = message? else { continue };
        on_compiled(&artifact);
        if let (Some(path), Some(folder)) = (artifact.executable, artifact.manifest_path.parent()) {
            programs.push(Program {
                folder: folder.into(),
                target: artifact.target.name,
                is_test: artifact.profile.test,
                path: path.into(),
            });
        }
    }
    ensure!(process::wait(child)?.success(), "the build failed");
    Ok(programs)
}

/// Where the program `target` is.
pub fn path_of(target: &str, programs: Vec<Program>) -> anyhow::Result<PathBuf> {
    let program = programs.into_iter().find(|program| program.target == target);
    Ok(program.with_context(|| format!("cargo built no {target}"))?.path)
}

/// Runs the test programs, the longest first. Two run at a time, since many have one long test, or tests that wait.
///
/// With `full`, the programs that rotate run all their tests.
pub fn run_tests(programs: &[Program], full: bool, phases: &Phases) -> anyhow::Result<()> {
    let root = crate::tidy::root()?;
    let mut queue = Vec::new();
    for program in programs.iter().filter(|program| program.is_test) {
        let folder = program.folder.strip_prefix(&root).unwrap_or(&program.folder);
        queue.push((format!("{} {}", folder.display(), program.target), program));
    }
    queue.sort_by_key(|(name, _)| Reverse(phases.budget(name)));

    let queue = Mutex::new(queue.into_iter());
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || {
        let mut failed = Vec::new();
        while let Some((name, program)) = next() {
            if !passes(&name, program, full, phases)? {
                failed.push(name);
            }
        }
        ensure!(failed.is_empty(), "tests failed: {}", failed.join(", "));
        Ok(())
    };
    side_by_side(&[&work, &work])
}

/// Prints the program's time and last line, or all of its output if it fails.
fn passes(name: &str, program: &Program, full: bool, phases: &Phases) -> anyhow::Result<bool> {
    let mut command = Command::new(&program.path);
    command.current_dir(&program.folder).env("CARGO_MANIFEST_DIR", &program.folder);
    let rotation = rotation::number()?;
    if std::env::var_os("SIMULATION_SEED").is_none() {
        command.env("SIMULATION_SEED", rotation.to_string());
    }
    if phases.rotates(name) && !full {
        let listed = process::output(Command::new(&program.path).arg("--list"))?;
        let tests: Vec<&str> = listed.lines().filter_map(|line| line.strip_suffix(": test")).collect();
        command.arg("--exact").args(rotation::in_turn(&tests, rotation));
    }
    let (done, times) = phases.measure(name, || process::capture(command));
    let (status, printed) = done?;

    if !status.success() {
        println!("{times}: FAILED, {status}\n{printed}");
    } else if !printed.contains("running 0 tests") {
        println!("{times}: {}", printed.trim_end().lines().last().unwrap_or_default());
    }
    Ok(status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_test_programs_run_and_those_that_fail_are_named() {
        let folder = crate::tidy::root().unwrap().join("xtask");
        let program = |target: &str, is_test, path: &str| Program {
            folder: folder.clone(),
            target: target.to_owned(),
            is_test,
            path: path.into(),
        };
        let programs = [
            program("a", true, "false"),
            program("b", true, "true"),
            program("c", false, "false"),
            program("d", true, "false"),
        ];
        let error = crate::phases::report("tests", false, |phases| run_tests(&programs, false, phases))
            .unwrap_err()
            .to_string();
        let named = ["a", "b", "c", "d"].map(|target| error.contains(&format!("xtask {target}")));
        assert_eq!(named, [true, false, false, true], "{error}");
    }
}
