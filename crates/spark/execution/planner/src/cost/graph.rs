//! Adjacent inner joins as a graph of inputs and conditions, from which they can be rebuilt in any order.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use datafusion::common::{Column, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Join, JoinConstraint, JoinType, LogicalPlan, Projection};

use super::Estimated;
use super::estimate::Estimate;

/// A set of the inputs of a graph, with one bit for each.
pub(super) type InputSet = u64;

/// An order of joins.
#[derive(Debug, Clone)]
pub(super) enum Tree {
    Input(usize),
    Join(InputSet, Box<[Tree; 2]>),
}

impl Tree {
    pub(super) fn join(self, right: Self) -> Self {
        Self::Join(self.inputs() | right.inputs(), Box::new([self, right]))
    }

    pub(super) fn inputs(&self) -> InputSet {
        match self {
            Self::Input(index) => 1 << index,
            Self::Join(inputs, _) => *inputs,
        }
    }
}

/// Two expressions that must be equal, each with the index of its input.
pub(super) type Key<'p> = [(usize, &'p Expr); 2];

pub(super) struct JoinGraph<'p> {
    root: &'p LogicalPlan,
    pub(super) inputs: Vec<&'p LogicalPlan>,
    pub(super) keys: Vec<Key<'p>>,
    /// The other conditions in the order of their evaluation, each with the inputs that must be joined for it.
    pub(super) conditions: Vec<(InputSet, &'p Expr)>,
    pub(super) written: Tree,
    /// The input of each column.
    sources: HashMap<&'p str, usize>,
}

/// Completes a new operator, given the estimates of its inputs.
pub(super) type Finish<'f> = &'f dyn Fn(LogicalPlan, &[Estimate]) -> Estimated;

/// The join below projections that only select columns, if it may change places with others. A key that can fail must
/// not be computed for rows that another join has removed.
fn movable_join(mut plan: &LogicalPlan) -> Option<&Join> {
    while let LogicalPlan::Projection(projection) = plan
        && projection.expr.iter().all(|expr| matches!(expr, Expr::Column(_)))
    {
        plan = &projection.input;
    }
    let LogicalPlan::Join(join) = plan else { return None };
    let is_movable = join.join_type == JoinType::Inner
        && (join.null_equality == NullEquality::NullEqualsNothing || join.on.is_empty())
        && Effects::of_all(join.on.iter().flat_map(|(left, right)| [left, right])).is_pure()
        && Effects::of_all(&join.filter).is_repeatable();
    is_movable.then_some(join)
}

pub(super) fn contains(set: InputSet, subset: InputSet) -> bool {
    set & subset == subset
}

impl<'p> JoinGraph<'p> {
    /// The joins at the top of a plan. None unless they have at most 64 inputs, whose columns have different names, and
    /// each side of a key comes from one input.
    pub(super) fn of(root: &'p LogicalPlan) -> Option<Self> {
        movable_join(root)?;
        let (inputs, keys, conditions, sources) = Default::default();
        let mut graph = Self { root, inputs, keys, conditions, written: Tree::Input(0), sources };
        graph.written = graph.add(root, 0)?;
        Some(graph)
    }

    fn add(&mut self, plan: &'p LogicalPlan, depth: usize) -> Option<Tree> {
        let index = self.inputs.len();
        if index.max(depth) >= InputSet::BITS as usize {
            return None;
        }
        let Some(join) = movable_join(plan) else {
            self.inputs.push(plan);
            let is_new = plan.schema().fields().iter().all(|field| self.sources.insert(field.name(), index).is_none());
            return is_new.then_some(Tree::Input(index));
        };

        let tree = self.add(&join.left, depth + 1)?.join(self.add(&join.right, depth + 1)?);
        for (left, right) in &join.on {
            let input = |key| Some(self.inputs_of(key).filter(|set| set.is_power_of_two())?.ilog2() as usize);
            let key = [(input(left)?, left), (input(right)?, right)];
            self.keys.push(key);
        }
        for condition in join.filter.iter().flat_map(split_conjunction) {
            // A condition that can fail waits for all joins that came before it.
            let own = self.inputs_of(condition).filter(|set| set.count_ones() > 1 && Effects::of(condition).is_pure());
            self.conditions.push((own.unwrap_or(tree.inputs()), condition));
        }
        Some(tree)
    }

