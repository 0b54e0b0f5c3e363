//! Runs a Kafka node, which does no I/O over the network itself: its listeners with their TLS and logins, its connections to
//! other nodes, its threads and its clock. Every request and response passes through this crate.

mod clock;
pub mod descriptors;
mod limits;
pub mod listener;
mod node_threads;
mod peers;
pub mod security;
mod status;
mod threads;

pub use clock::now_ms;
pub use node_threads::start_threads;
pub use peers::TcpNetwork;
pub use status::StatusWatch;
pub use threads::run_blocking;
