//! The limits of a replay.

use std::time::Duration;

/// The maximum number of unsendable letters that are reported individually.
pub(crate) const NAMED_LETTERS_MAX: usize = 100;

/// An open transaction holds up the `read_committed` consumers of its partitions.
pub(crate) const TRANSACTION_LETTERS_MAX: usize = 10_000;
pub(crate) const TRANSACTION_BYTES_MAX: usize = 16 << 20;

pub(crate) const ABORT_TIMEOUT: Duration = Duration::from_secs(10);
