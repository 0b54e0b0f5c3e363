//! Spark's scalar functions and casts over Arrow arrays, with a table for each family.

pub mod arithmetic;
pub mod calendar;
pub mod cast;
pub mod cast_rules;
pub mod codes;
pub mod compiled;
pub mod conditional;
pub mod csv;
pub mod digests;
pub mod effects;
pub mod hash;
pub mod interval_cast;
pub mod intervals;
pub mod job;
pub mod json_path;
pub mod lambda;
pub mod lists;
pub mod maps;
pub mod math;
pub mod new_lists;
pub mod number_format;
pub mod prune;
pub mod random;
pub mod regex;
pub mod table;
pub mod text;
pub mod text_format;
pub mod udf;
pub mod urls;
pub mod vectors;
pub mod words;

use datafusion::execution::context::SessionContext;

/// Adds the functions of datafusion-spark that the resolver looks up by name.
pub fn register(context: &mut SessionContext) {
    use datafusion_spark::function::aggregate::{collect_list, collect_set};
    for function in [collect_list(), collect_set()] {
        context.register_udaf(std::sync::Arc::unwrap_or_clone(function));
    }
}
