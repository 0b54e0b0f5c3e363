//! The handlers of the APIs of admin clients and controllers: one file per API or family of APIs. `routes.rs` lists them with
//! the rights that they require.

mod acls;
mod alter_configs;
mod client_quotas;
mod cluster;
mod configs;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_modern_groups;
mod describe_producers;
mod describe_quorum;
mod describe_transactions;
mod elect_leaders;
mod forward;
mod groups;
mod limits;
mod list_config_resources;
mod list_transactions;
mod log_dirs;
mod mutation_quota;
mod partition_reassignments;
mod quorum;
mod routes;
mod scram_credentials;
mod share_offsets;
mod to_controller;
mod topic_partitions;
mod unregister;
mod update_features;

pub use routes::route;
