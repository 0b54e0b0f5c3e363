//! Runs Apache Kafka's own integration tests against the binary: docs/development/kafka-tests.md.

use crate::python;

#[derive(clap::Args)]
pub struct Kafka {
    /// --full, --apache, --jobs N, --keep FOLDER, --update, or words in the names of the tests to run
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(what: &Kafka) -> anyhow::Result<()> {
    let mut suite = python::command_of(python::interpreter()?)?;
    suite.arg(crate::tidy::root()?.join("tests/kafka_suite")).arg("--andiron").arg(crate::cargo::andiron(false)?);
    crate::process::run(suite.args(&what.options))
}
