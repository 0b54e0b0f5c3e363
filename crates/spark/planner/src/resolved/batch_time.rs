//! Marks the time of a micro-batch in a plan. An operator's stored rows outlive the batch, so a condition on that time
//! must not move below it. A marked expression counts as random, and stays where it is.

use std::sync::LazyLock;

use andiron_functions::scalar::effects::BATCH_TIME;
use andiron_traversal::Traverse as _;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};

use super::{bind_to_batch, is_now, with_replaced};

static MARK: LazyLock<ScalarUDF> = LazyLock::new(|| Mark(Signature::any(1, Volatility::Volatile)).into());

#[derive(Debug, PartialEq, Eq, Hash)]
struct Mark(Signature);

impl ScalarUDFImpl for Mark {
    fn name(&self) -> &str {
        BATCH_TIME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(FieldRef::clone(&args.arg_fields[0]))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("a plan runs with the marks of its time")
    }
}

/// Marks `now()`, and the subqueries that have it or a random function.
pub(super) fn marked(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mark = |expr: Expr| {
        let varies = match &expr {
            Expr::ScalarSubquery(subquery)
            | Expr::InSubquery(InSubquery { subquery, .. })
            | Expr::Exists(Exists { subquery, .. }) => {
                with_replaced((*subquery.subquery).clone(), |part| bind_to_batch(part, 0))?.transformed
            }
            other => is_now(other),
        };
        Ok(if varies { Transformed::yes(MARK.call(vec![expr])) } else { Transformed::no(expr) })
    };
    Ok(with_replaced(plan, mark)?.data)
}

/// The plan of [`super::Resolved::in_micro_batch`] before the time is known.
pub fn in_any_micro_batch(plan: LogicalPlan) -> Result<LogicalPlan> {
    let unseeded = |expr: Expr| if is_now(&expr) { Ok(Transformed::no(expr)) } else { bind_to_batch(expr, 0) };
    Ok(with_replaced(marked(plan)?, unseeded)?.data)
}

/// Puts the marked conditions of each filter behind the others, which can then move without them.
pub fn with_marked_conditions_last(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_mark = |expr: &Expr| expr.exists(|part| Ok(is_mark(part))).unwrap_or(true);
    let reorder = |node| match node {
        LogicalPlan::Filter(mut filter) if has_mark(&filter.predicate) => {
            let mut conditions = split_conjunction_owned(filter.predicate);
            conditions.sort_by_key(has_mark);
            filter.predicate = conjunction(conditions).unwrap_or_default();
            Ok(Transformed::yes(LogicalPlan::Filter(filter)))
        }
        other => Ok(Transformed::no(other)),
    };
    Ok(plan.transform_up(reorder)?.data)
}

/// The plan as it can run.
pub fn unmarked(plan: LogicalPlan) -> Result<LogicalPlan> {
    let unmark = |expr: Expr| match expr {
        Expr::ScalarFunction(mut call) if call.name() == BATCH_TIME => Ok(Transformed::yes(call.args.remove(0))),
        other => Ok(Transformed::no(other)),
    };
    Ok(with_replaced(plan, unmark)?.data)
}

fn is_mark(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == BATCH_TIME)
}
