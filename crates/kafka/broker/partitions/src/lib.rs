//! A node's partitions and their logs: appends and reads, group commit, log directories, retention and compaction, tiered
//! storage, and the copying of records between replicas. It reports to the layers above through [`partition::ReplicaListener`].

pub mod cleaner;
pub mod errors;
pub mod fetch_session;
pub mod holds;
mod journal;
pub mod lag;
pub mod limits;
pub mod partition;
pub mod replicas;
pub mod replication;
mod schema_check;
mod sync;
pub mod tier;
pub mod topics;
pub mod traffic;
