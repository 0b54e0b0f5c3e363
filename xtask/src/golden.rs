//! Records the golden corpus from Apache Spark: docs/development/golden.md.

use crate::python;

/// Runs the recorder with both releases of Spark at hand.
pub fn record(options: &[String]) -> anyhow::Result<()> {
    let mut recorder = python::command("spark-4.3-server")?;
    recorder.arg(crate::tidy::root()?.join("tests/golden/record.py"));
    crate::process::run(recorder.arg("--python-3.5").arg(python::environment("spark-3.5")?).args(options))
}
