//! The limits of this crate.

/// The most files that are read or written at a time.
pub const REQUESTS_CONCURRENT_MAX: usize = 16;

/// The deepest nesting of a record in a manifest. The specification's is 4.
pub(crate) const AVRO_DEPTH_MAX: usize = 32;
