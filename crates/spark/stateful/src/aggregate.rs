//! Streaming aggregation. The state has a row of accumulator states for each group.

use std::sync::Arc;

use andiron_state::{Encoded, NEVER, OperatorSpec, Table, TableSpec};
use andiron_streaming::OutputMode;
use andiron_values::SparkError;
use andiron_values::limits::BATCH_ROWS;
use arrow::array::{Array as _, ArrayRef, BooleanArray, RecordBatch, UInt64Array};
use arrow::compute::{filter_record_batch, take_arrays};
use arrow::datatypes::SchemaRef;
use datafusion::common::{HashMap, HashSet};
use datafusion::logical_expr::{Aggregate, LogicalPlan};
use futures::future::BoxFuture;

use crate::accumulators::{Accumulators, appended};
use crate::operator::{Context, Operator, Output, batch_of, event_time_column, event_times, only};

pub(crate) struct Aggregation {
    pub accumulators: Accumulators,
    pub key_count: usize,
    /// The index of the key that is an event time.
    pub time_key: Option<usize>,
    pub mode: OutputMode,
    schema: SchemaRef,
}

/// The groups that got rows in a batch.
struct Updated {
    keys: Vec<ArrayRef>,
    states: Vec<ArrayRef>,
    count: usize,
}

impl Aggregation {
    pub fn new(node: &Aggregate, mode: OutputMode) -> Result<Self, SparkError> {
        let key_count = node.group_expr_len()?;
        Ok(Self {
            accumulators: Accumulators::new(node)?,
            key_count,
            time_key: event_time_column(&LogicalPlan::Aggregate(node.clone()), key_count)?.map(|(index, _)| index),
            mode,
            schema: Arc::clone(node.schema.inner()),
        })
    }

    /// Removes the late rows, and returns the number of their groups.
    pub fn drop_late(&self, partial: &mut RecordBatch, table: &Table, late_us: i64) -> Result<usize, SparkError> {
        let Some(time_key) = self.time_key else { return Ok(0) };
        let times = event_times(partial.column(time_key))?;
        let is_late: BooleanArray = times.iter().map(|us| Some(us.is_some_and(|us| us <= late_us))).collect();
        if is_late.true_count() == 0 {
            return Ok(0);
        }

        let late = filter_record_batch(partial, &is_late)?;
        *partial = filter_record_batch(partial, &arrow::compute::not(&is_late)?)?;
        let keys = self.encoded_keys(&late, table)?;
        Ok((0..late.num_rows()).map(|row| keys.row(row)).collect::<HashSet<_>>().len())
    }

    fn encoded_keys(&self, partial: &RecordBatch, table: &Table) -> Result<Encoded, SparkError> {
        table.key_codec().encode(&partial.columns()[..self.key_count], partial.num_rows())
    }

    /// Merges a batch's partial states into the stored ones.
    fn update(&self, partial: &RecordBatch, table: &mut Table) -> Result<Updated, SparkError> {
        let encoded = self.encoded_keys(partial, table)?;
        let mut first_rows: Vec<usize> = Vec::new();
        let mut known: HashMap<&[u8], usize> = HashMap::with_capacity(partial.num_rows());
        let groups: Vec<usize> = (0..partial.num_rows())
            .map(|row| {
                *known.entry(encoded.row(row)).or_insert_with(|| {
                    first_rows.push(row);
                    first_rows.len() - 1
                })
            })
            .collect();

        // The stored state comes first, for functions that depend on the order of rows.
        let stored = first_rows.iter().enumerate();
        let (stored_groups, stored): (Vec<usize>, Vec<&[u8]>) =
            stored.filter_map(|(group, row)| Some((group, table.get(encoded.row(*row))?.value))).unzip();
        let stored = table.value_codec().decode(stored)?;
        let (keys, states) = partial.columns().split_at(self.key_count);
        let count = first_rows.len();
        let states = self.accumulators.merge(&appended(&stored, states)?, &[stored_groups, groups].concat(), count)?;

        let keys = take_arrays(keys, &UInt64Array::from_iter_values(first_rows.iter().map(|row| *row as u64)), None)?;
        let times = self.time_key.map(|index| event_times(&keys[index])).transpose()?;
        let values = table.value_codec().encode(&states, count)?;
        for (group, row) in first_rows.into_iter().enumerate() {
            let expiry = times.as_ref().filter(|times| times.is_valid(group)).map_or(NEVER, |times| times.value(group));
            table.put(encoded.row(row), values.row(group), expiry);
        }
        Ok(Updated { keys, states, count })
    }

    fn results(&self, mut keys: Vec<ArrayRef>, states: &[ArrayRef], count: usize) -> Result<RecordBatch, SparkError> {
        keys.extend(self.accumulators.evaluate(states, count)?);
        batch_of(&self.schema, &keys, count)
    }

    /// The results for rows of the state.
    pub fn stored_results(&self, rows: &[(&[u8], &[u8])], table: &Table) -> Result<Vec<RecordBatch>, SparkError> {
        let results = rows.chunks(BATCH_ROWS).map(|rows| {
            let keys = table.key_codec().decode(rows.iter().map(|(key, _)| *key))?;
            let states = table.value_codec().decode(rows.iter().map(|(_, value)| *value))?;
            self.results(keys, &states, rows.len())
        });
        results.collect()
    }
}

impl Operator for Aggregation {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let (keys, values) = (self.accumulators.key_types(), self.accumulators.state_types());
        Ok(OperatorSpec {
            name: "stateStoreSave",
            signature: vec![
                ("aggregate functions", self.accumulators.signature()),
                ("event time key", self.time_key.map_or("none".to_owned(), |index| (index + 1).to_string())),
            ],
            tables: vec![TableSpec { name: "default", keys, values }],
        })
    }

    fn run<'a>(&'a self, inputs: Vec<LogicalPlan>, context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            let table = only(context.tables)?;
            let mut partial = self.accumulators.partial(context.executor, only(inputs)?).await?;
            let mut output = Output::default();
            if self.mode != OutputMode::Complete {
                output.progress.rows_dropped_by_watermark =
                    self.drop_late(&mut partial, table, context.late_us)? as i64;
            }

            if partial.num_rows() > 0 {
                let Updated { keys, states, count } = self.update(&partial, table)?;
                output.progress.rows_updated = count as i64;
                if self.mode == OutputMode::Update {
                    output.batches.push(self.results(keys, &states, count)?);
                }
            }

            if self.mode == OutputMode::Complete {
                let all: Vec<_> = table.iter().map(|(key, entry)| (key, entry.value)).collect();
                output.batches = self.stored_results(&all, table)?;
            } else {
                let expired = table.take_expired(context.eviction_us);
                output.progress.rows_removed = expired.len() as i64;
                if self.mode == OutputMode::Append {
                    let rows: Vec<_> = expired.iter().map(|row| (&*row.key, &*row.value)).collect();
                    output.batches = self.stored_results(&rows, table)?;
                }
            }

            output.batches.iter().try_for_each(|batch| context.executor.reserve(batch))?;
            output.progress.rows_total = table.len() as i64;
            Ok(output)
        })
    }

    fn uses_watermark(&self) -> bool {
        self.mode != OutputMode::Complete
    }

    fn why_unbounded(&self) -> Option<&'static str> {
        match (self.time_key, self.mode) {
            _ if self.key_count == 0 => None,
            (_, OutputMode::Complete) => Some("complete mode keeps every group"),
            (None, _) => Some("no grouping key is a column with a watermark, or a window over one"),
            (Some(_), _) => None,
        }
    }
}
