//! The source of a query that may decode its records. It wraps the plain source, diverts the records that the decoders
//! reject, and finds the columns that a mirror's records have.

use std::time::{Duration, Instant};

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{
    BoundedRows, ConnectorSession, Endpoint, EvolvingSource, MicroBatchSource, Pending, RunStart, StreamingSource,
    TopicPosition,
};
use andiron_plan::spec::{DataType, StructType};
use andiron_streaming::machine::OffsetText;
use andiron_values::{Options, SparkError};
use async_trait::async_trait;
use indexmap::IndexMap;

use crate::dead_letters::{self, DeadLetters, Replayed};
use crate::table::{TARGET_SCHEMA, debezium};

pub(crate) struct DecodedSource {
    records: Box<dyn MicroBatchSource>,
    /// Its position in the query.
    index: usize,
    /// The options of its leaf in the current plan.
    options: Options,
    letters: Option<DeadLetters>,
    replayed: Option<Replayed>,
    /// The columns of Debezium's records, once a batch has had new ones.
    seen_columns: Option<String>,
    /// The rows of the current batch, if they were read for their columns.
    read_ahead: Option<BoundedRows>,
}

impl DecodedSource {
    pub async fn open(session: &dyn ConnectorSession, leaf: &StreamingSource) -> Result<Self, SparkError> {
        Ok(Self {
            records: crate::source::stream(session, &leaf.read)?,
            index: 0,
            options: leaf.read.options.clone(),
            letters: Box::pin(DeadLetters::open(session, leaf)).await?,
            replayed: None,
            seen_columns: None,
            read_ahead: None,
        })
    }
}

impl EvolvingSource for DecodedSource {
    fn follows_sink(&self, options: &Options) -> bool {
        options.get(TARGET_SCHEMA).is_some() || options.get(dead_letters::OPTION).is_some()
    }

    /// Debezium's JSON has no subject whose versions would show new columns.
    fn has_new_columns<'a>(
        &'a mut self,
        session: &'a dyn ConnectorSession,
        start: Option<&'a str>,
        end: &'a str,
    ) -> Pending<'a, bool> {
        Box::pin(async move {
            if self.options.get(debezium::OPTION) != Some("true") {
                return Ok(false);
            }
            let rows = self.read_ahead.insert(self.records.rows(session, start, end).await?);
            let Some(columns) = debezium::columns_after(session, &self.options, rows).await? else { return Ok(false) };
            self.seen_columns = Some(columns);
            Ok(true)
        })
    }

    fn fit_options(&self, options: &mut Vec<(String, String)>, sink_columns: StructType) {
        let mut set = |name: &str, value: String| {
            options.retain(|(key, _)| !key.eq_ignore_ascii_case(name));
            options.push((name.to_owned(), value));
        };
        if let Some(columns) = &self.seen_columns {
            set(debezium::SEEN_COLUMNS, columns.clone());
        }
        set(TARGET_SCHEMA, andiron_plan::types::to_json(&DataType::Struct(sink_columns)));
    }

    fn set_leaf(&mut self, leaf: &StreamingSource) {
        self.options = leaf.read.options.clone();
        if let Some(letters) = &mut self.letters {
            letters.replace_checks(leaf);
        }
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped source")]
impl MicroBatchSource for DecodedSource {
    fn written_topics(&self) -> Vec<String> {
        self.letters.iter().flat_map(DeadLetters::topics).map(str::to_owned).collect()
    }

    fn evolving(&mut self) -> Option<&mut dyn EvolvingSource> {
        Some(self)
    }

    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError> {
        self.index = index;
        self.replayed = Replayed::open(checkpoint, index).await?;
        self.records.initialize(checkpoint, index).await
    }

    async fn start_run(&mut self, start: &RunStart<'_>) -> Result<(), SparkError> {
        if let Some(letters) = &mut self.letters {
            letters.start_run(start, self.index).await?;
        }
        self.records.start_run(start).await
    }

    fn begin_batch(&mut self, batch: i64) {
        if let Some(letters) = &mut self.letters {
            letters.begin_batch(batch);
        }
        self.records.begin_batch(batch);
    }

    async fn rows(
        &mut self,
        session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError> {
        let mut rows = match self.read_ahead.take() {
            Some(rows) => rows,
            None => self.records.rows(session, start, end).await?,
        };
        if let Some(replayed) = &mut self.replayed {
            rows = Box::pin(replayed.skip(rows)).await?;
        }
        let Some(letters) = &mut self.letters else { return Ok(rows) };
        let started = Instant::now();
        let accepted = Box::pin(letters.divert(session, rows)).await?;
        Ok(BoundedRows { phase: Some(("deadLetters", started.elapsed())), ..accepted })
    }

    fn metrics(&self, consumed: Option<&str>) -> IndexMap<String, String> {
        let mut metrics = self.records.metrics(consumed);
        metrics.extend(self.letters.iter().flat_map(DeadLetters::metrics));
        metrics
    }

    async fn close(&mut self) {
        self.records.close().await;
        if let Some(letters) = &self.letters {
            letters.close().await;
        }
    }

    fn description(&self) -> String {
        self.records.description()
    }

    fn endpoint(&self) -> Endpoint {
        self.records.endpoint()
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        self.records.prepare_available_now().await
    }

    fn ignore_limits(&mut self) {
        self.records.ignore_limits();
    }

    async fn latest(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        self.records.latest(from, now).await
    }

    async fn wait_for_data(&mut self, polling_delay: Duration) {
        self.records.wait_for_data(polling_delay).await;
    }

    fn supports_real_time(&self) -> bool {
        self.records.supports_real_time()
    }

    async fn arrived(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        self.records.arrived(from, now).await
    }

    fn reported_latest(&self) -> Option<String> {
        self.records.reported_latest()
    }

    fn committed(&mut self, query: &str, end: Option<&str>) {
        self.records.committed(query, end);
    }

    fn positions(&self, end: Option<&str>) -> Vec<TopicPosition> {
        self.records.positions(end)
    }

    fn normalize(&self, offset: &str) -> Result<String, SparkError> {
        self.records.normalize(offset)
    }
}
