//! The `rate` source: generates increasing values at a given number of rows per second. The checkpoint format is
//! Spark's: the time of the query's first start, with elapsed seconds as offsets.

mod micro_batch;

use std::sync::Arc;
use std::time::Duration;

use andiron_operators::codec::{Codec, Decoder, Encoder, NodeCodec, Plan};
use andiron_operators::operator::{Exec, Operator, properties};
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_streaming::machine::OffsetText;
use andiron_values::datetime::now_ms;
use andiron_values::limits::LOCAL_BATCH_ROWS;
use andiron_values::options::Integer;
use andiron_values::{Exception, SparkError, option_table, types, units};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result as DataFusionResult;
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use serde::{Deserialize, Serialize};

pub use self::micro_batch::RateMicroBatch;
use crate::checkpoint::CheckpointStore;
use crate::connector::{
    BoundedRows, Capability, Connector, ConnectorSession, Endpoint, MicroBatchSource, Pending, SourceRead,
    StreamingSource, refuse_schema,
};

option_table! {
    mod rate_options {
        "rowsPerSecond" as ROWS_PER_SECOND: Integer(1);
        "rampUpTime" as RAMP_UP_TIME: Text("0s");
        "numPartitions" as NUM_PARTITIONS: Integer;
    }
}

pub const CODECS: &[Codec] = &[Codec::of::<RateScan>()];

/// The connector `rate`, for streaming reads only.
#[derive(Debug)]
pub struct Rate;

impl Connector for Rate {
    fn name(&self) -> &'static str {
        "rate"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read]
    }

    fn stream_schema<'a>(&'a self, session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        Box::pin(async move { RateOptions::of(session, read).map(|_| schema()) })
    }

    fn micro_batch_source<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        StreamingSource { read, .. }: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        Box::pin(async move {
            let rate = RateOptions::of(session, read)?;
            let partitions = read.options.get(rate_options::NUM_PARTITIONS.key).unwrap_or("default").to_owned();
            Ok(Box::new(RateSource { rate, partitions, created_ms: 0, latest: None, available: None }) as _)
        })
    }

    fn table<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        _read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async { Err(SparkError::plain(Exception::Analysis, "rate is not a valid Spark SQL Data Source.")) })
    }
}

fn schema() -> SchemaRef {
    let timestamp = DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into()));
    Arc::new(Schema::new(vec![Field::new("timestamp", timestamp, true), Field::new("value", DataType::Int64, true)]))
}

fn invalid(value: i64, option: &str, rule: &str) -> SparkError {
    SparkError::illegal_argument(format!("Invalid value '{value}'. The option '{option}' must {rule}"))
}

fn positive(read: &SourceRead, option: Integer) -> Result<i64, SparkError> {
    let value = read.options.value(option)?;
    if value > 0 { Ok(value) } else { Err(invalid(value, option.key, "be positive")) }
}

fn partitions(session: &dyn ConnectorSession, read: &SourceRead) -> Result<i64, SparkError> {
    let default = i64::try_from(session.partitions()).unwrap_or(1);
    Ok(positive(read, Integer { key: rate_options::NUM_PARTITIONS.key, default })?.min(i64::from(i32::MAX)))
}

/// The rate source's options.
#[derive(Debug, Clone, Copy)]
struct RateOptions {
    rows_per_second: i64,
    ramp_up_seconds: i64,
    partitions: i64,
}

impl RateOptions {
    fn of(session: &dyn ConnectorSession, read: &SourceRead) -> Result<Self, SparkError> {
        refuse_schema(read)?;

        let text = read.options.value(rate_options::RAMP_UP_TIME);
        // The default unit is seconds.
        let ramp_up_seconds = match units::time_ms(text, 1000).map(|ms| ms / 1000) {
            Some(seconds) if seconds >= 0 => seconds,
            Some(seconds) => return Err(invalid(seconds, rate_options::RAMP_UP_TIME.key, "not be negative")),
            None => {
                return Err(SparkError::illegal_argument(format!(
                    "Time must be specified as seconds (s), milliseconds (ms), microseconds (us), minutes (m or min), hour (h), or day (d). E.g. 50s, 100ms, or 250us.\nFailed to parse time string: {text}"
                )));
            }
        };

        let rate = Self {
            rows_per_second: positive(read, rate_options::ROWS_PER_SECOND)?,
            ramp_up_seconds,
            partitions: partitions(session, read)?,
        };

        if ramp_up_seconds > rate.seconds_max() {
            return Err(SparkError::plain(
                Exception::Spark,
                format!(
                    "Max offset with {} rowsPerSecond is {}, but 'rampUpTimeSeconds' is {ramp_up_seconds}.",
                    rate.rows_per_second,
                    rate.seconds_max()
                ),
            ));
        }
        Ok(rate)
    }

