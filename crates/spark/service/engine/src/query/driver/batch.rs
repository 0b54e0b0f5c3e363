//! One batch, from its offsets to its rows in the sink and its stored state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_catalog::bindings;
use andiron_connector_api::checkpoint::StagedCommit;
use andiron_connector_api::connector::{Batch, BoundedRows, Endpoint, WriteInput};
use andiron_planner::cluster;
use andiron_planner::observe::Observations;
use andiron_planner::resolved::Resolved;
use andiron_stateful::{BatchTables, SinkRows, StatefulQuery};
use andiron_streaming::checkpoint::{CommitMetadata, OffsetSeq, OffsetSeqMetadata, pinned_confs};
use andiron_streaming::machine::OffsetText;
use andiron_streaming::progress::SinkProgress;
use andiron_streaming::watermark::POLICY_CONF;
use andiron_values::SparkError;
use datafusion::physical_plan::displayable;

use super::Driver;
use crate::hooks::NextBatch;
use crate::observed;
use crate::query::progress::BatchStats;

/// How far the current batch has come.
#[derive(Default)]
pub(in crate::query) struct CurrentBatch {
    /// Whether all its records were processed in real time.
    pub(super) is_sent: bool,
    /// The rows of each source that were not counted yet.
    bounded: Vec<Option<BoundedRows>>,
    input_rows: Vec<i64>,
    pub(super) output_rows: i64,
    /// Set if the stateful operators ran while the offsets were written.
    for_sink: Option<SinkRows>,
    observations: Observations,
    /// The commit without a watermark, if it was prepared while the sink wrote.
    commit: Option<StagedCommit>,
}

impl CurrentBatch {
    /// Counts the rows that were read from the sources, and releases them.
    pub(super) fn count_input(&mut self) {
        self.input_rows.resize(self.bounded.len(), 0);
        for (total, rows) in self.input_rows.iter_mut().zip(self.bounded.drain(..)) {
            *total += rows.map_or(0, |rows| (rows.counted)());
        }
    }
}

impl Driver {
    /// Writes `offsets/batch`. Meanwhile it runs the batch as far as that changes neither the sink nor the checkpoint.
    pub(super) async fn write_offsets(
        &mut self,
        batch: i64,
        start: &[OffsetText],
        end: Vec<OffsetText>,
        prune_below: Option<i64>,
    ) -> Result<(), SparkError> {
        let store = self.store.clone();
        let started = Instant::now();
        for observer in &mut self.observers {
            observer.planned(batch, self.batch_time_ms).await?;
        }
        let seq = OffsetSeq { metadata: Some(self.offset_metadata()), sources: end };
        let write = async { store.write_offsets(batch, &seq, prune_below).await.map(|()| started.elapsed()) };
        let run = async {
            let has_writing_source = self.sources.iter().any(|planned| !planned.source.written_topics().is_empty());
            // Static tables are read as part of the sink's transaction.
            if !self.state.varies_by_batch() && !self.state.has_side_effects() && !has_writing_source {
                self.current.for_sink = Some(self.run_operators(batch, start, &seq.sources).await?);
                // This comes last, so that other writers have no more time for a conflict while the operators run.
                self.progress.time("addBatch", self.sink.prepare_batch(self.query.id(), batch)).await?;
            }
            Ok(())
        };

        let (written, ran) = futures::join!(write, run);
        self.progress.add_duration("walCommit", written?);
        ran
    }

    fn offset_metadata(&self) -> OffsetSeqMetadata {
        let watermarks = self.state.watermarks();
        let mut conf = pinned_confs(|name| self.start_session.conf().get(name));
        conf.insert(POLICY_CONF.to_owned(), watermarks.policy.name().to_owned());
        OffsetSeqMetadata { batch_watermark_ms: watermarks.current_ms, batch_timestamp_ms: self.batch_time_ms, conf }
    }

    /// Gives the plan the time, the static tables and the observations of the batch, unless it has them.
    pub(super) async fn begin_batch(
        &mut self,
        batch: i64,
        start: &[OffsetText],
        end: &[OffsetText],
    ) -> Result<(), SparkError> {
        self.progress.processing();
        let started = Instant::now();
        let previous = self.batch.replace(batch);
        if previous == Some(batch) {
            return Ok(());
        }
        if previous.is_none() {
            self.query.set_explain(format!("== Physical Plan ==\n{}\n", self.rows.plan.display_indent()));
            if self.real_time.is_some()
                && cluster::of(self.start_session.runner().context().state_ref().read().config()).is_some()
            {
                self.query.set_placement("\nInDriver: the query runs in real-time mode\n".to_owned());
            }
        }

        for planned in &mut self.sources {
            planned.source.begin_batch(batch);
        }
        self.replan(batch, start, end).await?;
        self.bind_plan().await?;
        self.progress.add_duration("queryPlanning", started.elapsed());
        Ok(())
    }

