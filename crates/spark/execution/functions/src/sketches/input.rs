//! The arguments that all kinds of sketches take, and the errors for invalid ones.

use std::ops::RangeInclusive;

use andiron_function_def::properties::DefaultArg;
use andiron_function_def::summary::SummaryDef;
use andiron_function_def::table::{Arg, FunctionDef, bytes, numbers};
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float64Type, Int64Type};

/// The scalar and aggregate functions of one type of sketch.
pub(crate) type Family = (&'static [FunctionDef], &'static [SummaryDef]);

pub(crate) const BINARY: Arg = Arg::Only(&Arg::Bytes);
pub(crate) const INT: Arg = Arg::Only(&Arg::Int);
pub(crate) const LONG: Arg = Arg::Only(&Arg::Long);
pub(crate) const FLOAT: Arg = Arg::Only(&Arg::Float);
pub(crate) const DOUBLE: Arg = Arg::Only(&Arg::Double);
pub(crate) const TEXT: Arg = Arg::Only(&Arg::Text);
/// The binary logarithm of the default size of a sketch.
pub(crate) const LG_K: u8 = 12;
pub(crate) const LG_K_DEFAULT: DefaultArg = DefaultArg::Int(LG_K as i32);

/// Visits each row with the bytes that the Java library hashes for it. Like that one, it skips empty values.
pub(crate) fn each_key(keys: &ArrayRef, mut visit: impl FnMut(usize, &[u8])) -> Result<(), SparkError> {
    fn visit_all<K: AsRef<[u8]>>(keys: impl Iterator<Item = Option<K>>, visit: &mut impl FnMut(usize, &[u8])) {
        for (row, key) in keys.enumerate() {
            if let Some(key) = key.filter(|key| !key.as_ref().is_empty()) {
                visit(row, key.as_ref());
            }
        }
    }

    match keys.data_type() {
        DataType::List(element) => {
            let width = element.data_type().primitive_width().unwrap_or(8);
            let packed = |list: ArrayRef| {
                let elements = numbers::<Int64Type>(&list).ok()?;
                Some(
                    elements
                        .iter()
                        .flat_map(|it| it.unwrap_or(0).to_le_bytes().into_iter().take(width))
                        .collect::<Vec<_>>(),
                )
            };
            visit_all(keys.as_list::<i32>().iter().map(|list| packed(list?)), &mut visit);
        }
        of if of.is_integer() => {
            visit_all(numbers::<Int64Type>(keys)?.iter().map(|key| key.map(i64::to_le_bytes)), &mut visit)
        }
        of if of.is_floating() => {
            let keys = numbers::<Float64Type>(&andiron_values::keys::normalized(keys)?)?;
            visit_all(keys.iter().map(|key| key.map(f64::to_le_bytes)), &mut visit);
        }
        _ => visit_all(bytes(keys)?.iter(), &mut visit),
    }
    Ok(())
}

pub(crate) fn invalid_call(class: &str, function: &str, reason: &str) -> SparkError {
    let state = match class {
        "HLL_INVALID_INPUT_SKETCH_BUFFER" | "HLL_INVALID_LG_K" => "22546",
        "SKETCH_INVALID_LG_NOM_ENTRIES" | "KLL_SKETCH_INVALID_QUANTILE_RANGE" => "22003",
        _ => "22000",
    };
    SparkError::new(Exception::Runtime, class, state, format!("Invalid call to `{function}`; {reason}."))
        .with("function", format!("`{function}`"))
}

/// The error for bytes that are not a sketch of a kind such as `HLL`.
pub(crate) fn invalid_sketch(kind: &str, function: &str) -> SparkError {
    let class = format!("{}_INVALID_INPUT_SKETCH_BUFFER", kind.to_uppercase());
    invalid_call(&class, function, &format!("only valid {kind} sketch buffers are supported as inputs"))
}

/// Refuses a sketch of another of the library's families, whose ids are the third byte.
pub(crate) fn check_family(sketch: &[u8], id: u8, kind: &str, function: &str) -> Result<(), SparkError> {
    match sketch.get(2) {
        Some(other @ 1..=21) if *other != id => {
            let class = format!("{}_INVALID_INPUT_SKETCH_BUFFER_FAMILY", kind.to_uppercase());
            Err(invalid_call(
                &class,
                function,
                &format!("expected a {kind} sketch but received one of the family {other}"),
            ))
        }
        _ => Ok(()),
    }
}

/// Checks the size of a sketch. The error is the reason.
pub(crate) fn size_in<T: TryFrom<i32>>(range: RangeInclusive<i32>, name: &str, value: i32) -> Result<T, String> {
    match T::try_from(value) {
        Ok(size) if range.contains(&value) => Ok(size),
        _ => {
            Err(format!("the `{name}` value must be between {} and {}, inclusive: {value}", range.start(), range.end()))
        }
    }
}

/// The error of a constant that Spark checks during analysis.
pub(crate) fn invalid_constant(function: &str, reason: String) -> SparkError {
    andiron_values::error::mismatch("TYPE_CHECK_FAILURE_WITH_HINT", function, reason)
}

/// The error of a theta or tuple sketch that the library cannot build. Its least size is 5, and Java's is 4.
pub(crate) fn unsupported_size(_: datasketches::error::Error) -> SparkError {
    SparkError::unsupported("a sketch whose lgNomEntries is 4")
}
