//! The plan node that runs a stateful operator over each of its shards, and returns a row with a report for each.

use std::fmt;
use std::sync::{Arc, OnceLock};

use andiron_operators::codec::{Decoder, Encoder, Locality, NodeCodec, Plan};
use andiron_operators::operator::{self, Exec, partition_count, properties};
use andiron_state::{Origin, Shard, ShardFile, ShardKeys, ShardStore};
use andiron_store::Location;
use andiron_values::SparkError;
use arrow::array::{AsArray as _, BinaryArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::cache::{ShardCache, ShardId};
use super::encoded::EncodedOperator;
use super::output::{self, OutputFiles};
use super::{Outcome, routing};
use crate::deduplicate::DUPLICATES_METRIC;
use crate::operator::{Executor, Input, Operator, Output, StateSize, Times};
use crate::resources::shard_resources;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct TaskSpec {
    /// With `run`, as in [`ShardId`].
    pub cache_key: u64,
    pub run: u64,
    pub checkpoint: Location,
    pub origin: Origin,
    pub keys: ShardKeys,
    pub shards: usize,
    pub times: Times,
    /// Of the operator's output.
    pub schema: SchemaRef,
    /// The size of the state, but at least that from which a plan runs on workers.
    pub bytes: u64,
}

pub(super) struct ShardTasks {
    pub spec: TaskSpec,
    pub operator: Arc<dyn Operator>,
    pub session: Arc<SessionState>,
    /// None in the driver, which runs the tasks if the last worker is lost during the batch.
    pub cache: Option<Arc<ShardCache>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub file: ShardFile,
    pub output: OutputFiles,
    size: StateSize,
    due_ms: Option<i64>,
    rows_total: i64,
    rows_updated: i64,
    rows_removed: i64,
    late_rows: i64,
    duplicates: Option<i64>,
}

impl Report {
    /// The report as JSON, and the output that is in no file.
    fn schema() -> SchemaRef {
        Arc::new(Schema::new(["report", "rows"].map(|name| Field::new(name, DataType::Binary, false)).to_vec()))
    }

    /// Parses the rows of the plan, in the order of the shards.
    pub fn read_all(results: &[RecordBatch], plan: &Plan) -> Result<Vec<(Self, Vec<u8>)>, SparkError> {
        let column = |index| results.iter().flat_map(move |batch| batch.column(index).as_binary::<i32>()).flatten();
        if column(0).count() != partition_count(plan) {
            return Err(SparkError::internal("a shard of the state has no report"));
        }
        let reports = column(0).map(|json| serde_json::from_slice(json).map_err(SparkError::internal));
        reports.zip(column(1)).map(|(report, rows)| Ok((report?, rows.to_vec()))).collect()
    }

    pub fn add_to(&self, Outcome { progress, size, due_ms }: &mut Outcome) {
        progress.rows_total += self.rows_total;
        progress.rows_updated += self.rows_updated;
        progress.rows_removed += self.rows_removed;
        progress.rows_dropped_by_watermark += self.late_rows;
        let before = progress.custom.pop().map_or(0, |(_, count)| count);
        progress.custom.extend(self.duplicates.map(|count| (DUPLICATES_METRIC, before + count)));
        size.memory_bytes += self.size.memory_bytes;
        size.spilled_bytes += self.size.spilled_bytes;
        *due_ms = due_ms.iter().copied().chain(self.due_ms).min();
    }
}

/// Closed when the task's result is no longer wanted.
type Cancellation = oneshot::Receiver<()>;

async fn unless<T>(
    cancelled: &mut Cancellation,
    work: impl Future<Output = Result<T, SparkError>>,
) -> Result<T, SparkError> {
    tokio::select! {
        biased;
        _ = cancelled => Err(SparkError::internal("the task was cancelled")),
        result = work => result,
    }
}

impl ShardTasks {
    pub fn over(self, inputs: Vec<Plan>) -> Plan {
        let properties = properties(Report::schema(), self.spec.shards);
        operator::Operator::into_plan(self, inputs, properties)
    }

    async fn open(&self, id: ShardId) -> Result<ShardStore, SparkError> {
        let TaskSpec { checkpoint, origin, keys, shards, .. } = &self.spec;
        if let Some(store) = self.cache.as_ref().and_then(|cache| cache.take(id, origin)) {
            return Ok(store);
        }
        let (operator, version, shard) = (origin.operator, origin.version, id.shard.index);
        tracing::info!(checkpoint = checkpoint.plain(), operator, version, shard, shards, "loading a shard of state");
        let resources = || shard_resources(&self.session, *shards);
        ShardStore::open(checkpoint, origin, id.shard, keys, &self.operator.spec()?.tables, &resources).await
    }

    fn keep(&self, id: ShardId, store: ShardStore) {
        if let Some(cache) = &self.cache {
            cache.put(id, store);
        }
    }

    async fn run(
        &self,
        index: usize,
        inputs: &[Input<'_>],
        task_context: &Arc<TaskContext>,
        cancelled: &mut Cancellation,
    ) -> Result<RecordBatch, SparkError> {
        let spec = &self.spec;
        let id = ShardId { key: spec.cache_key, run: spec.run, shard: Shard { index, count: spec.shards } };
        let mut store = unless(cancelled, self.open(id)).await?;

        let reservation = &MemoryConsumer::new("the rows of a stateful task").register(task_context.memory_pool());
        let executor = Executor { session: &self.session, task_context, reservation };
        let ran = unless(cancelled, self.operator.run(inputs, spec.times.context(&executor, store.tables()))).await;
        let Output { batches, progress, due_ms } = match ran {
            Ok(output) => output,
            Err(error) => {
                // The loss of another worker usually ends a task while it waits for its input.
                if store.is_at(&spec.origin) {
                    self.keep(id, store);
                }
                return Err(error);
            }
        };

        let size = StateSize::of(store.tables());
        let output = output::write(batches, &spec.schema, spec.shards, &spec.checkpoint, store.temporary_prefix());
        let ((store, file), (output, rows)) =
            unless(cancelled, futures::future::try_join(store.write(), output)).await?;
        self.keep(id, store);

        let report = Report {
            file,
            output,
            size,
            due_ms,
            rows_total: progress.rows_total,
            rows_updated: progress.rows_updated,
            rows_removed: progress.rows_removed,
            late_rows: progress.rows_dropped_by_watermark,
            duplicates: progress.custom.iter().find(|(name, _)| *name == DUPLICATES_METRIC).map(|(_, count)| *count),
        };
        let values = [serde_json::to_vec(&report).map_err(SparkError::internal)?, rows];
        let columns = values.map(|value| Arc::new(BinaryArray::from_iter_values([value])) as _);
        Ok(RecordBatch::try_new(Report::schema(), columns.into())?)
    }
}

impl operator::Operator for ShardTasks {
    const NAME: &'static str = "StateExec";

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ": operator={}, shards={}", self.spec.origin.operator, self.spec.shards)
    }

    /// Tables block, for seconds if they are large, and the worker must go on answering. So a task has its own thread.
    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let inputs = node.inputs.iter().map(|input| routing::of_shard(input, partition).map(Input::Shard));
        let (inputs, tasks) = (inputs.collect::<Result<Vec<_>>>()?, Arc::clone(&node.operator));
        let report = async move {
            let (_wanted, mut cancelled) = oneshot::channel();
            let run = move || Handle::current().block_on(tasks.run(partition, &inputs, &context, &mut cancelled));
            let joined = tokio::task::spawn_blocking(run).await;
            joined
                .map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))?
                .map_err(SparkError::into_datafusion)
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(Report::schema(), futures::stream::once(report))))
    }
}

/// The state of a worker's session, which is costly to copy.
#[derive(Default)]
struct WorkerSession(OnceLock<Arc<SessionState>>);

impl NodeCodec for ShardTasks {
    type Node = Exec<Self>;
    type Spec = (TaskSpec, EncodedOperator);

    fn input_bytes(node: &Exec<Self>) -> u64 {
        node.spec.bytes
    }

    fn locality(node: &Exec<Self>) -> Locality {
        Locality::Cached(node.spec.cache_key)
    }

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let Self { spec, operator, .. } = &**node;
        Ok((spec.clone(), EncodedOperator::of(&**operator, encoder)?))
    }

    fn decode((spec, operator): Self::Spec, inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let operator = operator.decode(decoder).map_err(SparkError::into_datafusion)?;
        let Some(state) = decoder.session.as_any().downcast_ref::<SessionState>() else {
            return internal_err!("a worker has no session state");
        };
        let session = decoder.worker.get::<WorkerSession>();
        let session = Arc::clone(session.0.get_or_init(|| Arc::new(state.clone())));
        Ok(Self { spec, operator, session, cache: Some(decoder.worker.get()) }.over(inputs))
    }
}
