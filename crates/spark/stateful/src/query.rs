//! The state and the watermarks of one run of a query.

use std::sync::Arc;
use std::time::Instant;

use andiron_execution::resolved::{Resolved, StreamingSource, StreamingTable};
use andiron_state::{OperatorSpec, StateStore};
use andiron_store::Location;
use andiron_streaming::OutputMode;
use andiron_streaming::progress::StateOperatorProgress;
use andiron_streaming::watermark::Watermarks;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use datafusion::execution::context::SessionContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::LogicalPlan;

use crate::operator::{Context, Executor, analysis_error};
use crate::resources::table_resources;
use crate::stages::{Stages, has_stages};

const ALLOW_MULTIPLE: &str = "spark.sql.streaming.statefulOperator.allowMultiple";

/// Runs a query's stateful operators and watermarks; for a query without either it does nothing. For each batch, call
/// [`Self::run`], write the result to the sink, and call [`Self::commit`]. After an error it must be dropped.
pub struct StatefulQuery {
    context: SessionContext,
    mode: OutputMode,
    has_stages: bool,
    has_watermark: bool,
    /// Whether all operators drop late rows and evict by the batch's own watermark, as before Spark 3.4.
    has_one_watermark: bool,
    /// By operator number, as is `progress`.
    specs: Vec<OperatorSpec>,
    progress: Vec<StateOperatorProgress>,
    store: Option<StateStore>,
    watermarks: Watermarks,
    /// The batch between `run` and `commit`.
    running: Option<Stages>,
    batch_memory: MemoryReservation,
}

/// What a batch has done.
#[derive(Default)]
pub struct BatchSummary {
    pub operators: Vec<StateOperatorProgress>,
    /// The event times by Spark's names, in milliseconds.
    pub event_times_ms: Vec<(&'static str, i64)>,
    /// Whether the next watermark gives an operator work, even if no data arrives.
    pub needs_another_batch: bool,
}

impl StatefulQuery {
    /// Checks the stateful operators of a plan.
    pub fn new(
        plan: &LogicalPlan,
        mode: OutputMode,
        conf: &Conf,
        context: &SessionContext,
    ) -> Result<Self, SparkError> {
        let has_stages = has_stages(plan, mode)?;
        let (mut specs, mut has_watermark) = (Vec::new(), false);
        if has_stages {
            let Stages { mut stages, watermarks, .. } = Stages::of(plan.clone(), mode, &context.state())?;
            stages.sort_by_key(|stage| stage.id);
            specs = stages.iter().map(|stage| stage.operator.spec()).collect::<Result<_, _>>()?;
            has_watermark = !watermarks.is_empty();
            for reason in stages.iter().filter_map(|stage| stage.operator.why_unbounded()) {
                tracing::warn!(reason, "the state of a streaming query is never evicted");
            }
        }

        let pool = &context.runtime_env().memory_pool;
        Ok(Self {
            context: context.clone(),
            mode,
            has_stages,
            has_watermark,
            has_one_watermark: !conf.bool(ALLOW_MULTIPLE, true),
            specs,
            progress: Vec::new(),
            store: None,
            watermarks: Watermarks::default(),
            running: None,
            batch_memory: MemoryConsumer::new("the rows of a stateful micro-batch").register(pool),
        })
    }

    /// Loads the state with which `batch` begins.
    pub async fn recover(
        &mut self,
        checkpoint: &Location,
        batch: i64,
        watermarks: Watermarks,
        retained_batches: i64,
    ) -> Result<(), SparkError> {
        let resources = || table_resources(&self.context);
        let store = StateStore::open(checkpoint, &self.specs, batch, retained_batches, resources).await?;
        (self.store, self.watermarks) = (Some(store), watermarks);
        Ok(())
    }

    /// Those of the batch that is running, or else of the next one.
    pub fn watermarks(&self) -> &Watermarks {
        &self.watermarks
    }

