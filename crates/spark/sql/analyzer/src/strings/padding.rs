//! Comparisons with a CHAR column, for which the shorter operands are padded with spaces.

use andiron_functions::scalar::string_types::StringKernel;
use andiron_planner::resolved::OutputColumn;
use andiron_values::conf::Conf;
use andiron_values::lengths::{self, Lengths};
use andiron_values::settings;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;

use crate::strings::value::Value;

/// The lengths of an expression that is one of these columns and contains CHAR.
pub fn char_lengths<'c>(expr: &Expr, mut columns: impl Iterator<Item = &'c OutputColumn>) -> Option<Lengths> {
    let (Expr::Column(named) | Expr::OuterReferenceColumn(_, named)) = expr else { return None };
    let column = columns.find(|column| !column.metadata.is_empty() && column.internal == named.name)?;
    Some(Lengths::of(&lengths::noted(&column.metadata)?).of_chars()).filter(|lengths| *lengths != Lengths::Any)
}

/// Pads the operands of a comparison or of IN if each is a constant or a CHAR column. `columns` has the
/// [`char_lengths`] of each, and `constant` evaluates an expression that is constant.
pub fn padded(
    operands: Vec<Value>,
    columns: Vec<Option<Lengths>>,
    constant: &dyn Fn(&Expr) -> Option<ScalarValue>,
    conf: &Conf,
) -> Vec<Value> {
    let is_mixed = columns.contains(&None) && columns.iter().skip(1).any(Option::is_some);
    let characters = |value: &Value| match constant(&value.expr)? {
        ScalarValue::Null => Some(0),
        text => Some(text.try_as_str()?.map_or(0, |text| text.chars().count())),
    };
    let own = operands
        .iter()
        .zip(&columns)
        .map(|(value, column)| column.clone().or_else(|| characters(value).map(Lengths::Char)));
    // Spark pads a list of IN only if it has either columns or constants.
    let Some(own) = own.collect::<Option<Vec<_>>>().filter(|_| !is_mixed || operands.len() == 2) else {
        return operands;
    };

    let widest = own.iter().skip(1).fold(own[0].clone(), |widest, lengths| widest.widest(lengths));
    let pads_all = !conf.value(settings::READ_SIDE_CHAR_PADDING) && !conf.value(settings::NO_CHAR_PADDING_IN_PREDICATE);
    let pad = |(value, own): (Value, Lengths)| match widest != Lengths::Any && (own != widest || pads_all) {
        true => value.through(StringKernel::Pad(widest.clone())),
        false => value,
    };
    operands.into_iter().zip(own).map(pad).collect()
}
