//! Runs seeds and adds up what they did.

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, anyhow};

use super::{Cluster, Counts, FaultKind, Plan};

/// The simulated time for which each seed injects faults.
const FAULT_PHASE_MS: i64 = 45_000;

/// The totals of one or more seeds.
#[derive(Debug, Default)]
pub struct Summary {
    /// The seeds that passed.
    pub seeds: u64,
    /// Their simulated time.
    pub simulated_ms: i64,
    /// The longest time from the end of the faults to full in-sync replica sets.
    pub recovery_ms_max: i64,
    /// Deliveries, timeouts and background work.
    pub events: u64,
    /// The injected faults.
    pub faults: Counts,
    /// What the invariants were checked against.
    pub checked: Counts,
    /// The seeds that failed.
    pub failures: Vec<u64>,
}

impl Summary {
    fn add(&mut self, other: Summary) {
        self.seeds += other.seeds;
        self.simulated_ms += other.simulated_ms;
        self.recovery_ms_max = self.recovery_ms_max.max(other.recovery_ms_max);
        self.events += other.events;
        for (totals, counts) in [(&mut self.faults, other.faults), (&mut self.checked, other.checked)] {
            counts.into_iter().for_each(|(name, count)| *totals.entry(name).or_default() += count);
        }
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (title, counts) in [("faults", &self.faults), ("checked", &self.checked)] {
            let counts: Vec<_> = counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
            if !counts.is_empty() {
                writeln!(f, "{title}: {}", counts.join(", "))?;
            }
        }
        write!(f, "{} seeds passed, {} failed; ", self.seeds, self.failures.len())?;
        write!(f, "{:.1} simulated minutes, {} events; ", self.simulated_ms as f64 / 60_000.0, self.events)?;
        write!(f, "longest recovery {:.1} s", self.recovery_ms_max as f64 / 1_000.0)
    }
}

/// A first seed that no earlier search has used.
pub fn new_seed() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64)
}

/// Runs one seed: startup, faults, recovery. A panic of a node is returned as an error.
pub fn run_seed(seed: u64, faults: &BTreeSet<FaultKind>) -> Result<Summary> {
    let run = || {
        let mut cluster = Cluster::start(Plan::random(seed, faults))?;
        cluster.inject_faults(FAULT_PHASE_MS)?;
        cluster.finish()
    };
    catch_unwind(run).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(anyhow!("panic: {}", message.unwrap_or_default()))
    })
}

/// A run of consecutive seeds.
#[derive(Debug)]
pub struct Search {
    /// The seed to begin with.
    pub first_seed: u64,
    /// The real time after which no further seed starts. Every thread runs at least one.
    pub duration: Duration,
    /// The number of seeds after which no further one starts.
    pub seeds: u64,
    /// The number of threads, including the caller's.
    pub jobs: usize,
    /// The faults that seeds choose from.
    pub faults: BTreeSet<FaultKind>,
    /// Seeds that do not choose all of these are skipped.
    pub required: Vec<FaultKind>,
    /// Whether to continue after a failure.
    pub keep_going: bool,
}

impl Search {
    /// Runs the seeds. Prints each failure with the command that replays it.
    pub fn run(&self) -> Summary {
        println!("first seed: {}", self.first_seed);
        let (started, next_seed) = (Instant::now(), AtomicU64::new(self.first_seed));
        let total = Mutex::new(Summary::default());
        let work = || loop {
            let seed = next_seed.fetch_add(1, Ordering::Relaxed);
            if seed.wrapping_sub(self.first_seed) >= self.seeds {
                break;
            }
            let chosen = Plan::random(seed, &self.faults).faults;
            if !self.required.iter().all(|kind| chosen.contains(kind)) && started.elapsed() < self.duration {
                continue;
            }
            let result = run_seed(seed, &self.faults);
            let mut total = total.lock().unwrap_or_else(PoisonError::into_inner);
            match result {
                Ok(summary) => total.add(summary),
                Err(error) => {
                    println!("seed {seed} failed: {error:#}\n  replay: {}", self.replay_command(seed));
                    total.failures.push(seed);
                }
            }
            if started.elapsed() >= self.duration || !(self.keep_going || total.failures.is_empty()) {
                break;
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..self.jobs {
                scope.spawn(work);
            }
            work();
        });
        total.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    fn replay_command(&self, seed: u64) -> String {
        let left_out = &FaultKind::all() - &self.faults;
        let options: String = left_out.iter().map(|kind| format!(" --without {}", kind.name())).collect();
        format!("cargo xtask simulate --seed {seed} --trace{options}")
    }
}
