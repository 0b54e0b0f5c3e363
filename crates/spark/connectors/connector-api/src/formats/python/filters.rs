//! The conditions that a reader's `pushFilters` gets.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use serde_json::{Value, json};

/// The name of PySpark's `Filter` and its arguments, for a simple condition on one column.
pub(super) fn described(filter: &Expr) -> Option<Value> {
    let name = |column: &Expr| column.try_as_col().map(|column| column.name.clone());
    Some(match filter {
        Expr::IsNull(column) => json!(["IsNull", name(column)?]),
        Expr::IsNotNull(column) => json!(["IsNotNull", name(column)?]),
        Expr::Not(inner) => json!(["Not", described(inner)?]),
        Expr::InList(list) => {
            let is_in = json!(["In", name(&list.expr)?, list.list.iter().map(constant).collect::<Option<Vec<_>>>()?]);
            if list.negated { json!(["Not", is_in]) } else { is_in }
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let compared = |class: &str| Some(json!([class, name(left)?, constant(right)?]));
            match op {
                Operator::Eq => compared("EqualTo")?,
                Operator::NotEq => json!(["Not", compared("EqualTo")?]),
                Operator::IsNotDistinctFrom => compared("EqualNullSafe")?,
                Operator::Gt => compared("GreaterThan")?,
                Operator::GtEq => compared("GreaterThanOrEqual")?,
                Operator::Lt => compared("LessThan")?,
                Operator::LtEq => compared("LessThanOrEqual")?,
                _ => return None,
            }
        }
        _ => return None,
    })
}

fn constant(expr: &Expr) -> Option<Value> {
    Some(match expr.as_literal()? {
        ScalarValue::Boolean(Some(value)) => json!(value),
        ScalarValue::Int8(Some(value)) => json!(value),
        ScalarValue::Int16(Some(value)) => json!(value),
        ScalarValue::Int32(Some(value)) => json!(value),
        ScalarValue::Int64(Some(value)) => json!(value),
        ScalarValue::Date32(Some(days)) => json!({"days": days}),
        other => json!(other.try_as_str()??),
    })
}
