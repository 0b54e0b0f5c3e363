//! Reads. For each micro-batch, a streaming source reports its latest offset, the `andiron-streaming` state machine
//! chooses a range, and the source provides that range as a table.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use andiron_jobs::job::Position;
use andiron_plan::spec::StructType;
use andiron_streaming::machine::OffsetText;
use andiron_values::{Exception, Options, SparkError};
use arrow::datatypes::{FieldRef, SchemaRef};
use async_trait::async_trait;
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, ScalarValue};
use datafusion::datasource::empty::EmptyTable;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union, cast, lit};
use indexmap::IndexMap;

use super::counted::CountedTable;
use super::{ConnectorSession, Endpoint, Pending, SourceRead, StreamingSource};
use crate::checkpoint::CheckpointStore;

/// The rows of one micro-batch of one source, and how many of them have been read.
#[derive(Clone)]
pub struct BoundedRows {
    /// Reads the range whenever it is scanned, with the same rows each time.
    pub table: Arc<dyn TableProvider>,
    /// Returns the number of rows that scans have read.
    pub counted: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The most rows that the table can have, if the offsets show it.
    pub rows_max: Option<i64>,
    /// A part of the time that the source took, which progress reports show under a name of its own.
    pub phase: Option<(&'static str, Duration)>,
}

impl BoundedRows {
    /// The rows of some tables, one after the other, with the columns of `schema`.
    pub fn of_tables(tables: Vec<Arc<dyn TableProvider>>, schema: &SchemaRef) -> Result<Self, SparkError> {
        let table: Arc<dyn TableProvider> = match &tables[..] {
            [] => Arc::new(EmptyTable::new(Arc::clone(schema))),
            [table] if table.schema().fields() == schema.fields() => Arc::clone(table),
            [table] => Arc::new(ViewTable::new(by_name(table, schema)?, None)),
            _ => {
                let plans = tables.iter().map(|table| by_name(table, schema).map(Arc::new));
                let union = Union::try_new_with_loose_types(plans.collect::<Result<_, _>>()?)?;
                Arc::new(ViewTable::new(LogicalPlan::Union(union), None))
            }
        };
        let count = Arc::new(AtomicI64::new(0));
        let table = Arc::new(CountedTable { table, count: Arc::clone(&count) });
        Ok(Self { table, counted: Arc::new(move || count.load(Ordering::Relaxed)), rows_max: None, phase: None })
    }
}

/// Selects columns by name. One that the table lacks is null.
fn by_name(table: &Arc<dyn TableProvider>, schema: &SchemaRef) -> Result<LogicalPlan, SparkError> {
    let stored = table.schema();
    let value = |field: &FieldRef| {
        let same = |other: &&FieldRef| other.name().eq_ignore_ascii_case(field.name());
        let found =
            stored.field_with_name(field.name()).ok().or_else(|| stored.fields().iter().find(same).map(AsRef::as_ref));
        let value = match found {
            Some(found) => cast(Expr::Column(Column::new(Some("t"), found.name())), field.data_type().clone()),
            None => lit(ScalarValue::try_new_null(field.data_type())?),
        };
        Ok::<_, SparkError>(value.alias(field.name()))
    };
    let columns = schema.fields().iter().map(value).collect::<Result<Vec<_>, _>>()?;
    Ok(LogicalPlanBuilder::scan("t", provider_as_source(Arc::clone(table)), None)?.project(columns)?.build()?)
}

/// Fails if the user has given a schema to a source whose columns are fixed.
pub fn refuse_schema(read: &SourceRead) -> Result<(), SparkError> {
    let format = &read.format;
    let message =
        format!("The user-specified schema doesn't match the actual schema: {format} source has a fixed schema");
    read.schema.as_ref().map_or(Ok(()), |_| Err(SparkError::plain(Exception::Analysis, message)))
}

/// Waits after the record that has woken a source, so that those which were sent with it get into the same batch.
pub async fn linger(polling_delay: Duration) {
    // Even a sleep of zero lasts until the timer's next millisecond.
    if !polling_delay.is_zero() {
        tokio::time::sleep(polling_delay).await;
    }
}

/// Where a run of a query begins.
pub struct RunStart<'a> {
    pub query_id: &'a str,
    /// The first batch without a commit.
    pub batch: i64,
    /// The earliest time at which another run can have begun to read that batch; none if no run can have.
    pub read_since_ms: Option<i64>,
}

