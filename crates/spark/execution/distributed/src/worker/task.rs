//! The partitions of a stage that one worker runs.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use andiron_operators::codec::{Decoder, Plan, Reporters, external};
use andiron_operators::compact_columns;
use andiron_operators::operator::{Exec, Operator, lazy, partition_count, partitions_of, properties};
use andiron_operators::stages::runnable;
use andiron_operators::stored::{PendingRows, Rows, filled, in_schema};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion_distributed::{ExecuteTaskRequest, MaybeEncoded, ProducerHead, TaskKey};
use futures::future::{BoxFuture, OptionFuture, Shared};
use futures::{FutureExt, TryStreamExt};
use tokio::sync::mpsc::Sender;
use uuid::Uuid;

use super::gather::gathered;
use super::{Ended, Worker};
use crate::failure::{for_sending, lost, refused, with_reporter};
use crate::message::{Envelope, Output, REPORT_LABEL, TaskSpec, by_hash};

/// The library forgets a task that has had no request for ten minutes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// The worker of a task.
pub(super) struct Owner {
    pub(super) worker: Arc<Worker>,
    pub(super) ended: Ended,
}

/// The plan that the library runs. It keeps this for some time after the query, so the operators are not in it.
struct Task {
    running: Weak<Running>,
    worker: String,
    ended: Ended,
}

struct Running {
    spec: TaskSpec,
    plan: Plan,
    context: Arc<TaskContext>,
    /// For each partition, if the output is stored.
    stored: Vec<OnceLock<PendingRows>>,
    reporters: Reporters,
    /// Precedes the first row, since a Python function may print the secrets of its job.
    secrets_hidden: Option<Shared<BoxFuture<'static, ()>>>,
}

pub(super) fn open(envelope: Envelope, context: &TaskContext) -> Result<Plan> {
    let Some(owner) = context.session_config().get_extension::<Owner>() else {
        return internal_err!("a task has no worker");
    };
    let (worker, config) = (&owner.worker, context.session_config());
    let spec: TaskSpec = serde_json::from_str(&envelope.task).map_err(external)?;
    let decoder = Decoder::new(&worker.session, &worker.singletons, worker.calls(&envelope).map_err(for_sending)?);
    let width = config.target_partitions().div_ceil(spec.partitions.len().max(1));
    let decoded = decoder.decode(&worker.codecs, &envelope.plan);
    let decoded = decoded.and_then(|(plan, reporters)| Ok((runnable(plan, spec.batch_rows, width)?, reporters)));
    let (mut plan, reporters) = decoded.map_err(|error| for_sending(refused(error)))?;
    if let Output::Shuffled { .. } = spec.output {
        // The library adds DataFusion's repartitioning, which can deadlock with several inputs when it spills.
        plan = Arc::new(CoalescePartitionsExec::new(partitions_of(&plan, spec.partitions.clone())));
    }
    let config = config.clone().with_batch_size(spec.batch_rows);
    let context = Arc::new(TaskContext::default().with_session_config(config).with_runtime(context.runtime_env()));
    let (partitions, schema) = (partition_count(&plan), plan.schema());
    let secrets_hidden = spec.secrets.as_deref().map(|secrets| (worker.hide_secrets)(secrets).shared());
    let stored = vec![OnceLock::new(); partitions];
    let running = Arc::new(Running { spec, plan, context, stored, reporters, secrets_hidden });
    let task = Task {
        running: Arc::downgrade(&running),
        worker: running.spec.worker.clone(),
        ended: Arc::clone(&owner.ended),
    };
    tokio::spawn(async move {
        while tokio::time::timeout(REFRESH_INTERVAL, owner.ended.wait()).await.is_err() {
            let _ = owner.worker.service.execute_task(running.empty_request()).await;
        }
    });
    Ok(task.into_plan(Vec::new(), properties(schema, partitions)))
}

impl Running {
    /// A request for no partition. The first request of a task decides how its rows are partitioned.
    fn empty_request(&self) -> ExecuteTaskRequest {
        let (query, stage_id, task_number) = self.spec.key;
        let producer_head = match &self.spec.output {
            Output::Shuffled { keys, partitions } => ProducerHead::RepartitionExec {
                partitioning: MaybeEncoded::Decoded(by_hash(keys, &self.plan.schema(), *partitions)),
            },
            Output::Streamed | Output::Stored => ProducerHead::None,
        };
        let task_key = TaskKey { query_id: Uuid::from_u128(query), stage_id, task_number };
        ExecuteTaskRequest { task_key, target_partition_start: 0, target_partition_end: 0, producer_head }
    }

    fn rows(&self, partition: usize) -> Result<SendableRecordBatchStream> {
        let (schema, context) = (self.plan.schema(), Arc::clone(&self.context));
        match self.spec.output {
            Output::Streamed => self.plan.execute(partition, context),
            Output::Stored => {
                let own = partitions_of(&self.plan, vec![partition]);
                let store = || PendingRows::new(filled(&Rows::default(), own, self.plan.schema(), true, context));
                let rows = self.stored[partition].get_or_init(store).read(schema, 0, 1);
                Ok(gathered(rows, 1, &self.context))
            }
            Output::Shuffled { partitions, .. } => {
                Ok(gathered(self.plan.execute(partition, context)?, partitions, &self.context))
            }
        }
    }

    async fn send(&self, partition: usize, output: Sender<Result<RecordBatch>>) -> Result<()> {
        OptionFuture::from(self.secrets_hidden.clone()).await;
        let (schema, mut rows) = (self.plan.schema(), self.rows(partition)?);
        // The library compacts only whole columns, and would send every buffer that a nested view refers to.
        while let Some(batch) = rows.try_next().await?
            && output.send(Ok(compact_columns(&in_schema(&batch, &schema)?, DataType::is_nested)?)).await.is_ok()
        {
        }
        Ok(())
    }
}

impl Task {
    /// The library would take a panic for the end of the rows.
    async fn run(&self, partition: usize, output: Sender<Result<RecordBatch>>) -> Result<(), SparkError> {
        let ended = || lost(&self.worker, "its connection to the driver has ended");
        let running = self.running.upgrade().ok_or_else(ended)?;
        tokio::select! {
            biased;
            _ = self.ended.wait() => Err(ended()),
            sent = AssertUnwindSafe(running.send(partition, output)).catch_unwind() => {
                let sent = sent.map_err(|_| SparkError::internal(format!("a task on {} panicked", self.worker)))?;
                sent.map_err(|error| with_reporter(error.into(), &self.worker))
            }
        }
    }
}

impl Operator for Task {
    const NAME: &'static str = "TaskExec";

    /// A reader on the same worker calls this for the partitions of other workers too, but never polls them.
    fn execute(node: &Exec<Self>, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (task, schema) = (Arc::clone(&node.operator), node.schema());
        Ok(lazy(node.schema(), async move {
            let mut rows = RecordBatchReceiverStreamBuilder::new(schema, 1);
            let output = rows.tx();
            rows.spawn(async move { task.run(partition, output).await.map_err(for_sending) });
            Ok(rows.build())
        }))
    }

    /// The library sends these to the driver when the query has ended. Without a report that it can read, the driver
    /// fails the query.
    fn metrics(&self) -> Option<MetricsSet> {
        let report = self.running.upgrade().and_then(|running| running.reporters.report().ok());
        let metrics = ExecutionPlanMetricsSet::new();
        MetricBuilder::new(&metrics).with_new_label(REPORT_LABEL, report.unwrap_or_default()).global_counter("report");
        Some(metrics.clone_inner())
    }
}
