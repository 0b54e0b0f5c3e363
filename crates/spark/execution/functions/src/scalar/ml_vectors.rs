//! The conversions of `pyspark.ml.functions` between vectors and arrays.

use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::linalg::{VectorBuilder, Vectors};
use andiron_values::nulls::masked;
use arrow::array::{Array, ArrayRef, Float64Array};
use arrow::datatypes::Float64Type;

use super::table::{ArrayResult, Call, ListOffsets, list, numbers, range};
use crate::result_limit::check_result_size;

pub fn to_array(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (mut values, mut lists) = (Vec::new(), ListOffsets::new());
    for vector in Vectors::new(&masked(&args[0])?)?.iter() {
        let vector =
            vector?.ok_or_else(|| SparkError::failed_udf(call.name, "It requires a non-null input argument."))?;
        check_result_size((values.len() + vector.size) * size_of::<f64>())?;
        vector.write_dense(&mut values);
        lists.end(values.len(), true)?;
    }
    lists.finish(Arc::new(Float64Array::from(values)), call.returns)
}

pub fn from_array(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let (values, mut vectors) = (numbers::<Float64Type>(lists.values())?, VectorBuilder::new(call.rows));
    for row in 0..lists.len() {
        let mut elements = range(lists.value_offsets(), row);
        if lists.is_null(row) {
            return Err(SparkError::failed_udf(call.name, "It requires a non-null input argument."));
        }
        vectors.values.extend_from_slice(&values.values()[elements.clone()]);
        if values.null_count() > 0 && elements.any(|index| values.is_null(index)) {
            return Err(SparkError::failed_udf(call.name, "An element of the array is null."));
        }
        vectors.end_dense();
    }
    vectors.finish()
}
