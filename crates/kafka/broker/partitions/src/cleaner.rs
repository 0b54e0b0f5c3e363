//! The log cleaner (Kafka's LogCleaner and LogCleanerManager). Dedicated threads repeatedly compact the log with the highest
//! dirty ratio. The partition lock is held to compute that ratio and to swap in a cleaned segment, but not while segments are
//! copied. If compaction fails, the partition is marked uncleanable until restart.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_metadata::config::Effective;
use andiron_storage::{CleanError, CleanStats, CleanerSettings};

use crate::holds::{Holds, HoldsRequest, Readers};
use crate::limits::{CLEANER_MAP_BYTES_MAX, CLEANER_MAP_BYTES_MIN, HOLDS_POLL_MS, THROTTLE_CHECK_MS};
use crate::partition::Partition;
use crate::replicas::ReplicaManager;
use crate::sync::SyncedLog as _;

/// State shared by the cleaner threads.
pub struct LogCleaner {
    replicas: Arc<ReplicaManager>,
    throttle: Mutex<Throttle>,
    holds_request: HoldsRequest,
}

/// Limits the I/O rate by sleeping periodically, like Kafka's Throttler.
#[derive(Debug, Default)]
struct Throttle {
    began: i64,
    bytes: f64,
}

impl Throttle {
    /// Records `bytes` of I/O. Returns the milliseconds to sleep to stay within `per_second` bytes per second.
    fn observe(&mut self, now: i64, bytes: u64, per_second: f64) -> i64 {
        if self.bytes == 0.0 {
            self.began = now;
        }
        self.bytes += bytes as f64;
        let elapsed = now.saturating_sub(self.began);
        let due = self.bytes * 1_000.0 / per_second;
        if elapsed.max(due as i64) < THROTTLE_CHECK_MS {
            return 0;
        }
        self.bytes = 0.0;
        (due as i64).saturating_sub(elapsed).max(0)
    }
}

impl LogCleaner {
    pub fn new(replicas: Arc<ReplicaManager>) -> LogCleaner {
        LogCleaner { replicas, throttle: Mutex::default(), holds_request: HoldsRequest::default() }
    }

    /// Compacts logs until the node stops. Call this on a dedicated thread.
    pub fn run(&self, now: &dyn Fn() -> i64) {
        while self.replicas.scheduler().is_running() {
            if self.clean_dirtiest(now) {
                continue;
            }
            let backoff = if self.holds_request.is_pending() {
                HOLDS_POLL_MS as f64
            } else {
                self.cleaner_setting("log.cleaner.backoff.ms")
            };
            // Sleep at least 1 ms, so that a backoff of 0 does not spin.
            self.replicas.scheduler().sleep_until_stopped(Duration::from_millis((backoff.max(1.0) as u64).max(1)));
        }
    }

    fn cleaner_setting(&self, name: &str) -> f64 {
        let snapshot = self.replicas.snapshot();
        let effective = Effective::new(&self.replicas.config().settings, &snapshot.image);
        effective.broker(name).and_then(|value| value.parse().ok()).unwrap_or(0.0)
    }

    /// Compacts the eligible log with the highest dirty ratio, then applies retention to compacted logs. Returns whether a log
    /// was compacted.
    pub fn clean_dirtiest(&self, now: &dyn Fn() -> i64) -> bool {
        let Some(holds) = self.poll_holds(now()) else { return false };
        let mut due: Vec<(f64, Arc<Partition>)> = Vec::new();
        for partition in self.replicas.snapshot().partitions() {
            if !partition.is_compacted() || partition.is_uncleanable() {
                continue;
            }
            if !self.replicas.config().fsync || (partition.is_replicated() && partition.has_unsynced_records()) {
                // Only durable data is compacted, and no sync round covers these logs.
                partition.sync(now);
            }
            match partition.due_for_compaction(self.replicas.cleaned_to(partition), &partition.readers(&holds), now()) {
                Ok(Some((cleanable, _))) => due.push((cleanable.ratio(), Arc::clone(partition))),
                Ok(None) => {}
                Err(error) => self.mark_uncleanable(partition, &error.into()),
            }
        }
        due.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let cleaned = due.iter().any(|(_, partition)| self.clean(partition, &partition.readers(&holds), now));
        // The holds are too old after a compaction, so the check of retention takes the topics that wait for jobs.
        let snapshot = self.replicas.snapshot();
        let compacted = snapshot.partitions().filter(|it| it.is_compacted() && !it.waits_for_jobs());
        self.replicas.apply_retention_to(compacted, &Holds::Unknown, now());
        cleaned
    }

