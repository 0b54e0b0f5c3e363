//! Compatibility tests: clients and tools of other projects, run against the real binary. The files under `tests/compat` run in two
//! pytest sessions side by side, one for each release of PySpark. `--full` runs the tests of `andiron run` with PySpark 4.0 and with
//! the newest Python too.

use std::cmp::Reverse;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::phases::{self, Phases};
use crate::process::{self, side_by_side};
use crate::{cargo, python, rotation};

#[derive(clap::Args, Default)]
pub struct Compat {
    /// Only the cases that match, as pytest's -k; these do not rotate
    only: Option<String>,
    /// Test the release build
    #[arg(long)]
    release: bool,
    /// Every case without rotation, also the long ones and the comparisons with Apache Kafka and Apache Spark, every file with both releases of PySpark, and
    /// the tests of `andiron run` with PySpark 4.0 and with the newest Python
    #[arg(long)]
    full: bool,
}

/// One run of pytest.
struct Session {
    /// The Python environment; also the first word of the names of its files in the budgets.
    environment: &'static str,
    marks: &'static str,
    /// More than there are cores, because many tests wait.
    workers: &'static str,
}

const SESSIONS: [Session; 2] = [
    Session { environment: "spark-3.5", marks: "kafka or spark", workers: "5" },
    Session { environment: "spark-4", marks: "spark", workers: "1" },
];

/// The tests of `andiron run`, whose package depends on private names of PySpark and on the bytecode of Python.
const BRIDGE_TESTS: [&str; 9] = [
    "delta/test_delta_table.py",
    "python/test_library_calls.py",
    "python/test_local_cases.py",
    "python/test_ml.py",
    "python/test_private_calls.py",
    "python/test_private_names.py",
    "python/test_probes.py",
    "python/test_programs.py",
    "python/test_run.py",
];

/// Makes the Python environments, and fetches the programs that the tests use without `--full`.
pub fn fetch(phases: &Phases) -> anyhow::Result<()> {
    let environments = || SESSIONS.iter().try_for_each(|session| python::environment(session.environment).map(drop));
    phases.run("set up Python", environments)?;
    let mut prefetch = interpreter(&python::environment(SESSIONS[0].environment)?)?;
    phases.run("download the peers", || process::run(prefetch.args(["script.py", "prefetch"])))
}

/// Builds the binary and runs the tests.
pub fn run(options: &Compat, phases: &Phases) -> anyhow::Result<()> {
    let (binary, client_tests) =
        phases.run("compile the binary", || Ok((cargo::andiron(options.release)?, cargo::client_tests()?)))?;
    let run_as = |name: &str, mut pytest: Command, is_live| {
        pytest.env("ANDIRON", &binary).env("ANDIRON_CLIENT_TESTS", &client_tests);
        phases.run(name, || finish(name, pytest, is_live, phases))
    };
    let run = |session: &Session, is_live| run_as(session.environment, pytest(session, options, phases)?, is_live);
    let run_bridge = |name: &str, python: anyhow::Result<PathBuf>| {
        let mut pytest = pytest_of(&python?, options)?;
        pytest.args(["-n", "4", "-m", "spark and not wide"]).args(BRIDGE_TESTS);
        // The newest Python has only pandas 3, and the tests compare what programs print.
        pytest.env("PYTHONWARNINGS", "ignore:PySpark does not yet fully support pandas");
        run_as(name, pytest, true)
    };
    let run_newest = || {
        let Some(python) = python::newer_interpreter()? else {
            phases.skip("tests with a newer Python: none is on the path or in pyenv".to_owned());
            return Ok(());
        };
        run_bridge("newest-python", python::environment_of("spark-4", &python))
    };
    let [first, second] = &SESSIONS;
    // The long cases start servers of the JVM, which need much memory.
    match options.full {
        true => run(first, true)
            .and(run(second, true))
            .and(run_bridge("spark-4.0", python::environment("spark-4.0")))
            .and(run_newest()),
        false => side_by_side(&[&|| run(first, true), &|| run(second, false)]),
    }
}

fn folder() -> anyhow::Result<PathBuf> {
    Ok(crate::tidy::root()?.join("tests/compat"))
}

/// A Python with the variables that the tests read.
fn interpreter(interpreter: &Path) -> anyhow::Result<Command> {
    let mut command = python::command_of(interpreter)?;
    command.current_dir(folder()?).env("PYSPARK_PYTHON", interpreter);
    command.env("ANDIRON_TPC_PYTHON", python::environment("tpc")?);
    Ok(command)
}

fn pytest_of(python: &Path, options: &Compat) -> anyhow::Result<Command> {
    let mut pytest = interpreter(python)?;
    pytest.args(["-m", "pytest", "-q", "--durations=5", "-p", "no:cacheprovider"]);
    // The cases of a file share a server, so a file stays with one worker. Files start in the order of the arguments.
    pytest.args(["--dist", "loadfile", "--no-loadscope-reorder"]);
    pytest.args(options.only.iter().flat_map(|only| ["-k", only]));
    Ok(pytest)
}