/// A source that takes part when its query is resolved again between two batches.
pub trait EvolvingSource: Send {
    /// Whether a read of its table with these options decodes the records into the columns of the sink, as a mirror does.
    fn follows_sink(&self, options: &Options) -> bool;

    /// Whether the records of a batch have columns that its leaf lacks. [`MicroBatchSource::rows`] follows with the same offsets.
    fn has_new_columns<'a>(
        &'a mut self,
        session: &'a dyn ConnectorSession,
        start: Option<&'a str>,
        end: &'a str,
    ) -> Pending<'a, bool>;

    /// Changes the options of a read of its table, so that this has the columns of the sink and those of the records.
    fn fit_options(&self, options: &mut Vec<(String, String)>, sink_columns: StructType);

    /// Takes its leaf of the new plan.
    fn set_leaf(&mut self, leaf: &StreamingSource);
}

/// A streaming source of one query.
#[async_trait]
pub trait MicroBatchSource: Send {
    /// The source's name in progress reports.
    fn description(&self) -> String;

    /// What it reads. A job stays on its node if one of these locations is local.
    fn endpoint(&self) -> Endpoint;

    /// The topics that [`MicroBatchSource::rows`] writes to. With any, it is called only after the batch's offsets are stored.
    fn written_topics(&self) -> Vec<String> {
        Vec::new()
    }

    fn evolving(&mut self) -> Option<&mut dyn EvolvingSource> {
        None
    }

    /// Loads the initial offset or, for a new query, resolves and stores it. `index` is its position in the query.
    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError>;

    /// Fixes the current latest offset as the upper bound of an `availableNow` query.
    async fn prepare_available_now(&mut self) -> Result<(), SparkError>;

    /// Disables rate limits, for `Trigger.Once`.
    fn ignore_limits(&mut self);

    /// Called once the query has read its checkpoint, before its first batch.
    async fn start_run(&mut self, _start: &RunStart<'_>) -> Result<(), SparkError> {
        Ok(())
    }

    /// Names the batch of the following calls of [`MicroBatchSource::rows`].
    fn begin_batch(&mut self, _batch: i64) {}

    /// The end offset of a batch that starts at `from` (`None` for the initial offset).
    async fn latest(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError>;

    /// Waits until there may be data after the last end offset. It can be cancelled at any time.
    async fn wait_for_data(&mut self, polling_delay: Duration) {
        tokio::time::sleep(polling_delay).await;
    }

    /// Whether rows may be read before their offsets are in the checkpoint, and in any number for one batch.
    fn supports_real_time(&self) -> bool {
        false
    }

    /// Follows [`MicroBatchSource::latest`] in real-time mode. It may leave out data that it would have to ask for.
    async fn arrived(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        self.latest(from, now).await
    }

    /// The latest available offset, ignoring rate limits, as of the last [`MicroBatchSource::latest`].
    fn reported_latest(&self) -> Option<String>;

    /// The rows between two offsets.
    async fn rows(
        &mut self,
        session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError>;

    /// Reports how far the checkpoint is committed (`None` for the initial offset), at the start of a run and after each
    /// batch. `query` is the name of the query, or else its id.
    fn committed(&mut self, _query: &str, _end: Option<&str>) {}

    /// The topics that it reads, and where it would go on after `end` (`None` for the initial offset).
    fn positions(&self, _end: Option<&str>) -> Vec<Position> {
        Vec::new()
    }

    /// Converts a checkpointed offset to canonical form, so that offsets can be compared as strings.
    fn normalize(&self, offset: &str) -> Result<String, SparkError> {
        Ok(offset.to_owned())
    }

    /// Source-specific metrics for a progress report.
    fn metrics(&self, _consumed: Option<&str>) -> IndexMap<String, String> {
        IndexMap::new()
    }

    /// Called when the query terminates.
    async fn close(&mut self) {}
}
