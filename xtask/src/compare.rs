//! Runs generated cases on Apache Spark and on Andiron: docs/development/golden.md.

use std::process::Command;

use anyhow::Context as _;
use clap::{Args, ValueEnum};

use crate::{python, verify};

/// One generator.
#[derive(Args)]
pub struct Compare {
    generator: Generator,
    /// Options of the generator, such as --seed
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Generator {
    /// Histories of a Delta table: every kind of write, changing schemas, replays, time travel
    DeltaHistories,
    /// Histories with ALTER TABLE, OPTIMIZE, VACUUM, RESTORE and a change data feed
    DeltaMaintenance,
    /// Histories of a Delta table with CLUSTER BY
    DeltaClustering,
    /// Streams from files, Delta tables and rate-micro-batch
    StreamSources,
    /// Cached DataFrames, views and tables between writes
    Caches,
    /// Pairs of writer and reader schemas for Avro, Protobuf, JSON and parquet
    SchemaPairs,
    /// Date patterns with texts
    Patterns,
    /// Chains of filters and projections whose expressions fail on the removed rows
    Chains,
    /// Joins, aggregates, windows, set operations and subqueries
    Queries,
}

/// Fails if an answer differs without a known reason.
pub fn run(compare: &Compare) -> anyhow::Result<()> {
    let name = compare.generator.to_possible_value().context("every generator has a name")?;
    match compare.generator {
        Generator::DeltaHistories
        | Generator::DeltaMaintenance
        | Generator::DeltaClustering
        | Generator::StreamSources
        | Generator::Caches
        | Generator::SchemaPairs => with_pyspark(name.get_name(), &compare.options),
        Generator::Patterns | Generator::Chains | Generator::Queries => with_sql(name.get_name(), &compare.options),
    }
}

/// A generator of `tests/generators`, whose cases are PySpark calls.
fn with_pyspark(name: &str, options: &[String]) -> anyhow::Result<()> {
    let mut harness = Command::new(python::environment("spark-3.5")?);
    harness.arg("-B").arg(crate::tidy::root()?.join("tests/generators/harness.py")).arg(name);
    harness.arg("--andiron").arg(python::andiron(false)?).args(options);
    python::run(harness.env("ANDIRON_CACHE", python::cache()?))
}

/// A generator of `tests/golden`, which writes files of the golden corpus. They stay in the cache with Spark's answers.
fn with_sql(name: &str, options: &[String]) -> anyhow::Result<()> {
    let folder = python::cache()?.join("answers").join(name);
    let script = crate::tidy::root()?.join(format!("tests/golden/random_{name}.py"));
    python::run(Command::new(python::environment("spark-3.5")?).arg("-B").arg(script).arg(&folder).args(options))?;

    let files = std::fs::read_dir(&folder)?.map(|entry| Ok(entry?.path().display().to_string()));
    let mut files = files.collect::<std::io::Result<Vec<_>>>()?;
    files.sort();
    crate::golden::record(&files)?;

    let mut test =
        verify::linting(&[&["test"], &verify::TESTED[..], &["golden::answers", "--", "--nocapture"]].concat())?;
    python::run(test.env("GOLDEN", files.join(",")))
}
