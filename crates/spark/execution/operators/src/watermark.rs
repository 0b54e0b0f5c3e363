//! Passes all rows on and measures their event times.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::AsArray as _;
use arrow::datatypes::TimestampMicrosecondType;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{Result, internal_datafusion_err};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::StreamExt as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::codec::{Decoder, Encoder, NodeCodec, Plan, ReportId};

/// The event times that have passed a watermark in one micro-batch. Clones share them.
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

#[derive(Debug)]
pub struct WatermarkExec {
    pub input: Arc<dyn ExecutionPlan>,
    pub column: usize,
    pub observed: EventTimes,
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
