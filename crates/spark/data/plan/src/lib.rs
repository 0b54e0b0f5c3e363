//! Lowers SQL text and Spark Connect messages to one unresolved plan. This crate knows nothing of tables, functions or
//! execution; names stay unresolved until the resolver binds them.

mod chain;
pub mod connect;
mod depth;
pub mod error;
pub mod limits;
pub mod proto;
pub mod spec;
pub mod sql;
mod syntax;
pub mod types;

pub use chain::balanced;
pub use depth::with_stack;
pub use error::PlanError;
