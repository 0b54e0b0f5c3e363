//! Turns Spark's unresolved plans into DataFusion plans: names, types, functions, tables and views.
//!
//! [`resolve`] handles relations, and `expressions` the expressions over their columns. The other modules hold the rules
//! that both apply.

mod coercion;
mod connector_session;
mod expressions;
mod kept;
pub mod resolve;
mod rewrites;
pub mod routines;
mod session;
mod show;
pub mod strings;

pub use expressions::names;
pub use session::{PlanRunner, ResolverSession};
