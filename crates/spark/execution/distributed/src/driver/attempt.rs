//! One run of a plan on a fixed set of workers. The library's coordinator sends the tasks; dropping the run ends them.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use andiron_operators::codec::{Encoded, Plan, external};
use andiron_operators::operator::{Exec, Operator, lazy, properties};
use andiron_operators::stored::{Rows, StoredRows, filled};
use andiron_values::SparkError;
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::{EmptyRecordBatchStream, ExecutionPlan, collect};
use datafusion_distributed::{
    DistributedExec, DistributedExt, MaybeEncoded, RouteTasksEvent, RouteTasksEventResponse, SetPlanRequest, TaskKey,
    WorkerToCoordinatorMsg,
};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::Session;
use crate::failure::refused;
use crate::members::{Member, Usable};
use crate::message::{Envelope, EnvelopeCodec, REPORT_LABEL, TaskSpec};
use crate::network::{Messages, TaskSender};
use crate::stages::{self, Stage};

/// A driver remembers for so many sets of files that a worker has them.
const FILE_SETS_MAX: usize = 1024;

pub(super) struct Attempt {
    session: Session,
    batch_rows: usize,
    files_hash: Vec<u8>,
    resends_files: bool,
    /// By the number of the stage.
    plans: Mutex<HashMap<usize, Arc<Encoded>>>,
    reports: Mutex<Vec<(Arc<Task>, String)>>,
    /// The library reports the failure to send a task only after the last row.
    failure: SetOnce<SparkError>,
}

impl Attempt {
    pub(super) async fn run(
        plan: &Plan,
        batch_rows: usize,
        session: &Session,
        workers: &[Usable],
        resends_files: bool,
        context: &TaskContext,
    ) -> Result<Arc<StoredRows>, SparkError> {
        let (files_hash, (plans, reports, failure)) = (session.user_code.files_hash(), Default::default());
        let own =
            Arc::new(Self { session: session.clone(), batch_rows, files_hash, resends_files, plans, reports, failure });
        let mut config = context.session_config().clone();
        session.driver.network.configure(&mut config, Some(Arc::clone(&own) as _))?;
        config.set_distributed_user_codec(EnvelopeCodec(|_, _| internal_err!("a driver gets a task")));
        config.set_distributed_route_tasks_handler(route);
        let context = TaskContext::default().with_session_config(config).with_runtime(context.runtime_env());

        let (last_stage, rows) =
            (stages::cut(plan, &session.driver.codecs, workers).map_err(refused)?, Rows::default());
        let head = StoreRows(Arc::clone(&rows)).into_plan(vec![last_stage], properties(plan.schema(), 1));
        let ended = tokio::select! {
            error = own.failure.wait() => Err(error.clone()),
            ended = collect(Arc::new(DistributedExec::new(head)), Arc::new(context)) => ended.map_err(SparkError::from),
        };
        own.failure.get().cloned().map_or(ended, Err)?;
        own.commit()?;
        rows.get().cloned().ok_or_else(|| SparkError::internal("the workers have ended without rows"))
    }

    fn commit(&self) -> Result<()> {
        self.reports.lock().drain(..).try_for_each(|(task, report)| {
            task.plan.receivers.receive(&report)?;
            let mut worker = task.worker.state.lock();
            if worker.files.len() >= FILE_SETS_MAX {
                worker.files.clear();
            }
            worker.files.insert(self.files_hash.clone());
            (worker.losses, worker.has_reported) = (0, false);
            Ok(())
        })
    }

