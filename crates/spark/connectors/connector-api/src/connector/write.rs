//! A write as a plan node. Each partition writes its own rows and returns a commit message, so that only these messages
//! reach the driver, which commits them.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, LazyLock};

use andiron_operators::ahead;
use andiron_operators::codec::{Blob, Decoder, Encoder, NodeCodec, Plan, stays};
use andiron_planner::resolved::BatchStream;
use andiron_planner::{Resolved, cluster};
use andiron_values::limits::{WRITE_AHEAD_BYTES, WRITE_BUFFER_BYTES_MIN};
use andiron_values::nulls::masked_batch;
use andiron_values::{SparkError, types};
use arrow::array::{AsArray, LargeBinaryArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DataFusionResult, internal_err};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, execute_stream_partitioned,
};
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ConnectorSession, Pending};

/// One row for each partition: its commit message as JSON.
static MESSAGES: LazyLock<SchemaRef> =
    LazyLock::new(|| Arc::new(Schema::new(vec![Field::new("commit_message", DataType::LargeBinary, false)])));

/// Writes partitions, each in a task of its own.
pub trait DataWriter: Send + Sync + 'static {
    /// What the driver needs to commit a partition, such as the names of its files.
    type Message: Serialize + DeserializeOwned + Send;

    /// Whether a write reports the error of its lowest failing partition. Otherwise, and on workers, it fails as soon as
    /// any one does.
    const FAILS_IN_ORDER: bool = false;

    fn write(&self, task: WriteTask, rows: BatchStream) -> Pending<'_, Self::Message>;
}

/// The writing of one partition.
#[derive(Debug)]
pub struct WriteTask {
    pub partition: usize,
    memory: MemoryReservation,
}

impl WriteTask {
    /// The same task with a reservation for a further set of files.
    pub fn fork(&self) -> Self {
        Self { partition: self.partition, memory: self.memory.new_empty() }
    }

    /// Reserves memory for the buffers of all open files, given as their keys and bytes. Returns the keys of the largest
    /// if not all fit. The caller must write those out.
    pub fn reserve<'k, K: Clone + 'k>(&self, buffers: impl Iterator<Item = (&'k K, usize)>) -> Vec<K> {
        let fits = |bytes: usize| self.memory.try_resize(bytes.saturating_sub(WRITE_BUFFER_BYTES_MIN)).is_ok();
        let mut buffers = Vec::from_iter(buffers);
        let (mut total, mut refused) = (buffers.iter().map(|(_, bytes)| bytes).sum(), Vec::new());
        if fits(total) {
            return refused;
        }
        buffers.sort_unstable_by_key(|(_, bytes)| *bytes);
        while !fits(total)
            && let Some((key, bytes)) = buffers.pop()
        {
            total -= bytes;
            refused.push(key.clone());
        }
        refused
    }
}

/// A writer that may run on workers, once its [`WriteCodec`] is registered. After the loss of a worker all partitions are
/// written again, while the old tasks may still run. Writers to databases would double rows then, and lack this trait.
pub trait RepeatableWriter: DataWriter {
    type Spec: Serialize + DeserializeOwned;
    type OnWorker: DataWriter<Message = Self::Message>;

    /// An error keeps the writer in the driver.
    fn encode(&self, encoder: &Encoder<'_>) -> DataFusionResult<Self::Spec>;

    fn decode(spec: Self::Spec, decoder: &Decoder<'_>) -> Result<Self::OnWorker, SparkError>;
}

/// The physical plan of the rows to write.
#[derive(Debug, Clone)]
pub struct WriteInput {
    pub plan: Arc<dyn ExecutionPlan>,
    /// Has the column names that the writer sees.
    pub schema: SchemaRef,
    pub context: Arc<TaskContext>,
    /// Whether the next rows are computed while the last ones are written.
    pub prefetch: bool,
}

impl WriteInput {
    pub async fn new(session: &dyn ConnectorSession, rows: &Resolved) -> Result<Self, SparkError> {
        let plan = session.physical_plan(rows).await?;
        // Prefetching only helps if the partitions leave cores idle.
        let prefetch = plan.properties().output_partitioning().partition_count() < session.partitions();
        Ok(Self { plan, schema: rows.arrow_schema(), context: session.context().task_ctx(), prefetch })
    }

    /// Whether workers compute any of the rows.
    pub fn is_distributed(&self) -> bool {
        cluster::of(self.context.session_config()).is_some_and(|cluster| cluster.is_distributed(&self.plan))
    }

    /// Discards the rows and returns their number.
    pub async fn count(self) -> Result<i64, SparkError> {
        Ok(self.write(Arc::new(RowCounter)).await?.into_iter().sum())
    }

    /// Runs the write and returns the commit messages. A failure or a cancellation aborts the tasks that still run.
    pub async fn write<W: DataWriter>(self, writer: Arc<W>) -> Result<Vec<W::Message>, SparkError> {
        let write = WriteExec::new(self.plan, self.schema, self.prefetch, writer);
        let write = cluster::extended(Arc::new(write), self.context.session_config())?;
        let batches = run(write, self.context, W::FAILS_IN_ORDER).await?;

        let messages = batches.iter().flat_map(|batch| batch.column(0).as_binary::<i64>()).flatten();
        messages.map(|message| serde_json::from_slice(message).map_err(|error| invalid_message(&error))).collect()
    }
}

async fn run(write: Plan, context: Arc<TaskContext>, in_order: bool) -> Result<Vec<RecordBatch>, SparkError> {
    let partitions = execute_stream_partitioned(write, context)?;
    let spawn = |messages: SendableRecordBatchStream| SpawnedTask::spawn(messages.try_collect::<Vec<_>>());
    let tasks: Vec<_> = partitions.into_iter().map(spawn).collect();

    let count = tasks.len().max(1);
    let tasks = futures::stream::iter(tasks);
    let mut results = if in_order { tasks.buffered(count).boxed() } else { tasks.buffer_unordered(count).boxed() };
    let mut batches = Vec::new();
    while let Some(result) = results.next().await {
        batches.extend(result.map_err(SparkError::unexpected)??);
    }
    Ok(batches)
}

fn invalid_message(error: &serde_json::Error) -> SparkError {
    SparkError::internal(format!("invalid commit message: {error}"))
}

/// Runs a relation, discards its rows and returns their number.
pub async fn count_rows(session: &dyn ConnectorSession, rows: &Resolved) -> Result<i64, SparkError> {
    WriteInput::new(session, rows).await?.count().await
}

pub(super) struct RowCounter;

impl DataWriter for RowCounter {
    type Message = i64;

    fn write(&self, _: WriteTask, rows: BatchStream) -> Pending<'_, i64> {
        Box::pin(rows.try_fold(0, |count, batch| std::future::ready(Ok(count + batch.num_rows() as i64))))
    }
}

impl RepeatableWriter for RowCounter {
    type Spec = ();
    type OnWorker = Self;

