//! Limits on data read from a socket.

/// Array elements of all arrays of one request together.
pub const REQUEST_ELEMENTS_MAX: usize = 1_000_000;

/// Tagged fields of one request together.
pub const REQUEST_TAGGED_FIELDS_MAX: usize = 10_000;

/// The shortest frame that can be a request: API key, version and correlation id.
pub const REQUEST_BYTES_MIN: usize = 8;

/// Bytes of a string in a message. Flexible versions could encode more, but Apache Kafka reads no longer one.
pub const STRING_BYTES_MAX: u64 = 32_767;
