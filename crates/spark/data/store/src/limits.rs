//! The limits of requests to object stores.

use std::time::Duration;

use andiron_backoff::Backoff;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a store may neither take nor send a byte.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The same for a body of more than `SMALL_BODY_BYTES`, of which the network's buffers hold megabytes that the client
/// cannot watch. It is S3A's default of `fs.s3a.connection.timeout`.
pub(crate) const UPLOAD_SILENCE_MAX: Duration = Duration::from_secs(200);
pub(crate) const SMALL_BODY_BYTES: usize = 64 * 1024;
/// The progress of an upload is noticed in steps of this size.
pub(crate) const UPLOAD_PIECE_BYTES: usize = 64 * 1024;

/// How long a request is retried while the endpoint has never responded, and so is probably wrong.
pub(crate) const FIRST_CONTACT_RETRY_PERIOD: Duration = Duration::from_secs(3);
/// How long such an endpoint may be silent after a small request.
pub(crate) const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a request is retried after its first failure, once the endpoint has responded.
pub(crate) const RETRY_PERIOD: Duration = Duration::from_secs(60);
/// The same while the store throttles. A retry keeps its signature, and so its credentials: see `RENEWAL_LEAD`.
pub(crate) const THROTTLING_RETRY_PERIOD: Duration = Duration::from_secs(300);
/// The retries of a request whose attempts outlast the period, as on a slow line that breaks now and then.
pub(crate) const RETRIES_MIN: u32 = 3;
pub(crate) const BACKOFF: Backoff = Backoff::new(50, 5_000);

/// The buckets whose region is remembered.
pub(crate) const FOUND_REGIONS_MAX: usize = 4096;

/// The independent requests that one operation has in flight.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 64;
/// The time between two requests after a store has first throttled, and at most.
pub(crate) const PACE_INTERVAL_MIN: Duration = Duration::from_millis(2);
pub(crate) const PACE_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// The factor by which each success shortens that time.
pub(crate) const PACE_RECOVERY: f64 = 0.95;

/// The keys that S3 takes in one request.
pub(crate) const DELETION_KEYS_MAX: usize = 1000;
/// How long a copy within an account of Azure may stay pending.
pub(crate) const COPY_WAIT_MAX: Duration = Duration::from_secs(1800);
