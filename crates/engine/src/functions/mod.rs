//! Spark's functions: DataFusion's and datafusion-spark's where they agree with Spark, our own where they do not or are missing.

pub(crate) mod arithmetic;
pub(crate) mod calendar;
pub mod cast;
pub(crate) mod codes;
pub(crate) mod csv;
pub(crate) mod hash;
pub(crate) mod intervals;
pub(crate) mod job;
pub(crate) mod json_path;
pub(crate) mod lambda;
pub(crate) mod lists;
pub(crate) mod maps;
pub(crate) mod math;
pub(crate) mod new_lists;
pub(crate) mod print;
pub(crate) mod prune;
pub(crate) mod regex;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod text_format;
pub(crate) mod udf;
pub(crate) mod words;

use datafusion::execution::context::SessionContext;

/// Puts Spark's functions in the place of DataFusion's of the same name.
pub(crate) fn register(context: &mut SessionContext) {
    // Registering fails only for a read-only registry.
    if let Err(error) = datafusion_spark::register_all(context) {
        tracing::error!(%error, "Spark's functions could not be registered");
    }
}
