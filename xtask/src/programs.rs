//! Builds programs with cargo, and runs those that hold the Rust tests.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, bail, ensure};
use cargo_metadata::Message;

use crate::phases::{Phases, side_by_side};

/// A program that cargo has built.
pub struct Program {
    /// The folder of its package.
    folder: PathBuf,
    pub target: String,
    /// Whether it runs tests, as opposed to the target's own `main`.
    is_test: bool,
    pub path: PathBuf,
}

/// Runs a cargo command that builds `what`, and returns the programs.
pub fn build(what: &str, mut cargo: Command) -> anyhow::Result<Vec<Program>> {
    println!("== {what}");
    // People read cargo's progress on stderr, this program where things are on stdout.
    let build = cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit()).output()?;
    if !build.status.success() {
        bail!("building {what} failed");
    }

    let mut programs = Vec::new();
    for message in Message::parse_stream(&build.stdout[..]) {
        if let Message::CompilerArtifact(artifact) = message?
            && let (Some(path), Some(folder)) = (artifact.executable, artifact.manifest_path.parent())
        {
            let (target, is_test) = (artifact.target.name, artifact.profile.test);
            programs.push(Program { folder: folder.into(), target, is_test, path: path.into() });
        }
    }
    Ok(programs)
}

/// Runs the test programs, the longest first. Two run at a time, since many have one long test, or tests that wait.
pub fn run_tests(programs: &[Program], phases: &Phases) -> anyhow::Result<()> {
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
            if !passes(&name, program, phases)? {
                failed.push(name);
            }
        }
        ensure!(failed.is_empty(), "tests failed: {}", failed.join(", "));
        Ok(())
    };
    side_by_side(&[&work, &work])
}

/// Prints the program's time and last line, or all of its output if it fails.
fn passes(name: &str, program: &Program, phases: &Phases) -> anyhow::Result<bool> {
    let start = std::time::Instant::now();
    let done =
        Command::new(&program.path).current_dir(&program.folder).env("CARGO_MANIFEST_DIR", &program.folder).output();
    let done = done.with_context(|| format!("starting {}", program.path.display()))?;
    let time = phases.check(name, start.elapsed().as_secs_f64());

    let (stdout, stderr) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    if done.status.success() {
        println!("{time}: {}", stdout.trim_end().lines().last().unwrap_or_default());
    } else {
        println!("{time}: FAILED, {}\n{stdout}{stderr}", done.status);
    }
    Ok(done.status.success())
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
        let error =
            crate::phases::report("tests", false, |phases| run_tests(&programs, phases)).unwrap_err().to_string();
        let named = ["a", "b", "c", "d"].map(|target| error.contains(&format!("xtask {target}")));
        assert_eq!(named, [true, false, false, true], "{error}");
    }
}
