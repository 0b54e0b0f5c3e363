//! Lowers `value:path`, which extracts a part of a variant.

use sqlparser::ast::{self, JsonPath, JsonPathElem, Value};

use crate::PlanError;
use crate::spec::{Expr, Literal};

/// An internal call of `variant_get`, named after the last key of the path.
pub(super) fn extraction(value: Expr, path: &JsonPath) -> Result<Expr, PlanError> {
    let (mut text, mut name) = ("$".to_owned(), None);
    for step in &path.path {
        let (written, key) = match step {
            JsonPathElem::Dot { key, quoted: false } => (format!(".{key}"), Some(key)),
            JsonPathElem::Dot { key, .. } => (format!("['{key}']"), Some(key)),
            JsonPathElem::Bracket { key } | JsonPathElem::ColonBracket { key } => match key {
                ast::Expr::Value(literal) if let Value::Number(index, _) = &literal.value => {
                    (format!("[{index}]"), None)
                }
                ast::Expr::Value(literal) if let Value::SingleQuotedString(key) = &literal.value => {
                    (format!("['{key}']"), Some(key))
                }
                other => return Err(PlanError::unsupported(format!("[{other}] in the path of a variant"))),
            },
        };
        text += &written;
        name = key.or(name);
    }

    let mut call = Expr::function("variant_get", vec![value, Expr::Literal(Literal::String(text))]);
    if let Expr::Function(function) = &mut call {
        function.is_internal = true;
    }
    Ok(match name {
        Some(name) => call.alias(name),
        None => call,
    })
}
