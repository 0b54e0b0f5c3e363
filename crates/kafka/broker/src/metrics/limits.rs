//! What bounds the size and the work of a scrape.

use std::time::Duration;

/// The groups that one node reports.
pub(super) const GROUPS_MAX: usize = 10_000;

/// The committed offsets that one node reports.
pub(super) const GROUP_OFFSETS_MAX: usize = 50_000;

/// A group with a longer id is not reported: each of its series would repeat the id.
pub(super) const GROUP_ID_BYTES_MAX: usize = 512;

/// How long a scrape waits for the leaders of the partitions that its groups read.
pub(super) const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a leader reads timestamps for one scrape.
pub(crate) const TIMESTAMP_READ_TIME_MAX: Duration = Duration::from_secs(1);

/// The bytes of records that a leader reads and decompresses for one scrape.
pub(crate) const TIMESTAMP_READ_BYTES_MAX: usize = 32 << 20;

/// The transaction markers and emptied batches that are skipped in the search for a record.
pub(crate) const TIMESTAMP_BATCHES_MAX: usize = 64;

/// The timestamps that a partition keeps for the next scrape.
pub(crate) const TIMESTAMPS_CACHED_MAX: usize = 32;
