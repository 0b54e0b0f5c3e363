//! Streaming aggregation. The state has a row of accumulator states for each group.

use std::sync::Arc;

use andiron_operators::codec::{Decoder, Encoder, Plan};
use andiron_state::{Chunk, Encoded, Grouped, NEVER, OperatorSpec, Row, ShardKeys, Table, TableSpec};
use andiron_streaming::OutputMode;
use andiron_values::SparkError;
use andiron_values::limits::BATCH_ROWS;
use arrow::array::{Array as _, ArrayRef, BooleanArray, RecordBatch, UInt64Array};
use arrow::compute::{filter_record_batch, take_arrays};
use arrow::datatypes::SchemaRef;
use datafusion::common::{HashMap, HashSet, Result as DataFusionResult};
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::accumulators::{Accumulators, EncodedAccumulators, appended};
use crate::batch_tables::batch_of;
use crate::operator::{
    Context, Executor, Input, Keyed, Operator, Output, PlannedAggregation, event_time_column, event_times,
    leading_keys, only, stored_values,
};

/// The property of the signature that lists the accumulators.
pub(crate) const FUNCTIONS_PROPERTY: &str = "aggregate functions";
pub(crate) const TIME_KEY_PROPERTY: &str = "event time key";

pub(crate) struct Aggregation {
    pub accumulators: Accumulators,
    pub key_count: usize,
    /// The index of the key that is an event time.
    pub time_key: Option<usize>,
    pub mode: OutputMode,
    schema: SchemaRef,
    /// None on a worker.
    node: Option<Aggregate>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedAggregation {
    accumulators: EncodedAccumulators,
    key_count: usize,
    time_key: Option<usize>,
    mode: OutputMode,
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
            node: Some(node.clone()),
        })
    }

    pub fn encode(&self, encoder: &Encoder<'_>) -> DataFusionResult<EncodedAggregation> {
        let Self { key_count, time_key, mode, .. } = *self;
        let (accumulators, schema) = (self.accumulators.encode(encoder)?, Arc::clone(&self.schema));
        Ok(EncodedAggregation { accumulators, key_count, time_key, mode, schema })
    }

    pub fn decode(encoded: EncodedAggregation, decoder: &Decoder<'_>) -> Result<Self, SparkError> {
        let EncodedAggregation { accumulators, key_count, time_key, mode, schema } = encoded;
        let accumulators = Accumulators::decode(accumulators, decoder)?;
        Ok(Self { accumulators, key_count, time_key, mode, schema, node: None })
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
        let touched: Grouped = first_rows.iter().map(|row| Row::of_key(encoded.row(*row))).collect();
        let (stored_groups, stored) = stored_values(table, touched.rows().map(|(group, row)| (group, row.key)))?;
        let (keys, states) = partial.columns().split_at(self.key_count);
        let count = first_rows.len();
        let states = self.accumulators.merge(&appended(&stored, states)?, &[stored_groups, groups].concat(), count)?;

        let keys = take_arrays(keys, &UInt64Array::from_iter_values(first_rows.iter().map(|row| *row as u64)), None)?;
        let times = self.time_key.map(|index| event_times(&keys[index])).transpose()?;
        let values = table.value_codec().encode(&states, count)?;
        let rows = first_rows.into_iter().enumerate().map(|(group, row)| {
            let expiry = times.as_ref().filter(|times| times.is_valid(group)).map_or(NEVER, |times| times.value(group));
            Row { key: encoded.row(row), value: values.row(group), expiry }
        });
        Grouped::from_iter(rows).rows().try_for_each(|(_, row)| table.put(row.key, row.value, row.expiry))?;
        Ok(Updated { keys, states, count })
    }

    /// The results of some groups, which count against the memory limit.
    fn results(
        &self,
        mut keys: Vec<ArrayRef>,
        states: &[ArrayRef],
        count: usize,
        executor: &Executor<'_>,
    ) -> Result<RecordBatch, SparkError> {
        keys.extend(self.accumulators.evaluate(states, count)?);
        let batch = batch_of(&self.schema, &keys, count)?;
        executor.reserve(&batch)?;
        Ok(batch)
    }

    /// The results for rows of the state.
    pub fn stored_results(
        &self,
        rows: &Chunk,
        table: &Table,
        executor: &Executor<'_>,
    ) -> Result<Vec<RecordBatch>, SparkError> {
        let rows = Vec::from_iter(rows.rows());
        let results = rows.chunks(BATCH_ROWS).map(|rows| {
            let keys = table.key_codec().decode(rows.iter().map(|row| row.key))?;
            let states = table.value_codec().decode(rows.iter().map(|row| row.value))?;
            self.results(keys, &states, rows.len(), executor)
        });
        results.collect()
    }

    /// The results for all rows of the state.
    pub fn all_results(&self, table: &Table, executor: &Executor<'_>) -> Result<Vec<RecordBatch>, SparkError> {
        let mut batches = Vec::new();
        for chunk in table.chunks() {
            batches.extend(self.stored_results(&chunk?, table, executor)?);
        }
        Ok(batches)
    }
}

impl Operator for Aggregation {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let (keys, values) = (self.accumulators.key_types(), self.accumulators.state_types());
        Ok(OperatorSpec {
            name: "stateStoreSave",
            signature: vec![
                (FUNCTIONS_PROPERTY, self.accumulators.signature()),
                (TIME_KEY_PROPERTY, self.time_key.map_or("none".to_owned(), |index| (index + 1).to_string())),
            ],
            tables: vec![TableSpec { name: "default", keys, values }],
        })
    }

    fn column_names(&self) -> Vec<Vec<String>> {
        vec![self.accumulators.column_names()]
    }

    fn aggregation(&self) -> Option<PlannedAggregation<'_>> {
        Some((self.node.as_ref()?, self.accumulators.functions().collect()))
    }

    fn keys(&self) -> Vec<Expr> {
        let keys = self.node.as_ref().and_then(|node| grouping_set_to_exprlist(&node.group_expr).ok());
        keys.into_iter().flatten().cloned().collect()
    }

    fn time_key(&self) -> Option<usize> {
        self.time_key
    }

    fn input(&self, plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
        self.accumulators.input(plan)
    }

    fn supports_real_time(&self) -> bool {
        self.mode == OutputMode::Update
    }

    fn shard_keys(&self) -> Result<ShardKeys, &'static str> {
        leading_keys(self.key_count, 1)
    }

    fn keyed(&self, _: usize, rows: Plan, _: &Executor<'_>) -> Result<Keyed, SparkError> {
        Ok(Keyed::by_columns(self.accumulators.partial_plan(rows)?, 0..self.key_count))
    }

    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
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
                    output.batches.push(self.results(keys, &states, count, context.executor)?);
                }
            }

            match self.mode {
                OutputMode::Complete => output.batches = self.all_results(table, context.executor)?,
                OutputMode::Update => output.progress.rows_removed = table.remove_expired(context.eviction_us)? as i64,
                OutputMode::Append => {
                    while let Some(expired) = table.take_expired(context.eviction_us)? {
                        output.progress.rows_removed += expired.len() as i64;
                        output.batches.extend(self.stored_results(&expired, table, context.executor)?);
                    }
                }
            }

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
