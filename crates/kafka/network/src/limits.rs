//! The limits of Kafka's connections, of threads and of descriptors.

use std::time::Duration;

/// A part of the limit of open files.
pub(crate) struct Share {
    divisor: usize,
    max: usize,
}

impl Share {
    pub(crate) fn of(&self, limit: usize) -> usize {
        self.max.min(limit / self.divisor)
    }
}

/// The soft limit of open files that is tried where the hard one is refused, or is unlimited as on macOS, whose kernel still has a limit.
pub(crate) const OPEN_FILES_FALLBACK: u64 = 10_240;

/// Descriptors for the standard streams, the runtime, signals and the engine process.
pub(crate) const DESCRIPTORS_OF_PROCESS: usize = 16;

/// Descriptors for a node's listeners and locks.
pub(crate) const DESCRIPTORS_OF_NODE: usize = 12;

/// Descriptors for connections to other nodes.
pub(crate) const OUTGOING_CONNECTIONS: Share = Share { divisor: 8, max: 512 };

/// Descriptors for connections from other nodes, which clients cannot take.
pub(crate) const INTERNAL_CONNECTIONS: Share = Share { divisor: 16, max: 256 };

/// Descriptors of the files that responses are being sent from. Further responses are copied.
pub(crate) const SENDFILE_DESCRIPTORS: Share = Share { divisor: 16, max: 1_024 };

/// Threads for work that blocks; more work waits for them.
pub(crate) const BLOCKING_THREADS_MAX: usize = 512;

/// How long such a thread is kept without work.
pub(crate) const BLOCKING_THREAD_IDLE_MAX: Duration = Duration::from_secs(10);

/// Requests of one connection that may wait for their answers; more are not read until one is answered.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: usize = 64;

/// Ready responses are sent together until they have so many parts.
pub(crate) const RESPONSE_PARTS_AT_ONCE: usize = 8;

/// How much room a reader makes at a time; a larger frame gets more as its bytes arrive.
pub(crate) const READ_STEP_BYTES: usize = 64 * 1024;

/// How much of a file one sendfile takes, so that one reader of a large range does not keep a thread to itself.
#[cfg(target_os = "linux")]
pub(crate) const SENDFILE_STEP_BYTES: usize = 1024 * 1024;

/// Responses up to this size are copied into one packet. With sendfile, each part would wake the client.
pub(crate) const COPIED_RESPONSE_BYTES_MAX: usize = 32 * 1024;

/// How much of a file is copied at a time where the disk lends no descriptor.
pub(crate) const COPY_STEP_BYTES: usize = 256 * 1024;

/// How long to wait after a connection could not be accepted.
pub(crate) const ACCEPT_RETRY_MS: u64 = 100;

/// How long a listener that has all the connections it may have waits at most before it looks again, for a limit that was
/// raised meanwhile.
pub(crate) const ROOM_CHECK_MS: u64 = 1_000;

/// Threads that run fdatasync for partitions; each serves one partition at a time. They mostly wait, and the file system
/// commits for several at once.
pub(crate) const SYNC_THREADS: usize = 8;

/// The longest sleep of the timer thread, so that an idle node notices that the wall clock was set.
pub(crate) const TIMER_SLEEP_MS_MAX: i64 = 1_000;

/// How long a client of a broker that has not joined its cluster yet waits before its connection is closed.
pub(crate) const JOIN_WAIT_MAX: Duration = Duration::from_secs(1);

/// Requests in flight to one listener of another node; more wait for their turn.
pub(crate) const PEER_CONNECTIONS_MAX: usize = 256;

/// How long one address of another node may take to accept a connection.
pub(crate) const PEER_CONNECT_MAX: Duration = Duration::from_secs(3);

/// A connection to another node that was unused for so long is not used again: a firewall may have dropped it.
pub(crate) const PEER_IDLE_MAX: Duration = Duration::from_secs(60);

/// How often the name of another node is resolved again while connections to it are in use.
pub(crate) const PEER_RESOLVE_INTERVAL: Duration = Duration::from_secs(3);

/// The buffer for the first read of another node's response, which is usually all of it.
pub(crate) const PEER_READ_BYTES_FIRST: usize = 32 << 10;

/// How far that buffer grows ahead of the bytes that have arrived.
pub(crate) const PEER_READ_BYTES_MAX: usize = 16 << 20;

/// The largest response of another node. The first bytes of an HTTP or TLS answer read as a larger size.
pub(crate) const PEER_RESPONSE_BYTES_MAX: usize = 256 << 20;
