//! The rows that a batch of changes needs. They have the columns of the table, and then `_op`.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_operators::compact;
use andiron_plan::spec::{DataType as SparkType, RelationNode, StructField, StructType};
use andiron_planner::Resolved;
use andiron_planner::resolved::BatchStream;
use andiron_values::{SparkError, types};
use arrow::array::{
    Array, ArrayRef, AsArray as _, Int64Array, ListBuilder, RecordBatch, StringViewArray, StringViewBuilder,
    StructArray,
};
use arrow::compute::{cast, interleave};
use arrow::datatypes::{DataType, Int64Type, SchemaRef};
use datafusion::datasource::MemTable;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};

use super::batches::Batches;
use super::duplicates::Duplicates;
use super::fold::{Change, Op, Place, Row, Source};
use super::run::{Run, with_duplicates};
use super::{KEY, OP, SOURCE, UNAVAILABLE};
use crate::spilled::Spilled;

const BATCH_ROWS: usize = 8192;

/// The size of the record batches in which a MERGE gets rows that were spilled.
const SPILLED_BATCH_BYTES: usize = 256 << 10;

/// A row with its `_op`.
pub(super) type Output = (&'static str, Row);

pub(super) struct Rows<'a> {
    session: &'a dyn ConnectorSession,
    pub(super) columns: StructType,
    schema: SchemaRef,
    batches: Batches,
    /// It covers what the fold keeps of each change.
    memory: MemoryReservation,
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
        Ok(Self { session, columns, schema, batches: Batches::new(session), memory })
    }

    pub(super) fn position(&self, name: &str) -> Result<usize, SparkError> {
        self.schema.index_of(name).map_err(|_| missing(name))
    }

    pub(super) fn is_null(&self, place: Place, column: usize) -> bool {
        self.batches.is_null(place, column)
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
            let bytes = 2 * batch.num_rows() * size_of::<Change>();
            if self.memory.try_grow(bytes).is_err() {
                self.batches.spill(self.session).await?;
                let note =
                    "The keys of a batch of changes must fit into memory; `maxOffsetsPerTrigger` bounds new batches.";
                self.memory.try_grow(bytes).map_err(|error| SparkError::from(error).with_note(note))?;
            }
            self.parse(&batch, &mut changes)?;
            self.batches.push(self.session, batch).await?;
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
        let mut parsed_runs = HashMap::new();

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
            let run = if runs.is_valid(row) { runs.value(row) } else { "" };
            let run = parsed_runs.entry(run).or_insert_with(|| Arc::new(Run::parse(run)));
            let source = Source {
                position: number(&position),
                committed_us: number(&committed),
                captured_ns: number(&captured),
                is_snapshot: number(&snapshot) == Some(1),
                run: Arc::clone(run),
                partition: partition.value(row),
                offset: run.replayed_offset.unwrap_or(offset.value(row)),
                timestamp_us: timestamp.value(row),
            };
            let names = unavailable.is_valid(row).then(|| texts(&unavailable.value(row))).transpose()?;
            let of_name = |name: &str| self.columns.fields.iter().position(|it| it.name.eq_ignore_ascii_case(name));
            let unavailable = names.iter().flatten().flatten().filter_map(of_name).collect();
            let place = (self.batches.count(), row);
            let duplicates = Duplicates::parse(&run.duplicates);
            let row = Row { place, others: Vec::new(), unavailable, key_change: number(&key_change), duplicates };
            changes.push(Change { op, key: text(&keys), source, row });
        }
        Ok(())
    }

    /// A relation with these values in the column `_key`.
    pub(super) fn keys(&self, keys: &[&str]) -> Result<Resolved, SparkError> {
        let schema = Arc::new(self.schema.project(&[self.position(KEY)?])?);
        let batch = |keys: &[&str]| {
            let keys = StringViewArray::from_iter_values(keys);
            RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(keys)])
        };
        let batches = keys.chunks(BATCH_ROWS).map(batch).collect::<Result<_, _>>()?;
        self.session.table(Arc::new(MemTable::try_new(schema, vec![batches])?), &[])
    }

    /// The memory that the assembled rows go on using.
    pub(super) fn into_memory(self) -> MemoryReservation {
        if self.batches.in_memory().is_none() {
            self.batches.memory.free();
        }
        self.batches.memory
    }

    /// A relation of rows, each with its `_op`. It is in a spill file if the values are.
    pub(super) async fn assembled(&self, rows: &[Output]) -> Result<Resolved, SparkError> {
        let schema = Arc::clone(&self.schema);
        if let Some(values) = if rows.is_empty() { Some(&[][..]) } else { self.batches.in_memory() } {
            let batches = rows.chunks(BATCH_ROWS).map(|rows| self.batch(rows, values, &|place| place));
            let table = MemTable::try_new(schema, vec![batches.collect::<Result<_, _>>()?])?;
            return self.session.table(Arc::new(table), &[]);
        }

        // In this order a part needs few of the files.
        let mut rows = rows.to_vec();
        rows.sort_by_key(|(_, row)| row.place);
        let parts = self.parts(&rows, self.batches.bytes_max / 4).into_iter();
        let parts = Vec::from_iter(parts.map(|part| self.loaded(part).boxed().try_flatten_stream()));
        let file = Spilled::write(self.session, schema, futures::stream::iter(parts).flatten().boxed()).await?;
        self.session.table(file.into_table()?, &[])
    }

    /// Cuts rows into parts whose values have about this size.
    fn parts<'r>(&self, rows: &'r [Output], bytes_max: usize) -> Vec<&'r [Output]> {
        let mut bytes = 0;
        let is_last = |output: &Output| {
            bytes += output.1.places().map(|place| self.batches.row_bytes(place)).sum::<usize>();
            let is_full = bytes >= bytes_max;
            if is_full {
                bytes = 0;
            }
            is_full
        };
        rows.split_inclusive(is_last).collect()
    }

    async fn loaded(&self, rows: &[Output]) -> Result<BatchStream, SparkError> {
        let places = rows.iter().flat_map(|(_, row)| row.places()).collect();
        let values = self.batches.load(places).await?;
        let batch = |rows| Ok(compact(&self.batch(rows, &values.batches, &|place| values.places[&place])?)?);
        let batches = Vec::from_iter(self.parts(rows, SPILLED_BATCH_BYTES).into_iter().map(batch));
        Ok(futures::stream::iter(batches).boxed())
    }

    /// `find` returns where `values` has the row of a place.
    fn batch(
        &self,
        rows: &[Output],
        values: &[RecordBatch],
        find: &dyn Fn(Place) -> Place,
    ) -> Result<RecordBatch, SparkError> {
        let columns = (0..self.columns.fields.len()).map(|column| self.column(rows, column, values, find));
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns.collect::<Result<_, _>>()?)?)
    }

    fn column(
        &self,
        rows: &[Output],
        column: usize,
        values: &[RecordBatch],
        find: &dyn Fn(Place) -> Place,
    ) -> Result<ArrayRef, SparkError> {
        let field = self.schema.field(column);
        if field.name() == OP {
            return Ok(Arc::new(StringViewArray::from_iter_values(rows.iter().map(|(op, _)| op))));
        }
        if field.name() == UNAVAILABLE {
            let mut lists = ListBuilder::new(StringViewBuilder::new());
            for (_, Row { unavailable, .. }) in rows {
                let names = unavailable.iter().map(|at| Some(self.schema.field(*at).name()));
                lists.append_option((!unavailable.is_empty()).then_some(names));
            }
            return Ok(cast(&lists.finish(), field.data_type())?);
        }

        let arrays = Vec::from_iter(values.iter().map(|batch| batch.column(column).as_ref()));
        let values = interleave(&arrays, &Vec::from_iter(rows.iter().map(|(_, row)| find(row.place_of(column)))))?;
        let Some(source) = values.as_struct_opt().filter(|_| field.name() == SOURCE) else { return Ok(values) };
        let (fields, mut children, nulls) = source.clone().into_parts();
        let (at, _) = fields.find("key_change").ok_or_else(|| missing(SOURCE))?;
        children[at] = Arc::new(Int64Array::from_iter(rows.iter().map(|(_, row)| row.key_change)));
        if rows.iter().any(|(_, row)| row.duplicates.is_some()) {
            let (at, field) = fields.find("run").ok_or_else(|| missing(SOURCE))?;
            let texts = cast(&children[at], &DataType::Utf8View)?;
            let texts = texts.as_string_view().iter().zip(rows).map(|(text, (_, row))| match &row.duplicates {
                Some(duplicates) => Some(with_duplicates(text.unwrap_or_default(), &duplicates.text())),
                None => text.map(str::to_owned),
            });
            children[at] = cast(&StringViewArray::from_iter(texts), field.data_type())?;
        }
        Ok(Arc::new(StructArray::try_new(fields, children, nulls)?))
    }
}
