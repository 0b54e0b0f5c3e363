//! The limits of this crate.

/// How often a waiting DeleteRecords request checks the followers' log start offsets.
pub(crate) const LOW_WATERMARK_CHECK_MS: i64 = 20;
