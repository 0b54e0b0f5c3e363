//! Copies records between replicas: fetch sessions where this node leads, fetchers where it follows, and the repair of corrupt
//! batches. None of it runs on a node without replicated partitions.

mod fetch_state;
mod fetcher;
mod follower_session;
mod repair;
pub(crate) mod throttle;

pub use fetcher::Fetchers;
pub use follower_session::FollowerSessions;
pub use repair::{Scrub, start_repair};

/// An empty tagged field with which a follower marks the partitions of a Fetch that it has no space for. The tag is far above
/// those of Apache Kafka, which ignores it.
const DISK_FULL_TAG: i32 = 32_001;
