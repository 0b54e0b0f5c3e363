//! Plan nodes that only streaming queries have, and which columns of a plan are event times.

mod names;
mod python;
mod session;
mod watermark;

use std::fmt;
use std::sync::Arc;

use andiron_traversal::Traverse as _;
use datafusion::common::{Column, DFSchemaRef, Result, internal_datafusion_err};
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore, lit};

use crate::resolved::streaming_scan;

pub use names::{ColumnNames, with_column_names, with_key_names};
pub use python::{PythonState, StateCall};
pub use session::SessionAggregate;
pub use watermark::Watermark;
pub(crate) use watermark::WatermarkPlanner;

/// The name of the call that marks the result of `window_time`.
pub const WINDOW_TIME: &str = "window_time";

/// The name of the call that marks the result of `session_window`. Its arguments are the window and its time.
pub const SESSION_WINDOW: &str = "session_window";

/// Whether a plan reads a streaming source, apart from its subqueries.
pub fn is_stream(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(streaming_scan(node).is_some())).unwrap_or(false)
}

/// The root of a plan, if it is an extension node of this type.
pub fn extension<T: 'static>(plan: &LogicalPlan) -> Option<&T> {
    let LogicalPlan::Extension(extension) = plan else { return None };
    extension.node.as_any().downcast_ref()
}

/// The aggregation at the root of a plan, whether by session windows or not.
pub fn aggregate_of(plan: &LogicalPlan) -> Option<&Aggregate> {
    match plan {
        LogicalPlan::Aggregate(aggregate) => Some(aggregate),
        _ => extension::<SessionAggregate>(plan).map(|node| &node.aggregate),
    }
}

/// The call that every aggregation by grouping sets has. DataFusion gives the empty set a row even without input, which
/// is told by its count of 0.
pub fn row_count() -> Expr {
    count(lit(1i64))
}

/// Makes a plan of an extension node.
pub fn plan_of(node: impl UserDefinedLogicalNodeCore) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(node) })
}

/// The watermark's delay in milliseconds, if an output column is an event time: the column of `withWatermark`, an alias
/// of it, a window over it, or the `window_time` of that.
pub fn event_time_delay<'a>(mut plan: &'a LogicalPlan, mut name: &'a str) -> Option<i64> {
    loop {
        if let Some(watermark) = extension::<Watermark>(plan) {
            return (watermark.column == name).then_some(watermark.delay_ms);
        }
        if let Some(node) = extension::<PythonState>(plan) {
            return node.input_delay_ms().filter(|_| node.call.event_time.as_deref() == Some(name));
        }
        let (input, origin) = origin(plan, name)?;
        (plan, name) = match origin {
            Origin::Column(name) => (input, name),
            Origin::Expr(expr) => (input, time_column(expr)?),
        };
    }
}

/// Whether an output column is the result of `session_window`, under any name.
pub fn is_session_window<'a>(mut plan: &'a LogicalPlan, mut name: &'a str) -> bool {
    // Without this test, each aggregation of a chain would follow its keys down to the table.
    if !plan.schema().field_with_unqualified_name(name).is_ok_and(|field| field.data_type().is_nested()) {
        return false;
    }
    loop {
        (plan, name) = match origin(plan, name) {
            Some((input, Origin::Column(name))) => (input, name),
            Some((_, Origin::Expr(Expr::ScalarFunction(call)))) => return call.name() == SESSION_WINDOW,
            _ => return false,
        };
    }
}

/// What an output column is in terms of a node's input.
enum Origin<'a> {
    Column(&'a str),
    Expr(&'a Expr),
}

impl<'a> Origin<'a> {
    fn of(expr: &'a Expr) -> Self {
        match expr {
            Expr::Column(column) => Self::Column(&column.name),
            Expr::Alias(alias) => Self::of(&alias.expr),
            _ => Self::Expr(expr),
        }
    }
}

/// The input of a plan's root from which an output column comes. None for the result of an aggregate function.
fn origin<'a>(plan: &'a LogicalPlan, name: &'a str) -> Option<(&'a LogicalPlan, Origin<'a>)> {
    let index = plan.schema().fields().iter().position(|field| field.name() == name)?;
    if let Some(node) = aggregate_of(plan) {
        let keys = grouping_set_to_exprlist(&node.group_expr).ok()?;
        return Some((&node.input, Origin::of(keys.get(index)?)));
    }

    match plan {
        LogicalPlan::Projection(node) => Some((&node.input, Origin::of(node.expr.get(index)?))),
        LogicalPlan::Union(node) => {
            let first = node.inputs.first()?;
            Some((first, Origin::Column(first.schema().fields().get(index)?.name())))
        }
        LogicalPlan::Distinct(Distinct::On(_)) => None,
        _ => {
            let has_column = |input: &&LogicalPlan| input.schema().has_column_with_unqualified_name(name);
            Some((plan.inputs().into_iter().find(has_column)?, Origin::Column(name)))
        }
    }
}

/// The column whose mark as an event time an expression inherits.
fn time_column(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Column(column) => Some(&column.name),
        Expr::Alias(alias) => time_column(&alias.expr),
        Expr::ScalarFunction(call) => match call.name() {
            "windows" | "nullable" | "not_null" => time_column(call.args.first()?),
            SESSION_WINDOW => time_column(call.args.get(1)?),
            WINDOW_TIME => match Vec::from_iter(expr.column_refs())[..] {
                [window] => Some(&window.name),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    }
}

pub(crate) fn only_input(mut inputs: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    inputs.pop().ok_or_else(|| internal_datafusion_err!("a streaming operator has no input"))
}

/// `dropDuplicates` or `dropDuplicatesWithinWatermark` of a stream. No filter moves below it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub struct Deduplicate {
    pub input: LogicalPlan,
    pub keys: Vec<String>,
    pub within_watermark: bool,
}

impl UserDefinedLogicalNodeCore for Deduplicate {
    fn name(&self) -> &str {
        if self.within_watermark { "DeduplicateWithinWatermark" } else { "Deduplicate" }
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        self.keys.iter().map(|key| Expr::Column(Column::new_unqualified(key))).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name(), self.keys.join(", "))
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self { input: only_input(inputs)?, keys: self.keys.clone(), within_watermark: self.within_watermark })
    }
}
