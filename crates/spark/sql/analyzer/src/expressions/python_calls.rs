//! The arguments of Python functions, and the operators that their calls need.

use std::sync::Arc;

use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{self, PythonUdf, SubqueryRef, TablePartitioning};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::projected;
use andiron_planner::python::PythonMap;
use andiron_planner::streaming::plan_of;
use andiron_python::{Argument, PythonFunction};
use andiron_traversal::Traverse as _;
use andiron_values::{SparkError, types};
use arrow::datatypes::{Field, Fields};
use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::scope::{Typed, column};
use super::walk::parts;
use crate::rewrites::decorrelate;
use crate::session::ResolverSession;

/// The arguments of a call with their values.
pub type Values = Vec<(Argument, Typed)>;

/// A positional argument of a type that is not user-defined.
pub fn passed(name: String, value: Typed) -> Result<(Argument, Typed), SparkError> {
    Ok((
        Argument {
            name,
            keyword: None,
            data_type: types::from_arrow_type(&value.data_type)?,
            metadata: Default::default(),
        },
        value,
    ))
}

/// The name that Spark gives the series of an argument.
pub fn positional(index: usize) -> String {
    format!("_{index}")
}

/// The relation and its partitioning, if an argument is a table.
pub fn as_table(argument: &spec::Expr) -> Option<(SubqueryRef, TablePartitioning)> {
    match argument {
        spec::Expr::NamedArgument { value, .. } => as_table(value),
        spec::Expr::Subquery { kind: spec::SubqueryKind::TableArgument(partitioning), query } => {
            Some((query.clone(), partitioning.clone()))
        }
        _ => None,
    }
}

/// The function with its arguments, if an expression is the call of a Python function, inline or registered.
pub(super) fn as_call(session: &ResolverSession, expr: &spec::Expr) -> Option<PythonUdf> {
    match expr {
        spec::Expr::PythonUdf(udf) => Some(PythonUdf::clone(udf)),
        spec::Expr::Function(call) => {
            let udf = session.python_function(&call.name.to_lowercase(), false)?;
            Some(PythonUdf { arguments: call.arguments.clone(), ..udf })
        }
        _ => None,
    }
}

pub fn as_aggregate(session: &ResolverSession, expr: &spec::Expr) -> Option<PythonUdf> {
    as_call(session, expr).filter(PythonUdf::is_aggregate)
}

/// Whether an expression has a part of some kind, other than as the function of a window.
pub fn has_part(expr: &spec::Expr, is_kind: &dyn Fn(&spec::Expr) -> bool) -> bool {
    let children = if let spec::Expr::Window(window) = expr { parts(&window.function) } else { parts(expr) };
    is_kind(expr) || children.into_iter().any(|part| has_part(part, is_kind))
}

pub fn has_python_aggregate(session: &ResolverSession, expr: &spec::Expr) -> bool {
    has_part(expr, &|part| as_aggregate(session, part).is_some())
}

/// Computes the calls that append a column above a plan, and replaces them with their columns.
pub fn computed(ids: &ColumnIds, mut plan: LogicalPlan, expr: &mut Expr) -> Result<LogicalPlan, SparkError> {
    let replaced = std::mem::take(expr).transform_up(|part| {
        let Expr::ScalarFunction(call) = &part else { return Ok(Transformed::no(part)) };
        let function = match SparkFunction::kernel_of(call) {
            Some(ScalarKernel::Bound(call)) => call.python.clone().filter(|python| python.mode().appends_column()),
            _ => None,
        };
        let Some(function) = function else { return Ok(Transformed::no(part)) };

        let name = ids.column();
        let results = Fields::from(vec![Field::new(&name, function.returns().clone(), true)]);
        plan = python_map(ids, std::mem::take(&mut plan), function, call.args.clone(), results)
            .map_err(SparkError::into_datafusion)?;
        Ok(Transformed::yes(column(&name)))
    });
    *expr = replaced?.data;
    Ok(plan)
}

/// The operator for a function, above a projection of its arguments.
pub fn python_map(
    ids: &ColumnIds,
    plan: LogicalPlan,
    function: Arc<PythonFunction>,
    mut args: Vec<Expr>,
    results: Fields,
) -> Result<LogicalPlan, SparkError> {
    let plan = decorrelate::computed(ids, plan, args.iter_mut())?;
    let mut exprs: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
    let as_column = |arg: Expr| match arg {
        Expr::Column(existing) => existing,
        other => {
            let name = ids.column();
            exprs.push(other.alias(&name));
            Column::new_unqualified(name)
        }
    };
    let arguments = args.into_iter().map(as_column).collect();
    Ok(plan_of(PythonMap::new(projected(plan, exprs)?, function, arguments, results)?))
}
