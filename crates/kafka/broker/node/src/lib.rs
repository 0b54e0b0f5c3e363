//! One node without a runtime. It connects the layers `andiron-broker-*`, applies committed metadata to them and defines the
//! work of each thread. It opens no socket and reads no clock; the caller supplies requests, threads and the time.

mod apply;
mod clients;
mod identity;
mod limits;
pub mod metrics;
mod node;
mod open;
mod replica_events;
mod threads;

pub use andiron_broker_context::config;
pub use andiron_broker_context::connections::Admission;
pub use andiron_broker_context::environment::Environment;
pub use andiron_broker_context::loggers::{Level, Loggers, ROOT as ROOT_LOGGER};
pub use andiron_broker_context::network::{Endpoint, Network, NetworkError, ResponseCallback};
pub use andiron_broker_context::remote_store::{Content, RemoteStore, StoreCallback};
pub use andiron_broker_context::response::{FramePart, Reply, ResponseFrame};
pub use andiron_broker_context::session::{ListenerType, Principal, Session};
pub use andiron_broker_context::wall_clock::WallClock;
pub use andiron_broker_coordinators::registry::RegistryAnswer;
pub use andiron_broker_handlers::call::Refusal;
pub use andiron_broker_partitions::partition::{Partition, ReplicaStatus, RetentionHold};
pub use andiron_broker_partitions::tier::TierFailure;
pub use andiron_broker_partitions::topics::MetadataCache;
pub use andiron_broker_quorum::error::NodeError;
pub use andiron_broker_quorum::status::{NodeStatus, QuorumStatus};
pub use andiron_storage::disk::{ShortageLog, open_files_limit};
pub use andiron_storage::{Disk, DiskFile, RealDisk};
pub use node::Node;
