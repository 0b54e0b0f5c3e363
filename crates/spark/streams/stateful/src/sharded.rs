//! Runs a stateful operator on workers. Its input is shuffled to the shards of its state. A task for each shard runs the
//! same operator as the driver would, writes the shard's next version, and reports it.

mod cache;
mod encoded;
mod output;
mod placement;
mod routing;
mod task;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use andiron_operators::codec::{Codec, Plan};
use andiron_operators::execute_in_order;
use andiron_operators::operator::Exec;
use andiron_planner::cluster::{Cluster, for_workers};
use andiron_state::{OperatorSpec, StateStore};
use andiron_store::Location;
use andiron_streaming::progress::StateOperatorProgress;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::execution::SessionState;
use datafusion::physical_plan::displayable;
use uuid::Uuid;

use self::output::OutputScan;
use self::placement::Placement;
use self::routing::Routing;
use self::task::{Report, ShardTasks, TaskSpec};
use crate::batch_tables::BatchTables;
use crate::operator::{Executor, StateSize, Times, only};
use crate::stages::Stage;

/// The operators with which stateful queries run on workers.
pub const CODECS: &[Codec] = &[Codec::of::<OutputScan>(), Codec::of::<Routing>(), Codec::of::<ShardTasks>()];

/// The driver's view of one operator's shards during a run of its query.
pub(crate) struct Shards {
    checkpoint: Location,
    spec: OperatorSpec,
    session: Arc<SessionState>,
    run: u64,
    placement: Placement,
    /// After the last batch on workers.
    size: StateSize,
    /// Whether the few rows of a batch were too large for the driver to route. They were then computed twice.
    has_large_rows: bool,
}

/// What an operator has done, apart from its rows.
#[derive(Default)]
pub(crate) struct Outcome {
    pub progress: StateOperatorProgress,
    pub size: StateSize,
    pub due_ms: Option<i64>,
}

enum Decision {
    OnWorkers(Plan),
    /// With the reason.
    InDriver(String),
}

impl Shards {
    pub fn new(checkpoint: &Location, spec: &OperatorSpec, session: &Arc<SessionState>) -> Self {
        Self {
            checkpoint: checkpoint.absolute(),
            spec: spec.clone(),
            session: Arc::clone(session),
            run: Uuid::new_v4().as_u64_pair().1,
            placement: Placement::default(),
            size: StateSize::default(),
            has_large_rows: false,
        }
    }

    /// Runs the operator on workers and adds its output to the batch. None if the driver has to run it.
    pub async fn run(
        &mut self,
        stage: &Stage,
        times: Times,
        store: &mut StateStore,
        batch: &mut BatchTables,
        executor: &Executor<'_>,
    ) -> Result<Option<Outcome>, SparkError> {
        let Some(cluster) = batch.cluster() else { return Ok(None) };
        let (id, name) = (stage.id, self.spec.name);
        let plan = match self.decide(cluster, stage, times, store, batch, executor).await? {
            Decision::OnWorkers(plan) => plan,
            Decision::InDriver(reason) => {
                batch.explain(format_args!("Operator {id} ({name}) has its state in the driver: {reason}"));
                return Ok(None);
            }
        };
        batch.explain(format_args!("Operator {id} ({name}) has its state on workers"));
        batch.explain(displayable(&*plan).indent(false));

        let bytes_min = cluster.bytes_min();
        let results =
            executor.collect_stream(execute_in_order(Arc::clone(&plan), Arc::clone(executor.task_context))?).await?;
        let (mut outcome, mut files, mut outputs) = (Outcome::default(), Vec::new(), Vec::new());
        for (report, rows) in Report::read_all(&results, &plan)? {
            report.add_to(&mut outcome);
            files.push(report.file);
            outputs.push((report.output, rows));
        }
        output::add_to_batch(outputs, &self.checkpoint, bytes_min, stage, batch)?;
        store.set_shards(id, files)?;
        self.size = outcome.size;
        Ok(Some(outcome))
    }

    async fn decide(
        &mut self,
        cluster: &dyn Cluster,
        stage: &Stage,
        times: Times,
        store: &mut StateStore,
        batch: &BatchTables,
        executor: &Executor<'_>,
    ) -> Result<Decision, SparkError> {
        let in_driver = |reason: &str| Ok(Decision::InDriver(reason.to_owned()));
        let keys = match stage.operator.shard_keys() {
            Ok(keys) => keys,
            Err(reason) => return in_driver(reason),
        };
        if self.checkpoint.local().is_some_and(|path| !cluster.is_shared(path)) {
            return in_driver("the checkpoint is a local path outside andiron.query.shared.paths");
        }

        let (shards, bytes_min) = (store.shard_count(stage.id), cluster.bytes_min());
        let state_bytes = if shards == 0 { StateSize::of(store.tables(stage.id)) } else { self.size }.bytes();
        let mut bytes = state_bytes;
        for input in &stage.inputs {
            if bytes < bytes_min {
                bytes = bytes.saturating_add(input.input_bytes(batch, executor.session).await?);
            }
        }
        if let Some(reason) = self.placement.why_in_driver(shards, bytes, bytes_min) {
            return in_driver(reason);
        }
        let Some(origin) = store.origin(stage.id) else { return in_driver("this batch converts it") };
        let cores = cluster.cores().await;
        if cores == 0 {
            return in_driver("no worker is usable");
        }

        // Until the state is on workers, its plan may yet be refused, and the driver would compute the input again.
        let is_on_workers = shards > 0;
        let shards = self.placement.shard_count(shards, cores);
        let table = only(&self.spec.tables)?;
        let key_types: Vec<_> = only(&keys)?.iter().map(|key| table.keys[*key].clone()).collect();
        let mut inputs = Vec::new();
        for (index, input) in stage.inputs.iter().enumerate() {
            if is_on_workers
                && !self.has_large_rows
                && let Some(rows) = input.kept_plan(batch, executor.session).await?
            {
                let keyed = stage.operator.keyed(index, rows, executor)?;
                if let Some(routed) =
                    routing::in_driver(keyed, key_types.clone(), shards, executor.task_context).await?
                {
                    inputs.push(routed);
                    continue;
                }
                self.has_large_rows = true;
            }
            let rows = input.undistributed_plan(batch, &for_workers(executor.session, cores)).await?;
            inputs.push(routing::to_shards(stage.operator.keyed(index, rows, executor)?, key_types.clone(), shards));
        }
        let spec = TaskSpec {
            cache_key: BuildHasherDefault::<DefaultHasher>::default().hash_one((self.checkpoint.plain(), stage.id)),
            run: self.run,
            checkpoint: self.checkpoint.clone(),
            origin,
            keys,
            shards,
            times,
            schema: Arc::clone(&stage.schema),
            bytes: state_bytes.max(bytes_min),
        };
        let (operator, session) = (Arc::clone(&stage.operator), Arc::clone(&self.session));
        let plan = cluster.distribute(ShardTasks { spec, operator, session, cache: None }.over(inputs))?;

        // A part on workers is a leaf, and the root says why anything else is left.
        if plan.exists(|node| Ok(node.is::<Exec<ShardTasks>>()))? {
            let reason = displayable(&*plan).one_line().to_string();
            return in_driver(self.placement.refuse(reason.trim_start_matches("InDriver: ")));
        }
        Ok(Decision::OnWorkers(plan))
    }
}
