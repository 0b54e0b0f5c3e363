//! Functions over JSON strings: `get_json_object` with a path such as `$.a.b[0]`, keys and array lengths.

use std::sync::Arc;

use andiron_codecs::json::{Paths, Step, array_length, object_keys};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, StringViewBuilder, StructArray};
use arrow::datatypes::{DataType, Int32Type};

use super::properties::Collated;
use super::restrictions::check_first_is_string;
use super::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, define, each, each_text, each_texts, text,
};
use crate::result_limit::check_result_size;

pub const TABLE: &[FunctionDef] = &[
    define("get_json_object", &[Arg::Text, Arg::Text], ReturnType::Text, Nulls::Always, get_json_object)
        .fails(Fails::Never)
        .collated(Collated::Reads),
    define("json_field", &[Arg::Text, Arg::Text], ReturnType::Text, Nulls::Always, json_field).fails(Fails::Never),
    define("json_array_length", &[Arg::Text], ReturnType::Int, Nulls::Always, json_array_length)
        .restriction(check_first_is_string),
    define("json_object_keys", &[Arg::Text], ReturnType::Texts, Nulls::Always, json_object_keys)
        .restriction(check_first_is_string),
];

/// Parses a path such as `$.a['b'][0][*]`. Returns `None` if Spark rejects it too, in which case the result is null.
///
/// Like Spark, it skips white space before a name or an index and at the end, but not before `$`, `.`, `[` or `*`.
fn parse_path(text: &str) -> Option<Vec<Step>> {
    let mut rest = text.strip_prefix('$')?;
    let mut steps = Vec::new();
    while !rest.trim_ascii_start().is_empty() {
        if let Some(field) = rest.strip_prefix('.') {
            let (written, after) = field.split_at(field.find(['.', '[']).unwrap_or(field.len()));
            let name = written.trim_ascii_start();
            if name.is_empty() || written == "*" {
                return None;
            }
            steps.push(Step::Field(name.to_owned()));
            rest = after;
            continue;
        }

        let inner = rest.strip_prefix('[')?;
        if let Some(quoted) = inner.strip_prefix('\'') {
            let (written, after) = quoted.split_once("']")?;
            let name = written.trim_ascii_start();
            if name.is_empty() {
                return None;
            }
            steps.push(Step::Field(name.to_owned()));
            rest = after;
            continue;
        }

        let (key, after) = inner.split_once(']')?;
        let digits = key.trim_ascii_start();
        steps.push(match key {
            "*" => Step::Each,
            _ if digits.starts_with('+') => return None,
            _ => Step::Index(digits.parse().ok()?),
        });
        rest = after;
    }
    Some(steps)
}

fn get_json_object(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    extracted(args, parse_path)
}

/// One column of `json_tuple`: the second argument is a key, not a path.
fn json_field(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    extracted(args, key_path)
}

fn key_path(key: &str) -> Option<Vec<Step>> {
    Some(vec![Step::LastField(key.to_owned())])
}

fn extracted(args: &[ArrayRef], steps_of: fn(&str) -> Option<Vec<Step>>) -> ArrayResult {
    let values = text(&args[0])?;
    let paths = text(&args[1])?;
    // Nearly all calls have the same path in every row.
    let mut last: Option<(&str, Paths)> = None;
    each_text(args, |row, out| {
        let path = paths.value(row);
        last.take_if(|(known, _)| *known != path);
        let (_, steps) = last.get_or_insert_with(|| (path, Paths::new(vec![steps_of(path)])));
        let mut is_found = false;
        steps.extract(values.value(row), &mut |_, value| is_found = value.map(|value| out.push_str(value)).is_some());
        Ok(is_found)
    })
}

/// Under this name, [`json_values`] takes keys and gives the columns of `json_tuple`.
pub(super) const SHARED_FIELDS: &str = "json_fields";

/// A struct with `get_json_object` of the first argument for each further one. These are constants.
pub(super) fn json_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let DataType::Struct(fields) = call.returns else { return Err(SparkError::internal("json_values gives a struct")) };
    let steps_of = if call.name == SHARED_FIELDS { key_path } else { parse_path };
    let steps = args[1..].iter().map(|paths| Ok(text(paths)?.iter().next().flatten().and_then(steps_of)));
    let mut paths = Paths::new(steps.collect::<Result<_, SparkError>>()?);
    let mut columns = Vec::from_iter(fields.iter().map(|_| (StringViewBuilder::with_capacity(call.rows), 0)));

    for value in &text(&args[0])? {
        // The empty text is malformed.
        paths.extract(value.unwrap_or(""), &mut |index, found| {
            let (column, bytes) = &mut columns[index];
            *bytes += found.map_or(0, str::len);
            column.append_option(found);
        });
    }
    columns.iter().try_for_each(|(_, bytes)| check_result_size(*bytes))?;
    let columns = columns.iter_mut().map(|(column, _)| Arc::new(column.finish()) as ArrayRef);
    Ok(Arc::new(StructArray::try_new(fields.clone(), columns.collect(), None)?))
}

fn json_array_length(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = text(&args[0])?;
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        Ok(array_length(values.value(row)).and_then(|length| i32::try_from(length).ok()))
    })?))
}

fn json_object_keys(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = text(&args[0])?;
    each_texts(args, call.returns, |row, out| {
        let keys = object_keys(values.value(row));
        keys.iter().flatten().for_each(|key| out.append_value(key));
        Ok(keys.is_some())
    })
}
