//! `dropDuplicates` and `dropDuplicatesWithinWatermark` of a stream. The state has the keys that were seen.

use andiron_operators::codec::Plan;
use andiron_planner::streaming::Deduplicate;
use andiron_state::{Grouped, NEVER, OperatorSpec, Row, ShardKeys, Table, TableSpec};
use andiron_streaming::progress::StateOperatorProgress;
use andiron_values::{SparkError, types};
use arrow::array::{Array as _, BooleanArray, RecordBatch};
use arrow::datatypes::FieldRef;
use datafusion::logical_expr::{Expr, ident};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::operator::{
    Context, Executor, Input, Keyed, Operator, Output, analysis_error, collect_some, event_time_column, event_times,
    leading_keys, only,
};

pub(crate) const DUPLICATES_METRIC: &str = "numDroppedDuplicateRows";
pub(crate) const EVICTION_PROPERTY: &str = "eviction by an event time key";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Deduplication {
    /// The key columns with their indexes, in the order of the given names.
    keys: Vec<(usize, FieldRef)>,
    time_column: Option<usize>,
    expiry: Expiry,
}

/// When a key is forgotten.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Expiry {
    Never,
    /// At its event time, which is part of the key.
    AtEventTime,
    /// This many microseconds after the event time of its first row.
    AfterDelay(i64),
}

impl Deduplication {
    pub fn new(node: &Deduplicate) -> Result<Self, SparkError> {
        let fields = node.input.schema().fields();
        let keys = node.keys.iter().filter_map(|name| fields.find(name));
        let keys: Vec<_> = keys.map(|(index, field)| (index, FieldRef::clone(field))).collect();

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

    /// For each key, how many others come before it in the input.
    pub fn ranks_in_input(&self) -> Vec<usize> {
        self.keys.iter().map(|(own, _)| self.keys.iter().filter(|(other, _)| other < own).count()).collect()
    }

    /// Returns the rows that are neither late nor duplicates, and stores their keys.
    fn first_rows(
        &self,
        batches: &[RecordBatch],
        table: &mut Table,
        late_us: i64,
        progress: &mut StateOperatorProgress,
    ) -> Result<Vec<RecordBatch>, SparkError> {
        let (mut timely, mut count) = (Grouped::default(), 0);
        for batch in batches {
            progress.rows_dropped_by_watermark += self.add_timely_keys(batch, count, table, late_us, &mut timely)?;
            count += batch.num_rows();
        }

        let mut is_first = vec![false; count];
        for (position, row) in timely.rows() {
            is_first[position] = table.put_if_absent(row.key, row.value, row.expiry)?;
        }
        let is_first = BooleanArray::from(is_first);
        progress.rows_updated += is_first.true_count() as i64;

        let (mut kept, mut start) = (Vec::new(), 0);
        for batch in batches {
            kept.push(arrow::compute::filter_record_batch(batch, &is_first.slice(start, batch.num_rows()))?);
            start += batch.num_rows();
        }
        Ok(kept)
    }

    /// Adds the keys of the rows that are not late, with positions from `start` on. Returns the number of late rows.
    fn add_timely_keys(
        &self,
        batch: &RecordBatch,
        start: usize,
        table: &Table,
        late_us: i64,
        timely: &mut Grouped,
    ) -> Result<i64, SparkError> {
        let keys = self.keys.iter().map(|(index, field)| types::conform(batch.column(*index), field));
        let keys = table.key_codec().encode(&keys.collect::<Result<Vec<_>, _>>()?, batch.num_rows())?;
        let times = self.time_column.map(|index| event_times(batch.column(index))).transpose()?;

        let mut late_rows = 0;
        for row in 0..batch.num_rows() {
            let time_us = times.as_ref().filter(|times| times.is_valid(row)).map(|times| times.value(row));
            if time_us.is_some_and(|us| us <= late_us) {
                late_rows += 1;
                continue;
            }

            let expiry = match self.expiry {
                Expiry::Never => NEVER,
                Expiry::AtEventTime => time_us.unwrap_or(NEVER),
                // Spark reads a null time as 1970 here.
                Expiry::AfterDelay(delay_us) => time_us.unwrap_or(0).saturating_add(delay_us),
            };
            timely.push(start + row, Row { key: keys.row(row), value: &[], expiry });
        }
        Ok(late_rows)
    }
}

impl Operator for Deduplication {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let keys = self.keys.iter().map(|(_, field)| field.data_type().clone()).collect();
        let has_time_key = if self.expiry == Expiry::AtEventTime { "yes" } else { "no" };
        Ok(OperatorSpec {
            name: if matches!(self.expiry, Expiry::AfterDelay(_)) { "dedupeWithinWatermark" } else { "dedupe" },
            signature: vec![(EVICTION_PROPERTY, has_time_key.to_owned())],
            tables: vec![TableSpec { name: "default", keys, values: Vec::new() }],
        })
    }

    fn column_names(&self) -> Vec<Vec<String>> {
        vec![self.keys.iter().map(|(_, field)| field.name().clone()).collect()]
    }

    fn keys(&self) -> Vec<Expr> {
        self.keys.iter().map(|(_, field)| ident(field.name())).collect()
    }

    fn time_key(&self) -> Option<usize> {
        self.keys.iter().position(|(index, _)| self.expiry == Expiry::AtEventTime && self.time_column == Some(*index))
    }

    fn supports_real_time(&self) -> bool {
        true
    }

    fn shard_keys(&self) -> Result<ShardKeys, &'static str> {
        leading_keys(self.keys.len(), 1)
    }

    fn keyed(&self, _: usize, rows: Plan, _: &Executor<'_>) -> Result<Keyed, SparkError> {
        Ok(Keyed::by_columns(rows, self.keys.iter().map(|(index, _)| *index)))
    }

    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            let table = only(context.tables)?;
            let Output { mut batches, mut progress, due_ms } = Output::default();
            let mut input_rows = 0;

            let mut rows = context.executor.stream(only(inputs)?).await?.fuse();
            while let Some(input) = collect_some(&mut rows).await? {
                input_rows += input.iter().map(|batch| batch.num_rows() as i64).sum::<i64>();
                for kept in self.first_rows(&input, table, context.late_us, &mut progress)? {
                    context.executor.reserve(&kept)?;
                    batches.push(kept);
                }
            }

            progress.rows_removed = table.remove_expired(context.eviction_us)? as i64;
            progress.rows_total = table.len() as i64;
            let duplicates = input_rows - progress.rows_updated - progress.rows_dropped_by_watermark;
            progress.custom.push((DUPLICATES_METRIC, duplicates));
            Ok(Output { batches, progress, due_ms })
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
