//! A relation that a plan reads several times is evaluated once, if its rows could differ: a common table expression with
//! random values, or a part of a query that the rewrite of a subquery has copied.

use std::fmt;
use std::ops::Range;

use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable as _, LogicalPlan, UserDefinedLogicalNodeCore};

use crate::streaming::{extension, is_stream, only_input, plan_of};
use crate::summary::{Summaries, is_deterministic_operator};

/// The nodes with one number have equal inputs, of which one runs. Nothing moves below them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub(crate) struct Shared {
    pub(crate) input: LogicalPlan,
    pub(crate) number: u64,
    /// Whether it loses its unused columns. The first read must then use all that its copies do.
    pub(crate) is_pruned: bool,
}

impl UserDefinedLogicalNodeCore for Shared {
    fn name(&self) -> &str {
        "Shared"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self { input: only_input(inputs)?, ..*self })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![if self.is_pruned { output_columns.to_vec() } else { (0..self.schema().fields().len()).collect() }])
    }
}

/// Whether a plan has no function that gives other values when it runs again.
pub fn is_deterministic(plan: &LogicalPlan) -> Result<bool> {
    Ok(Summaries::default().of(plan)?.is_deterministic)
}

/// Whether each copy of a plan would draw different random values, because [`Once`] has not marked them.
pub fn has_unshared_random_values(plan: &LogicalPlan) -> Result<bool> {
    let end = plan.apply(|node| {
        Ok(if extension::<Shared>(node).is_some() {
            TreeNodeRecursion::Jump
        } else if is_deterministic_operator(node)? {
            TreeNodeRecursion::Continue
        } else {
            TreeNodeRecursion::Stop
        })
    })?;
    Ok(end == TreeNodeRecursion::Stop)
}

/// The name of a hint above a subquery that a statement runs several times. Each run then chooses the same rows among ties.
pub const FIXED_TIES_HINT: &str = "andiron: fixed ties";

