//! Turns Spark's unresolved plans into DataFusion plans: names, types, functions, tables and views.

mod connector_session;
mod kept;
pub mod resolve;
mod session;
mod show;

pub use session::{PlanRunner, ResolverSession};
