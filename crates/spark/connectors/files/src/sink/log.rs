//! Writes the log of a file sink: compacts it, and deletes the entries that a compacted one has replaced.

use std::time::UNIX_EPOCH;

use andiron_store::{Location, Store, blocking, catalog, durable, local};
use andiron_values::conf::Conf;
use andiron_values::datetime::now_ms;
use andiron_values::{Options, SparkError, settings};
use object_store::ObjectStoreExt;

use super::{METADATA_FOLDER, SinkFile};
use crate::options::{stream_write, time_ms};
use andiron_connector_api::checkpoint::checksum;

use crate::compact_log::{self, decode, encode, extended, key};

/// A compaction deletes at most so many entries more than were written since the last one.
const BACKLOG_DELETIONS_MAX: usize = 100;

pub(super) struct SinkLog {
    store: Store,
    compact_interval: i64,
    retained_batches: i64,
    /// None if entries are never deleted.
    cleanup_delay_ms: Option<i64>,
    /// Older files are left out of a compacted entry.
    retention_ms: Option<i64>,
    /// The last batch that the log had when this run opened it, or -1.
    last_at_start: Option<i64>,
}

impl SinkLog {
    pub(super) fn new(store: Store, conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        Ok(Self {
            store,
            compact_interval: conf.value(settings::SINK_LOG_COMPACT_INTERVAL).max(1),
            retained_batches: conf.value(settings::MIN_BATCHES_TO_RETAIN).max(1),
            cleanup_delay_ms: conf
                .value(settings::SINK_LOG_DELETION)
                .then(|| conf.value(settings::SINK_LOG_CLEANUP_DELAY_MS)),
            retention_ms: options
                .value(stream_write::RETENTION)
                .map(|text| time_ms(stream_write::RETENTION.key, text))
                .transpose()?,
            last_at_start: None,
        })
    }

    /// Whether a batch is committed. If so, that is durable on return: a killed run may have left the log unsynced.
    pub(super) async fn has(&mut self, batch: i64) -> Result<bool, SparkError> {
        let is_first = self.last_at_start.is_none();
        if is_first {
            let batches = compact_log::batches(self.store.list(METADATA_FOLDER).await?);
            self.compact_interval = continued_interval(&batches, self.compact_interval);
            self.last_at_start = Some(batches.last().map_or(-1, |(batch, _)| *batch));
        }

        let is_written = Some(batch) <= self.last_at_start || self.store.try_exists(&self.entry(batch)).await?;
        if is_written || is_first {
            // Without the folder of the log, readers would see the files of the first batch before its commit.
            match self.store.root().join(METADATA_FOLDER) {
                Location::Local(log) => durable::open_directory(&log).await?,
                log => catalog::create_directory(&log).await?,
            }
        }
        Ok(is_written)
    }

    /// Adds a batch's files; false if the log has the batch. They are synced first by their `names`: the log must never
    /// name a file that a power loss could destroy.
    pub(super) async fn add(&self, batch: i64, files: &[SinkFile], names: &[String]) -> Result<bool, SparkError> {
        if !self.is_compacted(batch) {
            return self.store.put_if_absent(&self.entry(batch), encode(files).into_bytes(), names).await;
        }

        let mut earlier = compact_log::batches(self.store.list(METADATA_FOLDER).await?);
        earlier.retain(|(other, _)| *other < batch);
        let mut text = compact_log::merged(&self.store, METADATA_FOLDER, &earlier).await?;
        if let Some(oldest_ms) = self.retention_ms.map(|period_ms| now_ms() - period_ms) {
            let is_retained = move |file: &SinkFile| file.modification_time >= oldest_ms;
            text =
                blocking(move || Ok(encode(&Vec::from_iter(decode(&text)?.into_iter().filter(is_retained))))).await?;
        }

        let is_added = self.store.put_if_absent(&self.entry(batch), extended(text, files).into_bytes(), names).await?;
        if is_added {
            self.delete_expired(batch, &earlier).await;
        }
        Ok(is_added)
    }

    fn is_compacted(&self, batch: i64) -> bool {
        (batch + 1) % self.compact_interval == 0
    }

    fn entry(&self, batch: i64) -> String {
        key(METADATA_FOLDER, batch, self.is_compacted(batch))
    }

    /// Deletes the entries before the compacted one that precedes the retained batches, if they are old enough.
    async fn delete_expired(&self, batch: i64, earlier: &[(i64, bool)]) {
        let Some(delay_ms) = self.cleanup_delay_ms else { return };
        let kept = earlier.iter().rposition(|&(other, compact)| compact && other <= batch - self.retained_batches);
        let limit = usize::try_from(self.compact_interval).unwrap_or(0) + BACKLOG_DELETIONS_MAX;

        let mut expired = Vec::new();
        for &(old, compact) in &earlier[..kept.unwrap_or(0).min(limit)] {
            let key = key(METADATA_FOLDER, old, compact);
            if modified_ms(self.store.root().join(&key)).await.is_none_or(|time_ms| time_ms > now_ms() - delay_ms) {
                break;
            }
            expired.extend([checksum(&key), key]);
        }
        self.store.discard_many(&expired).await;
    }
}

async fn modified_ms(file: Location) -> Option<i64> {
    match file {
        Location::Local(path) => {
            local::metadata(&path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
        }
        Location::Remote(object) => {
            Some(object.client().head(object.key()).await.ok()?.last_modified.timestamp_millis())
        }
    }
}

/// The interval that fits the compacted entries of a log, since Spark's readers compute the names of entries from it.
fn continued_interval(batches: &[(i64, bool)], configured: i64) -> i64 {
    let mut compacted = batches.iter().rev().filter(|(_, compact)| *compact).map(|(batch, _)| batch.saturating_add(1));
    let interval = match (compacted.next(), compacted.next()) {
        (Some(last), Some(previous)) => last.saturating_sub(previous),
        (Some(only), None) if configured < only / 2 => (configured..only).find(|n| only % n == 0).unwrap_or(only),
        (only, _) => only.unwrap_or(configured),
    };
    interval.max(1)
}
