//! The coordinators: of groups, and of transactions (`transactions`, which opens with its own words).
//!
//! The group coordinator: what a consumer group is, who belongs to it, which offsets it has committed. One
//! [`GroupCoordinator`] is the machine of one partition of `__consumer_offsets`. Pure: it knows no socket, no log and
//! no clock; the time comes in with every call, and what is to be written, answered now or answered when written goes
//! out as [`Effects`].
//!
//! The durable half of the state (committed offsets, the last stable generation of each classic group, all that is known
//! of a consumer group) changes in [`StateMachine::replay`] only. The other half is soft, as in Apache Kafka: who is
//! joining, session deadlines, pending requests. It is lost with the node, and classic members join again.

pub mod config;
pub mod effects;
pub mod error;
pub mod events;
pub mod limits;
pub mod record;
pub mod routing;
pub mod share_partition;
pub mod share_state;
pub mod transactions;

mod classic;
mod consumer;
mod group_kind;
mod java_order;
mod machine;
mod modern;
mod offsets;
mod share_group;
mod streams;
mod timers;
mod topic_filter;
mod topic_index;
mod topics;

pub use andiron_replication::machine::{Decision, StateMachine, Ticket};
pub use config::streams::StreamsConfig;
pub use config::{Assignor, GroupConfig};
pub use effects::{Call, Effects, GroupOffsets, Reply, Request, RequestContext, Response, StreamsHeartbeat};
pub use group_kind::GroupKind;
pub use machine::GroupCoordinator;
pub use record::{EndOfTransaction, Record};
pub use share_group::ASSIGNOR as SHARE_ASSIGNOR;
pub use topic_filter::TopicFilter;
