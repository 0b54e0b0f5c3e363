//! The plan node of `withWatermark`.

use std::collections::HashSet;
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

use andiron_operators::watermark::{EventTimes, WatermarkExec};
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::{Column, DFSchemaRef, Result};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub struct Watermark {
    pub input: LogicalPlan,
    /// A timestamp column of the input.
    pub column: String,
    pub delay_ms: i64,
    /// Set in the plan of a running query.
    pub observed: Option<EventTimes>,
}

impl UserDefinedLogicalNodeCore for Watermark {
    fn name(&self) -> &str {
        "EventTimeWatermark"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        vec![Expr::Column(Column::new_unqualified(&self.column))]
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        // As in Spark, rows that a later filter on other columns removes do not advance the watermark.
        HashSet::from([self.column.clone()])
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EventTimeWatermark: {}, {} ms", self.column, self.delay_ms)
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let (column, observed) = (self.column.clone(), self.observed.clone());
        Ok(Self { input: super::only_input(inputs)?, column, delay_ms: self.delay_ms, observed })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }
}

pub(crate) struct WatermarkPlanner;

#[async_trait]
impl ExtensionPlanner for WatermarkPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Arc<dyn ExecutionPlan>],
        _session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(watermark), [input]) = (node.as_any().downcast_ref::<Watermark>(), physical_inputs) else {
            return Ok(None);
        };
        let column = input.schema().index_of(&watermark.column)?;
        let observed = watermark.observed.clone().unwrap_or_default();
        Ok(Some(Arc::new(WatermarkExec { input: Arc::clone(input), column, observed })))
    }
}
