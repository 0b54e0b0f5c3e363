//! What all layers of a node share: its settings, time, metrics and network, and the sessions, rights and quotas of its
//! clients. It knows no partition and no controller.

pub mod addressee;
pub mod authorize;
pub mod config;
pub mod connections;
mod context;
pub mod environment;
pub mod events;
pub mod gather;
pub mod limits;
pub mod loggers;
pub mod metrics;
pub mod network;
pub mod purgatory;
pub mod quotas;
pub mod remote_store;
pub mod response;
mod scheduler;
pub mod session;
pub mod wall_clock;

pub use context::{Component, Context};
