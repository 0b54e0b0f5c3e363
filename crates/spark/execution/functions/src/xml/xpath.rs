//! `xpath`, `xpath_string` and the other functions that evaluate an expression of XPath 1.0.

mod evaluate;
mod syntax;

use std::sync::Arc;

use andiron_function_def::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, define, each, each_boolean, each_text, each_texts,
    text,
};
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, new_null_array};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type};

use crate::xml::document::{Document, Kind, Purpose};

pub const TABLE: &[FunctionDef] = &[
    function("xpath", ReturnType::Texts),
    function("xpath_string", ReturnType::Text),
    function("xpath_boolean", ReturnType::Boolean),
    function("xpath_short", ReturnType::Short),
    function("xpath_int", ReturnType::Int),
    function("xpath_long", ReturnType::Long),
    function("xpath_float", ReturnType::Float),
    function("xpath_double", ReturnType::Double),
    function("xpath_number", ReturnType::Double),
];

const fn function(name: &'static str, returns: ReturnType) -> FunctionDef {
    const TEXT: Arg = Arg::Only(&Arg::Text);
    define(name, &[TEXT, Arg::Constant(&TEXT, "path")], returns, Nulls::Always, run).fails(Fails::ForBadInput)
}

fn run(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let documents = text(&args[0])?;
    let paths = text(&args[1])?;
    let Some(path) = paths.iter().flatten().next().filter(|path| !path.is_empty()) else {
        return Ok(new_null_array(call.returns, call.rows));
    };
    let invalid = |reason| SparkError::plain(Exception::Runtime, format!("Invalid XPath '{path}': {reason}"));
    let expr = syntax::parse(path).map_err(invalid)?;
    let result = |row| -> Result<_, SparkError> {
        if documents.value(row).is_empty() {
            return Ok(None);
        }
        let document = Document::parse(documents.value(row), Purpose::XPath)
            .map_err(|reason| SparkError::plain(Exception::Runtime, format!("Invalid XML document: {reason}")))?;
        Ok(Some((evaluate::evaluate(&expr, &document).map_err(invalid)?, document)))
    };

    match call.returns {
        DataType::Boolean => each_boolean(args, |row| Ok(result(row)?.map(|(value, _)| value.boolean()))),
        DataType::Utf8View => {
            each_text(args, |row, out| Ok(result(row)?.map(|(value, of)| *out = value.text(&of)).is_some()))
        }
        DataType::List(_) => each_texts(args, call.returns, |row, out| {
            let Some((value, document)) = result(row)? else { return Ok(false) };
            for node in value.nodes().map_err(invalid)?.iter().map(|node| &document.nodes[*node]) {
                out.append_option((!matches!(node.kind, Kind::Root | Kind::Element)).then_some(&node.value));
            }
            Ok(true)
        }),
        number => {
            let values = each::<Float64Type>(args, |row| Ok(result(row)?.map(|(value, of)| value.number(&of))))?;
            Ok(match number {
                DataType::Int16 => Arc::new(values.unary::<_, Int16Type>(|value| value as i32 as i16)),
                DataType::Int32 => Arc::new(values.unary::<_, Int32Type>(|value| value as i32)),
                DataType::Int64 => Arc::new(values.unary::<_, Int64Type>(|value| value as i64)),
                DataType::Float32 => Arc::new(values.unary::<_, Float32Type>(|value| value as f32)),
                _ => Arc::new(values),
            })
        }
    }
}
