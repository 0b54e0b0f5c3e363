//! The errors for operands and arguments that no cast makes fit.

use andiron_functions::scalar::intervals::CALENDAR;
use andiron_values::SparkError;
use andiron_values::error::mismatch;
use andiron_values::types::type_name;
use arrow::datatypes::DataType;

/// Rejects a call with too few or too many arguments.
pub fn check_arity(name: &str, min: usize, max: usize, count: usize) -> Result<(), SparkError> {
    let expected = match max {
        _ if (min..=max).contains(&count) => return Ok(()),
        usize::MAX => format!("> {}", min - 1),
        _ if min == max => min.to_string(),
        _ => format!("{:?}", (min..=max).collect::<Vec<_>>()),
    };
    Err(SparkError::wrong_num_args(name, &expected, count))
}

pub fn operand_mismatch(sql: &str, left: &DataType, right: &DataType) -> SparkError {
    let [left, right] = [left, right].map(|data_type| format!("\"{}\"", type_name(data_type)));
    if left == right {
        return mismatch("BINARY_OP_WRONG_TYPE", sql, format!("the binary operator does not take the type {left}"));
    }
    let reason =
        format!("the left and right operands of the binary operator have incompatible types ({left} and {right})");
    mismatch("BINARY_OP_DIFF_TYPES", sql, reason).with("left", left).with("right", right)
}

/// Rejects a type whose values cannot be ordered.
pub fn check_ordered(data_type: &DataType, sql: &str) -> Result<(), SparkError> {
    match !andiron_values::keys::is_orderable(data_type) || data_type == &CALENDAR {
        true => Err(mismatch(
            "INVALID_ORDERING_TYPE",
            sql,
            format!("the type \"{}\" has no ordering", type_name(data_type)),
        )),
        false => Ok(()),
    }
}
