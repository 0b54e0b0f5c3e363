//! The operator that calls a Python function with partitions or groups.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use andiron_python::{Grouping, PythonFunction, PythonSpec, Task, cancelled};
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result, SharedResult};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{Distribution, EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements, Partitioning,
    PlanProperties,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::groups::{Batches, column, in_groups, partitions_in_groups};
use crate::codec::{Blob, Decoder, Encoder, NodeCodec};
use crate::python_task::guarded;

type Plan = Arc<dyn ExecutionPlan>;
/// The groups of each task, by its number, until the task takes them.
type Groups = Shared<BoxFuture<'static, SharedResult<Arc<Mutex<HashMap<usize, Batches>>>>>>;

/// A function and the columns that it gets.
#[derive(Debug)]
pub struct Call {
    pub function: Arc<PythonFunction>,
    /// The input columns by which rows are grouped and sorted.
    pub grouping_columns: Vec<usize>,
    /// The input columns that the worker gets.
    pub sent_columns: Vec<usize>,
    pub schema: SchemaRef,
    pub workers_max: usize,
    /// Whether other nodes run some partitions.
    pub is_distributed: bool,
}

/// Runs a task for each partition of its input. Adjacent partitions share an output partition and run one after
/// another, which bounds the number of processes.
#[derive(Debug)]
pub struct PythonMapExec {
    input: Plan,
    call: Arc<Call>,
    properties: Arc<PlanProperties>,
    groups: OnceLock<Groups>,
}

impl PythonMapExec {
    pub fn new(input: Plan, call: Arc<Call>) -> Self {
        let partitions = input.output_partitioning().partition_count().min(call.workers_max).max(1);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&call.schema)),
            Partitioning::UnknownPartitioning(partitions),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Self { input, call, properties: Arc::new(properties), groups: OnceLock::new() }
    }

    pub fn has_groups(&self) -> bool {
        self.call.function.grouping().is_some()
    }

    fn groups(&self, grouping: Grouping, context: Arc<TaskContext>) -> Groups {
        let (input, call) = (Arc::clone(&self.input), Arc::clone(&self.call));
        let all = partitions_in_groups(input, Arc::clone(&context), move |rows| {
            in_groups(rows, &grouping, &call.grouping_columns, call.sent_columns.clone(), Arc::clone(&context))
        });
        let by_number = all.map_ok(|all| Arc::new(Mutex::new(all.into_iter().enumerate().collect())));
        self.groups.get_or_init(|| by_number.map_err(Arc::new).boxed().shared()).clone()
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
        let groups = call.function.grouping().filter(|_| !call.is_distributed);
        let groups = groups.map(|grouping| self.groups(grouping.clone(), Arc::clone(&context)));

        let tasks = (partition * inputs / outputs..(partition + 1) * inputs / outputs).map(move |number| {
            let rows = match &groups {
                Some(groups) => {
                    let own =
                        groups.clone().map_ok(move |all| futures::stream::iter(all.lock().remove(&number)).flatten());
                    own.map_err(DataFusionError::Shared).try_flatten_stream().boxed()
                }
                None if let Some(grouping) = call.function.grouping() => {
                    let rows = input.execute(number, Arc::clone(&context))?;
                    in_groups(rows, grouping, &call.grouping_columns, call.sent_columns.clone(), Arc::clone(&context))?
                }
                None => {
                    let (rows, call) = (input.execute(number, Arc::clone(&context))?, Arc::clone(&call));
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

impl NodeCodec for PythonMapExec {
    type Node = Self;
    type Spec = (PythonSpec, [Vec<usize>; 2], Blob, usize);

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let Call { function, grouping_columns, sent_columns, schema, workers_max, .. } = &*node.call;
        let columns = [grouping_columns.clone(), sent_columns.clone()];
        Ok((function.spec().clone(), columns, encoder.schema(schema)?, *workers_max))
    }

    fn decode(spec: Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let (function, [grouping_columns, sent_columns], schema, workers_max) = spec;
        let function =
            Arc::new(PythonFunction::new(function, decoder.user_code()).map_err(SparkError::into_datafusion)?);
        let schema = decoder.schema(schema)?;
        let call = Call { function, grouping_columns, sent_columns, schema, workers_max, is_distributed: true };
        Ok(Arc::new(Self::new(inputs.swap_remove(0), Arc::new(call))))
    }
}