    /// Runs the stateful operators over one batch, and returns the rest of the query. `bound` replaces the streaming
    /// sources of a plan by the batch's rows.
    pub async fn run(
        &mut self,
        rows: Resolved,
        now_ms: i64,
        bound: impl Fn(LogicalPlan) -> Result<LogicalPlan, SparkError> + Sync,
    ) -> Result<Resolved, SparkError> {
        if !self.has_stages {
            return Ok(Resolved { plan: bound(rows.plan)?, columns: rows.columns });
        }
        let store =
            self.store.as_mut().ok_or_else(|| SparkError::internal("a batch runs before its state is loaded"))?;

        // The operators keep the expressions of their nodes, so these get the batch's time and seeds first.
        let unbounded =
            |source: &StreamingSource| Ok(Arc::new(StreamingTable { source: Arc::new(source.clone()) }) as _);
        let Resolved { plan, columns } = rows.with_bounded_sources(now_ms, unbounded)?;
        let session = self.context.state();
        let cut = Stages::of(plan, self.mode, &session)?;
        if cut.is_watermark_redefined && !self.has_one_watermark && self.watermarks.current_ms > 0 {
            return Err(analysis_error("Redefining watermark is disallowed."));
        }

        let executor = Executor { session: &session, reservation: &self.batch_memory };
        let [before_ms, eviction_ms] = cut.input_watermarks_ms(&self.watermarks, self.has_one_watermark);
        let late_ms = if self.has_one_watermark { &eviction_ms } else { &before_ms };
        self.progress = vec![StateOperatorProgress::default(); self.specs.len()];
        for (index, stage) in cut.stages.iter().enumerate() {
            let started = Instant::now();
            let inputs = stage.inputs.iter().cloned().map(&bound).collect::<Result<_, _>>()?;
            let [late_us, eviction_us] = [late_ms[index], eviction_ms[index]].map(|ms| ms.saturating_mul(1000));
            let context = Context { executor: &executor, tables: store.tables(stage.id), late_us, eviction_us };
            let output = stage.operator.run(inputs, context).await?;
            stage.output.set(&output.batches)?;

            let tables = store.tables(stage.id);
            self.progress[stage.id] = StateOperatorProgress {
                name: self.specs[stage.id].name,
                memory_bytes: tables.iter().map(|table| table.memory_bytes() as i64).sum(),
                updates_ms: started.elapsed().as_millis() as i64,
                store_instances: tables.len() as i64,
                ..output.progress
            };
            let spilled_bytes: i64 = tables.iter().map(|table| table.spilled_bytes() as i64).sum();
            self.progress[stage.id].custom.extend((spilled_bytes > 0).then_some(("spilledBytes", spilled_bytes)));
        }

        let plan = bound(cut.rest.clone())?;
        self.running = Some(cut);
        Ok(Resolved { plan, columns })
    }

    /// Makes the batch's state durable and advances the watermarks.
    pub async fn commit(&mut self) -> Result<BatchSummary, SparkError> {
        let mut summary = self.idle_summary();
        let started = Instant::now();
        if let Some(store) = &mut self.store {
            store.commit().await?;
        }
        let Some(cut) = self.running.take() else {
            self.watermarks.advance(&[]);
            return Ok(summary);
        };

        self.batch_memory.free();
        summary.operators = std::mem::take(&mut self.progress);
        summary.operators.iter_mut().for_each(|operator| operator.commit_ms = started.elapsed().as_millis() as i64);

        let observed: Vec<_> = cut.watermarks.iter().map(|node| node.times.min_max_average()).collect();
        if let Some([min, max, average]) = observed.iter().flatten().next() {
            summary.event_times_ms.splice(..0, [("avg", *average), ("max", *max), ("min", *min)]);
        }
        let candidates = observed.iter().zip(&cut.watermarks);
        let candidates = candidates.map(|(times, node)| times.map(|[_, max, _]| max.saturating_sub(node.delay_ms)));
        self.watermarks.advance(&candidates.collect::<Vec<_>>());

        let [before_ms, after_ms] = cut.input_watermarks_ms(&self.watermarks, self.has_one_watermark);
        summary.needs_another_batch = (cut.stages.iter().enumerate())
            .any(|(index, stage)| stage.operator.uses_watermark() && after_ms[index] > before_ms[index]);
        Ok(summary)
    }

    /// The summary of a trigger that runs no batch.
    pub fn idle_summary(&self) -> BatchSummary {
        let watermark = self.has_watermark.then_some(("watermark", self.watermarks.current_ms));
        BatchSummary { event_times_ms: Vec::from_iter(watermark), ..BatchSummary::default() }
    }
}
