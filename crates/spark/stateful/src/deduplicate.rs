//! `dropDuplicates` and `dropDuplicatesWithinWatermark` of a stream. The state has the keys that were seen.

use andiron_execution::streaming::Deduplicate;
use andiron_state::{NEVER, OperatorSpec, Table, TableSpec};
use andiron_streaming::progress::StateOperatorProgress;
use andiron_values::{SparkError, types};
use arrow::array::{Array as _, BooleanArray, RecordBatch};
use arrow::datatypes::FieldRef;
use datafusion::logical_expr::LogicalPlan;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;

use crate::operator::{Context, Operator, Output, analysis_error, event_time_column, event_times, only};

pub(crate) struct Deduplication {
    /// The key columns with their indexes.
    keys: Vec<(usize, FieldRef)>,
    time_column: Option<usize>,
    expiry: Expiry,
}

/// When a key is forgotten.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expiry {
    Never,
    /// At its event time, which is part of the key.
    AtEventTime,
    /// This many microseconds after the event time of its first row.
    AfterDelay(i64),
}

impl Deduplication {
    pub fn new(node: &Deduplicate) -> Result<Self, SparkError> {
        let fields = node.input.schema().fields().iter().cloned().enumerate();
        let keys: Vec<_> = fields.filter(|(_, field)| node.keys.contains(field.name())).collect();

        let time = event_time_column(&node.input, usize::MAX)?;
        let expiry = match time {
            Some((_, delay_ms)) if node.within_watermark => Expiry::AfterDelay(delay_ms.saturating_mul(1000)),
            None if node.within_watermark => {
                return Err(analysis_error(
                    "dropDuplicatesWithinWatermark is not supported on streaming DataFrames/DataSets without watermark",
                ));
            }
            Some((column, _)) if keys.iter().any(|(key, _)| *key == column) => Expiry::AtEventTime,
            _ => Expiry::Never,
        };
        Ok(Self { keys, time_column: time.map(|(column, _)| column), expiry })
    }

    /// Returns the rows that are neither late nor duplicates, and stores their keys.
    fn first_rows(
        &self,
        batch: &RecordBatch,
        table: &mut Table,
        late_us: i64,
        progress: &mut StateOperatorProgress,
    ) -> Result<RecordBatch, SparkError> {
        let keys = self.keys.iter().map(|(index, field)| types::conform(batch.column(*index), field));
        let keys = table.key_codec().encode(&keys.collect::<Result<Vec<_>, _>>()?, batch.num_rows())?;
        let times = self.time_column.map(|index| event_times(batch.column(index))).transpose()?;

        let is_first = (0..batch.num_rows()).map(|row| {
            let time_us = times.as_ref().filter(|times| times.is_valid(row)).map(|times| times.value(row));
            if time_us.is_some_and(|us| us <= late_us) {
                progress.rows_dropped_by_watermark += 1;
                return false;
            }
            if table.get(keys.row(row)).is_some() {
                return false;
            }

            let expiry = match self.expiry {
                Expiry::Never => NEVER,
                Expiry::AtEventTime => time_us.unwrap_or(NEVER),
                // Spark reads a null time as 1970 here.
                Expiry::AfterDelay(delay_us) => time_us.unwrap_or(0).saturating_add(delay_us),
            };
            table.put(keys.row(row), &[], expiry);
            progress.rows_updated += 1;
            true
        });
        Ok(arrow::compute::filter_record_batch(batch, &BooleanArray::from(is_first.collect::<Vec<_>>()))?)
    }
}

impl Operator for Deduplication {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let keys = self.keys.iter().map(|(_, field)| field.data_type().clone()).collect();
        let has_time_key = if self.expiry == Expiry::AtEventTime { "yes" } else { "no" };
        Ok(OperatorSpec {
            name: if matches!(self.expiry, Expiry::AfterDelay(_)) { "dedupeWithinWatermark" } else { "dedupe" },
            signature: vec![("eviction by an event time key", has_time_key.to_owned())],
            tables: vec![TableSpec { name: "default", keys, values: Vec::new() }],
        })
    }

    fn run<'a>(&'a self, inputs: Vec<LogicalPlan>, context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            let table = only(context.tables)?;
            let Output { mut batches, mut progress } = Output::default();
            let mut input_rows = 0;

            let mut rows = context.executor.stream(only(inputs)?).await?;
            while let Some(batch) = rows.try_next().await? {
                input_rows += batch.num_rows() as i64;
                let kept = self.first_rows(&batch, table, context.late_us, &mut progress)?;
                context.executor.reserve(&kept)?;
                batches.push(kept);
            }

            progress.rows_removed = table.take_expired(context.eviction_us).len() as i64;
            progress.rows_total = table.len() as i64;
            let duplicates = input_rows - progress.rows_updated - progress.rows_dropped_by_watermark;
            progress.custom.push(("numDroppedDuplicateRows", duplicates));
            Ok(Output { batches, progress })
        })
    }

    fn uses_watermark(&self) -> bool {
        true
    }

    fn why_unbounded(&self) -> Option<&'static str> {
        let reason = "no key of dropDuplicates has a watermark; add one, or use dropDuplicatesWithinWatermark";
        (self.expiry == Expiry::Never).then_some(reason)
    }
}
