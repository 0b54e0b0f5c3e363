//! Converts unresolved expressions to DataFusion's. Each module adds methods to [`scope::Scope`].

pub mod aggregates;
pub mod aliases;
pub mod built_ins;
pub mod calls;
pub mod coerce;
mod column_names;
mod expression;
pub mod file_properties;
pub mod frames;
pub mod generator_calls;
mod interval_fields;
pub mod items;
pub mod metadata;
pub mod names;
pub mod operands;
pub mod outer;
mod pruning;
pub mod python_calls;
mod routine_calls;
pub mod scope;
mod stars;
pub mod strings;
mod typed_names;
pub mod udts;
pub mod windows;

use andiron_plan::spec::walk;
