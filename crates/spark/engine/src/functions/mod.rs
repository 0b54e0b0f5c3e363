//! Spark's scalar functions and casts over Arrow arrays, with a table for each family.

pub(crate) mod arithmetic;
pub(crate) mod calendar;
pub mod cast;
pub(crate) mod cast_rules;
pub(crate) mod codes;
pub(crate) mod compiled;
pub(crate) mod conditional;
pub(crate) mod csv;
pub(crate) mod digests;
pub(crate) mod effects;
pub(crate) mod hash;
pub(crate) mod interval_cast;
pub(crate) mod intervals;
pub(crate) mod job;
pub(crate) mod json_path;
pub(crate) mod lambda;
pub(crate) mod lists;
pub(crate) mod maps;
pub(crate) mod math;
pub(crate) mod new_lists;
pub(crate) mod number_format;
pub(crate) mod per_partition;
pub(crate) mod print;
pub(crate) mod prune;
pub(crate) mod random;
pub(crate) mod regex;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod text_format;
pub(crate) mod udf;
pub(crate) mod urls;
pub(crate) mod vectors;
pub(crate) mod words;

use datafusion::execution::context::SessionContext;

/// Adds the functions of datafusion-spark that the resolver looks up by name.
pub(crate) fn register(context: &mut SessionContext) {
    use datafusion_spark::function::aggregate::{collect_list, collect_set};
    for function in [collect_list(), collect_set()] {
        context.register_udaf(std::sync::Arc::unwrap_or_clone(function));
    }
}