    fn inputs_of(&self, expr: &Expr) -> Option<InputSet> {
        expr.column_refs().into_iter().try_fold(0, |set, column| Some(set | 1 << self.sources.get(column.name())?))
    }

    /// The keys between two sets of inputs, with the side of `left` first.
    pub(super) fn keys_between(&self, left: InputSet, right: InputSet) -> impl Iterator<Item = Key<'p>> {
        let both_ways = self.keys.iter().flat_map(|&[a, b]| [[a, b], [b, a]]);
        both_ways.filter(move |[(a, _), (b, _)]| contains(left, 1 << a) && contains(right, 1 << b))
    }

    /// The other conditions that the join of two sets of inputs evaluates.
    pub(super) fn conditions_between(&self, left: InputSet, right: InputSet) -> impl Iterator<Item = &'p Expr> {
        let is_due = move |set| contains(left | right, set) && !contains(left, set) && !contains(right, set);
        self.conditions.iter().filter(move |(set, _)| is_due(*set)).map(|(_, condition)| *condition)
    }

    /// Joins the rewritten `inputs` in an order. The join of all has the columns of the original plan.
    pub(super) fn joined(&self, order: &Tree, inputs: &[Estimated], finish: Finish<'_>) -> Result<Estimated> {
        let trees = match order {
            Tree::Input(index) => return Ok(inputs[*index].clone()),
            Tree::Join(_, trees) => trees,
        };
        let sides = [self.joined(&trees[0], inputs, finish)?, self.joined(&trees[1], inputs, finish)?];
        let (join, rows) = self.join(trees, sides, finish)?;

        let columns = self.needed_columns(&join, order.inputs()).into_iter().map(Expr::Column).collect();
        Ok(finish(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(join))?), &[rows]))
    }

    /// One join, given the plans of its two trees.
    pub(super) fn join(&self, trees: &[Tree; 2], sides: [Estimated; 2], finish: Finish<'_>) -> Result<Estimated> {
        let [left, right] = trees.each_ref().map(Tree::inputs);
        let on = self.keys_between(left, right).map(|[(_, a), (_, b)]| (a.clone(), b.clone())).collect();
        let filter = conjunction(self.conditions_between(left, right).cloned());

        let [(left, left_rows), (right, right_rows)] = sides;
        let (left, right, nulls) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
        let join = Join::try_new(left, right, on, filter, JoinType::Inner, JoinConstraint::On, nulls, false)?;
        Ok(finish(LogicalPlan::Join(join), &[left_rows, right_rows]))
    }

    /// The keys and conditions that remain after the join of some inputs.
    pub(super) fn later_conditions(&self, joined: InputSet) -> impl Iterator<Item = &Expr> {
        let conditions = self.conditions.iter().filter(move |(set, _)| !contains(joined, *set));
        self.keys_between(joined, !joined).map(|[(_, key), _]| key).chain(conditions.map(|(_, condition)| *condition))
    }

    /// The columns of the join of some inputs that the result or a later join needs.
    fn needed_columns(&self, join: &LogicalPlan, joined: InputSet) -> Vec<Column> {
        let result = self.root.schema().columns();
        if joined == self.written.inputs() {
            return result;
        }

        let needed = self.later_conditions(joined).flat_map(Expr::column_refs).chain(&result);
        let needed: HashSet<&str> = needed.map(Column::name).collect();
        join.schema().columns().into_iter().filter(|column| needed.contains(column.name())).collect()
    }
}
