//! Turns Spark's unresolved plans into DataFusion plans: names, types, functions, tables and views.

pub mod bindings;
pub mod catalog;
mod connector_session;
pub mod create_view;
pub mod metastore;
pub mod resolve;
mod session;
pub mod show;

pub use session::{PlanRunner, ResolverSession};
