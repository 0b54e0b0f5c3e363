//! `applyInPandasWithState` and `transformWithState`. The worker gets the stored state of a key with the key's first row,
//! and returns the state that changed as a second output. The expiry of a row is its next timeout or timer, in
//! milliseconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use andiron_operators::codec::{Decoder, Plan};
use andiron_operators::python::in_groups;
use andiron_planner::streaming::{PythonState, StateCall};
use andiron_python::{AsyncTask, Event, Grouping, PythonFunction, PythonSpec, TimeMode};
use andiron_state::{NEVER, OperatorSpec, ShardKeys, Table, TableSpec};
use andiron_streaming::limits::TIMER_PAUSE_MS;
use andiron_values::datetime::now_ms;
use andiron_values::limits::BATCH_ROWS;
use andiron_values::{Exception, SparkError, types};
use arrow::array::{
    Array as _, ArrayRef, AsArray as _, BinaryArray, BooleanArray, RecordBatch, UInt32Array, new_null_array,
};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use datafusion::common::Result as DataFusionResult;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::operator::{
    Context, Executor, Input, Keyed, Operator, Output, event_times, leading_keys, only, stored_values,
    without_late_rows,
};

/// The `customMetrics` that the worker of `transformWithState` counts.
const METRICS: [&str; 11] = [
    "numDeletedStateVars",
    "numDeletedTimers",
    "numExpiredTimers",
    "numListStateVars",
    "numListStateWithTTLVars",
    "numMapStateVars",
    "numMapStateWithTTLVars",
    "numRegisteredTimers",
    "numValueStateVars",
    "numValueStateWithTTLVars",
    "numValuesRemovedDueToTTLExpiry",
];

/// Batches of keys, values, and a flag for the first row of each group.
type Groups = BoxStream<'static, DataFusionResult<RecordBatch>>;

pub(crate) struct PythonOperator {
    call: Arc<StateCall>,
    /// The types of the stream's keys and values.
    input_types: Vec<DataType>,
    time_column: Option<usize>,
    schema: SchemaRef,
}

/// An `applyInPandasWithState` for a worker of the cluster.
#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedPython {
    function: PythonSpec,
    keys: usize,
    names: Vec<Vec<String>>,
    time: TimeMode,
    output_mode: String,
    state_type: DataType,
    input_types: Vec<DataType>,
    time_column: Option<usize>,
    schema: SchemaRef,
}

impl PythonOperator {
    pub fn new(node: &PythonState) -> Self {
        let fields = node.inputs.iter().take(1).flat_map(|input| input.schema().fields());
        Self {
            call: Arc::clone(&node.call),
            input_types: fields.map(|field| field.data_type().clone()).collect(),
            time_column: node.event_time_column().map(|(index, _)| index),
            schema: Arc::clone(node.schema.inner()),
        }
    }

    pub fn encode(&self) -> EncodedPython {
        EncodedPython {
            function: self.call.function.spec().clone(),
            keys: self.call.keys,
            names: self.call.names.clone(),
            time: self.call.time,
            output_mode: self.call.output_mode.clone(),
            state_type: self.state_type(),
            input_types: self.input_types.clone(),
            time_column: self.time_column,
            schema: Arc::clone(&self.schema),
        }
    }

    pub fn decode(encoded: EncodedPython, decoder: &Decoder<'_>) -> Result<Self, SparkError> {
        let EncodedPython { function, keys, names, time, output_mode, state_type, input_types, time_column, schema } =
            encoded;
        let function = Arc::new(PythonFunction::new(function, decoder.user_code())?);
        let (name, group_state) = ("applyInPandasWithState", Some(state_type));
        let call = StateCall { name, function, keys, names, time, output_mode, group_state, event_time: None };
        Ok(Self { call: Arc::new(call), input_types, time_column, schema })
    }

    fn is_processor(&self) -> bool {
        self.call.group_state.is_none()
    }

    /// Only the worker reads the variables and timers of a processor.
    fn state_type(&self) -> DataType {
        self.call.group_state.clone().unwrap_or(DataType::Binary)
    }
}

