//! Limits on what a replica may hold without a sync, whatever `andiron.fsync` says: `flush.messages`, `flush.ms` and the
//! writeback of replicated logs.

use std::sync::Arc;

use andiron_broker_context::config::BrokerConfig;
use andiron_metadata::config::Effective;
use andiron_metadata::image::Image;
use andiron_storage::Log;

use super::{Partition, State};
use crate::limits::WRITEBACK_BYTES;
use crate::sync::SyncedLog as _;

/// A topic's limits on unsynced records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FlushPolicy {
    /// With so many unsynced records, acknowledgements and a follower's next fetch wait for a sync.
    messages: i64,
    /// A sync starts this long after the first unsynced record.
    ms: i64,
}

impl FlushPolicy {
    /// Kafka's defaults.
    pub(super) const NEVER: FlushPolicy = FlushPolicy { messages: i64::MAX, ms: i64::MAX };

    /// Reads `flush.messages` and `flush.ms`.
    pub(crate) fn of_topic(config: &BrokerConfig, image: &Image, topic: &str) -> FlushPolicy {
        let effective = Effective::new(&config.settings, image);
        let limit = |name: &str| effective.topic(topic, name).and_then(|value| value.parse().ok()).unwrap_or(i64::MAX);
        let (messages, ms) = (limit("flush.messages"), limit("flush.ms"));
        if ms <= 0 { FlushPolicy { messages: 1, ms: i64::MAX } } else { FlushPolicy { messages: messages.max(1), ms } }
    }
}

impl State {
    /// The number of records that are not durable; 0 if no sync can change that.
    pub(super) fn unsynced_records(&self) -> i64 {
        let unsynced = |log: &Log| log.log_end_offset() - log.durable_offset();
        self.log.as_ref().filter(|log| !log.is_offline()).map_or(0, unsynced)
    }

    /// Returns the delay of the timer for `flush.ms`, if the caller must start it now.
    pub(super) fn start_flush_timer(&mut self) -> Option<i64> {
        let starts = self.flush.ms < i64::MAX && !self.flush_timer_runs && self.unsynced_records() > 0;
        self.flush_timer_runs |= starts;
        starts.then_some(self.flush.ms)
    }

    /// Whether the caller must start a writeback now.
    pub(super) fn start_writeback(&mut self) -> bool {
        let is_due = |log: &Log| !log.is_offline() && log.unsynced_bytes() >= WRITEBACK_BYTES;
        let starts = !self.writeback_runs && !self.replica.requires_sync() && self.log.as_ref().is_some_and(is_due);
        self.writeback_runs |= starts;
        starts
    }
}

impl Partition {
    /// Takes effect with the next [`Partition::lead`] or [`Partition::follow`].
    pub(crate) fn set_flush_policy(&self, policy: FlushPolicy) {
        let mut core = self.core.lock();
        if std::mem::replace(&mut core.flush, policy) != policy {
            core.replica.set_flush_messages(policy.messages);
            core.flush_timer_runs = false;
        }
    }

    /// Whether `flush.messages` demands a sync now.
    pub fn is_flush_due(&self) -> bool {
        let core = self.core.lock();
        core.unsynced_records() >= core.flush.messages
    }

    /// Syncs the log outside the rounds of group commit, so that no acknowledgement waits for it.
    pub fn write_back(&self, now: i64) {
        self.sync(&|| now);
        self.core.lock().writeback_runs = false;
    }

    /// The timer for `flush.ms` has expired.
    pub fn flush(self: &Arc<Self>) {
        self.core.lock().flush_timer_runs = false;
        self.request_sync();
    }
}
