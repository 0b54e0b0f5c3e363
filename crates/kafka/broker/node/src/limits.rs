//! The limits of this crate.

/// The groups that one node reports.
pub(crate) const GROUPS_MAX: usize = 10_000;

/// A group with a longer id is not reported: each of its series would repeat the id.
pub(crate) const GROUP_ID_BYTES_MAX: usize = 512;
