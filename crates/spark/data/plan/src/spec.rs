//! The unresolved plan. It follows Spark Connect's messages, in a normalized form: required fields are not optional,
//! enums are closed, names are split into parts, and embedded SQL is parsed.

mod catalog;
pub mod clustering;
mod command;
mod definition;
mod expression;
mod layout;
mod literal;
mod node;
mod pipeline;
mod plugged;
mod relation;
mod routine;
mod show;
mod statement;
mod table_operation;
mod view;
pub mod walk;

pub use catalog::CatalogOperation;
pub use command::*;
pub use definition::*;
pub use expression::*;
pub use layout::*;
pub use literal::Literal;
pub(crate) use literal::parse_decimal;
pub use pipeline::*;
pub use plugged::Plugged;
pub use relation::*;
pub use routine::*;
pub use show::*;
pub use statement::*;
pub use table_operation::*;
pub use view::*;

pub use crate::types::{DataType, StructField, StructType};

/// The parts of a dotted name: `a.b` is `["a", "b"]`.
pub type NameParts = Vec<String>;

/// The options of a reader, writer or function, in order. Keys keep their case but are compared case-insensitively.
pub type Options = Vec<(String, String)>;

/// The function around the key of `repartitionById`.
pub const PARTITION_ID: &str = "direct_shuffle_partition_id";
