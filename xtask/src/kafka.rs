//! Runs Apache Kafka's own integration tests against the binary: docs/development/kafka-tests.md.

use std::process::Command;

use crate::python;

#[derive(clap::Args)]
pub struct Kafka {
    /// --full, --apache, --jobs N, --keep FOLDER, --update, or words in the names of the tests to run
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(what: &Kafka) -> anyhow::Result<()> {
    let mut suite = Command::new(python::interpreter()?);
    suite.arg("-B").arg(crate::tidy::root()?.join("tests/kafka_suite")).arg("--andiron").arg(python::andiron(false)?);
    python::run(suite.args(&what.options).env("ANDIRON_CACHE", python::cache()?))
}
