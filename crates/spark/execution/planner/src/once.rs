//! A relation with random values that a plan reads several times is evaluated once: a common table expression, or the
//! outer query of a subquery.

use std::fmt;

use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};

use crate::streaming::{extension, is_stream, only_input, plan_of};
use crate::summary::Summaries;

/// The nodes with one number have equal inputs, of which one runs. Nothing moves below them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub(crate) struct Shared {
    pub(crate) input: LogicalPlan,
    pub(crate) number: u64,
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
        Ok(Self { input: only_input(inputs)?, number: self.number })
    }

    fn necessary_children_exprs(&self, _output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![(0..self.schema().fields().len()).collect()])
    }
}

/// Whether a plan has no function that gives other values when it runs again.
pub fn is_deterministic(plan: &LogicalPlan) -> Result<bool> {
    Ok(Summaries::default().of(plan)?.is_deterministic)
}

/// The mark on a relation while a plan is built from it.
#[derive(Debug)]
#[must_use]
pub struct Once(Option<u64>);

impl Once {
    /// Marks a relation if it has random values. One that refers to an outer query has other rows for each outer row.
    pub fn mark(plan: &mut LogicalPlan) -> Result<Self, SparkError> {
        if is_deterministic(plan)? || !plan.all_out_ref_exprs().is_empty() {
            return Ok(Self(None));
        }
        // It is no counter of one plan, because a plan may read the views of several others.
        let number = uuid::Uuid::new_v4().as_u64_pair().1;
        *plan = plan_of(Shared { input: std::mem::take(plan), number });
        Ok(Self(Some(number)))
    }

    /// Removes the mark if the plan reads the relation only once.
    pub fn finish(self, plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
        if self.0.is_none() {
            return Ok(plan);
        }
        let reads = self.reads(&plan)?;
        if reads < 2 {
            let unmarked =
                |node| Ok(self.input(&node).cloned().map_or_else(|| Transformed::no(node), Transformed::yes));
            return Ok(plan.transform_up_into_subqueries(unmarked)?.data);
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
        extension::<Shared>(node).filter(|shared| Some(shared.number) == self.0).map(|shared| &shared.input)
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