impl Operator for PythonOperator {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let keys = self.input_types[..self.call.keys].to_vec();
        let mut tables = vec![TableSpec { name: "default", keys, values: vec![self.state_type()] }];
        if self.is_processor() {
            tables.push(TableSpec { name: "variables", keys: Vec::new(), values: vec![DataType::Binary] });
        }
        Ok(OperatorSpec {
            name: self.call.name,
            signature: vec![("time mode", format!("{:?}", self.call.time))],
            tables,
        })
    }

    fn column_names(&self) -> Vec<Vec<String>> {
        let keys = self.call.names.iter().flatten().take(self.call.keys).cloned();
        vec![keys.chain(["groupState".to_owned()]).collect()]
    }

    fn has_side_effects(&self) -> bool {
        true
    }

    fn shard_keys(&self) -> Result<ShardKeys, &'static str> {
        if self.is_processor() {
            return Err("transformWithState keeps one record of its variables for all keys");
        }
        leading_keys(self.call.keys, 1)
    }

    fn keyed(&self, _: usize, rows: Plan, _: &Executor<'_>) -> Result<Keyed, SparkError> {
        Ok(Keyed::by_columns(rows, 0..self.call.keys))
    }

    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            let task = AsyncTask::new(Arc::clone(&self.call.function), 0);
            let mut batch =
                MicroBatch { operator: self, task, context, output: Output::default(), result: Value::Null };
            batch.run(inputs).await?;
            batch.finish()
        })
    }

    fn uses_watermark(&self) -> bool {
        self.is_processor() || self.call.time == TimeMode::EventTime
    }

    fn passes_watermark(&self) -> bool {
        self.is_processor() && self.call.time != TimeMode::ProcessingTime
    }
}

struct MicroBatch<'a> {
    operator: &'a PythonOperator,
    task: AsyncTask,
    context: Context<'a>,
    output: Output,
    /// The last that the worker returned: its counts so far, and the variables that a processor has declared.
    result: Value,
}

