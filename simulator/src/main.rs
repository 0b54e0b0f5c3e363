//! The program behind `cargo xtask simulate`.

use std::process::ExitCode;
use std::time::Duration;

use andiron_simulator::cluster::{FaultKind, Search, new_seed, trace};
use clap::Parser;

/// Simulate clusters with faults, one for each seed, and check their invariants
#[derive(Parser)]
#[command(bin_name = "cargo xtask simulate")]
struct Options {
    /// Start new seeds for so long (default: 1, or a single seed with --seed)
    #[arg(long, value_parser = minutes)]
    minutes: Option<Duration>,
    /// The first seed (default: from the clock)
    #[arg(long)]
    seed: Option<u64>,
    /// Threads (default: one for each core)
    #[arg(long)]
    jobs: Option<std::num::NonZeroUsize>,
    /// Print the faults, messages and log lines of the seed
    #[arg(long, requires = "seed", conflicts_with = "minutes")]
    trace: bool,
    /// Do not inject these faults
    #[arg(long, value_delimiter = ',', value_name = "FAULTS")]
    without: Vec<FaultKind>,
    /// Continue after a seed has failed
    #[arg(long)]
    keep_going: bool,
}

fn minutes(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

fn main() -> ExitCode {
    let options = Options::parse();
    let mut faults = FaultKind::defaults();
    faults.retain(|kind| !options.without.contains(kind));
    let single = options.seed.is_some() && options.minutes.is_none();
    let jobs = options.jobs.or(std::thread::available_parallelism().ok()).map_or(1, usize::from);
    let search = Search {
        first_seed: options.seed.unwrap_or_else(new_seed),
        duration: options.minutes.unwrap_or(Duration::from_secs(if single { 0 } else { 60 })),
        jobs: if single { 1 } else { jobs },
        faults,
        keep_going: options.keep_going,
    };
    if options.trace {
        trace::print();
    }
    let summary = search.run();
    println!("{summary}");
    if summary.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
