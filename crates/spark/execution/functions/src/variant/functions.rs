//! The table of the variant functions, and those that make or read a variant.

use std::sync::Arc;

use andiron_codecs::json::VariantParser;
use andiron_codecs::parse_mode::malformed;
use andiron_function_def::properties::{Collated, DefaultArg};
use andiron_function_def::result_limit::check_result_size;
use andiron_function_def::summary::{SummaryDef, aggregate};
use andiron_function_def::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, ListOffsets, Nulls, ReturnType, define, each_boolean, each_text,
    element_of, text,
};
use andiron_values::SparkError;
use andiron_values::variant::{Encoded, Variant, VariantBuilder, VariantColumn};
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int32Array, StringViewBuilder, StructArray};
use arrow::datatypes::DataType;

use crate::variant::cast::{FromVariant, to_variant};
use crate::variant::edit::{delete, put, strip_nulls};
use crate::variant::path::{self, Step};
use crate::variant::schema::Schema;

const TEXT: Arg = Arg::Only(&Arg::Text);
const FLAG: Arg = Arg::Only(&Arg::Boolean);
const TRUE: &[DefaultArg] = &[DefaultArg::Boolean(true)];
const PUT: &[Arg] = &[Arg::Variant, TEXT, Arg::AsVariant];
const SET: &[Arg] = &[Arg::Variant, TEXT, Arg::AsVariant, Arg::Constant(&FLAG, "create_if_missing")];
const STRIP: &[Arg] = &[Arg::Variant, Arg::Constant(&FLAG, "include_arrays")];

pub const TABLE: &[FunctionDef] = &[
    // The resolver appends the setting `spark.sql.variant.allowDuplicateKeys`.
    define("parse_json", &[TEXT, FLAG], ReturnType::Variant, Nulls::Given, parse_json)
        .fails(Fails::ForBadInput)
        .expensive()
        .collated(Collated::Reads),
    define("try_parse_json", &[TEXT, FLAG], ReturnType::Variant, Nulls::Always, parse_json)
        .expensive()
        .collated(Collated::Reads),
    define("to_variant_object", &[Arg::Any], ReturnType::Variant, Nulls::Given, |_, args| to_variant(&args[0])),
    define("is_variant_null", &[Arg::Variant], ReturnType::Boolean, Nulls::Never, is_null),
    define("is_valid_variant", &[Arg::Variant], ReturnType::Boolean, Nulls::Given, is_valid),
    define("schema_of_variant", &[Arg::Variant], ReturnType::Text, Nulls::Given, schema_of),
    define("variant_insert", PUT, ReturnType::Variant, Nulls::Given, put).fails(Fails::ForBadInput),
    define("try_variant_insert", PUT, ReturnType::Variant, Nulls::Always, put),
    define("variant_set", SET, ReturnType::Variant, Nulls::Given, put).defaults(TRUE).fails(Fails::ForBadInput),
    define("try_variant_set", SET, ReturnType::Variant, Nulls::Always, put).defaults(TRUE),
    define("variant_array_append", PUT, ReturnType::Variant, Nulls::Given, put).fails(Fails::ForBadInput),
    define("try_variant_array_append", PUT, ReturnType::Variant, Nulls::Always, put),
    define("variant_delete", &[Arg::Variant, TEXT], ReturnType::Variant, Nulls::First, delete).more(TEXT),
    define("variant_strip_nulls", STRIP, ReturnType::Variant, Nulls::Given, strip_nulls).defaults(TRUE),
];

pub const AGGREGATES: &[SummaryDef] =
    &[aggregate("schema_of_variant_agg", &[Arg::Variant], ReturnType::Text, |_| Ok(Box::new(Schema::Void)))];

fn parse_json(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let parser = VariantParser::new(args[1].as_boolean().true_count() > 0);
    let mut out = VariantBuilder::new(call.rows);
    for json in &text(&args[0])? {
        let appended = json.map(|json| match parser.parse(json, |value| out.append(value)) {
            Some(Err(error)) if error.class() == Some("VARIANT_DUPLICATE_KEY") => {
                Err(malformed(json).with_note(error.message()))
            }
            other => other.unwrap_or_else(|| Err(malformed(json))),
        });
        if call.or_null(appended.transpose())?.flatten().is_none() {
            out.append_null();
        }
    }
    Ok(out.finish())
}

fn is_null(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let column = VariantColumn::new(&args[0])?;
    let flags = (0..call.rows).map(|row| column.get(row).map_or(Ok(false), Encoded::is_null));
    Ok(Arc::new(BooleanArray::from(flags.collect::<Result<Vec<_>, _>>()?)))
}

fn is_valid(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let column = VariantColumn::new(&args[0])?;
    each_boolean(args, |row| Ok(Some(matches!(column.decode(row), Ok(Some(_))))))
}

fn schema_of(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    each_text(args, |row, out| {
        *out = Schema::of(&Variant::of_row(&args[0], row)?).to_sql();
        Ok(true)
    })
}

/// `variant_get`. It decodes only the part that the path leads to.
pub fn get(call: &Call<'_>, args: &[ArrayRef], cast: &FromVariant) -> ArrayResult {
    let column = VariantColumn::new(&args[0])?;
    let paths = text(&args[1])?;
    let mut last_path = "$";
    let mut steps = Vec::new();
    let parts = paths.iter().enumerate().map(|(row, path)| {
        let Some(mut part) = column.get(row) else { return Ok(None) };
        let Some(path) = path else { return Ok(None) };
        if path != last_path {
            steps = path::parse(path, call.name)?;
            last_path = path;
        }
        for step in &steps {
            let child = match *step {
                Step::Key(key) => part.field(key)?,
                Step::Index(index) => part.element(index)?,
            };
            let Some(child) = child else { return Ok(None) };
            part = child;
        }
        part.decode().map(Some)
    });
    cast.cast_rows(parts, call.returns)
}

/// The rows of `variant_explode`, as a list of structs of position, key and value.
pub fn explode(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let mut positions = Vec::new();
    let mut keys = StringViewBuilder::new();
    let mut values = VariantBuilder::new(call.rows);
    let mut lists = ListOffsets::new();
    let mut size = 0;
    for row in 0..call.rows {
        let entries = match Variant::of_row(&args[0], row)? {
            Variant::Object(fields) => fields.into_iter().map(|(key, value)| (Some(key), value)).collect(),
            Variant::Array(elements) => elements.into_iter().map(|element| (None, element)).collect(),
            _ => Vec::new(),
        };
        for (position, (key, value)) in (0i32..).zip(entries) {
            positions.push(position);
            size += values.append(&value)? + key.as_deref().map_or(0, str::len);
            check_result_size(size)?;
            keys.append_option(key);
        }
        lists.end(positions.len(), true)?;
    }

    let DataType::Struct(fields) = element_of(call.returns) else {
        return Err(SparkError::internal("the rows of variant_explode are not structs"));
    };
    let columns: Vec<ArrayRef> = vec![Arc::new(Int32Array::from(positions)), Arc::new(keys.finish()), values.finish()];
    lists.finish(Arc::new(StructArray::try_new(fields, columns, None)?), call.returns)
}
