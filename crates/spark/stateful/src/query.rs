//! The state and the watermarks of one run of a query.

use std::time::Instant;

use andiron_execution::physical::observe::CollectMetrics;
use andiron_execution::resolved::{Resolved, varies_by_batch};
use andiron_execution::streaming::extension;
use andiron_state::{OperatorSpec, StateStore};
use andiron_store::Location;
use andiron_streaming::OutputMode;
use andiron_streaming::progress::StateOperatorProgress;
use andiron_streaming::watermark::Watermarks;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use datafusion::common::tree_node::TreeNode as _;
use datafusion::execution::context::SessionContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::LogicalPlan;

use crate::batch_tables::{BatchTables, SourceTables};
use crate::migration::open_converted;
use crate::operator::{Context, Executor, analysis_error};
use crate::stages::{Stage, Stages, has_stages};

const ALLOW_MULTIPLE: &str = "spark.sql.streaming.statefulOperator.allowMultiple";

/// Runs a query's stateful operators and watermarks; for a query without either it does nothing. For each batch, call
/// [`Self::run`], write the result to the sink, and call [`Self::commit`]. After an error it must be dropped.
pub struct StatefulQuery {
    context: SessionContext,
    mode: OutputMode,
    /// None for a query without operators and watermarks.
    cut: Option<Stages>,
    /// Whether the plan has to be cut again for each batch, because the operators keep the expressions of their nodes.
    varies_by_batch: bool,
    /// Whether all operators drop late rows and evict by the batch's own watermark, as before Spark 3.4.
    has_one_watermark: bool,
    /// By operator number, as is `progress`.
    specs: Vec<OperatorSpec>,
    progress: Vec<StateOperatorProgress>,
    /// The earliest processing time at which an operator of the current batch has work again.
    due_ms: Option<i64>,
    store: Option<StateStore>,
    watermarks: Watermarks,
    batch_memory: MemoryReservation,
}

