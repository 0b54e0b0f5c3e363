//! Compatibility tests: clients and tools of other projects, run against the real binary. Each is a folder of pytest
//! cases under `tests/compat`, run in an environment of its own.

use std::process::Command;

use anyhow::bail;

/// (Python environment, pytest marker expression).
const RUNS: [(&str, &str); 2] = [("spark-3.5", "kafka or spark"), ("spark-4", "spark")];

const WORKERS: &str = "4";

/// Builds the binary and runs the tests; `only` is handed to pytest's `-k`. With `full` those too that compare at
/// length with Apache Kafka: hundreds of its tools' runs, a second and more each. The last lines name what was skipped and why,
/// after what the caller has `skipped`.
pub fn run(only: Option<&str>, release: bool, full: bool, mut skipped: Vec<String>) -> anyhow::Result<()> {
    let binary = crate::python::andiron(release)?;
    let client_tests = crate::python::client_tests()?;
    let cases = crate::tidy::root()?.join("tests/compat");
    let report = std::env::temp_dir().join(format!("andiron-skipped-{}", std::process::id()));
    let mut failed = Vec::new();
    for (environment, marks) in RUNS {
        let python = crate::python::environment(environment)?;
        let marks = if full { marks.to_owned() } else { format!("({marks}) and not wide") };
        println!("== compatibility tests of {environment}: {marks}");
        let mut pytest = Command::new(&python);
        pytest.args(["-m", "pytest", "-q", "--durations=5", "-p", "no:cacheprovider", "-m", &marks]).arg(&cases);
        // The tests mostly wait. The cases of a file share a server, so a file stays with one worker.
        pytest.args(["-n", WORKERS, "--dist", "loadfile"]);
        if !full {
            // A client that hangs in native code fails its test, with a traceback.
            pytest.args(["-o", "faulthandler_timeout=900", "-o", "faulthandler_exit_on_timeout=true"]);
        }
        if let Some(only) = only {
            pytest.args(["-k", only]);
        }
        pytest
            .env("ANDIRON", &binary)
            .env("ANDIRON_CLIENT_TESTS", &client_tests)
            .env("ANDIRON_TPC_PYTHON", crate::python::environment("tpc")?)
            .env("PYSPARK_PYTHON", &python)
            .env("PYTHONDONTWRITEBYTECODE", "1");
        pytest.env("ANDIRON_CACHE", crate::python::cache()?).env("ANDIRON_SKIPPED", &report);
        // 5: no case was selected, which `only` may well do.
        match pytest.status()?.code() {
            Some(0 | 5) => {}
            _ => failed.push(environment),
        }
        // There is no report if pytest has crashed.
        let reasons = std::fs::read_to_string(&report).unwrap_or_default();
        let _ = std::fs::remove_file(&report);
        if !reasons.is_empty() {
            skipped.push(format!("tests of {environment}, by reason:\n{}", reasons.trim_end()));
        }
    }
    for what in skipped {
        println!("== skipped: {what}");
    }
    if !failed.is_empty() {
        bail!("compatibility tests failed: {}", failed.join(", "));
    }
    Ok(())
}
