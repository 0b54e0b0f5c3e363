//! The way of a request to its handler, and the handlers of the APIs of producers and consumers: one file per API or family
//! of APIs. `routes.rs` lists them with the rights that they require. A handler reads the metadata cache, and either responds
//! at once or passes the responder to the operation that completes later. Handlers reach logs only through partitions.

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod api_versions;
pub mod call;
mod client_metrics;
pub mod dispatch;
pub mod duplicates;
mod end_txn;
pub mod error_response;
mod fetch;
mod find_coordinator;
pub mod groups;
mod in_flight;
pub mod incoming;
mod init_producer_id;
mod limits;
mod list_offsets;
mod malformed;
pub mod metadata;
mod offset_for_leader_epoch;
pub mod partition_results;
mod produce;
mod producer_fenced;
mod replica_choice;
mod routes;
mod sasl;
mod share_acknowledge;
mod share_fetch;
mod share_state;
mod streams_heartbeat;
pub mod telemetry;
mod txn_offset_commit;
mod write_txn_markers;