/// What a batch has done.
#[derive(Default)]
pub struct BatchSummary {
    pub operators: Vec<StateOperatorProgress>,
    /// The event times by Spark's names, in milliseconds.
    pub event_times_ms: Vec<(&'static str, i64)>,
    /// The time from which an operator has work even if no data arrives, because of the next watermark or a timer.
    pub next_batch_ms: Option<i64>,
}

impl StatefulQuery {
    /// Checks the stateful operators of a plan.
    pub fn new(
        plan: &LogicalPlan,
        mode: OutputMode,
        conf: &Conf,
        context: &SessionContext,
    ) -> Result<Self, SparkError> {
        let cut = has_stages(plan, mode)?.then(|| Stages::of(plan.clone(), mode, &context.state())).transpose()?;
        let stages = by_number(cut.as_ref());
        let specs = stages.iter().map(|stage| stage.operator.spec()).collect::<Result<_, _>>()?;
        for reason in stages.iter().filter_map(|stage| stage.operator.why_unbounded()) {
            tracing::warn!(reason, "the state of a streaming query is never evicted");
        }

        let is_observed = plan.exists(|node| Ok(extension::<CollectMetrics>(node).is_some()))?;
        let pool = &context.runtime_env().memory_pool;
        Ok(Self {
            context: context.clone(),
            mode,
            cut,
            varies_by_batch: varies_by_batch(plan)? || is_observed,
            has_one_watermark: !conf.bool(ALLOW_MULTIPLE, true),
            specs,
            progress: Vec::new(),
            due_ms: None,
            store: None,
            watermarks: Watermarks::default(),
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
        let stages = by_number(self.cut.as_ref());
        let mut store =
            open_converted(checkpoint, &stages, &self.specs, batch, retained_batches, &self.context).await?;
        stages.iter().for_each(|stage| store.name_columns(stage.id, &stage.column_names()));
        (self.store, self.watermarks) = (Some(store), watermarks);
        Ok(())
    }

    /// Those of the batch that is running, or else of the next one.
    pub fn watermarks(&self) -> &Watermarks {
        &self.watermarks
    }

    /// Runs the stateful operators over one batch, and returns the rest of the query. `rows` is the query with the
    /// batch's time, seeds, static tables and observations.
    pub async fn run(&mut self, rows: Resolved, sources: SourceTables, batch_ms: i64) -> Result<Resolved, SparkError> {
        let (Resolved { plan, columns }, mut batch) = (rows, BatchTables::new(sources));
        let Some(cut) = &mut self.cut else { return Ok(Resolved { plan: batch.bind(plan)?, columns }) };
        let store =
            self.store.as_mut().ok_or_else(|| SparkError::internal("a batch runs before its state is loaded"))?;

        let session = self.context.state();
        if self.varies_by_batch {
            *cut = Stages::of(plan, self.mode, &session)?;
        }
        if cut.is_watermark_redefined && !self.has_one_watermark && self.watermarks.current_ms > 0 {
            return Err(analysis_error("Redefining watermark is disallowed."));
        }

        let executor = Executor { session: &session, reservation: &self.batch_memory };
        let [before_ms, eviction_ms] = cut.input_watermarks_ms(&self.watermarks, self.has_one_watermark);
        let late_ms = if self.has_one_watermark { &eviction_ms } else { &before_ms };
        self.progress = vec![StateOperatorProgress::default(); self.specs.len()];
        for (index, stage) in cut.stages.iter().enumerate() {
            let started = Instant::now();
            let inputs = stage.inputs.iter().map(|input| batch.bind(input.clone())).collect::<Result<_, _>>()?;
            let [late_us, eviction_us] = [late_ms[index], eviction_ms[index]].map(|ms| ms.saturating_mul(1000));
            let context =
                Context { executor: &executor, tables: store.tables(stage.id), late_us, eviction_us, batch_ms };
            let output = stage.operator.run(inputs, context).await?;
            batch.add_output(stage, &output.batches)?;
            self.due_ms = self.due_ms.into_iter().chain(output.due_ms).min();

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

        Ok(Resolved { plan: batch.bind(cut.rest.clone())?, columns })
    }

    /// Makes the batch's state durable and advances the watermarks.
    pub async fn commit(&mut self) -> Result<BatchSummary, SparkError> {
        let mut summary = self.idle_summary();
        let started = Instant::now();
        if let Some(store) = &mut self.store {
            store.commit().await?;
        }
        let Some(cut) = &self.cut else {
            self.watermarks.advance(&[]);
            return Ok(summary);
        };

        self.batch_memory.free();
        summary.operators = std::mem::take(&mut self.progress);
        summary.operators.iter_mut().for_each(|operator| operator.commit_ms = started.elapsed().as_millis() as i64);

        let observed: Vec<_> = cut.watermarks.iter().map(|node| node.times.take_min_max_average()).collect();
        if let Some([min, max, average]) = observed.iter().flatten().next() {
            summary.event_times_ms.splice(..0, [("avg", *average), ("max", *max), ("min", *min)]);
        }
        let candidates = observed.iter().zip(&cut.watermarks);
        let candidates = candidates.map(|(times, node)| times.map(|[_, max, _]| max.saturating_sub(node.delay_ms)));
        self.watermarks.advance(&candidates.collect::<Vec<_>>());

        let [before_ms, after_ms] = cut.input_watermarks_ms(&self.watermarks, self.has_one_watermark);
        let has_risen = (cut.stages.iter().enumerate())
            .any(|(index, stage)| stage.operator.uses_watermark() && after_ms[index] > before_ms[index]);
        let due_ms = self.due_ms.take();
        summary.next_batch_ms = has_risen.then_some(i64::MIN).or(due_ms);
        Ok(summary)
    }

    /// The summary of a trigger that runs no batch.
    pub fn idle_summary(&self) -> BatchSummary {
        let has_watermark = self.cut.as_ref().is_some_and(|cut| !cut.watermarks.is_empty());
        let watermark = has_watermark.then_some(("watermark", self.watermarks.current_ms));
        BatchSummary { event_times_ms: Vec::from_iter(watermark), ..BatchSummary::default() }
    }
}

fn by_number(cut: Option<&Stages>) -> Vec<&Stage> {
    let mut stages: Vec<_> = cut.iter().flat_map(|cut| &cut.stages).collect();
    stages.sort_by_key(|stage| stage.id);
    stages
}
