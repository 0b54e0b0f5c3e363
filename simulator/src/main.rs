//! The program behind `cargo xtask simulate`.

use std::process::ExitCode;
use std::time::Duration;

use andiron_simulator::cluster::{FaultKind, Search, new_seed, trace};
use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulate clusters with faults, one for each seed, and check their invariants
#[derive(Parser)]
#[command(bin_name = "cargo xtask simulate")]
struct Options {
    /// Start new seeds for so long (default: 1, or a single seed with --seed)
    #[arg(long, value_parser = minutes)]
    minutes: Option<Duration>,
    /// Run so many consecutive seeds, however long they take
    #[arg(long, conflicts_with_all = ["minutes", "trace"])]
    seeds: Option<std::num::NonZeroU64>,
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
    /// Skip the seeds that lack one of these faults
    #[arg(long, value_delimiter = ',', value_name = "FAULTS", conflicts_with = "trace")]
    with: Vec<FaultKind>,
    /// Continue after a seed has failed
    #[arg(long)]
    keep_going: bool,
}

fn minutes(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

fn main() -> ExitCode {
    let options = Options::parse();
    let mut faults = FaultKind::all();
    faults.retain(|kind| !options.without.contains(kind));
    let single = options.seed.is_some() && options.minutes.is_none();
    let seeds = options.seeds.map(u64::from).or(single.then_some(1));
    let jobs = options.jobs.or(std::thread::available_parallelism().ok()).map_or(1, usize::from);
    let search = Search {
        first_seed: options.seed.unwrap_or_else(new_seed),
        duration: options.minutes.unwrap_or(if seeds.is_some() { Duration::MAX } else { Duration::from_secs(60) }),
        seeds: seeds.unwrap_or(u64::MAX),
        jobs: if seeds == Some(1) { 1 } else { jobs },
        faults,
        required: options.with,
        keep_going: options.keep_going,
    };
    if options.trace {
        trace::print();
    }
    let summary = search.run();
    println!("{summary}");
    if summary.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
