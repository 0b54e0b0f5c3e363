//! Turns the calls of a pivot that is written with CASE, such as `sum(CASE WHEN c THEN x END)`, into calls with a
//! FILTER, whose accumulators see only the rows that pass.

use std::sync::Arc;

use andiron_functions::scalar::conditional::{Conditional, Form, coalesce};
use andiron_functions::scalar::effects::{Effects, has_subquery};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::{Aggregate, Cast, Expr, ExprFunctionExt as _, LogicalPlan, Projection, lit};

use crate::plans::column;

/// Fewer calls do not pay for the longer plan.
const CALLS_MIN: usize = 3;

/// Functions of one argument that skip nulls.
const FUNCTIONS: [&str; 7] = ["count", "sum", "avg", "min", "max", "min_double", "max_double"];

const ROWS: &str = "__rows";

/// An argument that is `value` if `condition` holds, and else null or zero.
struct Branch {
    condition: Expr,
    value: Expr,
    is_else_zero: bool,
}

/// Whether an expression costs little and cannot fail, so that it may be evaluated for all rows.
fn is_plain(value: &Expr) -> bool {
    match value {
        Expr::Cast(cast) => is_plain(&cast.expr),
        other => matches!(other, Expr::Column(_) | Expr::Literal(..)),
    }
}

impl Branch {
    fn of(argument: &Expr) -> Option<Self> {
        match argument {
            Expr::Cast(cast) => {
                let inner = Self::of(&cast.expr)?;
                let value = Expr::Cast(Cast { expr: Box::new(inner.value), ..cast.clone() });
                Some(Self { value, ..inner })
            }
            Expr::ScalarFunction(call) => {
                let returns = &Conditional::of(call).filter(|conditional| conditional.form == Form::Case)?.returns;
                let (condition, value, is_else_zero) = match &call.args[..] {
                    [condition, value] => (condition, value, false),
                    [condition, value, Expr::Literal(other, _)] if other.is_null() => (condition, value, false),
                    [condition, value, Expr::Literal(other, _)]
                        if returns.is_numeric() && ScalarValue::new_zero(returns).is_ok_and(|zero| zero == *other) =>
                    {
                        (condition, value, true)
                    }
                    _ => return None,
                };
                let can_move = is_plain(value) && Effects::of(condition).is_repeatable() && !has_subquery(condition);
                can_move.then(|| Self { condition: condition.clone(), value: value.clone(), is_else_zero })
            }
            _ => None,
        }
    }

    /// The call with a filter, and the branch from which that comes.
    fn of_call(call: &Expr) -> Option<(Expr, Self)> {
        let Expr::Alias(alias) = call else { return None };
        let Expr::AggregateFunction(call) = &*alias.expr else { return None };
        let ([argument], None, false) = (&call.params.args[..], &call.params.filter, call.params.distinct) else {
            return None;
        };
        let (branch, name) = (Self::of(argument)?, call.func.name());
        if !FUNCTIONS.contains(&name) || (branch.is_else_zero && name != "sum") {
            return None;
        }

        let mut call = call.clone();
        call.params.args = vec![branch.value.clone()];
        call.params.filter = Some(Box::new(branch.condition.clone()));
        Some((Expr::AggregateFunction(call), branch))
    }

    /// Whether a sum is null only if no row meets the condition.
    fn has_constant(&self) -> bool {
        let mut value = &self.value;
        while let Expr::Cast(cast) = value {
            value = &cast.expr;
        }
        value.as_literal().is_some_and(|constant| !constant.is_null())
    }
}

/// Rewrites an aggregation that has several such calls.
pub(super) fn with_filters(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = node else { return Ok(None) };
    let rewritten: Vec<_> = aggregate.aggr_expr.iter().map(Branch::of_call).collect();
    if rewritten.iter().flatten().count() < CALLS_MIN {
        return Ok(None);
    }

    let key_count = aggregate.schema.fields().len() - rewritten.len();
    let mut columns: Vec<_> = aggregate.schema.iter().take(key_count).map(Expr::from).collect();
    let (mut calls, rows) = (Vec::new(), count(lit(1i64)));
    if rewritten.iter().flatten().any(|(_, branch)| branch.is_else_zero) {
        calls.push(rows.clone().alias(ROWS));
    }

    let results = aggregate.schema.iter().skip(key_count);
    for ((original, rewritten), (table, field)) in aggregate.aggr_expr.iter().zip(rewritten).zip(results) {
        let (result, returns) = (Expr::from((table, field)), field.data_type());
        match rewritten {
            None => calls.push(original.clone()),
            Some((call, Branch { is_else_zero: false, .. })) => {
                calls.push(call.alias_qualified(table.cloned(), field.name()));
            }
            // A zero is added if any row does not meet the condition.
            Some((call, branch)) => {
                let [sum, matches] = ["sum", "matches"].map(|part| format!("{}_{part}", field.name()));
                calls.push(call.alias(&sum));
                let matches = if branch.has_constant() {
                    lit(0i64)
                } else {
                    calls.push(rows.clone().filter(branch.condition).build()?.alias(&matches));
                    column(&matches)
                };
                let zero = vec![matches.lt(column(ROWS)), lit(ScalarValue::new_zero(returns)?)];
                let values = vec![column(&sum), Conditional::call(Form::Case, returns.clone(), zero)];
                columns.push(coalesce(values, returns.clone()).alias_qualified(table.cloned(), field.name()));
                continue;
            }
        }
        columns.push(result);
    }

    let groups = Aggregate::try_new(Arc::clone(&aggregate.input), aggregate.group_expr.clone(), calls)?;
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(LogicalPlan::Aggregate(groups)))?)))
}
