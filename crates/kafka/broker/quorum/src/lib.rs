//! A node's part in the controller quorum, its membership of the cluster, and what a broker tells the active controller. It
//! hands committed metadata to the layers above through [`ImageApplier`].

pub mod alter_partition;
pub mod directories;
pub mod error;
mod limits;
pub mod metadata_log;
mod metrics;
mod quorum;
pub mod status;

pub use quorum::{Driver, ImageApplier, LeaderRequest, LeaderResponse, Quorum};
