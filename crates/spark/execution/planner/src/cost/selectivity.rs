//! Estimates the share of rows that pass a condition.

use andiron_plan::with_stack;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use super::estimate::Estimate;

/// The share that passes a condition about which nothing is known.
pub(super) const UNKNOWN_SHARE: f64 = 0.3;

/// The share that is null, matches a pattern, or equals a value, if the values are not counted.
const MATCHING_SHARE: f64 = 0.1;

impl Estimate {
    pub(super) fn filtered<'e>(mut self, conditions: impl IntoIterator<Item = &'e Expr>) -> Self {
        let share: f64 = conditions.into_iter().map(|condition| self.restrict(condition)).product();
        let rows = self.rows * share;
        self.with_rows(rows)
    }

    /// Narrows the values of columns to those that pass a condition, and returns the share of rows that do.
    fn restrict(&mut self, condition: &Expr) -> f64 {
        with_stack(|| match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => self.restrict_binary(left, *op, right),
            Expr::InList(list) if list.negated => {
                1.0 - self.clone().restrict_count(&list.expr, list.list.len()).min(0.9)
            }
            Expr::InList(list) => self.restrict_count(&list.expr, list.list.len()),
            Expr::Alias(alias) => self.restrict(&alias.expr),
            Expr::IsTrue(inner) => self.restrict(inner),
            Expr::Not(inner) => (1.0 - self.clone().restrict(inner)).max(MATCHING_SHARE),
            Expr::IsNotNull(_) | Expr::Literal(..) => 1.0,
            Expr::Like(like) if like.negated => 1.0 - MATCHING_SHARE,
            Expr::IsNull(_) | Expr::Like(_) => MATCHING_SHARE,
            Expr::ScalarFunction(call) if matches!(call.name(), "like" | "contains" | "startswith" | "endswith") => {
                MATCHING_SHARE
            }
            _ => UNKNOWN_SHARE,
        })
    }

    fn restrict_binary(&mut self, left: &Expr, operator: Operator, right: &Expr) -> f64 {
        match operator {
            Operator::And => self.restrict(left) * self.restrict(right),
            Operator::Or => (self.clone().restrict(left) + self.clone().restrict(right)).min(1.0),
            Operator::NotEq | Operator::IsDistinctFrom => 1.0 - MATCHING_SHARE,
            // The simplifier has moved constants to the right.
            _ if right.any_column_refs() => UNKNOWN_SHARE,
            Operator::Eq | Operator::IsNotDistinctFrom => self.restrict_count(left, 1),
            _ => self.restrict_range(left, operator, right).unwrap_or(UNKNOWN_SHARE),
        }
    }

    /// Restricts an expression to so many values.
    fn restrict_count(&mut self, expr: &Expr, count: usize) -> f64 {
        let count = count as f64;
        match self.index_of(expr).map(|index| &mut self.columns[index]).filter(|values| values.is_counted) {
            Some(values) => {
                let share = (count / values.distinct).min(1.0);
                values.distinct = values.distinct.min(count).max(1.0);
                share
            }
            None => (count * MATCHING_SHARE).min(UNKNOWN_SHARE),
        }
    }

    fn restrict_range(&mut self, expr: &Expr, operator: Operator, bound: &Expr) -> Option<f64> {
        let (index, bound) = (self.index_of(expr)?, number(bound.as_literal()?)?);
        let values = &mut self.columns[index];
        let (min, max) = values.bounds?;
        let step = (max - min) / (values.distinct - 1.0).max(1.0);
        let (low, high) = match operator {
            Operator::Lt => (min, max.min(bound - step)),
            Operator::LtEq => (min, max.min(bound)),
            Operator::Gt => (min.max(bound + step), max),
            Operator::GtEq => (min.max(bound), max),
            _ => return None,
        };

        // The bounds are those of a sample, so at least one value is assumed to pass.
        let high = high.max(low);
        let share = if step > 0.0 { (high - low + step) / (max - min + step) } else { 1.0 };
        (values.bounds, values.distinct) = (Some((low, high)), (values.distinct * share).max(1.0));
        Some(share)
    }
}

/// A constant in the unit of a column's bounds.
fn number(value: &ScalarValue) -> Option<f64> {
    match value {
        ScalarValue::Date32(days) => days.map(f64::from),
        ScalarValue::TimestampMicrosecond(time, _) => time.map(|time| time as f64),
        other => f64::try_from(other.cast_to(&DataType::Float64).ok()?).ok().filter(|number| number.is_finite()),
    }
}
