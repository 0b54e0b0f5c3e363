//! Starts the jobs that are done when their schedule says so.
//!
//! The record that assigns a run also has the next time. So a run stands for all times up to its start, and a new coordinator
//! neither repeats nor loses one.

use super::Draft;
use crate::definition::Definition;
use crate::job::{Goal, Job};
use crate::schedule::Schedule;

impl Draft<'_> {
    pub(super) fn has_schedule(&self, name: &str) -> bool {
        self.definition(name).is_ok_and(Definition::has_schedule)
    }

    pub(super) fn start_scheduled(&mut self) {
        let is_due = |job: &Job| {
            job.goal == Goal::Done && job.rewind.is_none() && job.next_run_ms.is_none_or(|at| at <= self.wall_ms)
        };
        for name in self.names(is_due) {
            if self.has_schedule(&name)
                && let Ok(job) = self.job_mut(&name)
            {
                job.goal = Goal::Run;
                job.failures = 0;
            }
        }
    }

    /// The next time of a job that gets a run now. A rewind does not count as a run of the schedule.
    pub(super) fn next_run_ms(&self, name: &str) -> Option<i64> {
        let job = self.job(name).ok().filter(|_| self.has_schedule(name))?;
        if job.rewind.is_some() {
            return job.next_run_ms;
        }
        let schedule = Schedule::of(&self.definition(name).ok()?.settings).ok().flatten();
        Some(schedule.and_then(|it| it.next_ms(job.version.submitted_ms, self.wall_ms)).unwrap_or(i64::MAX))
    }
}
