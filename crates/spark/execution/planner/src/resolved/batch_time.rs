//! The time of a micro-batch in a plan. An operator's stored rows outlive the batch, so a condition on that time must
//! not move below it. It is therefore marked: a marked expression counts as random, and stays where it is.

use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, LazyLock};

use andiron_functions::scalar::effects::BATCH_TIME;
use andiron_traversal::Traverse as _;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::expr::{Exists, InSubquery, Placeholder};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable as _, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};

use super::{bind_to_batch, is_now, reseeded, time_value, with_replaced};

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
    Ok(with_replaced(marked(plan)?, reseeded)?.data)
}

/// Replaces `now()` with a literal.
pub fn at(plan: LogicalPlan, now_ms: i64) -> Result<LogicalPlan> {
    let fixed = |leaf: Expr| if is_now(&leaf) { bind_to_batch(leaf, now_ms) } else { Ok(Transformed::no(leaf)) };
    Ok(with_replaced(plan, fixed)?.data)
}

/// Replaces `now()` with a parameter, which the optimizer moves like a literal but cannot evaluate.
pub fn with_parameter(plan: LogicalPlan) -> Result<LogicalPlan> {
    let parameter = |expr: Expr| {
        if !is_now(&expr) {
            return Ok(Transformed::no(expr));
        }
        let field = Field::new(BATCH_TIME, expr.get_type(&DFSchema::empty())?, false);
        Ok(Transformed::yes(Expr::Placeholder(Placeholder::new_with_field("$now".to_owned(), Some(field.into())))))
    };
    Ok(with_replaced(plan, parameter)?.data)
}

pub fn has_parameter(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::Placeholder(_)))).unwrap_or(true)
}

/// Makes the parameter of an optimized plan read its milliseconds from a variable, whenever the plan runs.
pub fn reading(plan: LogicalPlan, now_ms: &Arc<AtomicI64>) -> Result<LogicalPlan> {
    let read = |expr: Expr| {
        let Expr::Placeholder(Placeholder { field: Some(field), .. }) = &expr else { return Ok(Transformed::no(expr)) };
        let (field, now_ms) = (Arc::clone(field), Variable(Arc::clone(now_ms)));
        let function = ReadTime { signature: Signature::nullary(Volatility::Volatile), field, now_ms };
        Ok(Transformed::yes(ScalarUDF::from(function).call(Vec::new())))
    };
    Ok(with_replaced(plan, read)?.data)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ReadTime {
    signature: Signature,
    field: FieldRef,
    now_ms: Variable,
}

/// A plan has only one, so all are equal.
#[derive(Debug)]
struct Variable(Arc<AtomicI64>);

impl PartialEq for Variable {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Variable {}

impl Hash for Variable {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl ScalarUDFImpl for ReadTime {
    fn name(&self) -> &str {
        "current_timestamp"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        time_value(self.now_ms.0.load(Ordering::Relaxed), self.field.data_type()).map(ColumnarValue::Scalar)
    }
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
