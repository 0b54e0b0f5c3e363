//! Resolved plans, and how they become physical ones with Spark's semantics: optimizer rules, costs, the session's
//! context.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

pub mod cached;
pub mod cluster;
pub mod column_ids;
pub mod context;
mod cost;
pub mod exact_filters;
pub mod file_property;
pub mod identity;
pub mod layout;
pub mod observe;
pub mod once;
pub mod optimizer;
mod physical;
pub mod plans;
pub mod products;
pub mod python;
pub mod read_set;
pub mod resolved;
pub mod run;
pub mod show;
pub mod small_input;
pub mod streaming;
pub mod summary;
mod workarounds;

pub use resolved::{Resolved, StreamingSource};
pub use workarounds::with_normal_floats;
