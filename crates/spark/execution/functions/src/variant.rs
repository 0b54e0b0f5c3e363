//! The functions and casts of the type VARIANT. Its encoding is in `andiron_values::variant`.

pub mod cast;
mod edit;
mod functions;
mod path;
pub mod schema;

pub use functions::{AGGREGATES, TABLE, explode, get};
