//! The rows that a batch of changes needs, in memory. They have the columns of the table, and then `_op`.

use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{DataType as SparkType, RelationNode, StructField, StructType};
use andiron_planner::Resolved;
use andiron_values::{SparkError, types};
use arrow::array::{
    Array, ArrayRef, AsArray as _, Int64Array, ListBuilder, RecordBatch, StringViewArray, StringViewBuilder,
    StructArray,
};
use arrow::compute::{cast, interleave};
use arrow::datatypes::{DataType, Int64Type, SchemaRef};
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::datasource::MemTable;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::TryStreamExt as _;

use super::fold::{Change, Op, Place, Row, Source};
use super::{KEY, OP, SOURCE, UNAVAILABLE};

const BATCH_ROWS: usize = 8192;

pub(super) struct Rows<'a> {
    session: &'a dyn ConnectorSession,
    pub(super) columns: StructType,
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
    counter: RecordBatchMemoryCounter,
    pub(super) memory: MemoryReservation,
}

fn missing(name: &str) -> SparkError {
    SparkError::illegal_argument(format!("a table of changes needs its column {name} as the table of the topic has it"))
}

impl<'a> Rows<'a> {
    pub(super) fn new(session: &'a dyn ConnectorSession, table: &StructType) -> Result<Self, SparkError> {
        let op = StructField::new(OP, SparkType::String, true);
        let columns = StructType::new(types::nullable_schema(table).fields.into_iter().chain([op]));
        let memory = MemoryConsumer::new("a batch of changes").register(&session.context().runtime_env().memory_pool);
        let schema = types::arrow_schema(&columns)?;
        let counter = RecordBatchMemoryCounter::new();
        Ok(Self { session, columns, schema, batches: Vec::new(), counter, memory })
    }

    pub(super) fn position(&self, name: &str) -> Result<usize, SparkError> {
        self.schema.index_of(name).map_err(|_| missing(name))
    }

    pub(super) fn is_null(&self, (batch, row): Place, column: usize) -> bool {
        self.batches[batch].column(column).is_null(row)
    }

