//! Puts the arguments of a function in SQL into its resolved body, where each parameter is a column, and an outer
//! reference within subqueries. An argument that must not be copied becomes a [`Form::Let`].

use std::sync::Arc;

use andiron_functions::scalar::compiled;
use andiron_functions::scalar::conditional::{Conditional, Form};
use andiron_functions::scalar::effects::{Effects, node_count};
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use andiron_values::limits::COPIED_OPERAND_NODES_MAX;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DataFusionResult};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{EmptyRelation, Expr, JoinType, LogicalPlan, lit};

use super::{computed, lateral_join, subquery, subquery_of};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, columns, projected};

pub struct Argument {
    /// The internal name of the parameter's column.
    pub parameter: String,
    pub value: Expr,
    pub data_type: DataType,
    pub nullable: bool,
}

fn any(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(test(part))).unwrap_or(true)
}

pub fn has_subquery(expr: &Expr) -> bool {
    any(expr, |part| subquery_of(part).is_some())
}

fn has_window(expr: &Expr) -> bool {
    any(expr, |part| matches!(part, Expr::WindowFunction(_)))
}

fn has_no_input(expr: &Expr) -> bool {
    !(expr.any_column_refs() || expr.contains_outer() || has_subquery(expr) || has_window(expr))
}

fn is_reference(expr: &Expr, parameter: &str) -> bool {
    matches!(expr, Expr::OuterReferenceColumn(_, column) if column.name == parameter)
}

/// The number by which a [`Form::Let`] names a parameter.
fn number(parameter: &str) -> Result<u64, SparkError> {
    parameter.trim_start_matches('#').parse().map_err(|_| SparkError::internal("a parameter without a column id"))
}

impl Argument {
    fn may_be_copied_into(&self, body: &Expr) -> bool {
        let (effects, value) = (Effects::of(&self.value), &self.value);
        let refers = |outer: &Expr| is_reference(outer, &self.parameter);
        if any(body, |part| subquery_of(part).is_some_and(|rows| rows.outer_ref_columns.iter().any(refers))) {
            return has_no_input(value) && effects.is_repeatable();
        }
        let uses = body.column_refs_counts().get(&Column::new_unqualified(&self.parameter)).copied().unwrap_or(0);
        let is_small = node_count(value) <= COPIED_OPERAND_NODES_MAX && effects.is_repeatable();
        uses == 0 || !has_subquery(value) && (is_small || uses == 1 && effects.is_deterministic())
    }
}

/// The value of a scalar function, for which each argument is evaluated once.
pub fn value(mut body: Expr, returns: &DataType, arguments: Vec<Argument>) -> Result<Expr, SparkError> {
    let (copied, bound): (Vec<_>, Vec<_>) = arguments.into_iter().partition(|it| it.may_be_copied_into(&body));
    if has_subquery(&body) && bound.iter().any(|argument| has_window(&argument.value)) {
        return Err(SparkError::unsupported("a window function as the argument of a SQL function with a subquery"));
    }

    let mut values = Vec::from_iter(copied.iter().map(|it| (column(&it.parameter), it.value.clone())));
    for Argument { parameter, data_type, nullable, .. } in &bound {
        let variable = Form::Variable { nullable: *nullable, name: number(parameter)? };
        values.push((column(parameter), Conditional::call(variable, data_type.clone(), Vec::new())));
    }
    let replace = |part: Expr| match values.iter().find(|(parameter, _)| *parameter == part) {
        Some((_, value)) => Ok(Transformed::yes(value.clone())),
        None => in_subquery(part, &|outer| argument_for(outer, &copied)),
    };
    body = body.transform_up(replace)?.data;

    for Argument { parameter, value, nullable, .. } in bound.into_iter().rev() {
        body = Conditional::call(Form::Let { nullable, name: number(&parameter)? }, returns.clone(), vec![value, body]);
    }
    Ok(body)
}

