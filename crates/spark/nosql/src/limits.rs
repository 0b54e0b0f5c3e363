//! Bounds on buffers, caches and retries.

use std::time::Duration;

/// How long further reads and writes reuse a Cassandra session.
pub(crate) const SESSION_REUSE: Duration = Duration::from_secs(300);

/// The Cassandra sessions that are kept for reuse.
pub(crate) const SESSIONS_MAX: usize = 16;

/// A filter that selects more Cassandra partitions is applied to a scan of the whole table.
pub(crate) const PARTITION_KEYS_MAX: usize = 10_000;

/// The length of a text that becomes a `varint` or `decimal`. Parsing takes quadratic time.
pub(crate) const NUMBER_BYTES_MAX: usize = 10_000;

/// The pause before a database is asked again.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// MongoDB's `maxBsonObjectSize`. A command is sent once its documents have this size.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 16 << 20;

/// MongoDB's `maxWriteBatchSize`.
pub(crate) const COMMAND_DOCUMENTS_MAX: usize = 100_000;

/// A response of MongoDB or Elasticsearch.
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// How much of a value or a response an error shows.
pub(crate) const EXCERPT_CHARS_MAX: usize = 500;
