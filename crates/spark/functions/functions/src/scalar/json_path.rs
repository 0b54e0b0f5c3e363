//! Functions over JSON strings: `get_json_object` with a path such as `$.a.b[0]`, keys and array lengths.

use std::sync::Arc;

use andiron_codecs::json::{Step, array_length, extract, object_keys};
use arrow::array::ArrayRef;
use arrow::datatypes::Int32Type;

use super::table::{Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, define, each, each_text, each_texts, text};

pub const TABLE: &[FunctionDef] = &[
    define("get_json_object", &[Arg::Text, Arg::Text], ReturnType::Text, Nulls::Always, get_json_object),
    define("json_field", &[Arg::Text, Arg::Text], ReturnType::Text, Nulls::Always, json_field),
    define("json_array_length", &[Arg::Text], ReturnType::Int, Nulls::Always, json_array_length),
    define("json_object_keys", &[Arg::Text], ReturnType::Texts, Nulls::Always, json_object_keys),
];

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct JsonPath {
    steps: Vec<Step>,
}

impl JsonPath {
    /// Parses a path such as `$.a['b'][0][*]`. Returns `None` if Spark rejects it too, in which case the result is
    /// null.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut rest = text.strip_prefix('$')?;
        let mut steps = Vec::new();
        while !rest.is_empty() {
            if let Some(name) = rest.strip_prefix('.') {
                let end = name.find(['.', '[']).unwrap_or(name.len());
                if matches!(&name[..end], "" | "*") {
                    return None;
                }
                steps.push(Step::Field(name[..end].to_owned()));
                rest = &name[end..];
                continue;
            }

            let inner = rest.strip_prefix('[')?;
            if let Some(quoted) = inner.strip_prefix('\'') {
                let (name, after) = quoted.split_once("']")?;
                steps.push(Step::Field(name.to_owned()));
                rest = after;
                continue;
            }

            let (key, after) = inner.split_once(']')?;
            steps.push(match (key, key.parse()) {
                ("*", _) => Step::Each,
                (_, Ok(index)) => Step::Index(index),
                _ => return None,
            });
            rest = after;
        }
        Some(Self { steps })
    }
}

fn get_json_object(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (values, paths) = (text(&args[0])?, text(&args[1])?);
    // Cache the last path, since nearly all calls use the same path for every row.
    let mut cached: Option<(String, Option<JsonPath>)> = None;
    each_text(args, |row, out| {
        let path = paths.value(row);
        if cached.as_ref().is_none_or(|(known, _)| known != path) {
            cached = Some((path.to_owned(), JsonPath::parse(path)));
        }
        let path = cached.as_ref().and_then(|(_, path)| path.as_ref());
        let found = path.and_then(|path| extract(values.value(row), &path.steps));
        out.push_str(found.as_deref().unwrap_or(""));
        Ok(found.is_some())
    })
}

/// One column of `json_tuple`: the second argument is a key, not a path.
fn json_field(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (values, keys) = (text(&args[0])?, text(&args[1])?);
    each_text(args, |row, out| {
        let found = extract(values.value(row), &[Step::Field(keys.value(row).to_owned())]);
        out.push_str(found.as_deref().unwrap_or(""));
        Ok(found.is_some())
    })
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
