//! The limits of this crate.

/// The clients whose subscriptions a broker remembers, as in Kafka. One more replaces the next to expire.
pub(crate) const CLIENT_INSTANCES_MAX: usize = 16_384;

/// A client is forgotten after three push intervals, but not before this time. Its series also outlive its connection by
/// this time, so that a scrape sees its last push.
pub(crate) const CLIENT_EXPIRY_MS_MIN: i64 = 60_000;

/// The series of all clients of a broker, and the bytes of their names and labels.
pub(crate) const CLIENT_SERIES_MAX: usize = 50_000;
pub(crate) const CLIENT_SERIES_BYTES_MAX: usize = 16 << 20;

pub(crate) const SERIES_PER_CLIENT_MAX: usize = 5_000;

/// The name and the labels of one series of a client.
pub(crate) const SERIES_BYTES_MAX: usize = 1_024;

/// The attributes of a data point, with those of its resource.
pub(crate) const SERIES_ATTRIBUTES_MAX: usize = 20;
