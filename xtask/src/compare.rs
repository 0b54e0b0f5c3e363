//! Runs generated cases on Apache Spark and on Andiron: docs/development/generators.md and golden.md.

use anyhow::Context as _;
use clap::{Args, ValueEnum};

use crate::{cargo, process, python};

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
    /// Histories of a Delta table with random features, which Spark 4, delta-rs and Andiron write in turns
    DeltaTurns,
    /// Change data feeds of Delta tables, in batches and streams
    ChangeFeeds,
    /// Histories of an Iceberg table, in which Spark and Andiron take turns to write
    IcebergHistories,
    /// Statements that create, change, describe and drop tables and views
    CatalogHistories,
    /// Folders with empty, corrupt and removed files
    DamagedFiles,
    /// Stateful queries that are restarted with a change
    ChangedRestarts,
    /// Nested values with nulls at every depth
    NestedNulls,
    /// Edge values of every kind of literal
    Literals,
    /// Nullability and metadata of results
    ResultSchemas,
    /// Streams from files, Delta tables and rate-micro-batch
    StreamSources,
    /// Cached DataFrames, views and tables between writes
    Caches,
    /// Pairs of writer and reader schemas for Avro, Protobuf, JSON and parquet
    SchemaPairs,
    /// Pipelines of pyspark.ml that Spark 3.5 and 4.3 train and save, over rows with nulls and unseen values
    MlPipelines,
    /// Queries in which any operator stands on any other, judged by DuckDB
    WholeQueries,
    /// Scripts that change their directory, zone, variables, settings, views, tables or functions, under `python` and `andiron run`
    ProgramStates,
    /// Date patterns with texts
    Patterns,
    /// Chains of filters and projections whose expressions fail on the removed rows
    Chains,
    /// Joins, aggregates, windows, set operations and subqueries
    Queries,
    /// Expressions without parentheses
    Operators,
    /// Statements from a grammar, half of them damaged, for the parser alone
    Statements,
}

/// Fails if an answer differs without a known reason.
pub fn run(compare: &Compare) -> anyhow::Result<()> {
    let name = compare.generator.to_possible_value().context("every generator has a name")?;
    match compare.generator {
        Generator::DeltaHistories
        | Generator::DeltaMaintenance
        | Generator::DeltaClustering
        | Generator::ChangeFeeds
        | Generator::CatalogHistories
        | Generator::DamagedFiles
        | Generator::ChangedRestarts
        | Generator::NestedNulls
        | Generator::Literals
        | Generator::ResultSchemas
        | Generator::StreamSources
        | Generator::Caches
        | Generator::SchemaPairs => with_pyspark("spark-3.5", name.get_name(), &compare.options),
        Generator::IcebergHistories => with_script("iceberg_histories", &compare.options),
        Generator::ProgramStates => with_script("program_states", &compare.options),
        Generator::DeltaTurns => with_delta_writers(&compare.options),
        Generator::WholeQueries => with_duckdb(&compare.options),
        Generator::Operators => with_pyspark("spark-4.3-suite", name.get_name(), &compare.options),
        Generator::MlPipelines => ["spark-3.5", "spark-4.3-suite"]
            .iter()
            .try_for_each(|it| with_pyspark(it, name.get_name(), &compare.options)),
        Generator::Statements => with_parser(&compare.options),
        Generator::Patterns | Generator::Chains | Generator::Queries => with_sql(name.get_name(), &compare.options),
    }
}

/// A generator of `tests/generators`, whose cases are PySpark calls.
fn with_pyspark(environment: &str, name: &str, options: &[String]) -> anyhow::Result<()> {
    let mut harness = python::command(environment)?;
    harness.arg(crate::tidy::root()?.join("tests/generators/harness.py")).arg(name);
    harness.arg("--andiron").arg(cargo::andiron(false)?).args(options);
    process::run(&mut harness)
}

/// A generator that starts both sides itself.
fn with_script(module: &str, options: &[String]) -> anyhow::Result<()> {
    python::compat_script(module, &cargo::andiron(false)?, options)
}

/// The generator that needs Delta 4.
fn with_delta_writers(options: &[String]) -> anyhow::Result<()> {
    let mut script = python::command("delta-4")?;
    script.arg(crate::tidy::root()?.join("tests/generators/delta_turns.py"));
    script.arg("--andiron").arg(cargo::andiron(false)?).args(options);
    process::run(&mut script)
}

/// The generator that DuckDB judges.
fn with_duckdb(options: &[String]) -> anyhow::Result<()> {
    let mut script = python::command("spark-3.5")?;
    script.arg(crate::tidy::root()?.join("tests/generators/whole_queries.py"));
    script.arg(cargo::andiron(false)?).args(options);
    process::run(&mut script)
}

/// A generator of `tests/golden`, which writes files of the golden corpus. They stay in the cache with Spark's answers.
fn with_sql(name: &str, options: &[String]) -> anyhow::Result<()> {
    let folder = python::cache()?.join("answers").join(name);
    let script = crate::tidy::root()?.join(format!("tests/golden/random_{name}.py"));
    process::run(python::command("spark-3.5")?.arg(script).arg(&folder).args(options))?;

    let files = std::fs::read_dir(&folder)?.map(|entry| Ok(entry?.path().display().to_string()));
    let mut files = files.collect::<std::io::Result<Vec<_>>>()?;
    files.sort();
    crate::golden::record(&files)?;

    let mut test = cargo::development(
        &[&["test", "--tests"], &cargo::TESTED[..], &["golden::answers", "--", "--nocapture"]].concat(),
    )?;
    process::run(test.env("GOLDEN", files.join(",")))
}

/// Records the answers of Spark's parser to random statements, and compares ours with them.
fn with_parser(options: &[String]) -> anyhow::Result<()> {
    let file = python::cache()?.join("statements.txt");
    let mut recorder = python::command("spark-4.3-server")?;
    recorder.arg(crate::tidy::root()?.join("tests/golden/random_statements.py")).arg(&file);
    recorder.arg("--python-3.5").arg(python::environment("spark-3.5")?).args(options);
    process::run(&mut recorder)?;

    let mut test = cargo::development(
        &[&["test", "--tests"], &cargo::TESTED[..], &["random_statements::", "--", "--nocapture"]].concat(),
    )?;
    process::run(test.env("STATEMENTS", file))
}
