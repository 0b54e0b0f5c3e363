//! Calls that Spark rejects although the usual implicit casts would make them valid. Only calls that a user wrote are
//! checked.

use andiron_functions::scalar::table::{element_of, invalid_parameter, pair_of};
use andiron_plan::spec;
use andiron_values::SparkError;
use andiron_values::types::has_variant;
use arrow::datatypes::DataType as T;

use super::super::coerce::sql_name;
use super::super::scope::{Scope, Typed};
use super::Args;
use crate::coercion::{has_exact_common_type, wrong_type};

pub(super) fn check(scope: &Scope<'_>, name: &str, values: &[Typed], call_expr: &spec::Expr) -> Result<(), SparkError> {
    let types: Vec<&T> = values.iter().map(|value| &value.data_type).collect();
    let call = Args::new("", Vec::new(), call_expr);
    if let Some((index, expected)) = wrong_type(name, &types) {
        return Err(call.type_error_at(index, expected, types[index]));
    }
    if let Some(subclass) = mismatch(scope, name, &types) {
        let types: Vec<String> = types.into_iter().map(sql_name).collect();
        return Err(call.mismatch(subclass, &format!("`{name}` does not take arguments of the types {types:?}")));
    }

    let not_constant = |class: &str, state: &'static str, parameter: &str| {
        Err(SparkError::analysis(
            class,
            state,
            format!("The function `{name}` requires the parameter `{parameter}` to be a foldable expression."),
        ))
    };
    let is_malformed = |value: &Typed, to: &T| {
        value.as_text().is_some()
            && scope.cast_with_mode(value.clone(), to, true).and_then(|it| scope.folded(&it)).is_err()
    };
    match (name, values) {
        ("date_add" | "date_sub", [_, days]) if !scope.rules.ansi && is_malformed(days, &T::Int32) => {
            let message = format!("The second argument of {name} function needs to be an integer.");
            Err(SparkError::analysis("SECOND_FUNCTION_ARGUMENT_NOT_INTEGER", "22023", message)
                .with("functionName", name))
        }
        ("uniform", [min, max, ..])
            if let Some(index) = [min, max].iter().position(|it| is_malformed(it, &T::Float64)) =>
        {
            Err(call.type_error_at(index, "NUMERIC", types[index]))
        }
        ("mask", []) => Err(SparkError::analysis(
            "REQUIRED_PARAMETER_NOT_FOUND",
            "4274K",
            "The function `mask` requires the parameter `str`.",
        )),
        ("format_string", [format, ..]) if format.as_text().is_some_and(|format| format.contains("%0$")) => {
            Err(invalid_parameter("ZERO_INDEX", name, "strfmt", "expects %1$, %2$ and so on, but got %0$"))
        }
        ("sort_array", [_, order]) => scope.foldable(order, "ascendingOrder", &call.sql()).map(drop),
        ("ceil" | "floor", [_, scale])
            if is_malformed(scale, &T::Int32)
                || scope.constant_value(&scale.expr)?.is_none_or(|scale| scale.is_null()) =>
        {
            not_constant("NON_FOLDABLE_ARGUMENT", "42K08", "scale")
        }
        ("date_part", [field, _]) if scope.folded(field)?.is_none() => {
            not_constant("NON_FOLDABLE_ARGUMENT", "42K08", "field")
        }
        ("rand" | "randn", [seed]) if scope.folded(seed)?.is_none() => {
            not_constant("SEED_EXPRESSION_IS_UNFOLDABLE", "42K08", "seed")
        }
        ("randstr", [length, ..]) if length.as_integer().is_some_and(i64::is_negative) => {
            Err(call.mismatch("VALUE_OUT_OF_RANGE", "the `length` must not be negative"))
        }
        ("like" | "ilike", [_, _, escape]) if escape.as_text().is_some_and(|text| text.chars().count() != 1) => {
            Err(SparkError::analysis("INVALID_ESC", "42604", "The escape string must contain only one character."))
        }
        _ => Ok(()),
    }
}

/// The subclass of DATATYPE_MISMATCH for arguments whose types are incompatible with each other.
fn mismatch(scope: &Scope<'_>, name: &str, types: &[&T]) -> Option<&'static str> {
    let has_null = types.contains(&&T::Null);
    Some(match (name, types) {
        ("array_contains" | "map_contains_key", [_, _]) if has_null => "NULL_TYPE",
        ("hash" | "xxhash64", _) if types.iter().copied().any(has_variant) => "HASH_VARIANT_TYPE",
        ("map_from_arrays", [keys, _]) if has_variant(keys) => "INVALID_MAP_KEY_TYPE",
        ("array_position", [T::Null, _]) => "NULL_TYPE",
        ("array_remove", [T::Null, _]) => "ARRAY_FUNCTION_DIFF_TYPES",
        ("array_position" | "array_remove" | "array_append" | "array_prepend", [list @ T::List(_), value])
            if !has_exact_common_type(&element_of(list), value) =>
        {
            "ARRAY_FUNCTION_DIFF_TYPES"
        }
        ("element_at" | "try_element_at", [map @ T::Map(..), key]) if !has_exact_common_type(&pair_of(map).0, key) => {
            "MAP_FUNCTION_DIFF_TYPES"
        }
        ("array_union" | "array_except" | "array_intersect" | "arrays_overlap", [_, _]) if has_null => {
            "BINARY_ARRAY_DIFF_TYPES"
        }
        ("concat", _) if has_null && types.iter().any(|data_type| matches!(data_type, T::List(_))) => "DATA_DIFF_TYPES",
        ("coalesce" | "nvl" | "least" | "greatest", values) | ("if" | "nvl2", [_, values @ ..])
            if values.windows(2).any(|pair| field_names_differ(scope, pair[0], pair[1])) =>
        {
            "DATA_DIFF_TYPES"
        }
        ("=" | "==" | "<=>" | "<" | "<=" | ">" | ">=", [a, b]) if a.is_nested() && !has_exact_common_type(a, b) => {
            "BINARY_OP_DIFF_TYPES"
        }
        _ => return None,
    })
}

fn field_names_differ(scope: &Scope<'_>, a: &T, b: &T) -> bool {
    matches!((a, b), (T::Struct(a), T::Struct(b)) if a.iter().zip(b).any(|(a, b)| !scope.same_name(a.name(), b.name())))
}
