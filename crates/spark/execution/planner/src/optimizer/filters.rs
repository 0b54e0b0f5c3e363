//! Filter pushdown that keeps the order of conditions.
//!
//! A pure condition moves down as far as it can. Any other moves only where it sees the same rows as before, with one
//! exception: if an expression further down rejects values, the condition may be what guards that expression in Spark,
//! which pushes all deterministic conditions down. Then it moves as in Spark.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_functions::scalar::compiled::{Kind, compile, has_conditional, lazy};
use andiron_functions::scalar::effects::{Effects, Failure, has_subquery, node_count};
use andiron_traversal::Traverse as _;
use andiron_values::limits::INLINED_CONDITION_NODES_MAX;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, NullEquality, Result, internal_err};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Distinct, Expr, Filter, Join, JoinType, LogicalPlan, Operator, Projection, TableProviderFilterPushDown,
    TableScan,
};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::exact_filters::ExactFilters;
use crate::once::Shared;
use crate::streaming::{Watermark, extension};
use crate::workarounds::{has_unordered_bound, with_constant_last};

/// Replaces DataFusion's rule, and calls it for single steps.
#[derive(Debug)]
pub(super) struct PushDownFilters;

/// One conjunct of a filter.
#[derive(Debug, Clone)]
pub(super) struct Condition {
    pub(super) expr: Expr,
    pub(super) effects: Effects,
}

impl Condition {
    fn new(expr: Expr) -> Self {
        Self { effects: Effects::of(&expr), expr: with_constant_last(expr) }
    }

    pub(super) fn split(predicate: Expr) -> Vec<Self> {
        split_conjunction_owned(predicate).into_iter().map(Self::new).collect()
    }

    /// Whether the condition may always be evaluated before the `earlier` ones.
    pub(super) fn is_free(&self, earlier: &[Self]) -> bool {
        self.effects.is_pure() && !earlier.iter().any(|condition| condition.effects.is_stateful())
    }

    /// Whether Spark would evaluate the condition before `earlier` ones that cannot move.
    fn moves_in_spark(&self, earlier: &[Self]) -> bool {
        self.effects.is_deterministic() && earlier.iter().all(|condition| condition.effects.is_deterministic())
    }

    fn is_over(&self, schema: &DFSchema) -> bool {
        self.expr.column_refs().into_iter().all(|column| schema.has_column(column))
    }

    fn is_equality(&self) -> bool {
        matches!(&self.expr, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right })
            if left.any_column_refs() && right.any_column_refs())
    }

    /// A pure condition that passes at least the same rows, for skipping rows and files early.
    fn lenient(&self, schema: &DFSchema) -> Result<Option<Expr>> {
        if !self.effects.is_repeatable() || has_subquery(&self.expr) || !self.expr.any_column_refs() {
            return Ok(None);
        }
        compile(Kind::Lenient, vec![lazy(self.expr.clone(), schema)?], schema).map(Some)
    }
}

/// Adds a filter with all conditions, if there are any.
pub(super) fn filtered(input: Arc<LogicalPlan>, conditions: impl IntoIterator<Item = Expr>) -> Arc<LogicalPlan> {
    match conjunction(conditions) {
        Some(predicate) => Arc::new(LogicalPlan::Filter(Filter::new(predicate, input))),
        None => input,
    }
}

fn with_filter(plan: LogicalPlan, conditions: Vec<Condition>) -> LogicalPlan {
    Arc::unwrap_or_clone(filtered(Arc::new(plan), conditions.into_iter().map(|condition| condition.expr)))
}

/// The conditions of the filters at the top of a plan in the order of their evaluation, and the plan below them.
fn conditions_of(mut plan: LogicalPlan) -> (Vec<Condition>, LogicalPlan) {
    let mut predicates = Vec::new();
    while let LogicalPlan::Filter(filter) = plan {
        predicates.push(filter.predicate);
        plan = Arc::unwrap_or_clone(filter.input);
    }
    let all: Vec<Condition> = predicates.into_iter().rev().flat_map(Condition::split).collect();

    let mut seen = HashSet::new();
    let needed: Vec<bool> =
        all.iter().map(|condition| !condition.effects.is_deterministic() || seen.insert(&condition.expr)).collect();
    (all.into_iter().zip(needed).filter_map(|(condition, is_needed)| is_needed.then_some(condition)).collect(), plan)
}

