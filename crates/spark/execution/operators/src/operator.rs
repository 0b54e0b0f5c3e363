//! A physical operator with fixed properties: a leaf, or one that is added after the optimizer has run.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion_common::stats::Precision;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{Result, Statistics};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion_physical_plan::metrics::MetricsSet;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, StatisticsArgs,
    replace_children_if_necessary,
};
use futures::TryFutureExt;

type Plan = Arc<dyn ExecutionPlan>;

/// What an [`Exec`] does. The copies of a plan share it.
pub trait Operator: Sized + Send + Sync + 'static {
    const NAME: &'static str;

    /// Whether it only removes rows, and so has the properties of whatever becomes its input.
    const IS_FILTER: bool = false;

    /// The text after the name in `explain`.
    fn describe(&self, _f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ok(())
    }

    fn metrics(&self) -> Option<MetricsSet> {
        None
    }

    /// The exact number of rows in all partitions, for the planner.
    fn rows(&self) -> Option<usize> {
        None
    }

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream>;

    fn into_plan(self, inputs: Vec<Plan>, properties: Arc<PlanProperties>) -> Plan {
        Arc::new(Exec { operator: Arc::new(self), inputs, properties })
    }
}

pub struct Exec<T> {
    pub operator: Arc<T>,
    pub inputs: Vec<Plan>,
    properties: Arc<PlanProperties>,
}

/// The properties of partitions without a known order.
pub fn properties(schema: SchemaRef, partitions: usize) -> Arc<PlanProperties> {
    properties_with(EquivalenceProperties::new(schema), partitions)
}

pub fn properties_with(equivalences: EquivalenceProperties, partitions: usize) -> Arc<PlanProperties> {
    let partitioning = Partitioning::UnknownPartitioning(partitions);
    Arc::new(PlanProperties::new(equivalences, partitioning, EmissionType::Incremental, Boundedness::Bounded))
}

pub fn partition_count(plan: &Plan) -> usize {
    plan.properties().partitioning.partition_count()
}

/// Rebuilds a plan with `change` applied to each child.
pub fn with_children(plan: Plan, change: impl Fn(Plan) -> Result<Plan>) -> Result<Plan> {
    let children = plan.children().into_iter().map(|child| change(Arc::clone(child)));
    let children = children.collect::<Result<Vec<_>>>()?;
    if children.is_empty() { Ok(plan) } else { replace_children_if_necessary(plan, children) }
}

/// A stream that is opened when it is first polled.
pub fn lazy(
    schema: SchemaRef,
    open: impl Future<Output = Result<SendableRecordBatchStream>> + Send + 'static,
) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(schema, open.try_flatten_stream()))
}

impl<T> Deref for Exec<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.operator
    }
}

impl<T: Operator> fmt::Debug for Exec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::NAME)
    }
}

impl<T: Operator> DisplayAs for Exec<T> {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::NAME)?;
        self.operator.describe(f)
    }
}

impl<T: Operator> ExecutionPlan for Exec<T> {
    fn name(&self) -> &str {
        T::NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let properties = Arc::clone(if T::IS_FILTER { inputs[0].properties() } else { &self.properties });
        Ok(Arc::new(Self { operator: Arc::clone(&self.operator), inputs, properties }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        T::execute(self, partition, context)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.operator.metrics()
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let rows = self.operator.rows().filter(|_| args.partition().is_none());
        let num_rows = rows.map_or(Precision::Absent, Precision::Exact);
        Ok(Arc::new(Statistics { num_rows, ..Statistics::new_unknown(&self.schema()) }))
    }
}

/// Some partitions of a plan, numbered from zero.
pub fn partitions_of(plan: &Plan, numbers: Vec<usize>) -> Plan {
    let properties = properties(plan.schema(), numbers.len());
    Selected(numbers).into_plan(vec![Arc::clone(plan)], properties)
}

struct Selected(Vec<usize>);

impl Operator for Selected {
    const NAME: &'static str = "SelectedPartitionsExec";

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        node.inputs[0].execute(node.0[partition], context)
    }
}
