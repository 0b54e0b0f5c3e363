//! Kernels that the resolver adds to plans. Queries cannot call them by name.

use std::sync::Arc;

use andiron_values::nulls::masked;
use andiron_values::{Exception, SparkError, keys};
use arrow::array::{ArrayRef, AsArray as _, Int32Array};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, i256};

use super::table::{ArrayResult, Call, numbers};

pub(super) fn identity(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    Ok(Arc::clone(&args[0]))
}

pub(super) fn normalize(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    keys::normalized(&args[0])
}

pub(super) fn sortable(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    keys::sortable(&args[0])
}

pub(super) fn reinterpret(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    // The input of a wide sum of BIGINT. Arrow's cast would check each value.
    if let (Some(values), DataType::Decimal128(19.., 0)) = (args[0].as_primitive_opt::<Int64Type>(), call.returns) {
        return Ok(Arc::new(values.unary::<_, Decimal128Type>(i128::from).with_data_type(call.returns.clone())));
    }
    match (args[0].as_primitive_opt::<Decimal128Type>(), call.returns) {
        // The input of a wide sum. Arrow's cast would multiply each value by one.
        (Some(values), DataType::Decimal256(_, scale)) if values.scale() == *scale => {
            Ok(Arc::new(values.unary::<_, Decimal256Type>(i256::from_i128).with_data_type(call.returns.clone())))
        }
        _ => keys::reinterpreted(&masked(&args[0])?, call.returns),
    }
}

/// Returns the first argument, or fails if the row count in the second exceeds one.
pub(super) fn only_row(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    if numbers::<Int64Type>(&args[1])?.iter().flatten().any(|rows| rows > 1) {
        let message = "More than one row returned by a subquery used as an expression.";
        return Err(SparkError::new(Exception::Runtime, "SCALAR_SUBQUERY_TOO_MANY_ROWS", "21000", message));
    }
    Ok(Arc::clone(&args[0]))
}

/// Returns the first argument, or fails if one of the two conditions that follow it is true.
pub(super) fn checked_counter(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let errors = [
        ("COUNTER_DIFF_NEGATIVE_COUNTER_VALUE", "A negative counter value was provided to `counter_diff`."),
        ("COUNTER_DIFF_START_TIME_DECREASED", "The start time provided to `counter_diff` decreased."),
    ];
    match errors.into_iter().zip(&args[1..]).find(|(_, failed)| failed.as_boolean().true_count() > 0) {
        Some(((class, message), _)) => Err(SparkError::new(Exception::Runtime, class, "22003", message)),
        None => Ok(Arc::clone(&args[0])),
    }
}

/// The quantile of a Poisson distribution, for a probability and a mean.
pub(super) fn poisson(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (uniform, means) = (numbers::<Float64Type>(&args[0])?, numbers::<Float64Type>(&args[1])?);
    let quantiles = uniform.values().iter().zip(means.values()).map(|(uniform, mean)| {
        let (mut count, mut probability, mut rest) = (0, (-mean).exp(), *uniform);
        while rest > probability && probability > 0.0 {
            (count, rest) = (count + 1, rest - probability);
            probability *= mean / f64::from(count);
        }
        count
    });
    Ok(Arc::new(Int32Array::from_iter_values(quantiles)))
}
