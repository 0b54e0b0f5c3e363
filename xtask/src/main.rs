//! The project's own commands: `cargo xtask verify` checks and writes nothing, `cargo xtask fix` applies fixes.

mod bench;
mod book;
mod cargo;
mod compare;
mod compat;
mod console;
mod demo;
mod dist;
mod fuzz;
mod golden;
mod kafka;
mod mutants;
mod phases;
mod platforms;
mod process;
mod programs;
mod pyspark;
mod python;
mod rotation;
mod simulate;
mod soak;
mod sql;
mod tidy;
mod verify;
mod weight;

use clap::{Parser, Subcommand};

/// The project's own commands.
#[derive(Parser)]
#[command(name = "cargo xtask", disable_version_flag = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Check format, clippy with warnings refused, tidy and tests; writes nothing into the tree
    Verify(verify::Verify),
    /// Format, and apply the fixes that clippy knows
    Fix,
    /// Check dependencies between crates, file sizes, wording and licences
    Tidy,
    /// Run the compatibility tests (Kafka clients, PySpark, Apache Kafka's own tools) against the real binary
    Compat(compat::Compat),
    /// Build the console's page from web/ into crates/console/static; needs Node
    Console {
        /// Only check format, lints and types, and that the committed bundle is current
        #[arg(long)]
        check: bool,
    },
    /// Build the manual as a book in target/book
    Book,
    /// `make test`: console --check, verify, then the compatibility tests
    Test,
    /// `make demo`: a year of flights through Kafka and PySpark into Delta
    Demo(demo::Demo),
    /// Build a release for this platform: a wheel, an archive of the binary and an sdist, with checksums
    Dist(dist::Dist),
    /// Check all crates for macOS and for Linux on arm64, and run Kafka's clients against that broker under qemu
    Platforms,
    /// Build in an empty folder, and print the CPU time by crate, the critical path and the binary's size
    Weight(weight::Weight),
    /// Record Apache Spark's answers to the new cases of the golden corpus
    Golden {
        /// Files of cases (default: all), and --all to record the answered cases too
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        rest: Vec<String>,
    },
    /// Run generated cases on Apache Spark and on Andiron, and compare the answers
    Compare(compare::Compare),
    /// Run PySpark's own Spark Connect tests against the binary
    Pyspark(pyspark::Pyspark),
    /// Run Spark's own SQL tests against the binary
    Sql(sql::Sql),
    /// Run Apache Kafka's own integration tests against the binary
    Kafka(kafka::Kafka),
    /// Measure a path that carries records, beside its peer in the same run
    Bench(bench::Bench),
    /// Fuzz what faces a socket or a file, a minute each, from the committed corpus
    Fuzz(fuzz::Fuzz),
    /// Simulate clusters with faults: [--minutes N] [--seed S] [--jobs J] [--trace]
    #[command(disable_help_flag = true)]
    Simulate {
        /// Options of the simulator; --help lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        options: Vec<String>,
    },
    /// Run a cluster with clients and jobs under faults, and check its history; needs root
    Soak(soak::Soak),
    /// Apply mutations to a copy of the tree; the crash tests or the simulation must detect each
    Mutants(mutants::Mutants),
}

fn main() -> anyhow::Result<()> {
    match Cli::parse().command {
        Command::Verify(what) => phases::report("verify", false, |phases| verify::verify(&what, phases)),
        Command::Fix => verify::fix(),
        Command::Tidy => tidy::run(),
        Command::Compat(what) => phases::report("compat", false, |phases| compat::run(&what, phases)),
        Command::Console { check: false } => console::build(),
        Command::Console { check: true } => {
            console::check().map(|skipped| skipped.iter().for_each(|what| println!("== skipped: {what}")))
        }
        Command::Book => book::build(),
        Command::Test => phases::report("make test", true, test),
        Command::Demo(what) => demo::run(&what),
        Command::Dist(what) => dist::run(&what),
        Command::Platforms => platforms::run(),
        Command::Weight(what) => weight::run(&what),
        Command::Golden { rest } => golden::record(&rest),
        Command::Compare(what) => compare::run(&what),
        Command::Pyspark(what) => pyspark::run(&what),
        Command::Sql(what) => sql::run(&what),
        Command::Kafka(what) => kafka::run(&what),
        Command::Bench(what) => bench::run(&what),
        Command::Fuzz(what) => fuzz::run(&what),
        Command::Simulate { options } => simulate::run(&options),
        Command::Soak(what) => soak::run(what),
        Command::Mutants(what) => mutants::run(&what),
    }
}

/// `make test`. What needs the network runs while cargo compiles.
fn test(phases: &phases::Phases) -> anyhow::Result<()> {
    println!("== ROTATION={} chooses the samples of this run", rotation::number()?);
    let console = || {
        phases
            .run("the console's page", console::check)
            .map(|skipped| skipped.into_iter().for_each(|what| phases.skip(what)))
    };
    process::side_by_side(&[&|| verify::verify(&verify::Verify::default(), phases), &console, &|| {
        compat::fetch(phases)
    }])?;
    compat::run(&compat::Compat::default(), phases)
}
