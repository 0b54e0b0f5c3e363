//! Stores the queries that a run reports. They decide whether its job can move, and which records it holds.

use super::Draft;
use crate::definition::json_bytes;
use crate::job::{Job, Query, shortened};
use crate::limits::QUERIES_BYTES_MAX;

impl Draft<'_> {
    /// Fails the run instead if a checkpoint is that of another job, or the job's record would become too large.
    pub(super) fn store_queries(&mut self, name: &str, queries: Vec<Query>) {
        let Some(mut job) = self.job(name).ok().filter(|_| !queries.is_empty()).cloned() else { return };
        let taken = queries.iter().filter(|query| !job.has_query(query)).find_map(|query| {
            let (owner, _) = self.jobs.iter().find(|(_, other)| other.has_query(query))?;
            Some(shortened(format!("the checkpoint {} belongs to the job {owner}", query.checkpoint)))
        });
        queries.into_iter().for_each(|query| job.store_query(query));
        let failure = taken.or_else(|| {
            (json_bytes(&job.queries) > QUERIES_BYTES_MAX).then(|| {
                format!(
                    "the descriptions and offsets of a job's queries may have at most {} MiB, and it has had {} checkpoints; \
                     remove the job, and submit one that uses fewer",
                    QUERIES_BYTES_MAX >> 20,
                    job.queries.len()
                )
            })
        });

        let Ok(stored) = self.job_mut(name) else { return };
        match (failure, &mut stored.run) {
            (None, _) => *stored = job,
            (failure, Some(run)) if !run.is_stopping => (run.is_stopping, run.failure) = (true, failure),
            _ => {}
        }
    }
}

impl Job {
    fn has_query(&self, query: &Query) -> bool {
        self.queries.get(&query.checkpoint).is_some_and(|known| known.id == query.id)
    }

    fn store_query(&mut self, mut query: Query) {
        let Some(run) = &mut self.run else { return };
        let mut known = self.queries.get_mut(&query.checkpoint);
        // A query is registered before it has read its checkpoint.
        if let Some(known) = known.as_mut().filter(|_| query.positions.is_empty()) {
            query.positions.clone_from(&known.positions);
        }
        // Such a run starts no further query, and may be of another version.
        if run.is_stopping {
            return known.into_iter().for_each(|known| known.positions.clone_from(&query.positions));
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
