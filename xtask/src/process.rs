//! Runs other programs, and counts their CPU time for the thread that waited for them.

use std::cell::Cell;
use std::io::Read as _;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use wait4::Wait4 as _;

thread_local! {
    static CPU_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The CPU time of the programs that this thread and its jobs of [`side_by_side`] have run, with that of their children.
pub fn cpu_time() -> Duration {
    CPU_TIME.get()
}

fn add_cpu_time(time: Duration) {
    CPU_TIME.set(CPU_TIME.get() + time);
}

pub fn start(command: &mut Command) -> anyhow::Result<Child> {
    command.spawn().with_context(|| format!("starting {}", command.get_program().display()))
}

pub fn wait(child: Child) -> anyhow::Result<ExitStatus> {
    let ended = child.wait4()?;
    add_cpu_time(ended.rusage.utime + ended.rusage.stime);
    Ok(ended.status)
}

/// Runs a command whose failure ends the whole.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = wait(start(command)?)?;
    ensure!(status.success(), "{} failed: {status}", command.get_program().display());
    Ok(())
}

/// Runs a command, and returns its standard output and standard error as one text.
pub fn capture(mut command: Command) -> anyhow::Result<(ExitStatus, String)> {
    let (mut reader, writer) = std::io::pipe()?;
    let child = start(command.stdout(writer.try_clone()?).stderr(writer))?;
    // The command holds the writers, and the reader sees no end while one is open.
    drop(command);

    let mut printed = Vec::new();
    reader.read_to_end(&mut printed)?;
    Ok((wait(child)?, String::from_utf8_lossy(&printed).into_owned()))
}

/// The standard output of a command that succeeds. Its standard error is shown.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let mut child = start(command.stdout(std::process::Stdio::piped()))?;
    let printed = std::io::read_to_string(child.stdout.take().context("no standard output")?)?;
    let status = wait(child)?;
    ensure!(status.success(), "{} failed: {status}", command.get_program().display());
    Ok(printed)
}

/// Whether the program is installed and answers `--version`.
pub fn is_installed(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok_and(|done| done.status.success())
}

/// Runs the jobs at the same time, each to its end. The error names all that failed.
pub fn side_by_side(jobs: &[&(dyn Fn() -> anyhow::Result<()> + Sync)]) -> anyhow::Result<()> {
    let mut errors = Vec::new();
    std::thread::scope(|scope| {
        let threads: Vec<_> = jobs.iter().map(|job| scope.spawn(|| (job(), cpu_time()))).collect();
        for thread in threads {
            let (result, time) = thread.join().unwrap_or_else(|_| (Err(anyhow!("a job panicked")), Duration::ZERO));
            add_cpu_time(time);
            if let Err(error) = result {
                errors.push(format!("{error:#}"));
            }
        }
    });
    ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn every_job_that_fails_is_named() {
        let error = side_by_side(&[&|| Err(anyhow!("first")), &|| Ok(()), &|| Err(anyhow!("third"))]).unwrap_err();
        assert_eq!(error.to_string(), "first\nthird");
    }

    #[test]
    fn the_work_of_a_job_is_counted_and_its_waiting_is_not() {
        side_by_side(&[&|| run(&mut shell("sleep 1"))]).unwrap();
        let after_waiting = cpu_time();
        assert!(after_waiting < Duration::from_millis(500), "{after_waiting:?}");

        // The kernel ends the inner shell after one second of CPU time.
        let busy = "(ulimit -t 1; while :; do :; done); true";
        side_by_side(&[&|| capture(shell(busy)).map(drop)]).unwrap();
        assert!(cpu_time() - after_waiting > Duration::from_millis(800), "{:?}", cpu_time());
    }

    #[test]
    fn both_streams_are_captured_in_order() {
        let (status, printed) = capture(shell("echo one; echo two >&2; echo three; exit 3")).unwrap();
        assert_eq!(status.code(), Some(3));
        assert_eq!(printed, "one\ntwo\nthree\n");
    }
}
