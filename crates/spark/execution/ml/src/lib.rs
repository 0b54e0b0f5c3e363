//! Scores rows with the models that Spark's `pyspark.ml` has trained and saved.
//!
//! A stage expands to projections and filters, whose functions hold the model. The resolver and the planner know them only by the
//! traits of `andiron_values::plugged`.

mod attributes;
mod classes;
mod commands;
mod dictionary;
mod features;
mod frame;
mod function;
mod limits;
mod literals;
mod model;
mod params;
mod predictors;
mod relations;
mod saved;
mod session;
mod text;
mod value;

use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::plugged::KernelDecoder;
use datafusion_execution::memory_pool::MemoryPool;

pub use self::commands::run;
pub use self::relations::transformation;
pub use self::session::Models;

/// Builds the functions that a driver has sent, and counts them in the pool.
pub fn kernel_decoder(pool: Arc<dyn MemoryPool>) -> KernelDecoder {
    KernelDecoder(Box::new(move |text| {
        let (name, encoded) = text.split_once(' ').unwrap_or_default();
        let decoder = classes::DECODERS.iter().find(|(known, _)| *known == name);
        let (_, decode) = decoder.ok_or_else(|| SparkError::internal(format!("no decoder for the function {name}")))?;
        decode(encoded, function::reservation(&pool))
    }))
}
