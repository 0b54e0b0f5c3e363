//! Functions that depend on the partition and on the row's position in it. With a seed they produce the same values as
//! Spark.

use std::sync::Arc;

use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, Float64Array, Int32Array, Int64Array};
use arrow::datatypes::Int32Type;
use datafusion_expr::Expr;
use datafusion_expr::expr::ScalarFunction;

use super::lists::select_elements;
use super::properties::{Collated, IntervalFields, Spelling};
use super::restrictions::{Checked, WrittenCall, not_constant};
use super::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, define, each_text, invalid_parameter, list, numbers,
    take_index,
};

/// The seed is the last argument; null selects a random seed.
pub const TABLE: &[FunctionDef] = &[
    define("rand", &[Arg::Long], ReturnType::Double, Nulls::Never, rand)
        .aliases(&["random"])
        .spelling(Spelling::Always("rand"))
        .restriction(check_seed)
        .fails(Fails::Never),
    define("randn", &[Arg::Long], ReturnType::Double, Nulls::Never, rand).restriction(check_seed).fails(Fails::Never),
    define("randstr", &[Arg::Int, Arg::Long], ReturnType::Text, Nulls::Never, randstr).restriction(check_length),
    define("uuid", &[Arg::Long], ReturnType::Text, Nulls::Never, uuid).fails(Fails::Never),
    define("shuffle", &[Arg::List, Arg::Long], ReturnType::Same, Nulls::First, shuffle)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("monotonically_increasing_id", &[], ReturnType::Long, Nulls::Never, monotonically_increasing_id)
        .fails(Fails::Never),
    define("spark_partition_id", &[], ReturnType::Int, Nulls::Never, partition_id)
        .spelling(Spelling::UpperCase)
        .fails(Fails::Never),
];

fn check_seed(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [_] if !call.is_constant(0)? => Err(not_constant(call, "SEED_EXPRESSION_IS_UNFOLDABLE", "seed")),
        _ => Ok(()),
    }
}

fn check_length(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [_, ..] if call.integer(0).is_some_and(i64::is_negative) => {
            Err(call.mismatch("VALUE_OUT_OF_RANGE", "the `length` must not be negative"))
        }
        _ => Ok(()),
    }
}

fn rand(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    if call.rows == 0 {
        return Ok(arrow::array::new_empty_array(call.returns));
    }

    let mut state = call.state.lock();
    let mut second = state.next_gaussian.take();
    let random = state.random(args);
    let values = Float64Array::from_iter_values((0..call.rows).map(|_| {
        if call.name == "rand" {
            return random.double();
        }
        second.take().unwrap_or_else(|| {
            // Marsaglia's polar method, as in Java's `nextGaussian`.
            loop {
                let x = 2.0 * random.double() - 1.0;
                let y = 2.0 * random.double() - 1.0;
                let square_sum = x * x + y * y;
                if square_sum < 1.0 && square_sum != 0.0 {
                    let factor = (-2.0 * libm::log(square_sum) / square_sum).sqrt();
                    second = Some(y * factor);
                    break x * factor;
                }
            }
        })
    }));

    state.next_gaussian = second;
    Ok(Arc::new(values))
}

fn randstr(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    const LETTERS: &[u8; 62] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let lengths = numbers::<Int32Type>(&args[0])?;
    let mut state = call.state.lock();
    each_text(&all_rows(call), |row, out| {
        let length = if lengths.is_valid(row) { lengths.value(row) } else { 0 };
        if length < 0 {
            return Err(invalid_parameter("LENGTH", call.name, "length", "it must not be negative"));
        }
        let random = state.random(args);
        let letter = |_| char::from(LETTERS[(random.next_bits(32) as i32 % 62).unsigned_abs() as usize]);
        out.extend((0..super::text::check_repetition(" ", length)?).map(letter));
        Ok(true)
    })
}

fn uuid(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let mut state = call.state.lock();
    each_text(&all_rows(call), |_, out| {
        let twister = state.twister(args);
        let bits = (0..4).fold(0u128, |bits, _| bits << 32 | u128::from(twister.next_bits()));
        out.push_str(&::uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string());
        Ok(true)
    })
}

fn shuffle(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let mut state = call.state.lock();
    select_elements(call, &args[..1], &list(&args[0])?, |_, elements, indices| {
        let first = indices.len();
        let twister = state.twister(args);
        for (i, element) in elements.enumerate() {
            indices.push(take_index(element));
            indices.swap(first + i, first + twister.next_below(i + 1));
        }
        Ok(true)
    })
}

fn monotonically_increasing_id(call: &Call<'_>, _: &[ArrayRef]) -> ArrayResult {
    let mut state = call.state.lock();
    let first = (state.partition << 33) + state.rows;
    state.rows += call.rows as i64;
    Ok(Arc::new(Int64Array::from_iter_values(first..first + call.rows as i64)))
}

fn partition_id(call: &Call<'_>, _: &[ArrayRef]) -> ArrayResult {
    Ok(Arc::new(Int32Array::from_value(call.state.lock().partition as i32, call.rows)))
}

/// A non-null dummy argument, for kernels whose null arguments do not make the result null.
fn all_rows(call: &Call<'_>) -> [ArrayRef; 1] {
    [Arc::new(Int32Array::from_value(0, call.rows))]
}

/// Prepares a call for a micro-batch by removing its seed; otherwise every batch would get the same values. A seed
/// that is no literal stays: it belongs to the sample of a static table.
pub fn in_micro_batch(mut call: ScalarFunction) -> Result<Expr, SparkError> {
    if call.name() == "monotonically_increasing_id" {
        let message =
            "Expression(s): monotonically_increasing_id() is not supported with streaming DataFrames/Datasets";
        return Err(SparkError::plain(Exception::Analysis, message));
    }
    if let Some(seed @ Expr::Literal(..)) = call.args.last_mut() {
        *seed = Expr::Literal(None::<i64>.into(), None);
    }
    Ok(Expr::ScalarFunction(call))
}
