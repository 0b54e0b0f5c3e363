//! Vector functions over arrays of FLOAT. A null element makes the result null.

use std::sync::Arc;

use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, Float32Array, ListArray};
use arrow::datatypes::{DataType, Float32Type, Float64Type};

use super::properties::DefaultArg;
use super::restrictions::{Checked, WrittenCall};
use super::table::Arg::{Double, Vector};
use super::table::{ArrayResult, Call, FunctionDef, ListOffsets, Nulls, ReturnType, define, each, list, range};

pub const TABLE: &[FunctionDef] = &[
    define("vector_cosine_similarity", &[Vector, Vector], ReturnType::Float, Nulls::Always, compare_vectors),
    define("vector_inner_product", &[Vector, Vector], ReturnType::Float, Nulls::Always, compare_vectors),
    define("vector_l2_distance", &[Vector, Vector], ReturnType::Float, Nulls::Always, compare_vectors),
    define("vector_norm", &[Vector, Double], ReturnType::Float, Nulls::Always, vector_norm)
        .defaults_from(1, &[DefaultArg::Float(2.0)])
        .restriction(check_degree),
    define("vector_normalize", &[Vector, Double], ReturnType::Extended, Nulls::Always, normalize)
        .defaults_from(1, &[DefaultArg::Float(2.0)])
        .restriction(check_degree),
];

fn check_degree(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [_, degree] if !matches!(degree, DataType::Float32 | DataType::Null) => Err(call.wrong_type(1, "FLOAT")),
        _ => Ok(()),
    }
}

fn vector(lists: &ListArray, row: usize) -> Option<&[f32]> {
    let values = lists.values().as_primitive::<Float32Type>();
    let elements = range(lists.value_offsets(), row);
    (lists.is_valid(row) && elements.clone().all(|i| values.is_valid(i))).then(|| &values.values()[elements])
}

fn sum(a: &[f32], b: &[f32], term: impl Fn(f64, f64) -> f64) -> f64 {
    a.iter().zip(b).fold(0.0, |sum, (a, b)| sum + term(f64::from(*a), f64::from(*b)))
}

fn dot(a: &[f32], b: &[f32]) -> f64 {
    sum(a, b, |a, b| a * b)
}

fn compare_vectors(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let left = list(&args[0])?;
    let right = list(&args[1])?;
    Ok(Arc::new(each::<Float32Type>(args, |row| {
        let m = left.value_length(row);
        let n = right.value_length(row);
        if m != n {
            let message =
                format!("Vectors passed to `{}` must have the same dimension, but got {m} and {n}.", call.name);
            return Err(SparkError::new(Exception::Runtime, "VECTOR_DIMENSION_MISMATCH", "22000", message));
        }
        let value = vector(&left, row).zip(vector(&right, row)).and_then(|(a, b)| match call.name {
            "vector_inner_product" => Some(dot(a, b)),
            "vector_l2_distance" => Some(sum(a, b, |a, b| (a - b) * (a - b)).sqrt()),
            _ => Some((dot(a, a) * dot(b, b)).sqrt())
                .filter(|divisor| *divisor != 0.0)
                .map(|divisor| dot(a, b) / divisor),
        });
        Ok(value.map(|value| value as f32))
    })?))
}

fn norms(call: &Call<'_>, args: &[ArrayRef]) -> Result<arrow::array::Float64Array, SparkError> {
    let lists = list(&args[0])?;
    let degrees = args[1].as_primitive::<Float64Type>();
    each(args, |row| match degrees.value(row) {
        1.0 => Ok(vector(&lists, row).map(|v| sum(v, v, |x, _| x.abs()))),
        2.0 => Ok(vector(&lists, row).map(|v| dot(v, v).sqrt())),
        f64::INFINITY => Ok(vector(&lists, row).map(|v| v.iter().fold(0.0, |max, x| f64::from(x.abs()).max(max)))),
        other => {
            let message = format!("The degree of `{}` must be 1.0, 2.0 or infinity, but got {other}.", call.name);
            Err(SparkError::new(Exception::Runtime, "INVALID_VECTOR_NORM_DEGREE", "22023", message))
        }
    })
}

fn vector_norm(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    Ok(arrow::compute::cast(&norms(call, args)?, call.returns)?)
}

fn normalize(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let mut values = Vec::new();
    let mut out = ListOffsets::new();
    for (row, norm) in norms(call, args)?.iter().enumerate() {
        let operands = vector(&lists, row).zip(norm).filter(|(vector, norm)| vector.is_empty() || *norm != 0.0);
        if let Some((vector, norm)) = operands {
            values.extend(vector.iter().map(|x| (f64::from(*x) / norm) as f32));
        }
        out.end(values.len(), operands.is_some())?;
    }
    out.finish(Arc::new(Float32Array::from(values)), call.returns)
}
