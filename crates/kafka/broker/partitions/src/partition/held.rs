//! What a replica keeps for jobs, as of the last check of retention and the last pass of the cleaner.

use std::collections::BTreeSet;

use andiron_storage::{Held, LogConfig};

use super::Partition;
use crate::holds::{Holds, Readers};

/// The bytes that a replica keeps only because a job has yet to read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionHold {
    pub topic: String,
    pub partition: i32,
    /// The job that is furthest behind; `None` if nothing is held, or if the coordinator of jobs has not answered.
    pub job: Option<String>,
    pub held_bytes: u64,
    /// `andiron.retention.jobs.bytes`
    pub limit_bytes: u64,
}

#[derive(Default)]
pub(super) struct HeldState {
    pub(super) from_retention: HeldBytes,
    pub(super) from_compaction: HeldBytes,
    /// How often records were given up that a job is known to need.
    overruns: u64,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HeldBytes {
    bytes: u64,
    job: Option<String>,
}

impl HeldBytes {
    pub(super) fn new(held: Held, readers: &Readers<'_>) -> HeldBytes {
        let job = readers.first().and_then(|(_, job)| *job).filter(|_| held.bytes > 0);
        HeldBytes { bytes: held.bytes, job: job.map(str::to_owned) }
    }
}

impl HeldState {
    /// Forgets what no later check would replace under these settings.
    pub(super) fn reconfigure(&mut self, config: &LogConfig) {
        if config.retention_jobs_bytes == 0 {
            *self = HeldState::default();
        } else if !config.compact {
            self.from_compaction = HeldBytes::default();
        }
    }
}

/// The offset from which a log holds its records.
pub(super) fn first_unread(readers: &Readers<'_>) -> i64 {
    readers.first().map_or(i64::MAX, |(offset, _)| *offset)
}

impl Partition {
    /// Whether the topic has `andiron.retention.jobs.bytes`.
    pub(crate) fn waits_for_jobs(&self) -> bool {
        self.core.lock().log.as_ref().is_some_and(|log| log.config().retention_jobs_bytes > 0)
    }

    pub(crate) fn readers<'a>(&self, holds: &'a Holds) -> Readers<'a> {
        holds.readers(&self.topic, self.id())
    }

    /// What is held, and how often the limit has cost a job records; `None` if the topic does not wait for jobs.
    pub fn retention_hold(&self) -> Option<(RetentionHold, u64)> {
        let core = self.core.lock();
        let limit_bytes = core.log.as_ref().map(|log| log.config().retention_jobs_bytes).filter(|limit| *limit > 0)?;
        let HeldState { from_retention, from_compaction, overruns } = &core.held;
        let HeldBytes { bytes: held_bytes, job } = from_retention.max(from_compaction).clone();
        let (topic, partition) = (self.topic.to_string(), self.index);
        Some((RetentionHold { topic, partition, job, held_bytes, limit_bytes }, *overruns))
    }

    /// Warns for each job that has not read up to `end_offset`, below which `action` has changed the log.
    pub(crate) fn report_overrun(&self, action: &str, end_offset: i64, readers: &Readers<'_>) {
        let mut core = self.core.lock();
        let limit_bytes = core.log.as_ref().map(|log| log.config().retention_jobs_bytes);
        let (topic, partition, mut jobs) = (&*self.topic, self.index, BTreeSet::new());
        for &(unread_offset, job) in readers.iter().filter(|(offset, job)| *offset < end_offset && jobs.insert(*job)) {
            match job {
                Some(job) => tracing::warn!(
                    topic,
                    partition,
                    job,
                    unread_offset,
                    end_offset,
                    limit_bytes,
                    "{action} passed records that a job has not read"
                ),
                None => tracing::warn!(
                    topic,
                    partition,
                    end_offset,
                    limit_bytes,
                    "{action} reached its limit without the positions of jobs"
                ),
            }
        }
        core.held.overruns += u64::from(jobs.iter().any(Option::is_some));
    }
}