/// Whether a filter above a plan can be pushed down to an operator that satisfies `is_match`.
fn reaches(plan: &LogicalPlan, is_match: impl Fn(&LogicalPlan) -> bool) -> Result<bool> {
    let found = plan.apply(|node| {
        Ok(match node {
            LogicalPlan::Limit(_) => TreeNodeRecursion::Jump,
            _ if is_match(node) => TreeNodeRecursion::Stop,
            _ => TreeNodeRecursion::Continue,
        })
    })?;
    Ok(found == TreeNodeRecursion::Stop)
}

/// Whether a projection or the keys of a join fail for values that queries usually filter out first.
fn rejects_values(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Projection(projection) => Effects::of_all(&projection.expr).failure == Failure::Common,
        LogicalPlan::Join(join) => keys_reject_values(join),
        _ => false,
    }
}

fn keys_reject_values(join: &Join) -> bool {
    Effects::of_all(join.on.iter().flat_map(|(left, right)| [left, right])).failure == Failure::Common
}

fn is_cross_join(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Join(join) if join.join_type == JoinType::Inner && join.on.is_empty())
}

impl OptimizerRule for PushDownFilters {
    fn name(&self) -> &str {
        "push_down_filter"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) {
            return Ok(Transformed::no(plan));
        }
        let (conditions, input) = conditions_of(plan);
        Ok(Transformed::yes(match input {
            LogicalPlan::Projection(projection) => through_projection(conditions, projection)?,
            LogicalPlan::Join(join) => through_join(conditions, join, config)?,
            LogicalPlan::TableScan(scan) => with_scan_filters(scan, conditions)?,
            ref other if stops_filters(other) => with_filter(input, conditions),
            other => through_other(conditions, other, config)?,
        }))
    }
}

/// Whether no condition may move below an operator, although DataFusion would move some.
fn stops_filters(plan: &LogicalPlan) -> bool {
    match plan {
        // Without keys there is a row even for empty input. A key that is random would be drawn again for the condition.
        LogicalPlan::Aggregate(groups) => {
            groups.group_expr.is_empty() || !Effects::of_all(&groups.group_expr).is_deterministic()
        }
        // Another row of the key would become the first: https://github.com/apache/datafusion/issues/12942.
        LogicalPlan::Distinct(Distinct::On(_)) => true,
        _ => extension::<Shared>(plan).is_some(),
    }
}

