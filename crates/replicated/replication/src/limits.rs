//! The limits of this crate.

/// The maximum number of responses of one machine that wait for a commit; further requests are refused as busy.
pub const PARKED_ANSWERS_MAX: usize = 100_000;

/// How long a leader proposes no ISR expansion after the controller has rejected one.
pub const ISR_EXPANSION_BACKOFF_MS: i64 = 250;

/// How often a leader with a full disk asks to step down.
pub const STEP_DOWN_INTERVAL_MS: i64 = 10_000;

/// The maximum number of appends per partition that wait for a commit; further appends are rejected as busy.
pub const WAITING_APPENDS_MAX: usize = 100_000;

/// The maximum number of replicas whose progress the quorum leader tracks, and of fetches that it delays.
pub const QUORUM_REPLICAS_MAX: usize = 10_000;

/// The maximum size of a metadata snapshot.
pub const SNAPSHOT_BYTES_MAX: usize = 1 << 30;
