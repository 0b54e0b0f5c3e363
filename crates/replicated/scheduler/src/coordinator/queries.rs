//! Stores the queries that a run reports. They decide whether its job can move, and which records it holds.

use std::collections::BTreeMap;

use super::Draft;
use crate::definition::{Kind, json_bytes};
use crate::job::{Goal, Job, Query, shortened};
use crate::limits::{AWAITED_TOPICS_BYTES_MAX, QUERIES_BYTES_MAX};

impl Draft<'_> {
    /// Fails the run instead if a checkpoint is that of another job, or the job's record would become too large.
    pub(super) fn store_queries(&mut self, name: &str, queries: Vec<Query>) {
        let Some(mut job) = self.job(name).ok().filter(|_| !queries.is_empty()).cloned() else { return };
        let taken = queries.iter().find_map(|query| self.conflict(name, &query.checkpoint, &query.id));
        queries.into_iter().for_each(|query| job.store_query(query));
        let failure = taken.or_else(|| {
            (json_bytes(&[&job.queries, &job.unused]) > QUERIES_BYTES_MAX).then(|| {
                format!(
                    "the descriptions and offsets of a job's queries may have at most {} MiB, and it has had {} checkpoints; \
                     drop some with `andiron jobs forget`, or remove the job",
                    QUERIES_BYTES_MAX >> 20,
                    job.queries.len() + job.unused.len()
                )
            })
        });

        if let Some(failure) = failure {
            self.fail_run(name, failure);
        } else if let Ok(stored) = self.job_mut(name) {
            *stored = job;
        }
    }

    /// A run that is stopping may be of another version.
    pub(super) fn store_awaited_topics(&mut self, name: &str, topics: Vec<String>) {
        if !topics.is_empty()
            && json_bytes(&topics) <= AWAITED_TOPICS_BYTES_MAX
            && let Ok(Job { run: Some(run), awaited_topics, .. }) = self.job_mut(name)
            && !run.is_stopping
        {
            *awaited_topics = topics;
        }
    }

    /// A script may start a query only once, as for a backfill. Pipelines and mirrors start all that have work.
    pub(super) fn mark_skipped(&mut self, name: &str, is_done: bool) {
        if self.definition(name).is_ok_and(|definition| definition.program.kind() == Kind::Python)
            && let Ok(Job { run: Some(run), rewind: None, queries, .. }) = self.job_mut(name)
            && !run.is_stopping
            && (is_done
                || queries.values().any(|query| !query.is_finite && run.checkpoints.contains(&query.checkpoint)))
        {
            for (checkpoint, query) in queries {
                query.is_skipped = !run.checkpoints.contains(checkpoint);
            }
        }
    }

    /// Fails the run if it is going to use the checkpoint of another job.
    pub(super) fn check_claims(&mut self, name: &str, claims: &BTreeMap<String, String>) {
        if let Some(failure) = claims.iter().find_map(|(checkpoint, id)| self.conflict(name, checkpoint, id)) {
            self.fail_run(name, failure);
        }
    }

    fn conflict(&self, name: &str, checkpoint: &str, id: &str) -> Option<String> {
        if self.job(name).ok()?.has_query(checkpoint, id) {
            return None;
        }
        let (owner, _) = self.jobs.iter().find(|(_, other)| other.has_query(checkpoint, id))?;
        Some(shortened(format!("the checkpoint {checkpoint} belongs to the job {owner}")))
    }

    fn fail_run(&mut self, name: &str, failure: String) {
        if let Ok(Job { run: Some(run), .. }) = self.job_mut(name)
            && !run.is_stopping
        {
            run.is_stopping = true;
            run.failure = Some(failure);
        }
    }

    /// Other jobs forget their unused queries that this one has continued, once it holds their records itself.
    pub(super) fn take_over_unused(&mut self, name: &str) {
        let Some(job) = self.jobs.get(name).filter(|job| job.trial.is_none()).cloned() else { return };
        let is_continued = |unused: &Query| {
            let own = job.queries.get(&unused.checkpoint).filter(|own| own.id == unused.id);
            job.goal != Goal::Remove && own.is_some_and(|own| unused.positions.is_empty() || !own.positions.is_empty())
        };
        for other in self.names(|other| other.unused.values().any(is_continued)) {
            if let Ok(other) = self.job_mut(&other) {
                other.unused.retain(|_, unused| !is_continued(unused));
            }
        }
    }
}

impl Job {
    fn has_query(&self, checkpoint: &str, id: &str) -> bool {
        self.queries.get(checkpoint).is_some_and(|known| known.id == id)
    }

    fn store_query(&mut self, mut query: Query) {
        let Some(run) = &mut self.run else { return };
        if !run.is_stopping {
            self.queries.extend(self.unused.remove_entry(&query.checkpoint));
        }
        let mut known = self.queries.get_mut(&query.checkpoint);
        query.has_batches |= known.as_ref().is_some_and(|known| known.id == query.id && known.has_batches);
        // A query is registered before it has read its checkpoint.
        if let Some(known) = known.as_mut().filter(|_| query.positions.is_empty()) {
            query.positions.clone_from(&known.positions);
        }
        // Such a run starts no further query, and may be of another version.
        if run.is_stopping {
            if let Some(known) = known {
                known.has_batches |= known.id == query.id && query.has_batches;
                if !run.is_rejected {
                    known.positions = query.positions;
                }
            }
            return;
        }

        if run.checkpoints.contains(&query.checkpoint) {
            // The report may be older than the one that is stored.
            query.is_shared &= known.is_none_or(|known| known.is_shared);
        } else {
            run.checkpoints.push(query.checkpoint.clone());
        }
        self.queries.insert(query.checkpoint.clone(), query);
    }
}
