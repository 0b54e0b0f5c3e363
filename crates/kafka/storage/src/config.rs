//! The settings of one log, by Kafka's names and defaults (see each field). The values come from topic and broker configs.

use andiron_protocol::batch::TimestampType;
use andiron_protocol::compression::Codec;

use crate::limits::{HELD_SEGMENT_BYTES_MIN, HELD_SEGMENTS_MIN};

/// The value of `compression.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum CompressionType {
    /// Keep what the producer chose.
    #[default]
    Producer,
    /// Recompress with this codec and optional level if the producer used another codec.
    Codec(Codec, Option<i32>),
}

/// The settings of a log with `remote.storage.enable`. Each limit is -1 if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierConfig {
    /// Grows each time that the tier is turned on. Copies of an earlier epoch do not count.
    pub epoch: i64,
    /// `local.retention.ms`
    pub local_retention_ms: i64,
    /// `local.retention.bytes`
    pub local_retention_bytes: i64,
    /// False with `remote.log.copy.disable`, and on a broker without tiered storage.
    pub copies: bool,
    /// `remote.copy.lag.ms`
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`
    pub copy_lag_bytes: i64,
}

/// The settings of one log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`
    pub segment_bytes: u32,
    /// `segment.ms`
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the upper bound of the random jitter subtracted from `segment.ms`
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`
    pub index_interval_bytes: u32,
    /// `max.message.bytes`
    pub max_message_bytes: u32,
    /// `max.decompressed.message.bytes`
    pub max_decompressed_message_bytes: u32,
    /// `message.timestamp.type`
    pub message_timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub message_timestamp_after_max_ms: i64,
    /// `compression.type`
    pub compression_type: CompressionType,
    /// `cleanup.policy` contains `delete`
    pub delete: bool,
    /// `cleanup.policy` contains `compact`
    pub compact: bool,
    /// `retention.ms`, -1 for unlimited
    pub retention_ms: i64,
    /// `retention.bytes`, -1 for unlimited
    pub retention_bytes: i64,
    /// `andiron.retention.jobs.bytes`, 0 if retention and compaction do not wait for jobs
    pub retention_jobs_bytes: u64,
    /// `file.delete.delay.ms`
    pub file_delete_delay_ms: i64,
    /// `delete.retention.ms`: how long compaction retains tombstones and obsolete transaction markers
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: younger records are not compacted
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: older dirty records force a compaction
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`, 0 to 1
    pub min_cleanable_dirty_ratio: f64,
    /// `producer.id.expiration.ms`
    pub producer_id_expiration_ms: i64,
    /// `transaction.partition.verification.enable`: whether a transaction's first write to the partition requires verification
    /// ([`crate::TransactionProof`]).
    pub transaction_verification: bool,
    /// Set with `remote.storage.enable`. The log start offset may then be below the first segment.
    pub tier: Option<TierConfig>,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4_096,
            max_message_bytes: 1_048_588,
            max_decompressed_message_bytes: 2_147_483_639,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: i64::MAX,
            message_timestamp_after_max_ms: 3_600_000,
            compression_type: CompressionType::Producer,
            delete: true,
            compact: false,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            retention_jobs_bytes: 0,
            file_delete_delay_ms: 60_000,
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
            producer_id_expiration_ms: 86_400_000,
            transaction_verification: true,
            tier: None,
        }
    }
}

impl LogConfig {
    /// The size at which a segment is full: `segment.bytes`, capped at a share of `andiron.retention.jobs.bytes`. Whole segments are
    /// held, so a larger one could exceed that limit before any warning.
    pub fn roll_bytes(&self) -> u32 {
        match u32::try_from(self.retention_jobs_bytes / HELD_SEGMENTS_MIN) {
            Ok(share) if self.retention_jobs_bytes > 0 => self.segment_bytes.min(share.max(HELD_SEGMENT_BYTES_MIN)),
            _ => self.segment_bytes,
        }
    }

    /// The roll interval in milliseconds: `segment.ms`, capped at `max.compaction.lag.ms` for a compacted log because the
    /// active segment is never compacted (KIP-354).
    pub fn roll_ms(&self) -> i64 {
        if self.compact { self.segment_ms.min(self.max_compaction_lag_ms) } else { self.segment_ms }
    }
}
