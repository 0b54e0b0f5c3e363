//! The operator of [`PythonMap`].

use std::fmt;
use std::sync::Arc;

use andiron_python::{Grouping, PythonFunction, Task, cancelled};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, BooleanArray, NullArray, RecordBatch, UInt64Array};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::row::{OwnedRow, RowConverter, SortField};
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, internal_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{Distribution, EquivalenceProperties, LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements, Partitioning,
    PlanProperties,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::mpsc;

use super::PythonMap;
use super::task::guarded;
use crate::physical::sort::sorted;

type Plan = Arc<dyn ExecutionPlan>;
type Batches = BoxStream<'static, Result<RecordBatch>>;

pub(crate) struct PythonMapPlanner;

#[async_trait]
impl ExtensionPlanner for PythonMapPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Plan],
        session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Plan>> {
        let (Some(node), [input]) = (node.as_any().downcast_ref::<PythonMap>(), physical_inputs) else {
            return Ok(None);
        };
        let indexes = node.arguments.iter().map(|column| node.input.schema().index_of_column(column));
        let mut grouping_columns = indexes.collect::<Result<Vec<_>>>()?;
        let count = node.function.grouping().map_or(0, |grouping| grouping.keys + grouping.order.len());
        let sent_columns = (0..node.kept_count()).chain(grouping_columns.split_off(count)).collect();

        let call = Call {
            function: Arc::clone(&node.function),
            grouping_columns,
            sent_columns,
            schema: Arc::clone(node.schema.inner()),
            workers_max: session.config().target_partitions(),
        };
        Ok(Some(Arc::new(PythonMapExec::new(Arc::clone(input), Arc::new(call)))))
    }
}

#[derive(Debug)]
struct Call {
    function: Arc<PythonFunction>,
    /// The input columns by which rows are grouped and sorted.
    grouping_columns: Vec<usize>,
    /// The input columns that the worker gets.
    sent_columns: Vec<usize>,
    schema: SchemaRef,
    workers_max: usize,
}

/// Runs a task for each partition of its input. Adjacent partitions share an output partition and run one after
/// another, which bounds the number of processes.
#[derive(Debug)]
pub(crate) struct PythonMapExec {
    input: Plan,
    call: Arc<Call>,
    properties: Arc<PlanProperties>,
}

impl PythonMapExec {
    fn new(input: Plan, call: Arc<Call>) -> Self {
        let partitions = input.output_partitioning().partition_count().min(call.workers_max).max(1);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&call.schema)),
            Partitioning::UnknownPartitioning(partitions),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Self { input, call, properties: Arc::new(properties) }
    }
}

impl DisplayAs for PythonMapExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PythonMapExec: {:?}", self.call.function)
    }
}

impl ExecutionPlan for PythonMapExec {
    fn name(&self) -> &str {
        "PythonMapExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        let schema = self.input.schema();
        InputDistributionRequirements::new(vec![match self.call.function.grouping() {
            None => Distribution::UnspecifiedDistribution,
            Some(Grouping { keys: 0, .. }) => Distribution::SinglePartition,
            Some(Grouping { keys, .. }) => {
                let keys = self.call.grouping_columns.iter().take(*keys);
                Distribution::KeyPartitioned(keys.map(|index| column(&schema, *index)).collect())
            }
        }])
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![self.call.function.grouping().is_some_and(|grouping| grouping.keys > 0)]
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self::new(children.swap_remove(0), Arc::clone(&self.call))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (input, call) = (Arc::clone(&self.input), Arc::clone(&self.call));
        let (inputs, outputs) =
            (input.output_partitioning().partition_count(), self.properties.output_partitioning().partition_count());

        let tasks = (partition * inputs / outputs..(partition + 1) * inputs / outputs).map(move |number| {
            let rows = input.execute(number, Arc::clone(&context))?;
            let rows = match call.function.grouping() {
                Some(grouping) => {
                    in_groups(rows, grouping, &call.grouping_columns, call.sent_columns.clone(), Arc::clone(&context))?
                }
                None => {
                    let call = Arc::clone(&call);
                    rows.map(move |batch| Ok(batch?.project(&call.sent_columns)?)).boxed()
                }
            };
            Ok::<_, DataFusionError>(through_worker(rows, Arc::clone(&call), number))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::stream::iter(tasks).try_flatten())))
    }
}

