//! Runs PySpark's own tests against the binary: docs/development/pyspark.md.

use crate::python;

#[derive(clap::Args)]
pub struct Pyspark {
    /// The release of PySpark; must come first
    #[arg(long, default_value = "3.5", value_parser = ["3.5", "4.3"])]
    spark: String,
    /// --full, --doctests, --classic, --pandas, --update, --record sc://HOST:PORT, or words in the names of the tests to run
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(what: &Pyspark) -> anyhow::Result<()> {
    // Only the package with Spark's jars has the tests.
    let environment = if what.spark == "3.5" { "spark-3.5" } else { "spark-4.3-suite" };
    let mut suite = python::command(environment)?;
    suite.arg(crate::tidy::root()?.join("tests/pyspark_suite/suite.py"));
    crate::process::run(suite.arg("--andiron").arg(crate::cargo::andiron(false)?).args(&what.options))
}
