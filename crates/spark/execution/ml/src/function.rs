//! The functions that stages put into plans.

use std::sync::Arc;

use andiron_function_def::result_limit::check_result_size;
use andiron_function_def::table::{nulls_of, numbers};
use andiron_plan::spec::DataType;
use andiron_values::linalg::{Vector, VectorBuilder, Vectors, vector_type};
use andiron_values::plugged::{Kernel, SharedKernel};
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray as _, BooleanArray, Float64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Float64Type;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The memory of a model, which is released when the session and all plans have dropped it.
pub(crate) type Memory = Option<Arc<MemoryReservation>>;

pub(crate) fn reservation(pool: &Arc<dyn MemoryPool>) -> MemoryReservation {
    MemoryConsumer::new("a model of pyspark.ml").register(pool)
}

/// To run on workers, it must be listed in `DECODERS`.
pub(crate) trait Function: Serialize + DeserializeOwned + Send + Sync + 'static {
    const NAME: &'static str;
    /// Spark marks some as nondeterministic, so that no filter removes the rows for which they fail.
    const IS_DETERMINISTIC: bool = true;
    /// Whether a null argument gives null.
    const PASSES_NULL: bool = false;

    fn returns(&self) -> DataType {
        vector_type()
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError>;
}

struct Call<F> {
    function: F,
    _memory: Memory,
}

pub(crate) fn kernel<F: Function>(function: F, memory: Memory) -> SharedKernel {
    SharedKernel(Arc::new(Call { function, _memory: memory }))
}

impl<F: Function> Kernel for Call<F> {
    fn name(&self) -> &'static str {
        F::NAME
    }

    fn returns(&self) -> DataType {
        self.function.returns()
    }

    fn is_nullable(&self, has_nullable_argument: bool) -> bool {
        let is_primitive =
            matches!(self.returns(), DataType::Double | DataType::Float | DataType::Integer | DataType::Boolean);
        !is_primitive || (F::PASSES_NULL && has_nullable_argument)
    }

    fn is_deterministic(&self) -> bool {
        F::IS_DETERMINISTIC
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let failed = |error: SparkError| {
            if error.class().is_some() { error } else { SparkError::failed_udf(F::NAME, error.message()) }
        };
        self.function.run(arguments).map_err(failed)
    }

    fn encode(&self) -> Result<String, SparkError> {
        let bytes = bincode::serialize(&self.function).map_err(SparkError::internal)?;
        Ok(format!("{} {}", F::NAME, BASE64_STANDARD.encode(bytes)))
    }
}

/// The name of a function, and what builds it from the text after that name.
pub(crate) type Decoder = (&'static str, fn(&str, MemoryReservation) -> Result<SharedKernel, SparkError>);

pub(crate) const fn decoder<F: Function>() -> Decoder {
    (F::NAME, |text, memory| {
        let bytes = BASE64_STANDARD.decode(text).map_err(SparkError::internal)?;
        memory.try_grow(bytes.len())?;
        Ok(kernel(bincode::deserialize::<F>(&bytes).map_err(SparkError::internal)?, Some(Arc::new(memory))))
    })
}

/// The error of a function for a row.
pub(crate) fn failure(reason: impl Into<String>) -> SparkError {
    SparkError::plain(Exception::Spark, reason)
}

/// The same where Spark 4 has an expression with `raise_error` in the place of a function.
pub(crate) fn raised(reason: String, spark_4: bool) -> SparkError {
    if spark_4 {
        SparkError::new(Exception::Runtime, "USER_RAISED_EXCEPTION", "P0001", reason)
    } else {
        failure(reason)
    }
}

pub(crate) fn null_input() -> SparkError {
    failure("Its input is null. Remove such rows, or fill them in, before the stage.")
}

pub(crate) fn check_size(vector: Vector<'_>, size: usize) -> Result<(), SparkError> {
    let wrong = || failure(format!("The model has {size} features, but a vector has the size {}.", vector.size));
    if vector.size == size { Ok(()) } else { Err(wrong()) }
}

pub(crate) fn doubles(column: &ArrayRef) -> Result<&Float64Array, SparkError> {
    column.as_primitive_opt::<Float64Type>().ok_or_else(|| SparkError::internal("doubles were expected"))
}

/// Builds a vector for each vector, none of which may be null.
pub(crate) fn map_vectors(
    column: &ArrayRef,
    mut build: impl FnMut(Vector<'_>, &mut VectorBuilder) -> Result<(), SparkError>,
) -> Result<ArrayRef, SparkError> {
    let mut out = VectorBuilder::new(column.len());
    for vector in Vectors::new(column)?.iter() {
        build(vector?.ok_or_else(null_input)?, &mut out)?;
        check_result_size(size_of_val(out.values.as_slice()))?;
    }
    out.finish()
}

/// Computes a value for each vector, none of which may be null.
pub(crate) fn each_vector<T>(
    column: &ArrayRef,
    mut compute: impl FnMut(Vector<'_>) -> Result<T, SparkError>,
) -> Result<Vec<T>, SparkError> {
    Vectors::new(column)?.iter().map(|vector| compute(vector?.ok_or_else(null_input)?)).collect()
}

/// Whether no argument is null or NaN. Unlike a conjunction, it is not split, so a row is removed no earlier than in Spark.
#[derive(Serialize, Deserialize)]
pub(crate) struct ArePresent;

impl Function for ArePresent {
    const NAME: &'static str = "ArePresent";

    fn returns(&self) -> DataType {
        DataType::Boolean
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let mut present = nulls_of(arguments).unwrap_or_else(|| NullBuffer::new_valid(arguments[0].len())).into_inner();
        for column in arguments.iter().filter(|column| column.data_type().is_floating()) {
            present =
                &present & &numbers::<Float64Type>(column)?.values().iter().map(|value| !value.is_nan()).collect();
        }
        Ok(Arc::new(BooleanArray::new(present, None)))
    }
}