/// The rows of a table function. The arguments have no columns, but may refer to an outer query.
pub fn rows(ids: &ColumnIds, body: LogicalPlan, mut arguments: Vec<Argument>) -> Result<LogicalPlan, SparkError> {
    for Argument { value, .. } in arguments.iter_mut().filter(|it| !Effects::of(&it.value).is_deterministic()) {
        if !has_no_input(value) || Effects::of(value).calls_python {
            let class = "UNSUPPORTED_SUBQUERY_EXPRESSION_CATEGORY.NON_DETERMINISTIC_LATERAL_SUBQUERIES";
            let message = "Unsupported subquery expression: Non-deterministic lateral subqueries are not supported when \
                joining with outer relations that produce more than one row.";
            return Err(SparkError::analysis(class, "0A000", message));
        }
        *value = lit(compiled::constant(value.clone())?);
    }
    if !arguments.iter().any(|argument| has_subquery(&argument.value)) {
        return Ok(in_plan(body, &|outer| argument_for(outer, &arguments))?);
    }

    let row = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) });
    let row = computed(ids, row, arguments.iter_mut().map(|argument| &mut argument.value))?;
    let row = projected(row, arguments.into_iter().map(|argument| argument.value.alias(argument.parameter)))?;
    projected(lateral_join(ids, &row, &body, JoinType::Inner, None)?, columns(&body))
}

fn argument_for(outer: &Expr, arguments: &[Argument]) -> Option<Expr> {
    arguments.iter().find(|argument| is_reference(outer, &argument.parameter)).map(|argument| argument.value.clone())
}

type Replacement<'a> = &'a dyn Fn(&Expr) -> Option<Expr>;

fn in_plan(plan: LogicalPlan, replacement: Replacement<'_>) -> DataFusionResult<LogicalPlan> {
    let replace = |part: Expr| match replacement(&part) {
        Some(value) => Ok(Transformed::yes(value)),
        None => in_subquery(part, replacement),
    };
    Ok(plan.transform_up(|node| node.map_exprs(|expr| expr.transform_up(replace)))?.data)
}

fn in_subquery(mut expr: Expr, replacement: Replacement<'_>) -> DataFusionResult<Transformed<Expr>> {
    if let Expr::ScalarSubquery(rows)
    | Expr::Exists(Exists { subquery: rows, .. })
    | Expr::InSubquery(InSubquery { subquery: rows, .. }) = &mut expr
        && !rows.outer_ref_columns.is_empty()
    {
        *rows = subquery(in_plan(LogicalPlan::clone(&rows.subquery), replacement)?);
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

fn form(expr: &Expr) -> Option<Form> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Conditional::of(call).map(|conditional| conditional.form)
}

/// Turns the arguments of calls with subqueries into columns, which joins can refer to. `compute` adds a column for a
/// value and returns its name.
pub(super) fn as_columns(
    expr: Expr,
    compute: &mut dyn FnMut(Expr) -> Result<String, SparkError>,
) -> Result<Expr, SparkError> {
    let without_bindings = |mut part: Expr| {
        while let Some(Form::Let { name: name @ 1.., .. }) = form(&part)
            && let Expr::ScalarFunction(call) = &part
            && let [value, body] = call.args.as_slice()
            && has_subquery(body)
        {
            part = bound(body.clone(), name, &compute(value.clone()).map_err(SparkError::into_datafusion)?)?;
        }
        Ok(Transformed::yes(part))
    };
    Ok(expr.transform_down(without_bindings)?.data)
}

/// Makes the uses of a parameter refer to a column.
fn bound(body: Expr, parameter: u64, to: &str) -> DataFusionResult<Expr> {
    let internal = format!("#{parameter}");
    let renamed = |outer: &Expr| match outer {
        Expr::OuterReferenceColumn(field, _) if is_reference(outer, &internal) => Some(Expr::OuterReferenceColumn(
            Arc::new(field.as_ref().clone().with_name(to)),
            Column::new_unqualified(to),
        )),
        _ => None,
    };
    let replace = |part: Expr| match (form(&part), part) {
        (Some(Form::Variable { name, .. }), _) if name == parameter => Ok(Transformed::yes(column(to))),
        // Another call of the same function has its own argument.
        (Some(Form::Let { name, .. }), Expr::ScalarFunction(mut call)) if name == parameter => {
            call.args[0] = bound(std::mem::take(&mut call.args[0]), parameter, to)?;
            Ok(Transformed::new(Expr::ScalarFunction(call), true, TreeNodeRecursion::Jump))
        }
        (_, other) => in_subquery(other, &renamed),
    };
    Ok(body.transform_down(replace)?.data)
}