    fn encode(&self, _: &Encoder<'_>) -> DataFusionResult<()> {
        Ok(())
    }

    fn decode((): (), _: &Decoder<'_>) -> Result<Self, SparkError> {
        Ok(Self)
    }
}

/// A [`DataWriter`] without the type of its messages.
trait EncodedWriter: Any + Send + Sync {
    fn write_encoded(self: Arc<Self>, task: WriteTask, rows: BatchStream) -> Pending<'static, RecordBatch>;
}

impl<W: DataWriter> EncodedWriter for W {
    fn write_encoded(self: Arc<Self>, task: WriteTask, rows: BatchStream) -> Pending<'static, RecordBatch> {
        Box::pin(async move {
            let rows = rows.and_then(|batch| std::future::ready(masked_batch(&batch)));
            let message = self.write(task, Box::pin(rows)).await?;
            let message = serde_json::to_vec(&message).map_err(|error| invalid_message(&error))?;
            let column = Arc::new(LargeBinaryArray::from_iter_values([message]));
            Ok(RecordBatch::try_new(Arc::clone(&MESSAGES), vec![column])?)
        })
    }
}

/// The root of a write's plan. It is added after optimization and keeps the partitions of its input.
pub struct WriteExec {
    input: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    prefetch: bool,
    writer: Arc<dyn EncodedWriter>,
    properties: Arc<PlanProperties>,
}

impl WriteExec {
    fn new(input: Arc<dyn ExecutionPlan>, schema: SchemaRef, prefetch: bool, writer: Arc<dyn EncodedWriter>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&MESSAGES)),
            Partitioning::UnknownPartitioning(input.properties().output_partitioning().partition_count()),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Self { input, schema, prefetch, writer, properties: Arc::new(properties) }
    }
}

impl fmt::Debug for WriteExec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("WriteExec").field("input", &self.input).finish_non_exhaustive()
    }
}

impl DisplayAs for WriteExec {
    fn fmt_as(&self, _format: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl ExecutionPlan for WriteExec {
    fn name(&self) -> &str {
        "WriteExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("a write has no input") };
        Ok(Arc::new(Self::new(input, Arc::clone(&self.schema), self.prefetch, Arc::clone(&self.writer))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let memory =
            MemoryConsumer::new("the open files of a write").with_can_spill(true).register(context.memory_pool());
        let rows = self.input.execute(partition, context)?;
        let rows = if self.prefetch { ahead(rows.schema(), WRITE_AHEAD_BYTES, move || Ok(rows)) } else { rows };
        let schema = Arc::clone(&self.schema);
        let rows = rows.map(move |batch| types::under_names(&batch?, &schema)).boxed();

        let message =
            futures::stream::once(Arc::clone(&self.writer).write_encoded(WriteTask { partition, memory }, rows));
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&MESSAGES), message.map_err(SparkError::into_datafusion))))
    }
}

/// Sends the writes of one type of writer to workers.
pub struct WriteCodec<W>(PhantomData<W>);

impl<W: RepeatableWriter> NodeCodec for WriteCodec<W> {
    type Node = WriteExec;
    type Spec = (W::Spec, Blob, bool);

    fn accepts(node: &WriteExec) -> bool {
        (&*node.writer as &dyn Any).is::<W>()
    }

    fn encode(node: &WriteExec, encoder: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        let writer: &W = (&*node.writer as &dyn Any).downcast_ref().ok_or_else(|| stays("it has another writer"))?;
        Ok((writer.encode(encoder)?, encoder.schema(&node.schema)?, node.prefetch))
    }

    fn decode(
        (writer, schema, prefetch): Self::Spec,
        mut inputs: Vec<Plan>,
        decoder: &Decoder<'_>,
    ) -> DataFusionResult<Plan> {
        let writer = Arc::new(W::decode(writer, decoder).map_err(SparkError::into_datafusion)?);
        Ok(Arc::new(WriteExec::new(inputs.swap_remove(0), decoder.schema(schema)?, prefetch, writer)))
    }
}
