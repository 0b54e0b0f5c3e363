//! The limits of this crate.

/// The records of a larger controller decision are split into batches, within a metadata transaction. Kafka's limit is 8 MiB.
pub(crate) const METADATA_BATCH_BYTES_MAX: usize = 4 << 20;

/// A stored batch of the metadata log that claims to be larger is corrupt. Apache Kafka writes up to 8 MiB.
pub(crate) const METADATA_BATCH_BYTES_READ_MAX: usize = 64 << 20;

/// The least time between two repairs of the metadata log.
pub(crate) const METADATA_REPAIR_INTERVAL_MS: i64 = 1_000;

/// Requests that may wait for the controller; more are refused as busy.
pub(crate) const CONTROLLER_CALLS_MAX: usize = 10_000;

/// How long the response to an admin request waits for this node's image to have the change.
pub(crate) const OWN_IMAGE_WAIT_MS_MAX: i64 = 5_000;

/// How long a controlled shutdown may take, and how much of that without a quorum leader.
pub(crate) const SHUTDOWN_MS_MAX: i64 = 30_000;
pub(crate) const SHUTDOWN_WITHOUT_LEADER_MS_MAX: i64 = 5_000;
