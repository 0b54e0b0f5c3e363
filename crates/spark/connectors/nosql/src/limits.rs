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

/// How often a command is sent again to MongoDB after a failover.
pub(crate) const COMMAND_RETRIES_MAX: usize = 3;

/// MongoDB's limit on the members of a replica set.
pub(crate) const MEMBERS_MAX: usize = 50;

/// How long only the last primary is asked, which spares the other members a connection for each write.
pub(crate) const PRIMARY_HEAD_START: Duration = Duration::from_millis(250);

/// TCP's keepalive towards MongoDB, as in Java's driver: the silence before the first probe, and between probes.
pub(crate) const KEEPALIVE_IDLE: Duration = Duration::from_secs(120);
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The failed Elasticsearch nodes that are remembered, and how often writes check in the background whether one is back.
pub(crate) const FAILED_NODES_MAX: usize = 1024;
pub(crate) const NODE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A response of MongoDB or Elasticsearch.
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// How much of a value or a response an error shows.
pub(crate) const EXCERPT_CHARS_MAX: usize = 500;
