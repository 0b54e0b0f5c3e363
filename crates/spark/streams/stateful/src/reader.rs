//! Stored state in the layout of Spark's reader `statestore`.

mod variable;

use std::fmt;
use std::sync::Arc;

use andiron_state::{NEVER, Row, StoredOperator, StoredVersion, Table};
use andiron_store::Location;
use andiron_values::SparkError;
use arrow::array::{
    ArrayRef, AsArray as _, Int32Array, Int64Array, NullArray, RecordBatch, StructArray, new_empty_array,
};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Fields, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::execution::context::SessionContext;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use serde_json::{Value, json};

pub use self::variable::Variable;
use crate::python::declared_variables;
use crate::resources::table_resources;
use crate::session::WINDOW_PROPERTY;

/// The name of the store of every operator but a join.
pub const DEFAULT_STORE: &str = "default";

/// The state after one batch.
#[derive(Debug)]
pub struct StoredState(StoredVersion);

/// A table that Spark has too.
#[derive(Debug, Clone, Copy)]
pub struct StoreId<'a> {
    pub operator: usize,
    pub operator_name: &'a str,
    pub name: &'a str,
    table: usize,
}

impl StoredState {
    /// None if the checkpoint has no state.
    pub async fn find(checkpoint: &Location, batch: i64) -> Result<Option<Arc<Self>>, SparkError> {
        Ok(StoredVersion::find(checkpoint, batch.saturating_add(1)).await?.map(|version| Arc::new(Self(version))))
    }

    pub fn stores(&self) -> Vec<StoreId<'_>> {
        let mut stores = Vec::new();
        for (operator, stored) in self.0.operators.iter().enumerate() {
            let id = |(table, name)| StoreId { operator, operator_name: &stored.name, name, table };
            if session_key(stored).is_some() || is_processor(stored) {
                stores.push(id((0, DEFAULT_STORE)));
            } else {
                stores.extend(stored.tables.iter().map(|table| table.name.as_str()).enumerate().map(id));
            }
        }
        stores
    }

    /// The variables of a processor by their names; null for any other operator.
    pub async fn variables(&self, operator: usize, context: &SessionContext) -> Result<Value, SparkError> {
        Ok(self.declared(operator, context).await?["by_name"].take())
    }

    async fn declared(&self, operator: usize, context: &SessionContext) -> Result<Value, SparkError> {
        if !is_processor(&self.0.operators[operator]) {
            return Ok(Value::Null);
        }
        declared_variables(&self.0.load(operator, 1, || table_resources(context)).await?)
    }

    /// The `operatorProperties` of a processor, in JSON.
    pub async fn properties(&self, operator: usize, context: &SessionContext) -> Result<Option<String>, SparkError> {
        let declared = self.declared(operator, context).await?;
        let Some(by_name) = declared["by_name"].as_object() else { return Ok(None) };
        let (time, timers) = match self.0.operators[operator].signature.first().map(|(_, time)| time.as_str()) {
            Some(time @ "ProcessingTime") => (time, Some("$procTimers_keyToTimestamp")),
            Some(time @ "EventTime") => (time, Some("$eventTimers_keyToTimestamp")),
            _ => ("NoTime", None),
        };

        let entry = |name: &str, of: &Value| json!({"stateName": name, "stateVariableType": of["kind"], "ttlEnabled": of["has_ttl"] == true});
        let timers = timers.map(|name| entry(name, &json!({"kind": "TimerState"})));
        let variables = Vec::from_iter(by_name.iter().map(|(name, variable)| entry(name, variable)).chain(timers));
        let mode =
            ["Append", "Update", "Complete"].into_iter().find(|mode| declared["output_mode"] == mode.to_lowercase());
        Ok(Some(json!({"timeMode": time, "outputMode": mode, "stateVariables": variables}).to_string()))
    }

    /// A table that loads the store when it is scanned. With `is_join_side`, the rows of a join are without their
    /// index and flag.
    pub fn table(
        self: &Arc<Self>,
        store: StoreId<'_>,
        is_join_side: bool,
        variable: Option<Variable>,
        context: &SessionContext,
    ) -> Result<Arc<dyn TableProvider>, SparkError> {
        let reader = Reader { state: Arc::clone(self), operator: store.operator, table: store.table, is_join_side };

        let stored = &self.0.operators[store.operator].tables[store.table];
        let empty = |fields: &Fields| fields.iter().map(|field| new_empty_array(field.data_type())).collect();
        let schema = reader.arranged(empty(&stored.keys), empty(&stored.values), Vec::new())?.schema();

        let schema = variable.as_ref().map(|variable| variable.schema(&schema)).unwrap_or(Ok(schema))?;
        let scan = Scan { reader, variable, schema: Arc::clone(&schema), context: context.clone() };
        Ok(Arc::new(StreamingTable::try_new(schema, vec![Arc::new(scan)])?))
    }
}

fn is_processor(operator: &StoredOperator) -> bool {
    operator.name.starts_with("transformWithState")
}

