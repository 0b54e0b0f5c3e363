//! Prunes the struct fields that `from_json`, `from_avro` and `from_protobuf` parse to those that the query uses.
//! DataFusion's column pruning does not look inside structs. Uses are matched by column name across the whole plan, so
//! if two columns have the same name, both read the fields that either needs.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Expr, LogicalPlan, Projection};
use datafusion_optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use super::udf::{ScalarKernel, SparkFunction};

#[derive(Debug)]
pub struct PruneJsonFields;

/// The part of a parsed column that the plan uses.
enum Usage {
    Whole,
    Fields(HashSet<String>),
}

impl OptimizerRule for PruneJsonFields {
    fn name(&self) -> &str {
        "prune_json_fields"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        None
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut used = parsed_columns(&plan)?;
        if used.is_empty() {
            return Ok(Transformed::no(plan));
        }

        record_plan_usage(&plan, &mut used)?;
        plan.transform_up_into_subqueries(|node| prune_node(node, &used))
    }
}

/// Returns the parsed columns of a plan, with no field marked as used.
fn parsed_columns(plan: &LogicalPlan) -> Result<HashMap<String, Usage>> {
    let mut columns = HashMap::new();
    plan.apply_into_subqueries(|node| {
        if let LogicalPlan::Projection(projection) = node {
            for (name, _) in projection.expr.iter().filter_map(parsed_column) {
                columns.insert(name.to_owned(), Usage::Fields(HashSet::new()));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(columns)
}

/// Records which parts of the parsed columns a plan uses.
fn record_plan_usage(plan: &LogicalPlan, used: &mut HashMap<String, Usage>) -> Result<TreeNodeRecursion> {
    mark_output_as_used(plan, used);

    plan.apply_into_subqueries(|node| {
        // Nodes that merely pass their input on can take a narrower struct, but those that compare or store whole rows
        // need the columns unchanged.
        if matches!(
            node,
            LogicalPlan::Union(_)
                | LogicalPlan::Distinct(_)
                | LogicalPlan::Extension(_)
                | LogicalPlan::Unnest(_)
                | LogicalPlan::Subquery(_)
                | LogicalPlan::SubqueryAlias(_)
        ) {
            node.inputs().into_iter().for_each(|input| mark_output_as_used(input, used));
        }

        node.apply_exprs(|expr| {
            // A projection that passes a column on under the same name does not use it.
            if !matches!((node, expr), (LogicalPlan::Projection(_), Expr::Column(_))) {
                record_usage(expr, used)?;
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })
}

fn mark_output_as_used(plan: &LogicalPlan, used: &mut HashMap<String, Usage>) {
    for field in plan.schema().fields() {
        if let Some(usage) = used.get_mut(field.name()) {
            *usage = Usage::Whole;
        }
    }
}

fn prune_node(node: LogicalPlan, used: &HashMap<String, Usage>) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Projection(projection) = &node {
        let mut changed = false;
        let mut exprs = Vec::with_capacity(projection.expr.len());
        for expr in &projection.expr {
            let pruned = pruned_column(expr, used).map_err(SparkError::into_datafusion)?;
            changed |= pruned.is_some();
            exprs.push(pruned.unwrap_or_else(|| expr.clone()));
        }
        if changed {
            let projection = Projection::try_new(exprs, Arc::clone(&projection.input))?;
            return Ok(Transformed::yes(LogicalPlan::Projection(projection)));
        }
    }

    // A narrower struct changes the schema of every node that passes it on.
    Ok(Transformed::no(node.recompute_schema()?))
}

/// Returns the name and the call if a projected expression is an aliased parsing call.
fn parsed_column(expr: &Expr) -> Option<(&str, &datafusion_expr::expr::ScalarFunction)> {
    let Expr::Alias(alias) = expr else { return None };
    let Expr::ScalarFunction(function) = alias.expr.as_ref() else { return None };
    matches!(SparkFunction::kernel_of(function), Some(ScalarKernel::FromJson(..) | ScalarKernel::Bound(_)))
        .then_some((alias.name.as_str(), function))
}

/// Records which parts of the parsed columns an expression uses.
fn record_usage(expr: &Expr, used: &mut HashMap<String, Usage>) -> Result<TreeNodeRecursion> {
    expr.apply(|expr| match expr {
        Expr::ScalarFunction(call) if call.func.name() == "get_field" => {
            let [Expr::Column(column), Expr::Literal(field, _), ..] = call.args.as_slice() else {
                return Ok(TreeNodeRecursion::Continue);
            };
            if let (Some(Usage::Fields(fields)), Some(name)) = (used.get_mut(&column.name), string_literal(field)) {
                fields.insert(name.to_owned());
            }
            Ok(TreeNodeRecursion::Jump)
        }
        // A null check uses no field.
        Expr::IsNull(inner) | Expr::IsNotNull(inner) if matches!(inner.as_ref(), Expr::Column(_)) => {
            Ok(TreeNodeRecursion::Jump)
        }
        Expr::Column(column) => {
            if let Some(entry) = used.get_mut(&column.name) {
                *entry = Usage::Whole;
            }
            Ok(TreeNodeRecursion::Continue)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })
}

fn string_literal(value: &ScalarValue) -> Option<&str> {
    match value {
        ScalarValue::Utf8(value) | ScalarValue::Utf8View(value) | ScalarValue::LargeUtf8(value) => value.as_deref(),
        _ => None,
    }
}

/// Rewrites a parsed column to read only the used fields. Returns `None` if nothing can be pruned.
fn pruned_column(expr: &Expr, used: &HashMap<String, Usage>) -> std::result::Result<Option<Expr>, SparkError> {
    let Some((name, function)) = parsed_column(expr) else { return Ok(None) };
    let Some(Usage::Fields(fields)) = used.get(name) else { return Ok(None) };
    let reader = match SparkFunction::kernel_of(function) {
        Some(ScalarKernel::FromJson(reader, _)) => reader,
        Some(ScalarKernel::Bound(call)) => {
            let pruned = call.with_fields(&|field| fields.contains(field));
            return Ok(pruned.map(|pruned| pruned.into_expr(function.args.clone()).alias(name)));
        }
        _ => return Ok(None),
    };

    let Some(reader) = reader.with_fields(|field| fields.contains(field)) else { return Ok(None) };
    let returns: DataType = reader.arrow_type()?;
    let call = SparkFunction::call(
        "from_json",
        ScalarKernel::FromJson(reader, returns.clone()),
        returns,
        function.args.clone(),
    );
    Ok(Some(call.alias(name)))
}