fn pytest(session: &Session, options: &Compat, phases: &Phases) -> anyhow::Result<Command> {
    let mut pytest = pytest_of(&python::environment(session.environment)?, options)?;
    if options.full {
        pytest.args(["-n", "4", "-m", session.marks, "."]);
        return Ok(pytest);
    }

    pytest.args(["-n", session.workers, "-m", &format!("({}) and not wide", session.marks)]);
    // A client that hangs in native code fails its test, with a traceback.
    pytest.args(["-o", "faulthandler_timeout=900", "-o", "faulthandler_exit_on_timeout=true"]);
    let files = selected(session.environment, test_files(&folder()?)?, &|name| phases.budget(name));
    if options.only.is_none() {
        pytest.arg(format!("--rotation={}", rotation::number()?));
        let rotating = files.iter().filter(|file| phases.rotates(&format!("{} {file}", session.environment)));
        pytest.args(rotating.map(|file| format!("--rotate={file}")));
    }
    pytest.args(files);
    Ok(pytest)
}

/// The paths of the test files, from `folder`.
fn test_files(folder: &Path) -> anyhow::Result<Vec<String>> {
    let listed = ["ls-files", "--cached", "--others", "--exclude-standard", "*/test_*.py"];
    let listed = process::output(Command::new("git").args(listed).current_dir(folder))?;
    Ok(listed.lines().filter(|file| folder.join(file).exists()).map(str::to_owned).collect())
}

/// The files that have a budget in this environment, the longest first, and then those that have none in any.
fn selected(environment: &str, mut files: Vec<String>, budget: &dyn Fn(&str) -> Option<u32>) -> Vec<String> {
    let budget = |environment: &str, file: &str| budget(&format!("{environment} {file}"));
    files.retain(|file| {
        budget(environment, file).is_some() || SESSIONS.iter().all(|other| budget(other.environment, file).is_none())
    });
    files.sort_by_key(|file| Reverse(budget(environment, file)));
    files
}

/// Runs pytest, and records the times of its files and what it has skipped. Unless `is_live`, its output is printed at the end.
fn finish(environment: &str, mut pytest: Command, is_live: bool, phases: &Phases) -> anyhow::Result<()> {
    let [skipped, times] = ["skipped", "times"]
        .map(|what| std::env::temp_dir().join(format!("andiron-{what}-{environment}-{}", std::process::id())));
    pytest.env("ANDIRON_SKIPPED", &skipped).arg(format!("--file-times={}", times.display()));
    let heading = format!("== compatibility tests of {environment}");
    let status = if is_live {
        println!("{heading}");
        process::wait(process::start(&mut pytest)?)?
    } else {
        let (status, printed) = process::capture(pytest)?;
        println!("\n{heading}\n{printed}");
        status
    };

    // There are no reports if pytest has crashed.
    let [skipped, times] = [skipped, times].map(|report| {
        let text = fs::read_to_string(&report).unwrap_or_default();
        let _ = fs::remove_file(report);
        text
    });
    if !skipped.is_empty() {
        phases.skip(format!("tests of {environment}, by reason:\n{}", skipped.trim_end()));
    }
    for (part, seconds) in phases::parse(&times)? {
        let name = format!("{environment} {part}");
        if part == "collection" {
            phases.record(&name, seconds.into());
        } else {
            phases.check(&name, seconds.into());
        }
    }
    // 5: no case was selected, which `only` may well do.
    ensure!(matches!(status.code(), Some(0 | 5)), "compatibility tests of {environment} failed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_runs_where_it_has_a_budget_or_else_everywhere() {
        let budget = |name: &str| match name {
            "spark-3.5 old" | "spark-4 both" => Some(5),
            "spark-3.5 both" | "spark-4 new" => Some(20),
            _ => None,
        };
        let files = || ["unlisted", "old", "both", "new"].map(str::to_owned).to_vec();
        assert_eq!(selected("spark-3.5", files(), &budget), ["both", "old", "unlisted"]);
        assert_eq!(selected("spark-4", files(), &budget), ["new", "both", "unlisted"]);
    }

    #[test]
    fn every_file_in_the_budgets_exists() {
        let files = test_files(&folder().unwrap()).unwrap();
        assert!(BRIDGE_TESTS.iter().all(|file| files.iter().any(|known| known == file)));
        for (name, _) in phases::parse(include_str!("../../tests/budgets.txt")).unwrap() {
            let name = name.trim_end_matches(phases::ROTATES).trim_end();
            if let Some((environment, file)) = name.split_once(' ').filter(|(_, file)| file.contains("test_")) {
                assert!(SESSIONS.iter().any(|session| session.environment == environment), "{name}");
                assert!(files.iter().any(|known| known == file), "{name}");
            }
        }
    }
}
