//! Limits on the work that one request can cause.

/// Maximum size of a record in `_schemas`. It equals the request size limit of the producer in Confluent's registry.
pub const RECORD_BYTES_MAX: usize = 1_048_576;

/// Maximum size of a submitted schema without white space. The canonical text of a larger one would not fit into a
/// record.
pub(crate) const SCHEMA_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX;

/// Maximum size of a request body. A larger schema would not fit into a record, unless most of it were white space.
pub const BODY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Maximum total size of the schemas that one schema references, directly or transitively.
pub const REFERENCED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Maximum number of characters of an earlier schema that an incompatibility message quotes.
pub(crate) const QUOTED_SCHEMA_MAX: usize = 10 * 1024;