    async fn bind_plan(&mut self) -> Result<(), SparkError> {
        if self.state.varies_by_batch() {
            let Resolved { plan, columns } = bindings::current(&self.start_session, &self.rows, false).await?;
            let mut rows = Resolved { plan: self.current.observations.attached_to(plan)?, columns };
            // A batch in real time runs its plan many times, and each run would repeat the same numbers.
            if let (Some(batch_id), None) = (self.batch, &self.real_time) {
                rows = rows.with_batch_id(batch_id)?;
            }
            let connectors = self.start_session.connectors();
            self.state.begin_batch(rows, self.batch_time_ms, &|table| {
                connectors.iter().find_map(|connector| connector.table_format()?.rows_version(table))
            })?;
        }
        Ok(())
    }

    async fn replan(&mut self, id: i64, start: &[OffsetText], end: &[OffsetText]) -> Result<(), SparkError> {
        let Some(replanner) = &mut self.replanner else { return Ok(()) };
        let session = &self.start_session;
        let query_id = self.query.id();
        let batch = NextBatch { session, query_id, id, start, end, sources: &mut self.sources, sink: &mut *self.sink };
        if let Some(rows) = replanner.before_batch(batch).await? {
            self.state.set_plan(rows.plan.clone())?;
            self.rows = rows;
        }
        Ok(())
    }

    /// The rows of the sources between two offsets.
    pub(super) async fn source_tables(
        &mut self,
        start: &[OffsetText],
        end: &[OffsetText],
    ) -> Result<BatchTables, SparkError> {
        for ((planned, start), end) in self.sources.iter_mut().zip(start).zip(end) {
            let Some(end) = end else {
                self.current.bounded.push(None);
                continue;
            };

            let started = Instant::now();
            let rows = planned.source.rows(&self.start_session, start.as_deref(), end);
            // A source may run a query of its own.
            let rows = self.current.observations.during(rows).await?;
            let apart = rows.phase.map_or(Duration::ZERO, |(_, duration)| duration);
            self.progress.add_duration("getBatch", started.elapsed().saturating_sub(apart));
            if let Some((name, duration)) = rows.phase {
                self.progress.add_duration(name, duration);
            }
            self.current.bounded.push(Some(rows));
        }
        Ok(self.bounded_tables())
    }

    async fn run_operators(
        &mut self,
        batch: i64,
        start: &[OffsetText],
        end: &[OffsetText],
    ) -> Result<SinkRows, SparkError> {
        let start = if self.current.is_sent { end } else { start };
        let account = Arc::clone(&self.account);
        let _active = if account.must_wait() {
            self.progress.waiting_for_memory(account.begin()).await
        } else {
            account.begin().await
        };
        self.begin_batch(batch, start, end).await?;
        let mut tables = self.source_tables(start, end).await?;
        let is_real_time = self.real_time.is_some();
        let mut attempts = account.attempts();
        loop {
            match self.progress.time("addBatch", self.state.run(tables, self.batch_time_ms, is_real_time)).await {
                Err(error) if !is_real_time && attempts.may_repeat(&error) => {}
                outcome => return outcome,
            }
            // The operators have changed their state in memory, so they go on from the checkpoint, as after a crash.
            let watermarks = self.state.watermarks().clone();
            let session = &self.start_session;
            let reads = session.statement().reads();
            self.state =
                StatefulQuery::new(&self.rows.plan, self.mode, session.conf(), session.runner().context(), reads)?;
            self.progress.waiting_for_memory(attempts.wait()).await;
            self.start_session.conf().check_lease().await?;
            self.state.recover(self.store.root(), batch, watermarks, self.retained_batches()).await?;
            self.bind_plan().await?;
            tables = self.bounded_tables();
        }
    }

