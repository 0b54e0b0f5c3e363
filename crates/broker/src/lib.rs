//! One node without a runtime: sessions, handlers, partitions, coordinators and everything that waits. It opens no
//! socket and reads no clock; the caller supplies requests, threads and the time.

mod alarm;
mod authorize;
mod auto_topics;
mod cleaner;
pub mod config;
mod connections;
mod coordinators;
mod environment;
mod errors;
mod events;
mod fetch_session;
mod gather;
mod groups;
mod handlers;
mod journal;
mod limits;
mod loggers;
mod machine_runtime;
mod network;
mod node;
mod partition;
mod producer_ids;
mod purgatory;
mod quotas;
mod registry;
mod replication;
mod response;
mod schema_check;
mod session;
mod sync;
mod timers;
mod topics;
mod transactions;

pub use andiron_storage::{Disk, DiskFile, RealDisk};
pub use authorize::{Operation, Resource, authorize};
pub use connections::Admission;
pub use environment::Environment;
pub use handlers::Refusal;
pub use loggers::{Level, Loggers, ROOT as ROOT_LOGGER};
pub use network::{Endpoint, Network, NetworkError, ResponseCallback};
pub use node::{Node, NodeError, NodeStatus, QuorumStatus};
pub use registry::RegistryAnswer;
pub use replication::ReplicaStatus;
pub use response::{FramePart, Reply, ResponseFrame};
pub use session::{ListenerType, Principal, Session};