/// The index of the key that is a session window.
fn session_key(operator: &StoredOperator) -> Option<usize> {
    let (_, position) = operator.signature.iter().find(|(property, _)| property == WINDOW_PROPERTY)?;
    position.parse::<usize>().ok()?.checked_sub(1)
}

type Column = (String, ArrayRef);

#[derive(Debug, Clone)]
struct Reader {
    state: Arc<StoredState>,
    operator: usize,
    table: usize,
    is_join_side: bool,
}

impl Reader {
    async fn batches(
        self,
        context: SessionContext,
    ) -> Result<impl Iterator<Item = Result<RecordBatch, SparkError>>, SparkError> {
        let table = self.state.0.load(self.operator, self.table, || table_resources(&context)).await?;
        let mut next_bucket = 0;
        Ok(std::iter::from_fn(move || {
            let chunk = table.next_chunk(&mut next_bucket).transpose()?;
            Some(chunk.and_then(|chunk| self.decoded(&table, &Vec::from_iter(chunk.rows()))))
        }))
    }

    fn decoded(&self, table: &Table, rows: &[Row<'_>]) -> Result<RecordBatch, SparkError> {
        let keys = table.key_codec().decode(rows.iter().map(|row| row.key))?;
        let values = table.value_codec().decode(rows.iter().map(|row| row.value))?;
        self.arranged(keys, values, rows.iter().map(|row| row.expiry).collect())
    }

    /// Makes the columns `key`, `value` and `partition_id` of stored columns.
    fn arranged(
        &self,
        keys: Vec<ArrayRef>,
        values: Vec<ArrayRef>,
        expiries: Vec<i64>,
    ) -> Result<RecordBatch, SparkError> {
        let (operator, rows) = (&self.state.0.operators[self.operator], expiries.len());
        let table = &operator.tables[self.table];
        let (mut keys, mut values) = (named(&table.keys, keys), named(&table.values, values));

        match operator.name.as_str() {
            "dedupe" => values.push(("__dummy__".to_owned(), Arc::new(NullArray::new(rows)))),
            "dedupeWithinWatermark" => {
                values.push(("expiresAtMicros".to_owned(), Arc::new(Int64Array::from(expiries))))
            }
            "applyInPandasWithState" if operator.signature.iter().any(|(_, time_mode)| time_mode != "None") => {
                let timeouts = expiries.into_iter().map(|ms| if ms == NEVER { -1 } else { ms });
                values.push(("timeoutTimestamp".to_owned(), Arc::new(Int64Array::from_iter_values(timeouts))))
            }
            "globalLimit" => keys.push(("key".to_owned(), Arc::new(NullArray::new(rows)))),
            _ if self.is_join_side => drop((keys.pop(), values.pop())),
            _ => {}
        }
        if let Some(index) = session_key(operator) {
            let start = keys.get(index).and_then(|(_, window)| window.as_struct_opt()?.columns().first().cloned());
            let start = start.ok_or_else(|| SparkError::internal("the state of sessions has no window"))?;
            values.splice(..0, keys.clone());
            keys.remove(index);
            keys.push(("sessionStartTime".to_owned(), start));
        }

        let partitions: ArrayRef = Arc::new(Int32Array::from_value(0, rows));
        let columns =
            [("key", as_struct(keys, rows)?), ("value", as_struct(values, rows)?), ("partition_id", partitions)];
        Ok(RecordBatch::try_from_iter_with_nullable(columns.map(|(name, column)| (name, column, true)))?)
    }
}

fn named(fields: &Fields, columns: Vec<ArrayRef>) -> Vec<Column> {
    fields.iter().map(|field| field.name().clone()).zip(columns).collect()
}

fn as_struct(columns: Vec<Column>, rows: usize) -> Result<ArrayRef, SparkError> {
    let (mut fields, mut arrays) = (Vec::new(), Vec::new());
    for (name, column) in columns {
        // Grouping ids and wide sums have types that Spark lacks. A sum of more than 38 digits becomes null.
        let data_type = match column.data_type() {
            DataType::Decimal256(_, scale) => DataType::Decimal128(38, *scale),
            unsigned if unsigned.is_unsigned_integer() => DataType::Int64,
            other => other.clone(),
        };
        arrays.push(cast(&column, &data_type)?);
        fields.push(Field::new(name, data_type, true));
    }
    Ok(Arc::new(StructArray::try_new_with_length(fields.into(), arrays, None, rows)?))
}

struct Scan {
    reader: Reader,
    variable: Option<Variable>,
    schema: SchemaRef,
    context: SessionContext,
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl PartitionStream for Scan {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = self.reader.clone().batches(self.context.clone());
        let batches = batches.map_ok(futures::stream::iter).try_flatten_stream().map_err(SparkError::into_datafusion);
        let batches = match &self.variable {
            Some(variable) => variable.decoded(batches.boxed(), Arc::clone(&self.schema)),
            None => batches.boxed(),
        };
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