    /// The rows that the sources have given last. Some give them only once.
    fn bounded_tables(&self) -> BatchTables {
        let mut tables = BatchTables::default();
        for (planned, rows) in self.sources.iter().zip(&self.current.bounded) {
            if let Some(rows) = rows {
                tables.add_source(planned.leaf.id, Arc::clone(&rows.table), rows.rows_max);
            }
        }
        tables
    }

    /// Shows in `explain` where the parts of a batch run. For that it plans the sink's rows, unless they have a kept plan.
    async fn explain_placement(
        &mut self,
        batch: i64,
        operators: &str,
        rows: &Resolved,
        planned: &mut Option<WriteInput>,
    ) {
        let sink = if planned.is_some() {
            "InDriver: the batch has few rows\n".to_owned()
        } else {
            // A sink that needs the rows gets the error again.
            *planned = self.progress.time("addBatch", WriteInput::new(&self.start_session, rows)).await.ok();
            planned.iter().map(|input| displayable(&*input.plan).indent(false).to_string()).collect()
        };
        self.query.set_placement(format!("\n== Batch {batch} ==\n{operators}Rows for the sink\n{sink}"));
    }

    /// Writes a batch to the sink and stores its state. Returns when the state needs a further batch.
    pub(super) async fn run_batch(
        &mut self,
        batch: i64,
        start: Vec<OffsetText>,
        end: Vec<OffsetText>,
        again: bool,
    ) -> Result<Option<i64>, SparkError> {
        let SinkRows { plan, physical_plan, context, explanation } = match self.current.for_sink.take() {
            Some(rows) => rows,
            None => self.run_operators(batch, &start, &end).await?,
        };
        // A function may wait for statements of its own.
        let _active = (!matches!(self.sink.endpoint(), Endpoint::Function)).then(|| self.account.resume());
        let rows = Resolved { plan, columns: self.rows.columns.clone() };
        let mut planned =
            physical_plan.map(|plan| WriteInput { plan, schema: rows.arrow_schema(), context, prefetch: false });
        if let Some(operators) = explanation {
            self.explain_placement(batch, &operators, &rows, &mut planned).await;
        }

        // The syncs take most of the time of a small batch. A watermark would be known only at its end.
        let is_staged = planned.is_some() && self.state.watermarks().current_ms == 0;
        let stage = async {
            if is_staged { self.store.stage_commit(batch, &CommitMetadata::default()).await } else { Ok(None) }
        };

        // The new state counts only once the batch is committed, so it need not wait for the sink.
        let session = &self.start_session;
        let query_id = self.query.id();
        let request =
            Batch { id: batch, timestamp_ms: self.batch_time_ms, again, rows: &rows, planned, session, query_id };
        let writes = futures::future::join3(self.sink.add_batch(&request), self.state.save(), stage);
        let (written, saved, staged) = self.progress.time("addBatch", writes).await;
        let written = written?;
        saved?;

        self.current.count_input();
        let CurrentBatch { input_rows, output_rows, observations, .. } = std::mem::take(&mut self.current);
        self.current.commit = staged?;
        let to_json = |observation| observed::to_json(observation, self.start_session.conf());
        let observations = observations.finish().await?;
        let typed = observations.iter().filter(|_| self.start_session.conf().is_of_local_program());
        let observed_rows = typed.map(observed::to_arrow_text).collect::<Result<_, _>>()?;
        let observed_metrics = observations.into_iter().map(to_json).collect::<Result<_, _>>()?;
        let state = self.state.finish_batch();

        let next_batch_ms = state.next_batch_ms;
        let num_output_rows = written.map_or(-1, |rows| rows + output_rows);
        let sink = SinkProgress { description: self.sink.description(), num_output_rows };
        self.progress.record_batch(BatchStats { start, end, input_rows, sink, state, observed_metrics, observed_rows });
        Ok(next_batch_ms)
    }

    pub(super) async fn write_commit(&mut self, batch: i64) -> Result<(), SparkError> {
        let commit = CommitMetadata { next_batch_watermark_ms: self.state.watermarks().current_ms };
        let staged = self.current.commit.take();
        let write = async {
            match staged {
                Some(staged) if commit == CommitMetadata::default() => self.store.publish_commit(staged).await,
                _ => self.store.write_commit(batch, &commit).await,
            }
        };
        self.progress.time("commitOffsets", write).await?;
        for observer in &mut self.observers {
            observer.committed(batch, self.batch_time_ms).await?;
        }
        Ok(())
    }
}
