//! The limits of the listeners.

use std::time::Duration;

/// How often binding port 0 is retried when the chosen port is taken on another address.
pub(crate) const PORT_TRIES_MAX: usize = 16;

/// How long a drain waits for connections to end on their own.
pub(crate) const DRAIN_MS_MAX: u64 = 300;

/// How long a TLS handshake with the registry or Spark Connect may take.
pub(crate) const PORT_HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// How long an HTTP connection may take to send the head of its next request.
pub(crate) const HTTP_HEAD_MAX: Duration = Duration::from_secs(30);

/// The size of that head.
pub(crate) const HTTP_HEAD_BYTES_MAX: usize = 64 * 1024;

/// The threads that handle the requests of the console.
pub(crate) const CONSOLE_THREADS: usize = 2;

/// The body of a login to the Iceberg catalog. Other bodies are not read.
#[cfg(feature = "spark")]
pub(crate) const ICEBERG_LOGIN_BYTES_MAX: usize = 16 * 1024;

/// How long a request to that catalog may take.
#[cfg(feature = "spark")]
pub(crate) const ICEBERG_REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// How long its tokens are valid: as long as a session of the console.
#[cfg(feature = "spark")]
pub(crate) const ICEBERG_TOKEN_TIME_MAX: Duration = Duration::from_secs(12 * 3600);

/// Connections to the schema registry; the next waits until one ends.
pub(crate) const REGISTRY_CONNECTIONS_MAX: usize = 1_024;

/// Requests to the schema registry that parse or compare schemas at the same time.
pub(crate) const REGISTRY_WORKERS_MAX: usize = 4;

/// The body of a request for metrics or health, which is ignored.
pub(crate) const MONITORING_BODY_BYTES_MAX: usize = 16 * 1024;

/// How much of a refused body is read and thrown away before its connection is closed.
pub(crate) const HTTP_BODY_DRAINED_MAX: usize = 64 * 1024 * 1024;

/// How long a body may take to arrive.
pub(crate) const HTTP_BODY_MS_MAX: u64 = 30_000;

/// How long a change of what is registered may take to be committed.
pub(crate) const REGISTRY_ANSWER_MS_MAX: u64 = 30_000;

/// How long a request tries to reach the leader of `_schemas` before a successful answer from older state is sent.
pub(crate) const REGISTRY_CATCH_UP_MAX: std::time::Duration = std::time::Duration::from_secs(1);

/// How long any other request tries; longer than a broker's session.
pub(crate) const REGISTRY_LEADER_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(20);

/// The pause between those attempts.
pub(crate) const REGISTRY_RETRY: std::time::Duration = std::time::Duration::from_millis(50);

/// Connections of Spark Connect that have not sent anything yet; the next waits until one does.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_CONNECTIONS_SILENT_MAX: usize = 256;

/// How long such a connection is kept.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_FIRST_BYTE_MAX: Duration = Duration::from_secs(30);

/// How long a scrape waits for the engine process before it reports the previous values of queries.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_METRICS_WAIT_MAX: Duration = Duration::from_millis(500);

/// How long the engine process may take to stop its jobs and queries before it is killed.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_STOP_MAX: Duration = Duration::from_secs(2);

/// How long the rest of its error output is awaited after its end.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_OUTPUT_WAIT_MAX: Duration = Duration::from_millis(500);

/// How much of that output is copied at a time.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_OUTPUT_STEP_BYTES: usize = 64 * 1024;

/// How long a request about jobs tries to reach their coordinator, which is longer than a broker's session, and the pause
/// between attempts.
#[cfg(feature = "spark")]
pub(crate) const JOBS_WAIT_MAX: Duration = Duration::from_secs(20);
pub(crate) const JOBS_RETRY: Duration = Duration::from_millis(100);

/// The ended engine processes of which the next one tells that coordinator.
#[cfg(feature = "spark")]
pub(crate) const JOBS_EXITS_MAX: usize = 8;

/// The least time between two starts of an engine process without a client.
#[cfg(feature = "spark")]
pub(crate) const ENGINE_RESTART_MIN: Duration = Duration::from_secs(1);

/// The objects that a broker writes to its tier at a time.
pub(crate) const TIER_PUTS_MAX: usize = 3;

/// A put to a bucket that takes no bytes for so long lets another begin, while all such puts hold at most so many bytes.
pub(crate) const TIER_PUT_STALL: std::time::Duration = std::time::Duration::from_secs(1);
pub(crate) const TIER_STALLED_BYTES_MAX: usize = 128 << 20;

/// What such a put counts at least, and at most: it holds three parts.
pub(crate) const TIER_STALLED_PUT_BYTES: (usize, usize) = (512 << 10, 16 << 20);

/// The threads that read and write files for the tier.
pub(crate) const TIER_FILE_THREADS_MAX: usize = 8;

/// An object of more bytes is uploaded in parts of this size, two at a time. S3 takes no smaller ones.
#[cfg(feature = "spark")]
pub(crate) const TIER_PART_BYTES: usize = 5 << 20;
