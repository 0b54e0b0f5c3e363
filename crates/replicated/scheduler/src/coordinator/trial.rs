//! A new version until it has started. The invariants:
//!
//! 1. Each write of the version is stored here before it begins, so a rejection names it, whatever ends the run.
//! 2. Neither a trial nor its rejection releases a record that the job held before.
//! 3. An accepted version drops no query. Those that it has not started stay as unused ones.

use super::{Draft, JobEventKind};
use crate::job::{Goal, Job, Position, Query, Trial, add_write};

impl Draft<'_> {
    /// A run that is stopping gets no permission for these writes, and may be of another version.
    pub(super) fn store_writes(&mut self, name: &str, writes: &[String]) {
        if !writes.is_empty()
            && let Ok(Job { run: Some(run), trial: Some(trial), .. }) = self.job_mut(name)
            && !run.is_stopping
        {
            for write in writes {
                add_write(&mut trial.writes, write);
            }
        }
    }

    /// A new version that runs replaces the earlier one.
    pub(super) fn mark_ready(&mut self, name: &str) {
        let Ok(Job { run: Some(run), trial, queries, unused, error, loss, .. }) = self.job_mut(name) else { return };
        if run.is_stopping {
            return;
        }
        run.is_ready = true;
        *error = loss.clone().or(error.take());
        if let Some(Trial { earlier: Some(earlier), .. }) = trial.take() {
            let is_unused = |path: &String| earlier.queries.contains_key(path) && !run.checkpoints.contains(path);
            unused.extend(queries.extract_if(.., |path, _| is_unused(path)));
        }
    }

    /// Gives up a version that has never run, if the job has one. The job returns to its earlier version, or is removed.
    pub(super) fn reject(&mut self, name: &str, reason: &str) {
        let Ok(job) = self.job_mut(name) else { return };
        let Some(Trial { earlier, writes }) = job.trial.take() else { return };
        let id = job.version.id.clone();
        job.stop_run();
        job.run.iter_mut().for_each(|run| run.is_rejected = true);
        match earlier {
            Some(mut earlier) => {
                for (checkpoint, query) in earlier.queries.iter_mut().chain(&mut earlier.unused) {
                    if let Some(tried) = job.queries.get(checkpoint) {
                        query.continue_after(tried);
                    }
                }
                *job = Job { node: job.node, run: job.run.take(), ..*earlier };
            }
            None => job.goal = Goal::Remove,
        }
        let mut reason = reason.to_owned();
        if !writes.is_empty() {
            reason.push_str("\nThe version had begun these changes, and what it has completed of them stays:");
            reason.extend(writes.iter().flat_map(|write| ["\n  ", write]));
        }
        self.remember_refusal(id, reason.clone());
        self.event(name, JobEventKind::Rejected { reason });
        self.forget_if_removed(name);
    }
}

impl Query {
    /// Takes in what a rejected version has done with the same checkpoint. No offset rises before the query runs again, so that
    /// a rewind still finds the records of the rejected batches.
    fn continue_after(&mut self, tried: &Query) {
        self.id.clone_from(&tried.id);
        self.has_batches = tried.has_batches;
        for position in &tried.positions {
            let is_same = |own: &&mut Position| own.topic == position.topic && own.topic_id == position.topic_id;
            match self.positions.iter_mut().find(is_same) {
                Some(own) => {
                    for (partition, offset) in &mut own.offsets {
                        *offset = position.unread(*partition).map_or(*offset, |unread| unread.min(*offset));
                    }
                }
                None => self.positions.push(position.clone()),
            }
        }
    }
}