    /// The maximum offset, in seconds, before values overflow a long.
    fn seconds_max(self) -> i64 {
        i64::MAX / self.rows_per_second
    }

    /// The exclusive end value after `second` seconds. The rate grows linearly during ramp-up.
    fn value_at(self, second: i64) -> i64 {
        let ramp = second.min(self.ramp_up_seconds);
        let step = self.rows_per_second / self.ramp_up_seconds.saturating_add(1);
        // Compute n * (n + 1) / 2 by halving the even factor first, to avoid overflow.
        let on_ramp = if ramp % 2 == 0 { ramp / 2 * (ramp + 1) } else { (ramp + 1) / 2 * ramp } * step;
        on_ramp + (second - ramp) * self.rows_per_second
    }
}

struct RateSource {
    rate: RateOptions,
    /// `numPartitions` as it was given, for the description.
    partitions: String,
    created_ms: i64,
    latest: Option<i64>,
    /// The end of an `availableNow` query.
    available: Option<i64>,
}

fn seconds(text: &str) -> Result<i64, SparkError> {
    text.trim().parse().map_err(|_| SparkError::illegal_argument(format!("For input string: \"{text}\"")))
}

impl RateSource {
    fn seconds_at(&self, now_ms: i64) -> i64 {
        (now_ms - self.created_ms).max(0) / 1000
    }
}

#[async_trait]
impl MicroBatchSource for RateSource {
    fn description(&self) -> String {
        // Spark omits the closing bracket too.
        format!(
            "RateStreamV2[rowsPerSecond={}, rampUpTimeSeconds={}, numPartitions={}",
            self.rate.rows_per_second, self.rate.ramp_up_seconds, self.partitions
        )
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Generated
    }

    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError> {
        if let Some(text) = checkpoint.initial_offset(index).await? {
            self.created_ms = seconds(&text)?;
            return Ok(());
        }
        self.created_ms = now_ms();
        checkpoint.write_initial_offset(index, format!("v1\n{}", self.created_ms).into_bytes()).await
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        self.available = Some(self.seconds_at(now_ms()));
        Ok(())
    }

    fn ignore_limits(&mut self) {}

    async fn latest(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        let from = from.map(seconds).transpose()?.unwrap_or(0);
        // Offsets must not decrease if the clock moves backwards.
        let latest = self.seconds_at(now).max(from).max(self.latest.unwrap_or(0));
        self.latest = Some(latest);
        let end = self.available.map_or(latest, |available| available.max(from));
        Ok(Some(end.to_string()))
    }

    async fn wait_for_data(&mut self, _polling_delay: Duration) {
        let next_second = self.latest.unwrap_or(0).saturating_add(1);
        let remaining_ms = next_second.saturating_mul(1000).saturating_sub(now_ms() - self.created_ms);
        tokio::time::sleep(Duration::from_millis(remaining_ms.max(0).unsigned_abs())).await;
    }

    fn reported_latest(&self) -> Option<String> {
        self.latest.map(|latest| latest.to_string())
    }

    async fn rows(
        &mut self,
        _session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError> {
        let start = start.map(seconds).transpose()?.unwrap_or(0);
        let end = seconds(end)?;
        if end > self.rate.seconds_max() {
            return Err(SparkError::plain(
                Exception::Spark,
                format!(
                    "Max offset with {} rowsPerSecond is {}, but it's {end} now.",
                    self.rate.rows_per_second,
                    self.rate.seconds_max()
                ),
            ));
        }

        let first = self.rate.value_at(start);
        let until = self.rate.value_at(end);
        let range = Range {
            first,
            until,
            start_ms: self.created_ms + start * 1000,
            duration_ms: (end - start) * 1000,
            partitions: self.rate.partitions,
        };
        Ok(range.rows())
    }
}

/// The values of one batch.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Range {
    first: i64,
    until: i64,
    start_ms: i64,
    duration_ms: i64,
    partitions: i64,
}

impl Range {
    fn rows(self) -> BoundedRows {
        let rows = self.until - self.first;
        BoundedRows { table: Arc::new(self), counted: Arc::new(move || rows), rows_max: Some(rows), phase: None }
    }

    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(
            async move { RateScan { range: *self, columns: projection.cloned().unwrap_or_else(|| vec![0, 1]) }.plan() },
        )
    }
}

