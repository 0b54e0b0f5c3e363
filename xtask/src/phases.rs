//! Times the phases of a run of tests, and compares their CPU time with `tests/budgets.txt`.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::Context as _;

use crate::process;

const BUDGETS: &str = "tests/budgets.txt";
/// The budget, in CPU seconds, of what has no line of its own.
const BUDGET_DEFAULT: u32 = 10;
/// Ends the line of a file or program that rotates.
pub const ROTATES: &str = " 1/3";

/// What a run of tests has done so far.
pub struct Phases {
    budgets: Vec<(String, u32)>,
    /// The files and programs of which one run has a third.
    rotating: Vec<String>,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    times: Vec<String>,
    skipped: Vec<String>,
    excesses: Vec<String>,
}

/// Runs `work` as the phase `name`. The last lines, also after a failure, give the times, what was skipped, and what exceeded its
/// budget. That is no failure: the machine may be slow. Without `has_budgets` only the times are given.
pub fn report(name: &str, has_budgets: bool, work: impl FnOnce(&Phases) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let text = std::fs::read_to_string(crate::tidy::root()?.join(BUDGETS)).context(BUDGETS)?;
    let phases = Phases::new(&text)?;
    let result = phases.run(name, || work(&phases));

    let log = phases.log();
    println!("== seconds of each phase; some run side by side\n clock    CPU budget\n{}", log.times.join("\n"));
    for what in &log.skipped {
        println!("== skipped: {what}");
    }
    if has_budgets && !log.excesses.is_empty() {
        println!("== OVER BUDGET (CPU seconds and their budget; see {BUDGETS})\n{}", log.excesses.join("\n"));
    }
    result
}

impl Phases {
    fn new(text: &str) -> anyhow::Result<Self> {
        let mut budgets = parse(text).context(BUDGETS)?;
        let mut rotating = Vec::new();
        for (name, _) in &mut budgets {
            if let Some(file) = name.strip_suffix(ROTATES) {
                *name = file.trim_end().to_owned();
                rotating.push(name.clone());
            }
        }
        Ok(Self { budgets, rotating, log: Mutex::default() })
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The CPU seconds that `name` may take, if it has a line of its own.
    pub fn budget(&self, name: &str) -> Option<u32> {
        self.budgets.iter().find(|(listed, _)| listed == name).map(|(_, seconds)| *seconds)
    }

    /// Whether one run has only a third of the cases of `name`.
    pub fn rotates(&self, name: &str) -> bool {
        self.rotating.iter().any(|listed| listed == name)
    }

    /// Runs a phase and records its time.
    pub fn run<T>(&self, name: &str, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let (result, line) = self.measure(name, work);
        self.log().times.push(line);
        result
    }

    /// Runs a part of a phase. Returns its result, and a line with its time on the clock, its CPU time and its budget.
    pub fn measure<T>(&self, name: &str, work: impl FnOnce() -> T) -> (T, String) {
        let start = Instant::now();
        let cpu_before = process::cpu_time();
        let result = work();
        let cpu = process::cpu_time() - cpu_before;
        (result, format!("{:6.0} {}", start.elapsed().as_secs_f64(), self.check(name, cpu.as_secs_f64())))
    }

    /// Records a part of a phase for which only the CPU time is known.
    pub fn record(&self, name: &str, cpu_seconds: f64) {
        let line = format!("{:>6} {}", "-", self.check(name, cpu_seconds));
        self.log().times.push(line);
    }

    /// Records whether `name` has exceeded its budget, and returns a line with both figures.
    pub fn check(&self, name: &str, seconds: f64) -> String {
        let budget = self.budget(name);
        let line = format!("{seconds:6.0} {:>6}  {name}", budget.map_or("-".to_owned(), |budget| budget.to_string()));
        if seconds.round() > f64::from(budget.unwrap_or(BUDGET_DEFAULT)) {
            self.log().excesses.push(line.clone());
        }
        line
    }

    /// Records what was not run, and why.
    pub fn skip(&self, what: String) {
        self.log().skipped.push(what);
    }
}

/// Reads lines of seconds and a name.
pub fn parse(text: &str) -> anyhow::Result<Vec<(String, u32)>> {
    let entry = |line: &str| {
        let (seconds, name) = line.split_once(' ')?;
        Some((name.trim().to_owned(), seconds.parse().ok()?))
    };
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| entry(line).with_context(|| format!("expected seconds and a name: {line}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_rotates_if_its_line_says_so() {
        let phases = Phases::new("20  long.py  1/3\n 5  short.py\n").unwrap();
        assert_eq!(phases.budget("long.py"), Some(20));
        assert!(phases.rotates("long.py"));
        assert!(!phases.rotates("short.py"));
    }

    #[test]
    fn only_times_above_the_budget_are_excesses() {
        let phases = Phases::new("# Phases.\n\n 30  compile the tests\n").unwrap();
        phases.check("compile the tests", 30.2);
        phases.check("unlisted", 9.0);
        assert!(phases.log().excesses.is_empty());
        phases.check("compile the tests", 31.0);
        phases.check("unlisted", 16.0);
        assert_eq!(phases.log().excesses, ["    31     30  compile the tests", "    16      -  unlisted"]);
        assert!(Phases::new("compile 30").is_err());
    }
}
