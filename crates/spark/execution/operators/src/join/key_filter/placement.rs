//! Moves the key filters of joins down their probe sides.
//!
//! A filter is applied on every path, at the last operator that it reaches. So it removes all rows with a value or
//! none, and no operator on the way sees an incomplete group or a row whose match is missing.

use std::sync::Arc;

use andiron_plan::with_stack;
use datafusion_common::{JoinSide, JoinType, Result};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_plan::aggregates::AggregateExec;
use datafusion_physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_physical_plan::coop::CooperativeExec;
use datafusion_physical_plan::filter::FilterExec;
use datafusion_physical_plan::joins::HashJoinExec;
use datafusion_physical_plan::joins::utils::build_join_schema;
use datafusion_physical_plan::projection::ProjectionExec;
use datafusion_physical_plan::repartition::RepartitionExec;
use datafusion_physical_plan::union::UnionExec;
use datafusion_physical_plan::{ExecutionPlan as _, replace_children_if_necessary};

use super::{Filters, KeyFilterExec, Plan};
use crate::ConcatenateExec;
use crate::join::SpillingJoinExec;
use crate::no_properties::NoPropertiesExec;
use crate::repartition::ParallelRepartitionExec;
use crate::steps::StepsExec;

pub fn with_key_filters(plan: Plan) -> Result<Plan> {
    placed(plan, Vec::new())
}

fn placed(plan: Plan, filters: Filters) -> Result<Plan> {
    let (mut staying, mut moving) = (Vec::new(), vec![Vec::new(); plan.children().len()]);
    for (column, filter) in filters {
        match sources(&plan, column) {
            Some(all) => all.into_iter().for_each(|(input, column)| moving[input].push((column, Arc::clone(&filter)))),
            None => staying.push((column, filter)),
        }
    }
    if let Some(SpillingJoinExec { join, key_filters, .. }) = plan.downcast_ref() {
        let own = key_filters.iter().filter_map(|filter| Some((index(&join.on[filter.key].1)?, Arc::clone(filter))));
        moving[1].extend(own);
    }

    let inputs = plan.children().into_iter().zip(moving);
    let inputs = inputs.map(|(input, filters)| with_stack(|| placed(Arc::clone(input), filters)));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    let input = if inputs.is_empty() { plan } else { replace_children_if_necessary(plan, inputs)? };
    Ok(if staying.is_empty() { input } else { Arc::new(KeyFilterExec { input, filters: staying }) })
}

fn index(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref().map(Column::index)
}

/// The inputs and their columns that can be filtered in place of a column of an operator.
fn sources(plan: &Plan, column: usize) -> Option<Vec<(usize, usize)>> {
    if plan.fetch().is_some() {
        return None;
    }
    if let Some(SpillingJoinExec { join, .. }) = plan.downcast_ref() {
        return join_sources(join, column);
    }

    let below = if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        index(&projection.expr()[column].expr)?
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        filter.projection().as_ref().map_or(column, |columns| columns[column])
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let is_plain = aggregate.group_expr().is_single() && aggregate.limit_options().is_none();
        index(&aggregate.group_expr().expr().get(column).filter(|_| is_plain)?.0)?
    } else {
        passes_rows(plan).then_some(column)?
    };
    Some((0..plan.children().len()).map(|input| (input, below)).collect())
}

fn passes_rows(plan: &Plan) -> bool {
    plan.is::<UnionExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<ParallelRepartitionExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<ConcatenateExec>()
        || plan.is::<CooperativeExec>()
        || plan.is::<NoPropertiesExec>()
        || plan.is::<StepsExec>()
}

/// The column itself, unless the join adds nulls to it, and the keys of the other side that must equal it.
fn join_sources(join: &HashJoinExec, column: usize) -> Option<Vec<(usize, usize)>> {
    let (_, columns) = build_join_schema(&join.left.schema(), &join.right.schema(), &join.join_type);
    let source = &columns[join.projection.as_ref().map_or(column, |projection| projection[column])];
    let side = match (source.side, join.join_type) {
        _ if join.fetch().is_some() => return None,
        (JoinSide::None, _) | (_, JoinType::Full) => return None,
        (JoinSide::Left, JoinType::Right) | (JoinSide::Right, JoinType::Left) => return None,
        (JoinSide::Left, _) => 0,
        (JoinSide::Right, _) => 1,
    };

    let keys = join.on.iter().map(|(left, right)| [index(left), index(right)]);
    let equal = keys.filter(|key| key[side] == Some(source.index)).filter_map(|key| Some((1 - side, key[1 - side]?)));
    Some(equal.chain([(side, source.index)]).collect())
}