    /// Runs a relation. The columns that it lacks are null.
    pub(super) async fn read(&mut self, rows: Resolved) -> Result<Vec<Change>, SparkError> {
        let schema = SparkType::Struct(self.columns.clone());
        let rows =
            self.session.resolved_over(rows, |rows| RelationNode::ToSchema { input: Box::new(rows), schema }.into());
        let mut batches = self.session.run(&rows.await?).await?;
        let mut changes = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            let batch = types::conformed(&batch, &self.schema)?;
            let bytes = self.counter.count_batch(&batch) + 2 * batch.num_rows() * size_of::<Change>();
            self.memory.try_grow(bytes).map_err(|error| {
                SparkError::from(error)
                    .with_note("A batch of changes must fit into memory; `maxOffsetsPerTrigger` bounds new batches.")
            })?;
            self.parse(&batch, &mut changes)?;
            self.batches.push(batch);
        }
        Ok(changes)
    }

    fn parse(&self, batch: &RecordBatch, changes: &mut Vec<Change>) -> Result<(), SparkError> {
        let column = |name| self.position(name).map(|at| batch.column(at));
        let texts = |values: &ArrayRef| cast(values, &DataType::Utf8View).map(|texts| texts.as_string_view().clone());
        let ops = texts(column(OP)?)?;
        let keys = texts(column(KEY)?)?;
        let unavailable = column(UNAVAILABLE)?.as_list_opt::<i32>().ok_or_else(|| missing(UNAVAILABLE))?;
        let source = column(SOURCE)?.as_struct_opt().ok_or_else(|| missing(SOURCE))?;
        let field = |name| source.column_by_name(name).ok_or_else(|| missing(SOURCE));
        let numbers =
            |name| Ok::<_, SparkError>(cast(field(name)?, &DataType::Int64)?.as_primitive::<Int64Type>().clone());
        let [position, committed, captured, snapshot, key_change, partition, offset, timestamp] =
            ["position", "committed_at", "captured_ns", "snapshot", "key_change", "partition", "offset", "timestamp"]
                .map(numbers);
        let position = position?;
        let committed = committed?;
        let captured = captured?;
        let snapshot = snapshot?;
        let key_change = key_change?;
        let partition = partition?;
        let offset = offset?;
        let timestamp = timestamp?;
        let runs = texts(field("run")?)?;

        for row in 0..batch.num_rows() {
            let number = |values: &Int64Array| values.is_valid(row).then(|| values.value(row));
            let text = |values: &StringViewArray| values.is_valid(row).then(|| values.value(row).to_owned());
            let op = match text(&ops).as_deref() {
                Some("r") => Op::Snapshot,
                Some("c") => Op::Create,
                Some("d") => Op::Delete,
                Some("t") => Op::Truncate,
                Some("tombstone") => Op::Tombstone,
                _ => Op::Update,
            };
            let source = Source {
                position: number(&position),
                committed_us: number(&committed),
                captured_ns: number(&captured),
                is_snapshot: number(&snapshot) == Some(1),
                run: text(&runs),
                partition: partition.value(row),
                offset: offset.value(row),
                timestamp_us: timestamp.value(row),
            };
            let names = unavailable.is_valid(row).then(|| texts(&unavailable.value(row))).transpose()?;
            let of_name = |name: &str| self.columns.fields.iter().position(|it| it.name.eq_ignore_ascii_case(name));
            let unavailable = names.iter().flatten().flatten().filter_map(of_name).collect();
            let place = (self.batches.len(), row);
            let row = Row { place, others: Vec::new(), unavailable, key_change: number(&key_change) };
            changes.push(Change { op, key: text(&keys), source, row });
        }
        Ok(())
    }

    /// The rows that were read so far.
    pub(super) fn all(&self) -> Result<Resolved, SparkError> {
        self.table(self.batches.clone())
    }

    fn table(&self, batches: Vec<RecordBatch>) -> Result<Resolved, SparkError> {
        self.session.table(Arc::new(MemTable::try_new(Arc::clone(&self.schema), vec![batches])?), &[])
    }

    /// A relation of rows, each with its `_op`.
    pub(super) fn assembled(&self, rows: &[(&str, Row)]) -> Result<Resolved, SparkError> {
        let mut batches = Vec::new();
        for rows in rows.chunks(BATCH_ROWS) {
            let columns = (0..self.columns.fields.len()).map(|column| self.column(rows, column));
            batches.push(RecordBatch::try_new(Arc::clone(&self.schema), columns.collect::<Result<_, _>>()?)?);
        }
        self.table(batches)
    }

    fn column(&self, rows: &[(&str, Row)], column: usize) -> Result<ArrayRef, SparkError> {
        let field = self.schema.field(column);
        if field.name() == OP {
            return Ok(Arc::new(StringViewArray::from_iter_values(rows.iter().map(|(op, _)| op))));
        }
        if field.name() == UNAVAILABLE {
            let mut lists = ListBuilder::new(StringViewBuilder::new());
            for (_, Row { unavailable, .. }) in rows {
                let names = unavailable.iter().map(|at| Some(self.schema.field(*at).name()));
                lists.append_option(Some(names).filter(|_| !unavailable.is_empty()));
            }
            return Ok(cast(&lists.finish(), field.data_type())?);
        }

        let arrays = Vec::from_iter(self.batches.iter().map(|batch| batch.column(column).as_ref()));
        let values = interleave(&arrays, &Vec::from_iter(rows.iter().map(|(_, row)| row.place_of(column))))?;
        let Some(source) = values.as_struct_opt().filter(|_| field.name() == SOURCE) else { return Ok(values) };
        let (fields, mut children, nulls) = source.clone().into_parts();
        let (at, _) = fields.find("key_change").ok_or_else(|| missing(SOURCE))?;
        children[at] = Arc::new(Int64Array::from_iter(rows.iter().map(|(_, row)| row.key_change)));
        Ok(Arc::new(StructArray::try_new(fields, children, nulls)?))
    }
}
