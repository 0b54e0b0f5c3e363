//! Refuses calls that Spark rejects although the usual implicit casts would make them valid. Only calls that a user wrote
//! are checked, and none with a collated argument.

use andiron_values::SparkError;
use andiron_values::types::is_text;
use arrow::datatypes::DataType;

pub type Checked = Result<(), SparkError>;

/// Checks a call after it has got its defaults, and before its arguments are counted and cast.
pub type Restriction = fn(&dyn WrittenCall) -> Checked;

/// A call as the analyzer shows it to a [`Restriction`]. An `index` must be that of one of its [`Self::types`].
pub trait WrittenCall {
    /// Returns the function's own name, also if the call uses an alias.
    fn name(&self) -> &str;
    fn types(&self) -> &[&DataType];
    fn is_ansi(&self) -> bool;
    /// Whether the call is part of a stored view, function or rule of a table.
    fn is_stored(&self) -> bool;

    /// Returns the value of an argument that is a string literal.
    fn text(&self, index: usize) -> Option<&str>;
    /// Returns the value of an argument that is an integer literal.
    fn integer(&self, index: usize) -> Option<i64>;
    /// Whether an argument is a string literal that cannot be cast to a type.
    fn is_malformed(&self, index: usize, to: &DataType) -> bool;
    fn is_constant(&self, index: usize) -> Result<bool, SparkError>;
    fn is_constant_null(&self, index: usize) -> Result<bool, SparkError>;

    /// Whether two types have a common one without a cast to STRING or between decimals.
    fn has_exact_common_type(&self, a: &DataType, b: &DataType) -> bool;
    /// Compares the names of two fields as the session does.
    fn same_name(&self, a: &str, b: &str) -> bool;

    /// Fails with `NON_FOLDABLE_INPUT` unless an argument is constant.
    fn check_foldable(&self, index: usize, parameter: &str) -> Checked;
    /// Returns the error for an argument that must have the type `expected`.
    fn wrong_type(&self, index: usize, expected: &str) -> SparkError;
    /// Returns a subclass of `DATATYPE_MISMATCH`.
    fn mismatch(&self, subclass: &str, reason: &str) -> SparkError;
    /// Returns a subclass of `DATATYPE_MISMATCH` for types that do not fit each other.
    fn incompatible_types(&self, subclass: &str) -> SparkError;
}

/// Refuses a first argument that is neither a string nor NULL.
pub fn check_first_is_string(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [first, ..] if !is_text(first) && !first.is_null() => Err(call.wrong_type(0, "STRING")),
        _ => Ok(()),
    }
}

/// Refuses a search for NULL or in NULL.
pub fn check_no_null_type(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null, _] | [_, DataType::Null] => Err(call.incompatible_types("NULL_TYPE")),
        _ => Ok(()),
    }
}

/// Refuses a list and a value that does not fit its elements.
pub fn check_element_type(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::List(element), value] if !call.has_exact_common_type(element.data_type(), value) => {
            Err(call.incompatible_types("ARRAY_FUNCTION_DIFF_TYPES"))
        }
        _ => Ok(()),
    }
}

/// Returns the error of this class for a parameter that must be constant.
pub fn not_constant(call: &dyn WrittenCall, class: &str, parameter: &str) -> SparkError {
    let name = call.name();
    let message = format!("The function `{name}` requires the parameter `{parameter}` to be a foldable expression.");
    SparkError::analysis(class, "42K08", message)
}
