//! Plan nodes for explicit partition operations that DataFusion lacks: `coalesce`, `repartition` and
//! `sortWithinPartitions`.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use andiron_operators::ConcatenateExec;
use andiron_operators::shuffle::{ShuffleExec, Target};
use andiron_operators::sort::SortWithinExec;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::{DFSchemaRef, DataFusionError, Result as DataFusionResult};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::{create_physical_expr, create_physical_sort_exprs};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};

/// A partition operation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Change {
    /// Merges adjacent partitions down to at most this count.
    Coalesce(usize),
    /// Moves each row to the partition that the expression numbers, or else to the next of so many.
    Shuffle(usize, Option<Expr>),
    /// Divides the rows into so many ranges of an order.
    Ranges(usize, Vec<Sort>),
    /// Sorts each partition independently.
    Sort(Vec<Sort>),
}

/// The logical plan node of a partition operation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Layout {
    input: LogicalPlan,
    change: Change,
}

impl PartialOrd for Layout {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input)
    }
}

/// Merges adjacent partitions down to at most `partitions`, keeping the row order.
pub fn coalesced(input: LogicalPlan, partitions: usize) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(Layout { input, change: Change::Coalesce(partitions.max(1)) }) })
}

/// Makes so many partitions. `target` is a column with the number of each row's partition.
pub fn shuffled(input: LogicalPlan, partitions: usize, target: Option<Expr>) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(Layout { input, change: Change::Shuffle(partitions, target) }) })
}

/// Sorts each partition independently.
pub fn sorted_within_partitions(input: LogicalPlan, order: Vec<Sort>) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(Layout { input, change: Change::Sort(order) }) })
}

/// Makes so many partitions, each with a range of the order.
pub fn in_ranges(input: LogicalPlan, partitions: usize, order: Vec<Sort>) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(Layout { input, change: Change::Ranges(partitions, order) }) })
}

/// Whether a node of a plan is `sortWithinPartitions`.
pub fn is_sort(node: &dyn UserDefinedLogicalNode) -> bool {
    node.as_any().downcast_ref::<Layout>().is_some_and(|layout| matches!(layout.change, Change::Sort(_)))
}

impl UserDefinedLogicalNodeCore for Layout {
    fn name(&self) -> &str {
        match self.change {
            Change::Coalesce(_) => "Coalesce",
            Change::Shuffle(..) | Change::Ranges(..) => "Repartition",
            Change::Sort(_) => "SortWithinPartitions",
        }
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        match &self.change {
            Change::Coalesce(_) => Vec::new(),
            Change::Shuffle(_, target) => target.iter().cloned().collect(),
            Change::Ranges(_, order) | Change::Sort(order) => order.iter().map(|sort| sort.expr.clone()).collect(),
        }
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        // Filters can be pushed down: no operation depends on the row count.
        HashSet::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.change {
            Change::Coalesce(partitions) => write!(f, "Coalesce: {partitions}"),
            Change::Ranges(partitions, _) | Change::Shuffle(partitions, _) => write!(f, "Repartition: {partitions}"),
            Change::Sort(order) => {
                let order: Vec<String> = order.iter().map(ToString::to_string).collect();
                write!(f, "SortWithinPartitions: {}", order.join(", "))
            }
        }
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> DataFusionResult<Self> {
        let mut change = self.change.clone();
        match &mut change {
            Change::Coalesce(_) => {}
            Change::Shuffle(_, target) => *target = exprs.into_iter().next(),
            Change::Ranges(_, order) | Change::Sort(order) => {
                order.iter_mut().zip(exprs).for_each(|(sort, expr)| sort.expr = expr)
            }
        }
        match inputs.pop() {
            Some(input) => Ok(Self { input, change }),
            None => Err(DataFusionError::Internal("a partition operation has no input".to_owned())),
        }
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }
}

pub(crate) struct LayoutPlanner;

#[async_trait]
impl ExtensionPlanner for LayoutPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        context: &PhysicalPlanningContext,
    ) -> DataFusionResult<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(layout), [input]) = (node.as_any().downcast_ref::<Layout>(), physical_inputs) else {
            return Ok(None);
        };
        let input = Arc::clone(input);
        Ok(Some(match &layout.change {
            Change::Coalesce(partitions) => Arc::new(ConcatenateExec::new(input, *partitions)),
            Change::Shuffle(partitions, target) => {
                let (schema, properties) = (layout.input.schema(), session.execution_props());
                let target = target.as_ref().map(|target| create_physical_expr(target, schema, properties, context));
                Arc::new(ShuffleExec::new(
                    input,
                    *partitions,
                    target.transpose()?.map_or(Target::InTurn, Target::Number),
                ))
            }
            Change::Ranges(partitions, order) => {
                let order =
                    create_physical_sort_exprs(order, layout.input.schema(), session.execution_props(), context)?;
                Arc::new(ShuffleExec::new(input, *partitions, Target::Range(order)))
            }
            Change::Sort(order) => {
                let schema = layout.input.schema();
                let order = create_physical_sort_exprs(order, schema, session.execution_props(), context)?;
                SortWithinExec::above(order, input)
            }
        }))
    }
}
