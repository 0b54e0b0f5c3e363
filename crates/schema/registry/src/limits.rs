//! Bounds of what a client can make the registry do with one request.

/// Bytes of a record in `_schemas`: the producer of Confluent's registry sends no larger request.
pub const RECORD_BYTES_MAX: usize = 1_048_576;

/// Bytes of a schema as it is sent, white space not counted: what is left of a larger one would not fit into a record.
pub(crate) const SCHEMA_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX;

/// Bytes of a request's body. A schema that needs more would not fit into a record, unless most of it were white space.
pub const BODY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes of all schemas that one schema refers to, directly and through others.
pub const REFERENCED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Characters of an earlier schema that the message about an incompatible one quotes.
pub(crate) const QUOTED_SCHEMA_MAX: usize = 10 * 1024;