/// Whether a plan has the same rows each time it runs.
pub fn is_repeatable(plan: &LogicalPlan) -> Result<bool> {
    let end = plan.apply_into_subqueries(|node| {
        Ok(if depends_on_order(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(end != TreeNodeRecursion::Stop && is_deterministic(plan)?)
}

/// Whether the order in which an operator gets its rows may decide between ties, or how floats are rounded.
fn depends_on_order(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Limit(_) | LogicalPlan::Window(_) | LogicalPlan::Distinct(Distinct::On(_)) => true,
        LogicalPlan::Aggregate(groups) => !groups.aggr_expr.iter().all(|call| is_exact(call, groups.input.schema())),
        _ => false,
    }
}

fn is_exact(call: &Expr, input: &DFSchemaRef) -> bool {
    match call {
        Expr::Alias(alias) => is_exact(&alias.expr, input),
        Expr::AggregateFunction(function) => match function.func.name() {
            "count" | "min" | "max" | "grouping" => true,
            "sum" => call.get_type(input).is_ok_and(|result| !result.is_floating()),
            _ => false,
        },
        _ => false,
    }
}

/// The marks on a relation while a plan is built from it, by their numbers.
#[derive(Debug, Default)]
#[must_use]
pub struct Once(Range<u64>);

impl Once {
    /// Marks a relation if it has random values. One that refers to an outer query has other rows for each outer row.
    pub fn mark(plan: &mut LogicalPlan) -> Result<Self, SparkError> {
        let mut marks = Self::default();
        if !is_deterministic(plan)? && plan.all_out_ref_exprs().is_empty() {
            *plan = plan_of(Shared { input: std::mem::take(plan), number: marks.next_number(), is_pruned: false });
        }
        Ok(marks)
    }

    /// For a relation that its query reads only once. If it cannot be marked as a whole, this marks its topmost parts that
    /// may vary and refer to no outer query, so that later conditions still reach the joins above them.
    pub fn mark_before_copies(plan: &mut LogicalPlan) -> Result<Self, SparkError> {
        let mut marks = Self::mark(plan)?;
        if !marks.0.is_empty() || is_stream(plan) {
            return Ok(marks);
        }
        let is_correlated = !plan.all_out_ref_exprs().is_empty();
        let is_random = |part: &LogicalPlan| -> Result<bool> { Ok(is_correlated && !is_deterministic(part)?) };
        let varies = |part: &LogicalPlan| part.exists(|node| Ok(depends_on_order(node)));
        if !varies(plan)? && !is_random(plan)? {
            return Ok(marks);
        }
        let marked = std::mem::take(plan).transform_down(|node| {
            if is_correlated && !node.all_out_ref_exprs().is_empty() {
                return Ok(Transformed::no(node));
            }
            // A filter must be able to move down. The plans of a cache and of a recursion must stay as they are.
            let is_whole =
                matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Extension(_) | LogicalPlan::RecursiveQuery(_));
            Ok(if depends_on_order(&node) || is_whole && varies(&node)? || is_random(&node)? {
                let shared = Shared { input: node, number: marks.next_number(), is_pruned: true };
                Transformed::new(plan_of(shared), true, TreeNodeRecursion::Jump)
            } else {
                Transformed::new(
                    node,
                    false,
                    if is_whole { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue },
                )
            })
        })?;
        *plan = marked.data;
        Ok(marks)
    }

    /// Leaves the marks in the plan, however often it reads the relation.
    pub fn keep(self) {}

    fn next_number(&mut self) -> u64 {
        if self.0.is_empty() {
            // It is no counter of one plan, because a plan may read the views of several others.
            let first = uuid::Uuid::new_v4().as_u64_pair().1 / 2;
            self.0 = first..first;
        }
        self.0.end += 1;
        self.0.end - 1
    }

    /// Visits no more of the plan than it must, since that copies the parts which it shares with others.
    fn remove(&self, plan: LogicalPlan, mut reads: usize) -> Result<LogicalPlan> {
        let unmarked = plan.transform_down_into_subqueries(|node| {
            let Some(input) = self.input(&node).cloned() else { return Ok(Transformed::no(node)) };
            reads -= 1;
            let next = if reads == 0 { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Jump };
            Ok(Transformed::new(input, true, next))
        });
        Ok(unmarked?.data)
    }

    /// Removes the marks if the plan reads the relation only once.
    pub fn finish(self, plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
        if self.0.is_empty() {
            return Ok(plan);
        }
        let reads = self.reads(&plan)?;
        if reads <= self.0.clone().count() {
            return Ok(self.remove(plan, reads)?);
        }

        // A stream runs in stages that end at its operators with state, and stages share no rows.
        let mut common = &plan;
        while let Some(input) = common.inputs().into_iter().find(|input| self.reads(input).ok() == Some(reads)) {
            common = input;
        }
        if common.exists(|node| Ok(!is_stateless(node)))? {
            return Err(SparkError::unsupported(
                "a common table expression with random values that is read several times by the operators with state of a stream",
            ));
        }
        Ok(plan)
    }

    fn input<'p>(&self, node: &'p LogicalPlan) -> Option<&'p LogicalPlan> {
        extension::<Shared>(node).filter(|shared| self.0.contains(&shared.number)).map(|shared| &shared.input)
    }

    fn reads(&self, plan: &LogicalPlan) -> Result<usize> {
        let mut count = 0;
        plan.apply_into_subqueries(|node| {
            count += usize::from(self.input(node).is_some());
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(count)
    }
}

fn is_stateless(node: &LogicalPlan) -> bool {
    use LogicalPlan as P;
    match node {
        P::Projection(_) | P::Filter(_) | P::Union(_) | P::Unnest(_) | P::TableScan(_) => true,
        P::Join(join) => !is_stream(&join.left) || !is_stream(&join.right),
        _ => extension::<Shared>(node).is_some() || !is_stream(node),
    }
}