impl TableProvider for Range {
    fn schema(&self) -> SchemaRef {
        schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    table_scan!(planned);
}

/// One partition of a batch: every nth value, for n partitions.
#[derive(Debug)]
struct Partition {
    range: Range,
    number: i64,
    schema: SchemaRef,
}

impl Partition {
    /// Generates one record batch, starting at value `from`.
    fn batch(&self, from: i64) -> Result<RecordBatch, arrow::error::ArrowError> {
        let Range { first, until, start_ms, duration_ms, partitions } = self.range;
        let ms_per_value = duration_ms as f64 / (until - first) as f64;
        let values = (0..LOCAL_BATCH_ROWS as i64).map_while(|row| {
            let value = row.checked_mul(partitions)?.checked_add(from)?;
            (value < until).then_some(value)
        });
        let values: Vec<i64> = values.collect();
        let time = |value: &i64| (start_ms + ((value - first) as f64 * ms_per_value).round() as i64) * 1000;
        let times = TimestampMicrosecondArray::from_iter_values(values.iter().map(time)).with_timezone(types::UTC);
        let columns: Vec<ArrayRef> = vec![Arc::new(times), Arc::new(Int64Array::from(values))];
        RecordBatch::try_new(Arc::clone(&self.schema), columns)
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct RateScan {
    range: Range,
    columns: Vec<usize>,
}

impl RateScan {
    fn plan(self) -> DataFusionResult<Plan> {
        let partitions = self.range.partitions.min(self.range.until - self.range.first).max(1);
        let properties = properties(Arc::new(schema().project(&self.columns)?), partitions as usize);
        Ok(self.into_plan(Vec::new(), properties))
    }
}

impl NodeCodec for RateScan {
    type Node = Exec<Self>;
    type Spec = Self;

    fn input_bytes(node: &Exec<Self>) -> u64 {
        node.range.until.abs_diff(node.range.first).saturating_mul(size_of::<[i64; 2]>() as u64)
    }

    fn encode(node: &Exec<Self>, _: &Encoder<'_>) -> DataFusionResult<Self> {
        Ok(Self::clone(node))
    }

    fn decode(spec: Self, _: Vec<Plan>, _: &Decoder<'_>) -> DataFusionResult<Plan> {
        spec.plan()
    }
}

impl Operator for RateScan {
    const NAME: &'static str = "RateScan";

    fn execute(node: &Exec<Self>, number: usize, _: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let Self { range, columns } = Self::clone(node);
        let partition = Partition { range, number: number as i64, schema: schema() };
        let step = partition.range.partitions.saturating_mul(LOCAL_BATCH_ROWS as i64);
        let starts = std::iter::successors(partition.range.first.checked_add(partition.number), move |from| {
            from.checked_add(step)
        });
        let until = partition.range.until;
        let batches = starts
            .take_while(move |from| *from < until)
            .map(move |from| Ok(partition.batch(from)?.project(&columns)?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.schema(), futures::stream::iter(batches))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_grows_until_the_ramp_up_ends() {
        let rate = RateOptions { rows_per_second: 10, ramp_up_seconds: 4, partitions: 1 };
        let ends: Vec<i64> = (0..=6).map(|second| rate.value_at(second)).collect();
        assert_eq!(ends, [0, 2, 6, 12, 20, 30, 40]);
        let steady = RateOptions { rows_per_second: 3, ramp_up_seconds: 0, partitions: 1 };
        assert_eq!((steady.value_at(0), steady.value_at(7)), (0, 21));
    }

    #[test]
    fn partitions_share_the_values_of_a_batch_and_spread_them_over_its_time() {
        let range = Range { first: 10, until: 15, start_ms: 1_000, duration_ms: 1_000, partitions: 2 };
        let rows = |number| {
            let batch = Partition { range, number, schema: schema() }.batch(range.first + number).unwrap();
            let times = batch.column(0).as_any().downcast_ref::<TimestampMicrosecondArray>().unwrap().values().to_vec();
            let values = batch.column(1).as_any().downcast_ref::<Int64Array>().unwrap().values().to_vec();
            (times, values)
        };
        assert_eq!(rows(0), (vec![1_000_000, 1_400_000, 1_800_000], vec![10, 12, 14]));
        assert_eq!(rows(1), (vec![1_200_000, 1_600_000], vec![11, 13]));
    }
}