    /// Puts the plan of a task in an envelope. None if the request only refers to a stage.
    fn prepare(&self, request: &mut SetPlanRequest) -> Result<Option<Arc<Task>>> {
        let MaybeEncoded::Decoded(root) = &request.plan else { return internal_err!("a plan is encoded twice") };
        let (stage, TaskKey { query_id, stage_id, task_number }) = (Stage::below(root)?, request.task_key);
        let [input] = &stage.inputs[..] else { return Ok(None) };
        let plan = match self.plans.lock().entry(stage_id) {
            Entry::Occupied(known) => Arc::clone(known.get()),
            Entry::Vacant(new) => Arc::clone(new.insert(Arc::new(self.session.driver.encoder().encode(input)?))),
        };
        let spec = TaskSpec {
            key: (query_id.as_u128(), stage_id, task_number),
            worker: request.target_worker_url.authority().to_owned(),
            partitions: (0..stage.tasks.len()).filter(|partition| stage.tasks[*partition] == task_number).collect(),
            output: stage.output.clone(),
            batch_rows: self.batch_rows,
            secrets: self.session.secrets.clone(),
        };
        let worker = Arc::clone(&stage.workers[task_number]);
        let needs_files = self.resends_files || !worker.state.lock().files.contains(&self.files_hash);
        let files = needs_files.then(|| self.session.user_code.files().map_err(SparkError::into_datafusion));
        let envelope = Envelope {
            task: serde_json::to_string(&spec).map_err(external)?,
            plan: plan.bytes.clone(),
            files_hash: self.files_hash.clone(),
            files: files.transpose()?.unwrap_or_default(),
        };
        request.plan = MaybeEncoded::Decoded(envelope.into_plan(Vec::new(), Arc::clone(stage.properties())));
        Ok(Some(Task::start(worker, plan)))
    }

    fn fail(&self, error: SparkError) -> DataFusionError {
        let _ = self.failure.set(error.clone());
        error.into_datafusion()
    }

    fn receive(&self, task: &Arc<Task>, message: &WorkerToCoordinatorMsg) {
        let WorkerToCoordinatorMsg::TaskMetrics(metrics) = message else { return };
        let labels =
            metrics.pre_order_plan_metrics.iter().flat_map(|set| set.iter()).flat_map(|metric| metric.labels());
        let reports = labels.filter(|label| label.name() == REPORT_LABEL);
        self.reports.lock().extend(reports.map(|report| (Arc::clone(task), report.value().to_owned())));
    }
}

impl TaskSender for Attempt {
    fn send(
        self: Arc<Self>,
        mut request: SetPlanRequest,
        send: Box<dyn FnOnce(SetPlanRequest) -> Messages>,
    ) -> Messages {
        let task = match self.prepare(&mut request) {
            Ok(Some(task)) => task,
            Ok(None) => return stream::empty().boxed(),
            Err(error) => return stream::iter([Err(self.fail(refused(error)))]).boxed(),
        };
        let watched = move |message: Result<_>| {
            message.inspect(|message| self.receive(&task, message)).map_err(|error| self.fail(error.into()))
        };
        send(request).map(watched).boxed()
    }
}

fn route(event: RouteTasksEvent<'_>) -> Option<Result<RouteTasksEventResponse>> {
    let urls = Stage::below(event.plan).map(|stage| stage.workers.iter().map(|worker| worker.url.clone()).collect());
    Some(urls.map(RouteTasksEventResponse::new))
}

/// Counts as running until it is dropped.
struct Task {
    worker: Arc<Member>,
    plan: Arc<Encoded>,
}

impl Task {
    fn start(worker: Arc<Member>, plan: Arc<Encoded>) -> Arc<Self> {
        let mut state = worker.state.lock();
        state.status.started_tasks += 1;
        state.status.running_tasks += 1;
        drop(state);
        Arc::new(Self { worker, plan })
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.worker.state.lock().status.running_tasks -= 1;
    }
}

/// Stores the partitions of its input and returns no rows. The library's coordinator has only one partition.
struct StoreRows(Rows);

impl Operator for StoreRows {
    const NAME: &'static str = "StoreRowsExec";

    fn execute(node: &Exec<Self>, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let stored = filled(&node.0, Arc::clone(&node.inputs[0]), node.schema(), true, context);
        let no_rows = Box::pin(EmptyRecordBatchStream::new(node.schema()));
        Ok(lazy(node.schema(), async { stored.await.map(|_| no_rows as _) }))
    }
}