/// Offers DataFusion's rule one condition at a time, because it would reorder several.
fn through_other(
    conditions: Vec<Condition>,
    mut plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<LogicalPlan> {
    let mut staying = Vec::new();
    for condition in conditions {
        // `explode` drops the rows whose array is empty.
        let sees_same_rows = staying.is_empty() && !matches!(plan, LogicalPlan::Unnest(_));
        let moves = condition.is_free(&staying)
            || (condition.moves_in_spark(&staying) && (sees_same_rows || reaches(&plan, rejects_values)?));
        // Our operators stop conditions by their columns, and a Python function can return rows for none.
        let is_ours = matches!(plan, LogicalPlan::Extension(_)) && extension::<Watermark>(&plan).is_none();
        if !moves || (is_ours && !condition.expr.any_column_refs()) {
            staying.push(condition);
            continue;
        }
        let (kept, below) =
            conditions_of(PushDownFilter::new().rewrite(with_filter(plan, vec![condition]), config)?.data);
        staying.extend(kept);
        plan = below;
    }
    Ok(with_filter(plan, staying))
}

fn through_join(above: Vec<Condition>, mut join: Join, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let join_conditions = join.filter.take().map_or_else(Vec::new, Condition::split);
    let mut sides = Sides::of(&join, join_conditions.iter().chain(&above))?;

    let mut pure_in_join = Vec::new();
    let mut pure_above = Vec::new();
    let mut in_join = Vec::new();
    let mut staying = Vec::new();
    for condition in join_conditions {
        let has_moved = sides.offer(&condition, join.join_type.on_lr_is_preserved(), &in_join)?;
        if condition.is_free(&in_join) {
            pure_in_join.push(condition.expr);
        } else if !has_moved {
            in_join.push(condition);
        }
    }
    for condition in above {
        let has_moved = sides.offer(&condition, preserved_sides(join.join_type), &staying)?;
        let joins = join.join_type == JoinType::Inner && staying.is_empty() && condition.effects.is_deterministic();
        if condition.is_free(&staying) && !has_unordered_bound(&condition.expr) {
            pure_above.push(condition);
        } else if !has_moved {
            if joins && !has_subquery(&condition.expr) { &mut in_join } else { &mut staying }.push(condition);
        }
    }

    // DataFusion places the pure conditions again, and infers more for the other side. The copies are dropped
    // below.
    [join.left, join.right] = sides.inputs;
    join.filter = conjunction(pure_in_join);
    let (mut kept, plan) =
        conditions_of(PushDownFilter::new().rewrite(with_filter(LogicalPlan::Join(join), pure_above), config)?.data);
    let LogicalPlan::Join(mut join) = plan else { return internal_err!("filter pushdown replaced a join") };
    join.filter = conjunction(join.filter.into_iter().chain(in_join.into_iter().map(|condition| condition.expr)));
    kept.extend(staying);
    Ok(with_filter(LogicalPlan::Join(join), kept))
}

/// The sides of a join to which a filter above it can move.
fn preserved_sides(join_type: JoinType) -> (bool, bool) {
    match join_type {
        JoinType::Inner => (true, true),
        JoinType::Full => (false, false),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => (true, false),
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => (false, true),
    }
}

/// The inputs of a join while filters are added to them.
struct Sides {
    inputs: [Arc<LogicalPlan>; 2],
    /// Whether the side or its keys fail for values that a condition may be meant to remove.
    need_guards: [bool; 2],
}

impl Sides {
    fn of<'c>(join: &Join, mut conditions: impl Iterator<Item = &'c Condition>) -> Result<Self> {
        let is_future_key = |condition: &Condition| {
            condition.is_equality() && !condition.is_over(join.left.schema()) && !condition.is_over(join.right.schema())
        };
        let keys_can_fail = keys_reject_values(join)
            || conditions.any(|condition| condition.effects.failure == Failure::Common && is_future_key(condition));
        let need_guards = [
            keys_can_fail || reaches(&join.left, rejects_values)?,
            keys_can_fail || reaches(&join.right, rejects_values)?,
        ];
        let mut inputs = [Arc::clone(&join.left), Arc::clone(&join.right)];

        // Spark infers that the keys are not null, so that functions below the join never see such rows.
        let drops_null_keys: [bool; 2] = join.join_type.on_lr_is_preserved().into();
        for side in (0..2).filter(|side| need_guards[*side] && drops_null_keys[*side]) {
            if join.null_equality == NullEquality::NullEqualsNothing && !join.null_aware {
                let keys = join.on.iter().map(|(left, right)| [left, right][side]);
                let columns = keys.filter(|key| matches!(key, Expr::Column(_)));
                inputs[side] = filtered(Arc::clone(&inputs[side]), columns.map(|key| key.clone().is_not_null()));
            }
        }
        Ok(Self { inputs, need_guards })
    }

    /// Adds a condition to the allowed side that has its columns, or a lenient copy if the condition itself must stay.
    /// Returns whether the condition itself was added.
    fn offer(&mut self, condition: &Condition, allowed: (bool, bool), earlier: &[Condition]) -> Result<bool> {
        let allowed: [bool; 2] = allowed.into();
        let Some(side) = (0..2).find(|side| allowed[*side] && condition.is_over(self.inputs[*side].schema())) else {
            return Ok(false);
        };
        let input = Arc::clone(&self.inputs[side]);

        let added = if condition.is_free(earlier) {
            Some(condition.expr.clone())
        } else if !condition.moves_in_spark(earlier) {
            None
        } else if self.need_guards[side] || (condition.is_equality() && reaches(&input, is_cross_join)?) {
            Some(condition.expr.clone())
        } else {
            let lenient = condition.lenient(input.schema())?;
            self.inputs[side] = filtered(input, lenient);
            return Ok(false);
        };
        let has_moved = added.is_some();
        self.inputs[side] = filtered(input, added);
        Ok(has_moved)
    }
}

