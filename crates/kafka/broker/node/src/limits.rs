//! The limits of this crate.

use std::time::Duration;

/// The groups that one node reports.
pub(crate) const GROUPS_MAX: usize = 10_000;

/// A group with a longer id is not reported: each of its series would repeat the id.
pub(crate) const GROUP_ID_BYTES_MAX: usize = 512;

/// The share partitions whose records in flight one node reports. Each has nine series, and one for each delivery count.
pub(crate) const SHARE_PARTITIONS_MAX: usize = 5_000;

/// How long a scrape waits for the start offsets of share groups.
pub(crate) const SHARE_STATE_WAIT_MAX: Duration = Duration::from_secs(2);
