//! `withWatermark`: passes all rows on and measures their event times.

use std::collections::HashSet;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::AsArray as _;
use arrow::datatypes::TimestampMicrosecondType;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchemaRef, Result, internal_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::StreamExt as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::codec::{Decoder, Encoder, NodeCodec, Plan, ReportId};

/// The event times that have passed a [`Watermark`] in one micro-batch. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct EventTimes(Arc<Mutex<Option<Summary>>>);

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Summary {
    min_ms: i64,
    max_ms: i64,
    sum_ms: i128,
    count: i128,
}

impl Summary {
    fn of(ms: i64) -> Self {
        Self { min_ms: ms, max_ms: ms, sum_ms: ms.into(), count: 1 }
    }

    fn merge(self, other: Self) -> Self {
        Self {
            min_ms: self.min_ms.min(other.min_ms),
            max_ms: self.max_ms.max(other.max_ms),
            sum_ms: self.sum_ms + other.sum_ms,
            count: self.count + other.count,
        }
    }
}

impl EventTimes {
    /// The minimum, maximum and average in milliseconds since the last call; `None` without rows.
    pub fn take_min_max_average(&self) -> Option<[i64; 3]> {
        self.0.lock().take().map(|all| [all.min_ms, all.max_ms, (all.sum_ms / all.count) as i64])
    }

    /// As in Spark, a null time counts as 1970.
    fn add(&self, times_us: impl Iterator<Item = Option<i64>>) {
        self.merge(times_us.map(|us| Summary::of(us.unwrap_or(0).div_euclid(1000))).reduce(Summary::merge));
    }

    fn merge(&self, added: Option<Summary>) {
        let mut all = self.0.lock();
        *all = all.iter().copied().chain(added).reduce(Summary::merge);
    }
}

impl PartialEq for EventTimes {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for EventTimes {}

impl PartialOrd for EventTimes {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Arc::as_ptr(&self.0).partial_cmp(&Arc::as_ptr(&other.0))
    }
}

impl Hash for EventTimes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

/// The logical plan node of `withWatermark`.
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

#[derive(Debug)]
pub(crate) struct WatermarkExec {
    input: Arc<dyn ExecutionPlan>,
    column: usize,
    observed: EventTimes,
}

impl DisplayAs for WatermarkExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for WatermarkExec {
    fn name(&self) -> &str {
        "WatermarkExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0), column: self.column, observed: self.observed.clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (column, observed) = (self.column, self.observed.clone());
        let measured = self.input.execute(partition, context)?.map(move |batch| {
            let batch = batch?;
            let times = batch.column(column).as_primitive_opt::<TimestampMicrosecondType>();
            observed.add(times.ok_or_else(|| internal_datafusion_err!("an event time is not a timestamp"))?.iter());
            Ok(batch)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), measured)))
    }
}

impl NodeCodec for WatermarkExec {
    type Node = Self;
    type Spec = (usize, ReportId);

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let observed = node.observed.clone();
        Ok((node.column, encoder.receive(move |times| observed.merge(times))))
    }

    fn decode((column, report): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let observed = EventTimes::default();
        let reported = observed.clone();
        decoder.report(report, move || *reported.0.lock());
        Ok(Arc::new(Self { input: inputs.swap_remove(0), column, observed }))
    }
}