    /// The holds for one pass; `None` until they have arrived.
    fn poll_holds(&self, now: i64) -> Option<Holds> {
        if !self.holds_request.is_pending() {
            if !self.replicas.snapshot().partitions().any(|it| it.is_compacted() && it.waits_for_jobs()) {
                return Some(Holds::Unknown);
            }
            self.replicas.request_holds(&self.holds_request, now);
        }
        self.holds_request.take_answer(now)
    }

    /// Compacts one log, unless another thread holds its maintenance lock.
    fn clean(&self, partition: &Arc<Partition>, readers: &Readers<'_>, now: &dyn Fn() -> i64) -> bool {
        let Some(_maintenance) = partition.try_lock_maintenance() else { return false };
        let from = self.replicas.cleaned_to(partition);
        match self.compact(partition, from, readers, now) {
            Ok(Some((end, stats))) => {
                self.replicas.note_cleaned(partition, Some(end));
                tracing::info!(
                    topic = &*partition.topic,
                    partition = partition.index,
                    end_offset = end,
                    bytes_read = stats.read_bytes,
                    bytes_written = stats.written_bytes,
                    keys = stats.keys,
                    records_read = stats.records_read,
                    records_kept = stats.records_kept,
                    "log compacted"
                );
                true
            }
            Ok(None) => false,
            Err(CleanError::Stopped | CleanError::Superseded) => false,
            // The partition's files were removed during compaction.
            Err(_) if partition.is_retired() => false,
            // The disk is full; retry on the next pass.
            Err(CleanError::Log(error)) if error.is_no_space() => false,
            Err(error) => {
                self.mark_uncleanable(partition, &error);
                false
            }
        }
    }

    fn compact(
        &self,
        partition: &Arc<Partition>,
        from: Option<i64>,
        readers: &Readers<'_>,
        now: &dyn Fn() -> i64,
    ) -> Result<Option<(i64, CleanStats)>, CleanError> {
        let began = now();
        // Recheck: another thread may have compacted the log in the meantime.
        let Some((cleanable, held)) = partition.due_for_compaction(from, readers, began)? else { return Ok(None) };
        if cleanable.checkpoint_was_invalid {
            self.replicas.note_cleaned(partition, Some(cleanable.first_dirty));
        }
        let Some(mut job) = partition.begin_clean(&cleanable, began)? else { return Ok(None) };
        let per_second = self.cleaner_setting("log.cleaner.io.max.bytes.per.second");
        let mut progress = |bytes: u64| {
            let sleep = self.throttle.lock().observe(now(), bytes, per_second);
            if sleep > 0 && !partition.is_retired() {
                self.replicas.scheduler().sleep_until_stopped(Duration::from_millis(sleep.unsigned_abs()));
            }
            self.replicas.scheduler().is_running() && !partition.is_retired()
        };
        job.build_map(&self.cleaner_settings(), &mut progress)?;
        while let Some(group) = job.clean_next(&mut progress)? {
            let deleted = partition.swap_in(group, now())?;
            self.replicas.remove_files_later(deleted);
        }
        job.sync_names()?;
        if held.exceeded_to.is_some() {
            partition.report_overrun("compaction", job.end_offset(), readers);
        }
        Ok(Some((job.end_offset(), job.stats())))
    }

    fn cleaner_settings(&self) -> CleanerSettings {
        let threads = self.replicas.config().cleaner_threads().max(1);
        let bytes = |name: &str| self.cleaner_setting(name) as usize / threads;
        CleanerSettings {
            map_bytes: bytes("log.cleaner.dedupe.buffer.size").clamp(CLEANER_MAP_BYTES_MIN, CLEANER_MAP_BYTES_MAX),
            load_factor: self.cleaner_setting("log.cleaner.io.buffer.load.factor"),
            buffer_bytes: bytes("log.cleaner.io.buffer.size") / 2,
            secret: self.replicas.context().random.uuid().as_u128(),
        }
    }

    fn mark_uncleanable(&self, partition: &Partition, error: &CleanError) {
        tracing::warn!(
            topic = %partition.topic, partition = partition.index, %error,
            "compaction failed; partition marked uncleanable until restart"
        );
        partition.set_uncleanable();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_throttle_lets_through_what_it_may() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.observe(0, 100, 1_000.0), 0, "a tenth of a second's worth is not looked at yet");
        assert_eq!(throttle.observe(10, 900, 1_000.0), 990, "a second's worth in 10 ms");
        assert_eq!(throttle.observe(1_000, 200, 1_000.0), 0);
        assert_eq!(throttle.observe(1_400, 200, 1_000.0), 0, "as much as was allowed");
        assert_eq!(throttle.observe(2_000, 1 << 40, f64::MAX), 0);
        assert_eq!(throttle.observe(2_000, 1 << 40, f64::MAX), 0, "no limit");
    }
}