/// Runs the function on a thread of its own, while the next batch of its input is computed.
fn through_worker(rows: Batches, call: Arc<Call>, partition: usize) -> SendableRecordBatchStream {
    let mut builder = RecordBatchReceiverStreamBuilder::new(Arc::clone(&call.schema), 1);
    let (batches, mut pending) = mpsc::channel(1);
    builder.spawn(async move {
        // A closed channel means cancellation, so the end of the input is a message.
        let rows = rows.try_filter(|batch| std::future::ready(batch.num_rows() > 0));
        let mut messages = rows.map_ok(Some).chain(futures::stream::iter([Ok(None)]));
        while let Some(message) = messages.next().await {
            let is_error = message.is_err();
            if batches.send(message).await.is_err() || is_error {
                break;
            }
        }
        Ok(())
    });

    let ((task, guard), results) = (Task::new(partition), builder.tx());
    let mut run = move || -> Result<(), SparkError> {
        let mut next = || -> Result<_, SparkError> { Ok(pending.blocking_recv().ok_or_else(cancelled)??) };
        let first = next()?;
        if first.is_none() && !call.function.mode().runs_without_rows() {
            return Ok(());
        }

        let mut first = Some(first);
        let input = || first.take().map_or_else(&mut next, Ok);
        task.run(&call.function, &call.schema, input, |batch| results.blocking_send(Ok(batch)).map_err(|_| cancelled()))
    };
    builder.spawn_blocking(move || run().map_err(SparkError::into_datafusion));
    guarded(builder.build(), guard)
}

/// Sorts the rows into groups. After the sent columns comes one that is true for the first row of a group.
pub fn in_groups(
    rows: SendableRecordBatchStream,
    grouping: &Grouping,
    grouping_columns: &[usize],
    sent_columns: Vec<usize>,
    context: Arc<TaskContext>,
) -> Result<Batches> {
    // The sort is not stable, and the rows of a group should keep their order.
    let rows = numbered(rows);
    let schema = rows.schema();
    let ascending = SortOptions::default();
    let order = grouping.order.iter().map(|(ascends, nulls_first)| SortOptions::new(!ascends, *nulls_first));
    let options = std::iter::repeat_n(ascending, grouping.keys).chain(order).chain([ascending]);
    let indexes = grouping_columns.iter().copied().chain([schema.fields().len() - 1]);
    let order = indexes.zip(options).map(|(index, options)| PhysicalSortExpr::new(column(&schema, index), options));
    let order = LexOrdering::new(order).ok_or_else(|| internal_datafusion_err!("groups have no order"))?;

    let keys = grouping_columns[..grouping.keys].to_vec();
    // The column of nulls gives the rows a length even without keys.
    let types = keys.iter().map(|key| schema.field(*key).data_type().clone()).chain([DataType::Null]);
    let converter = RowConverter::new(types.map(SortField::new).collect())?;

    let mut last_key = None;
    let mark = move |batch: Result<RecordBatch>| {
        let batch = batch?;
        let nulls: ArrayRef = Arc::new(NullArray::new(batch.num_rows()));
        let columns: Vec<_> = keys.iter().map(|key| Arc::clone(batch.column(*key))).chain([nulls]).collect();

        let mut starts = Vec::with_capacity(batch.num_rows());
        for key in &converter.convert_columns(&columns)? {
            let is_new = last_key.as_ref().is_none_or(|last: &OwnedRow| last.row() != key);
            if is_new {
                last_key = Some(key.owned());
            }
            starts.push(is_new);
        }
        with_column(&batch.project(&sent_columns)?, Arc::new(BooleanArray::from(starts)))
    };
    Ok(sorted(rows, order, context).map(mark).boxed())
}

/// Appends the number of each row.
fn numbered(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let (schema, mut count) = (with_field(&rows.schema(), DataType::UInt64), 0);
    let rows = rows.map(move |batch| {
        let (batch, first) = (batch?, count);
        count += batch.num_rows() as u64;
        with_column(&batch, Arc::new(UInt64Array::from_iter_values(first..count)))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

fn with_field(schema: &Schema, data_type: DataType) -> SchemaRef {
    let added = Arc::new(Field::new("added", data_type, false));
    Arc::new(Schema::new(schema.fields().iter().cloned().chain([added]).collect::<Vec<_>>()))
}

fn with_column(batch: &RecordBatch, added: ArrayRef) -> Result<RecordBatch> {
    let schema = with_field(&batch.schema(), added.data_type().clone());
    Ok(RecordBatch::try_new(schema, batch.columns().iter().cloned().chain([added]).collect())?)
}

fn column(schema: &Schema, index: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(schema.field(index).name(), index))
}
