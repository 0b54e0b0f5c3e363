//! Runs Spark's own SQL tests against the binary: docs/development/sql.md.

use crate::python;

#[derive(clap::Args)]
pub struct Sql {
    /// The release of Spark whose tests run; must come first. Default: both
    #[arg(long, value_parser = ["3.5", "4.0"])]
    spark: Option<String>,
    /// --update, --show KIND,..., or words in the names of the files to run
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(what: &Sql) -> anyhow::Result<()> {
    let binary = crate::cargo::andiron(false)?;
    for (release, environment) in [("3.5", "spark-3.5"), ("4.0", "spark-4")] {
        if what.spark.as_deref().is_none_or(|wanted| wanted == release) {
            println!("== SQL tests of Spark {release}");
            let mut suite = python::command(environment)?;
            suite.arg(crate::tidy::root()?.join("tests/sql_suite")).arg("--andiron").arg(&binary);
            crate::process::run(suite.args(&what.options))?;
        }
    }
    Ok(())
}
