//! A node in this process, without sockets: requests go in as frames, answers come out as frames.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod admin;
mod brokers;
mod cleaning;
mod coordinators;
mod corrupt_metadata;
mod deposed;
mod forwarded_quotas;
mod full_disk;
mod growth;
mod idle_partitions;
mod internal_topics;
mod journal;
mod lost_disks;
mod lost_segments;
mod mixed_versions;
mod newest_versions;
mod node;
mod produce_and_fetch;
mod refusals;
mod replication;
mod settings;
mod share_delivery;
mod share_groups;
mod share_state;
mod stale_names;
mod telemetry;
mod topics;
mod transactions;
mod versions;
mod wall_clock;
