//! What the resolver asks of a whole plan at each step. A walk for each question would take time by the square of the
//! plan's depth, so the answers for inputs are kept.

use std::collections::HashMap;

use andiron_functions::scalar::effects::Effects;
use andiron_plan::with_stack;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use parking_lot::Mutex;

use crate::resolved::{seeds, streaming_scan};

/// Describes a plan with its subqueries.
#[derive(Debug, Clone, Copy)]
pub struct Summary {
    /// An input that is read twice counts twice.
    pub operators: usize,
    pub is_deterministic: bool,
    /// Whether [`crate::Resolved::with_seeds`] would find a function.
    pub lacks_seed: bool,
    pub reads_stream: bool,
}

impl Summary {
    fn add(&mut self, other: Self) {
        self.operators = self.operators.saturating_add(other.operators);
        self.is_deterministic &= other.is_deterministic;
        self.lacks_seed |= other.lacks_seed;
        self.reads_stream |= other.reads_stream;
    }
}

#[derive(Debug, Default)]
pub struct Summaries(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    by_address: HashMap<usize, Summary>,
    /// A clone of a plan shares its inputs, so that these neither change nor give their addresses to others.
    roots: Vec<LogicalPlan>,
}

impl Summaries {
    pub fn of(&self, plan: &LogicalPlan) -> Result<Summary> {
        let mut known = self.0.lock();
        known.roots.push(plan.clone());
        known.of_root(plan)
    }
}

impl Known {
    fn of_root(&mut self, plan: &LogicalPlan) -> Result<Summary> {
        let is_deterministic = is_deterministic_operator(plan)?;
        let mut summary = Summary {
            operators: 1,
            is_deterministic,
            lacks_seed: !is_deterministic && lacks_seed(plan)?,
            reads_stream: streaming_scan(plan).is_some(),
        };
        plan.apply_subqueries(|subquery| {
            summary.add(self.of_root(subquery)?);
            Ok(TreeNodeRecursion::Continue)
        })?;
        for input in plan.inputs() {
            summary.add(self.of_input(input)?);
        }
        Ok(summary)
    }

    fn of_input(&mut self, input: &LogicalPlan) -> Result<Summary> {
        let address = std::ptr::from_ref(input).addr();
        if let Some(summary) = self.by_address.get(&address) {
            return Ok(*summary);
        }
        let summary = with_stack(|| self.of_root(input))?;
        self.by_address.insert(address, summary);
        Ok(summary)
    }
}

pub(crate) fn is_deterministic_operator(node: &LogicalPlan) -> Result<bool> {
    let found = node.apply_exprs(|expr| {
        let is_deterministic = matches!(expr, Expr::Column(_)) || Effects::of(expr).is_deterministic();
        Ok(if is_deterministic { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(found != TreeNodeRecursion::Stop)
}

fn lacks_seed(node: &LogicalPlan) -> Result<bool> {
    let found = node.apply_exprs(|expr| {
        let lacks_seed = expr.exists(|part| Ok(seeds::is_missing(part)))?;
        Ok(if lacks_seed { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(found == TreeNodeRecursion::Stop)
}
