//! Relational operators over collated strings. They compare keys, and return one of the values that share a key.

use std::sync::Arc;

use andiron_functions::scalar::string_types::StringKernel;
use andiron_plan::spec::{GroupKind, RelationNode as Node};
use andiron_planner::plans::{column, projected};
use andiron_planner::streaming::is_stream;
use andiron_values::{SparkError, collation};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::functions_aggregate::first_last::first_value;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, LogicalPlanBuilder};

use crate::strings::value::Value;

/// Follows the name of a key in the name of its group's value.
const VALUE_SUFFIX: &str = " value";

fn types(plan: &LogicalPlan) -> impl Iterator<Item = &DataType> {
    plan.schema().fields().iter().map(|field| field.data_type())
}

/// Refuses an input with collated strings, unless the operator knows them.
pub fn check_input(node: &Node, input: &LogicalPlan) -> Result<(), SparkError> {
    match node {
        _ if !types(input).any(collation::occurs_in) => Ok(()),
        Node::Aggregate(aggregate) if matches!(aggregate.kind, GroupKind::Pivot { .. }) => {
            collation::refuse("PIVOT", types(input))
        }
        Node::Project { .. }
        | Node::Filter { .. }
        | Node::Sort { .. }
        | Node::Aggregate(_)
        | Node::Distinct { .. }
        | Node::Deduplicate { .. }
        | Node::Limit { .. }
        | Node::Offset { .. }
        | Node::Tail { .. }
        | Node::Sample { .. }
        | Node::SubqueryAlias { .. }
        | Node::WithColumns { .. }
        | Node::WithColumnsRenamed { .. }
        | Node::Drop { .. }
        | Node::DropNa { .. }
        | Node::ToDf { .. }
        | Node::LateralView { .. }
        | Node::Hint { .. }
        | Node::Transform { .. }
        | Node::Repartition { .. }
        | Node::RepartitionByExpression { .. }
        | Node::WithWatermark { .. }
        | Node::ShowString { .. }
        | Node::HtmlString { .. } => Ok(()),
        other => collation::refuse(&format!("the relation {}", other.name()), types(input)),
    }
}

/// Refuses a collated key of a stream's state, as Spark does.
pub fn check_keys<'t>(input: &LogicalPlan, keys: impl IntoIterator<Item = &'t DataType>) -> Result<(), SparkError> {
    collation::refuse("a key of a stateful operator", keys)
        .or_else(|error| if is_stream(input) { Err(error) } else { Ok(()) })
}

/// What each column is compared by.
pub fn keys(plan: &LogicalPlan) -> Vec<Expr> {
    let key = |field: &FieldRef| Value { expr: column(field.name()), data_type: field.data_type().clone() }.key().expr;
    plan.schema().fields().iter().map(key).collect()
}

/// One of each set of equal rows.
pub fn distinct(plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
    if !types(&plan).any(collation::occurs_in) {
        return Ok(LogicalPlan::Distinct(Distinct::All(Arc::new(plan))));
    }
    check_keys(&plan, types(&plan))?;
    let (keys, columns) = (keys(&plan), plan.schema().fields().iter().map(|field| column(field.name())).collect());
    Ok(LogicalPlanBuilder::from(plan).distinct_on(keys, columns, None)?.build()?)
}

/// The aggregate call that keeps a value of each group, if the key column `name` does not have it.
pub fn representative(input: &LogicalPlan, value: Value, name: &str) -> Result<Option<Expr>, SparkError> {
    check_keys(input, [&value.data_type])?;
    let call = || first_value(value.expr, Vec::new()).alias(format!("{name}{VALUE_SUFFIX}"));
    Ok(collation::occurs_in(&value.data_type).then(call))
}

/// Puts the results of [`representative`] in the place of their keys.
pub fn with_representatives(groups: LogicalPlan) -> Result<LogicalPlan, SparkError> {
    let schema = Arc::clone(groups.schema());
    let is_value = |field: &&FieldRef| field.name().ends_with(VALUE_SUFFIX);
    if !schema.fields().iter().any(|field| is_value(&field)) {
        return Ok(groups);
    }
    let shown = |name: &String| match schema.field_with_unqualified_name(&format!("{name}{VALUE_SUFFIX}")) {
        Ok(value) => {
            let args = vec![column(name), column(value.name())];
            Value::call(StringKernel::Representative, value.data_type().clone(), args).expr.alias(name)
        }
        Err(_) => column(name),
    };
    projected(groups, schema.fields().iter().filter(|field| !is_value(field)).map(|field| shown(field.name())))
}