impl MicroBatch<'_> {
    /// Calls the function with the initial state in the first batch, then with the rows, then for what has expired.
    async fn run(&mut self, inputs: &[Input<'_>]) -> Result<(), SparkError> {
        let (mut inputs, variables) = (inputs.iter(), self.variables()?);
        let (rows, initial) = (only(&mut inputs)?, inputs.next().filter(|_| variables.is_null()));
        if let Some(initial) = initial {
            let groups = self.groups(initial, None).await?;
            self.call("initial", 1, groups, &variables).await?;
        }

        let late_rows = Arc::new(AtomicI64::new(0));
        let time_column = self.operator.time_column.filter(|_| self.operator.call.time == TimeMode::EventTime);
        let groups = self.groups(rows, time_column.map(|index| (index, Arc::clone(&late_rows)))).await?;
        self.call("rows", 0, groups, &variables).await?;
        self.output.progress.rows_dropped_by_watermark = late_rows.load(Ordering::Relaxed);

        let groups = self.expired_groups()?;
        self.call("expired", 0, groups, &variables).await
    }

    /// What a processor declared in the batch before.
    fn variables(&self) -> Result<Value, SparkError> {
        self.context.tables.get(1).map_or(Ok(Value::Null), declared_variables)
    }

    /// Sorts the rows of an input into groups. With a time column, late rows are dropped and counted.
    async fn groups(&self, input: &Input<'_>, late: Option<(usize, Arc<AtomicI64>)>) -> Result<Groups, SparkError> {
        let (executor, late_us) = (self.context.executor, self.context.late_us);
        let rows = executor.stream(input).await?;
        let schema = rows.schema();
        let timely = rows.map(move |batch| {
            let Some((column, count)) = &late else { return batch };
            let (timely, late) = without_late_rows(&batch?, *column, late_us).map_err(SparkError::into_datafusion)?;
            count.fetch_add(late, Ordering::Relaxed);
            Ok(timely)
        });

        let (keys, columns) = (self.operator.call.keys, Vec::from_iter(0..schema.fields().len()));
        let rows = Box::pin(RecordBatchStreamAdapter::new(schema, timely));
        let grouping = Grouping { keys, order: Vec::new() };
        Ok(in_groups(rows, &grouping, &columns[..keys], columns.clone(), Arc::clone(executor.task_context))?)
    }

    /// A timer is due at its time, a timeout after it.
    fn timeout_delay_ms(&self) -> i64 {
        i64::from(!self.operator.is_processor())
    }

    /// A group for each key that is due, with one row of nulls.
    fn expired_groups(&mut self) -> Result<Groups, SparkError> {
        let now_ms = match self.operator.call.time {
            TimeMode::None => return Ok(futures::stream::empty().boxed()),
            TimeMode::ProcessingTime => self.context.batch_ms,
            TimeMode::EventTime => self.context.eviction_us / 1000,
        };
        let up_to = now_ms - self.timeout_delay_ms();
        let table = only(&mut *self.context.tables)?;
        let expired = table.expired_keys(up_to)?;

        let mut batches = Vec::new();
        for rows in Vec::from_iter(expired.rows()).chunks(BATCH_ROWS) {
            let mut columns = table.key_codec().decode(rows.iter().map(|row| row.key))?;
            let values = &self.operator.input_types[columns.len()..];
            columns.extend(values.iter().map(|data_type| new_null_array(data_type, rows.len())));
            columns.push(Arc::new(BooleanArray::from(vec![true; rows.len()])));
            batches.push(Ok(RecordBatch::try_from_iter(columns.into_iter().map(|column| ("", column)))?));
        }
        Ok(futures::stream::iter(batches).boxed())
    }

    /// Runs one phase of the batch over the groups of an input.
    async fn call(&mut self, phase: &str, input: usize, groups: Groups, variables: &Value) -> Result<(), SparkError> {
        let mut groups = groups.try_filter(|batch| std::future::ready(batch.num_rows() > 0)).boxed().fuse();
        let mut first = groups.try_next().await?;
        // A processor is initialized and closed in every batch.
        if first.is_none() && !(self.operator.is_processor() && phase == "expired") {
            return Ok(());
        }

        let parameters = json!({
            "phase": phase,
            "batch_ms": self.context.batch_ms,
            "watermark_ms": self.context.eviction_us / 1000,
            "has_watermark": self.operator.time_column.is_some(),
            "variables": variables,
        });
        let changes = Schema::new(vec![
            Field::new("key", DataType::Binary, true),
            Field::new("state", self.operator.state_type(), true),
            Field::new("expiry", DataType::Int64, true),
        ]);
        let mut request = self.task.start(parameters, vec![Arc::clone(&self.operator.schema), Arc::new(changes)]);
        loop {
            match request.next().await? {
                Event::NeedsInput(sender) => {
                    let batch = if first.is_some() { first.take() } else { groups.try_next().await? };
                    drop(sender.send(batch.map(|batch| self.with_state(&batch, input)).transpose()?));
                }
                Event::Output(0, rows) => self.emit(rows)?,
                Event::Output(_, changes) => apply(only(&mut *self.context.tables)?, &changes)?,
                Event::Done(result) => {
                    self.result = result;
                    return Ok(());
                }
            }
        }
    }

    /// Names the columns, and puts the encoded key and its state before them. Only the first row of a group has the state.
    fn with_state(&self, groups: &RecordBatch, input: usize) -> Result<RecordBatch, SparkError> {
        let (call, table, rows) = (&self.operator.call, only(&*self.context.tables)?, groups.num_rows());
        let key_types = groups.columns().iter().zip(&self.operator.input_types).take(call.keys);
        let keys = key_types.map(|(column, of)| types::conform(column, &Field::new("", of.clone(), true)));
        let keys = table.key_codec().encode(&keys.collect::<Result<Vec<_>, _>>()?, rows)?;

        let starts = only(groups.columns().last())?.as_boolean().values();
        let (positions, states) = stored_values(table, starts.set_indices().map(|row| (row, keys.row(row))))?;
        let mut indexes = vec![None; rows];
        positions.into_iter().zip(0..).for_each(|(row, index)| indexes[row] = Some(index));
        let states = take(&only(states)?, &UInt32Array::from(indexes), None)?;
        let keys: BinaryArray = (0..rows).map(|row| starts.value(row).then(|| keys.row(row))).collect();

        let names = ["key", "state"].into_iter().chain(call.names[input].iter().map(String::as_str)).chain(["start"]);
        let columns = [Arc::new(keys) as ArrayRef, states].into_iter().chain(groups.columns().iter().cloned());
        Ok(RecordBatch::try_from_iter_with_nullable(names.zip(columns).map(|(name, column)| (name, column, true)))?)
    }

    fn emit(&mut self, rows: RecordBatch) -> Result<(), SparkError> {
        if let Some(column) = self.operator.call.event_time.as_ref().and_then(|name| rows.column_by_name(name))
            && let Some(us) = event_times(column)?.iter().flatten().find(|us| *us <= self.context.late_us)
        {
            let message = format!(
                "Previous node emitted a row with eventTime={us} which is older than current_watermark_value={}. This can lead to correctness issues in the stateful operators downstream in the execution pipeline.",
                self.context.late_us / 1000
            );
            let class = "EMITTING_ROWS_OLDER_THAN_WATERMARK_NOT_ALLOWED";
            return Err(SparkError::new(Exception::Runtime, class, "42815", message));
        }

        self.context.executor.reserve(&rows)?;
        self.output.batches.push(rows);
        Ok(())
    }

    fn finish(self) -> Result<Output, SparkError> {
        let delay_ms = self.timeout_delay_ms();
        let Self { operator, context, mut output, result, .. } = self;
        let count = |name: &str| result[name].as_i64().unwrap_or(0);
        let states = only(&mut *context.tables)?;

        (output.progress.rows_updated, output.progress.rows_removed) = (count("updated"), count("removed"));
        output.progress.rows_total = result["total"].as_i64().unwrap_or(states.len() as i64);
        let expiry_ms = (operator.call.time == TimeMode::ProcessingTime).then(|| states.next_expiry()).transpose()?;
        output.due_ms = expiry_ms.filter(|ms| *ms != NEVER).map(|ms| (ms + delay_ms).max(now_ms() + TIMER_PAUSE_MS));

        if let Some(table) = context.tables.get_mut(1) {
            let mut declared = result["variables"].clone();
            declared["output_mode"] = json!(operator.call.output_mode.to_lowercase());
            let json: ArrayRef = Arc::new(BinaryArray::from_iter_values([declared.to_string()]));
            table.put(&[], table.value_codec().encode(&[json], 1)?.row(0), NEVER)?;
            output.progress.custom.extend(METRICS.map(|name| (name, count(name))));
        }
        Ok(output)
    }
}

/// Reads the second table of a processor.
pub(crate) fn declared_variables(table: &Table) -> Result<Value, SparkError> {
    let stored = cast(&only(stored_values(table, [(0, &[][..])])?.1)?, &DataType::Binary)?;
    let json = stored.as_binary::<i32>().iter().flatten().next();
    json.map_or(Ok(Value::Null), serde_json::from_slice).map_err(SparkError::internal)
}

/// Stores the changes that the worker returns. A key with neither a state nor an expiry is removed.
fn apply(table: &mut Table, changes: &RecordBatch) -> Result<(), SparkError> {
    let [keys, states, expiries] = changes.columns() else { return Err(SparkError::internal("changes of state")) };
    let values = table.value_codec().encode(std::slice::from_ref(states), changes.num_rows())?;
    let (keys, expiries) = (keys.as_binary::<i32>(), expiries.as_primitive::<Int64Type>());

    for (row, expiry) in expiries.iter().enumerate() {
        if states.is_null(row) && expiry.is_none() {
            table.remove(keys.value(row))?;
        } else {
            table.put(keys.value(row), values.row(row), expiry.unwrap_or(NEVER))?;
        }
    }
    Ok(())
}