/// Gives a scan the conditions by which it can skip files and rows. They are evaluated again above it, except those
/// that a table with [`ExactFilters`] takes.
fn with_scan_filters(mut scan: TableScan, mut conditions: Vec<Condition>) -> Result<LogicalPlan> {
    let mut offered = Vec::new();
    for condition in conditions.iter().take_while(|condition| scan.fetch.is_none() && !condition.effects.is_stateful())
    {
        if condition.effects.is_pure() && !has_conditional(&condition.expr) && !has_subquery(&condition.expr) {
            offered.push(condition.expr.clone());
        } else {
            offered.extend(condition.lenient(&scan.projected_schema)?);
        }
    }

    let support = scan.source.supports_filters_pushdown(&offered.iter().collect::<Vec<_>>())?;
    for (filter, support) in offered.into_iter().zip(support) {
        if support == TableProviderFilterPushDown::Exact && ExactFilters::is_source_of(&scan) {
            conditions.retain(|condition| condition.expr != filter);
        }
        if support != TableProviderFilterPushDown::Unsupported && !scan.filters.contains(&filter) {
            scan.filters.push(filter);
        }
    }
    Ok(with_filter(LogicalPlan::TableScan(scan), conditions))
}

fn through_projection(conditions: Vec<Condition>, mut projection: Projection) -> Result<LogicalPlan> {
    let effects = Effects::of_all(&projection.expr);
    if effects.is_stateful() {
        return Ok(with_filter(LogicalPlan::Projection(projection), conditions));
    }

    let mut moved = Vec::new();
    let mut staying = Vec::new();
    for condition in conditions {
        let is_next = staying.is_empty() && effects.is_deterministic();
        match inlined(&condition.expr, &projection)?.map(Condition::new) {
            Some(inlined) if is_next || inlined.is_free(&staying) => moved.push(inlined.expr),
            None if is_next && let Some((mut lower, mut upper)) = split(&projection, &condition.expr)? => {
                lower.input = filtered(lower.input, moved.drain(..));
                upper.input = filtered(Arc::new(LogicalPlan::Projection(lower)), [condition.expr]);
                projection = upper;
            }
            _ => staying.push(condition),
        }
    }
    projection.input = filtered(projection.input, moved);
    Ok(with_filter(LogicalPlan::Projection(projection), staying))
}

/// Rewrites a condition over the input of a projection, unless that would repeat an expensive, random or large
/// expression.
fn inlined(condition: &Expr, projection: &Projection) -> Result<Option<Expr>> {
    let definition = |part: &Expr| -> Result<Option<&Expr>> {
        let Expr::Column(column) = part else { return Ok(None) };
        Ok(Some(match &projection.expr[projection.schema.index_of_column(column)?] {
            Expr::Alias(alias) => &alias.expr,
            other => other,
        }))
    };

    let mut before = 0;
    let mut after = 0;
    let mut is_repeatable = true;
    condition.apply(|part| {
        let definition = definition(part)?;
        before += 1;
        after += definition.map_or(1, node_count);
        is_repeatable &=
            definition.is_none_or(|definition| Effects::of(definition).is_repeatable() && !has_subquery(definition));
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !is_repeatable || after > INLINED_CONDITION_NODES_MAX.max(before) {
        return Ok(None);
    }

    let replace = |part: Expr| {
        Ok(definition(&part)?
            .map_or(Transformed::no(part), |definition| Transformed::yes(definition.clone().unalias_nested().data)))
    };
    condition.clone().transform_up(replace).data().map(Some)
}

/// Splits a projection into one that adds the columns of a condition to the input, and one above it that computes the
/// others, if any of these gains from a filter in between.
fn split(projection: &Projection, condition: &Expr) -> Result<Option<(Projection, Projection)>> {
    let input = projection.input.schema();
    let outputs = projection.schema.columns();
    let mut needed = vec![false; outputs.len()];
    for column in condition.column_refs() {
        needed[projection.schema.index_of_column(column)?] = true;
    }
    if projection.expr.iter().zip(&needed).all(|(expr, is_needed)| *is_needed || Effects::of(expr).is_pure()) {
        return Ok(None);
    }

    let mut lower: Vec<Expr> = input.columns().into_iter().map(Expr::Column).collect();
    let mut upper = Vec::with_capacity(outputs.len());
    for ((expr, output), is_needed) in projection.expr.iter().zip(outputs).zip(needed) {
        if !is_needed || matches!(expr, Expr::Column(_)) {
            upper.push(expr.clone());
        } else if input.has_column_with_unqualified_name(&output.name) {
            return Ok(None);
        } else {
            lower.push(expr.clone());
            upper.push(Expr::Column(output));
        }
    }
    let lower = Projection::try_new(lower, Arc::clone(&projection.input))?;
    let below = Arc::new(LogicalPlan::Projection(lower.clone()));
    Ok(Some((lower, Projection::try_new_with_schema(upper, below, Arc::clone(&projection.schema))?)))
}
