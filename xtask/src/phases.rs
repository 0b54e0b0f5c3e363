//! Times the phases of a run of tests, and compares them with `tests/budgets.txt`.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context as _, anyhow};

const BUDGETS: &str = "tests/budgets.txt";
/// The budget, in seconds, of what has no line of its own.
const BUDGET_DEFAULT: u32 = 15;

/// What a run of tests has done so far.
pub struct Phases {
    budgets: Vec<(String, u32)>,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    times: Vec<String>,
    skipped: Vec<String>,
    excesses: Vec<String>,
}

/// Runs `work` as the phase `name`. The last lines, also after a failure, give the times, what was skipped, and what took longer than its
/// budget. That is no failure: the machine may be slow or loaded. Without `has_budgets` only the times are given.
pub fn report(name: &str, has_budgets: bool, work: impl FnOnce(&Phases) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let text = std::fs::read_to_string(crate::tidy::root()?.join(BUDGETS)).context(BUDGETS)?;
    let phases = Phases::new(&text)?;
    let result = phases.run(name, || work(&phases));

    let log = phases.log();
    println!("== seconds and budget of each phase; some run side by side\n{}", log.times.join("\n"));
    for what in &log.skipped {
        println!("== skipped: {what}");
    }
    if has_budgets && !log.excesses.is_empty() {
        println!("== OVER BUDGET (on two idle cores this needs mending; see {BUDGETS})\n{}", log.excesses.join("\n"));
    }
    result
}

impl Phases {
    fn new(budgets: &str) -> anyhow::Result<Self> {
        Ok(Self { budgets: parse(budgets).context(BUDGETS)?, log: Mutex::default() })
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The seconds that `name` may take, if it has a line of its own.
    pub fn budget(&self, name: &str) -> Option<u32> {
        self.budgets.iter().find(|(listed, _)| listed == name).map(|(_, seconds)| *seconds)
    }

    /// Runs a phase and records its time.
    pub fn run<T>(&self, name: &str, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let start = Instant::now();
        let result = work();
        let line = self.check(name, start.elapsed().as_secs_f64());
        self.log().times.push(line);
        result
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

/// Runs the jobs at the same time, each to its end. The error names all that failed.
pub fn side_by_side(jobs: &[&(dyn Fn() -> anyhow::Result<()> + Sync)]) -> anyhow::Result<()> {
    let errors: Vec<String> = std::thread::scope(|scope| {
        let threads: Vec<_> = jobs.iter().map(|job| scope.spawn(job)).collect();
        let results =
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| Err(anyhow!("a job panicked"))));
        results.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    });
    anyhow::ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn every_job_that_fails_is_named() {
        let error = side_by_side(&[&|| Err(anyhow!("first")), &|| Ok(()), &|| Err(anyhow!("third"))]).unwrap_err();
        assert_eq!(error.to_string(), "first\nthird");
    }
}
