//! Jobs that a cluster keeps running, without I/O: their definitions, the coordinator that places them on nodes, and the agent
//! that holds a node's runs and their lease (decision 0013).

pub mod agent;
pub mod api;
pub mod coordinator;
pub mod definition;
pub mod endpoint;
mod error;
pub mod heartbeat;
pub mod job;
pub mod limits;
pub mod options;
pub mod record;
pub mod schedule;
