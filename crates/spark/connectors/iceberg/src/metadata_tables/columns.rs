//! A table whose columns are functions of rows that are read when it is scanned.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use andiron_iceberg_metadata::schema::{Field, Schema, Type};
use andiron_iceberg_metadata::value::Value;
use andiron_operators::MemoryTable;
use andiron_operators::table_scan::{Expr, Planned, Session, table_scan};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray as _, ListArray, MapArray, RecordBatch, RecordBatchOptions, StructArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{DataType as ArrowType, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::logical_expr::TableType;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};

use crate::types;

/// A value of any type.
#[derive(Debug, Clone, Default)]
pub(super) enum Cell {
    #[default]
    Null,
    Single(Value),
    /// The fields of a struct, the elements of a list, or the entries of a map as structs.
    Parts(Vec<Cell>),
}

macro_rules! cells {
    ($($from:ty => $value:expr),* $(,)?) => {$(
        impl From<$from> for Cell {
            fn from(value: $from) -> Self {
                Self::Single($value(value))
            }
        }
    )*};
}
cells! {
    Value => std::convert::identity,
    bool => Value::Boolean,
    i32 => Value::Int,
    i64 => Value::Long,
    u64 => |size: u64| Value::Long(size.cast_signed()),
    String => Value::String,
    Vec<u8> => Value::Bytes,
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl Cell {
    pub(super) fn parts<T: Into<Cell>>(parts: impl IntoIterator<Item = T>) -> Self {
        Self::Parts(parts.into_iter().map(Into::into).collect())
    }

    pub(super) fn map<K: Into<Cell> + Clone, V: Into<Cell> + Clone>(entries: &BTreeMap<K, V>) -> Self {
        Self::parts(entries.iter().map(|(key, value)| Self::Parts(vec![key.clone().into(), value.clone().into()])))
    }

    pub(super) fn timestamp(time_ms: i64) -> Self {
        time_ms.saturating_mul(1000).into()
    }
}

pub(super) fn list_of(element: Type) -> Type {
    Type::List(Box::new(Field::new(0, "element", true, element)))
}

pub(super) fn map_of(key: Type, value: Type) -> Type {
    Type::Map(Box::new([Field::new(0, "key", true, key), Field::new(0, "value", true, value)]))
}

type Reader<R> = Box<dyn Fn(&R) -> Cell + Send + Sync>;

/// A column of rows of the type `R`.
pub(super) struct Column<R> {
    field: Field,
    read: Reader<R>,
}

pub(super) fn required<R, T: Into<Cell>>(
    name: &str,
    of: Type,
    read: impl Fn(&R) -> T + Send + Sync + 'static,
) -> Column<R> {
    Column { field: Field::new(0, name, true, of), read: Box::new(move |row| read(row).into()) }
}

pub(super) fn optional<R, T: Into<Cell>>(
    name: &str,
    of: Type,
    read: impl Fn(&R) -> T + Send + Sync + 'static,
) -> Column<R> {
    required(name, of, read).required_if(false)
}

/// A struct of columns, which is declared optional but is never null.
pub(super) fn nested<R: 'static>(name: &str, members: Vec<Column<R>>) -> Column<R> {
    let of = Type::Struct(members.iter().map(|member| member.field.clone()).collect());
    optional(name, of, move |row| Cell::parts(members.iter().map(|member| (member.read)(row))))
}

impl<R> Column<R> {
    pub(super) fn required_if(mut self, is_required: bool) -> Self {
        self.field.required = is_required;
        self
    }
}

/// The rows of a table, in groups that become batches.
pub(super) type Rows<R> = BoxStream<'static, Result<Vec<R>, SparkError>>;

/// The arrays of the columns with these indexes, and the number of their rows.
type Arrays = Box<dyn Fn(Vec<usize>) -> BoxStream<'static, Result<(Vec<ArrayRef>, usize), SparkError>> + Send + Sync>;

pub(super) struct MetadataTable {
    schema: SchemaRef,
    arrays: Arrays,
}

impl MetadataTable {
    pub(super) fn new<R: 'static>(
        columns: Vec<Column<R>>,
        rows: impl Fn() -> Rows<R> + Send + Sync + 'static,
    ) -> Result<Self, SparkError> {
        let schema = types::to_arrow(&Schema::new(columns.iter().map(|column| column.field.clone()).collect()))?;
        let columns = Arc::new(columns);
        let arrays = move |indexes: Vec<usize>| {
            let columns = Arc::clone(&columns);
            let arrays = rows().map(move |rows| {
                let (rows, columns) = (rows?, indexes.iter().map(|at| &columns[*at]));
                let arrays = columns.map(|it| array(rows.iter().map(&it.read).collect(), &it.field.field_type));
                Ok((arrays.collect::<Result<_, SparkError>>()?, rows.len()))
            });
            arrays.boxed()
        };
        Ok(Self { schema, arrays: Box::new(arrays) })
    }

    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let indexes = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
            let schema = Arc::new(self.schema.project(&indexes)?);
            let (mut groups, mut batches) = ((self.arrays)(indexes), Vec::new());
            while let Some((arrays, count)) = groups.try_next().await.map_err(SparkError::into_datafusion)? {
                let options = RecordBatchOptions::new().with_row_count(Some(count));
                batches.push(RecordBatch::try_new_with_options(Arc::clone(&schema), arrays, &options)?);
            }
            batches.retain(|batch| batch.num_rows() > 0);
            MemoryTable::new(schema, vec![batches]).plan(None)
        })
    }
}

impl fmt::Debug for MetadataTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IcebergMetadataTable")
    }
}

impl TableProvider for MetadataTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    table_scan!(planned);
}

fn array(cells: Vec<Cell>, of: &Type) -> Result<ArrayRef, SparkError> {
    if !of.is_nested() {
        let values = cells.into_iter().map(|cell| if let Cell::Single(value) = cell { Some(value) } else { None });
        return types::to_array(&Vec::from_iter(values), of);
    }
    let nulls = NullBuffer::from_iter(cells.iter().map(|cell| matches!(cell, Cell::Parts(_))));
    let (count, nulls) = (cells.len(), (nulls.null_count() > 0).then_some(nulls));
    let mut rows = Vec::from_iter(cells.into_iter().map(|cell| match cell {
        Cell::Parts(parts) => parts.into_iter(),
        _ => Vec::new().into_iter(),
    }));
    let offsets = OffsetBuffer::from_lengths(rows.iter().map(ExactSizeIterator::len));

    Ok(match (types::arrow_type(of)?, of.children()) {
        (ArrowType::Struct(fields), members) => {
            let mut next = || rows.iter_mut().map(|parts| parts.next().unwrap_or_default()).collect();
            let arrays = members.iter().map(|member| array(next(), &member.field_type)).collect::<Result<_, _>>()?;
            Arc::new(StructArray::try_new_with_length(fields, arrays, nulls, count)?)
        }
        (ArrowType::List(field), [element]) => {
            let elements = array(rows.into_iter().flatten().collect(), &element.field_type)?;
            Arc::new(ListArray::try_new(field, offsets, elements, nulls)?)
        }
        (ArrowType::Map(field, _), entry) => {
            let entries = array(rows.into_iter().flatten().collect(), &Type::Struct(entry.to_vec()))?;
            Arc::new(MapArray::try_new(field, offsets, entries.as_struct().clone(), nulls, false)?)
        }
        (other, _) => return Err(SparkError::internal(format!("{of} has become {other}"))),
    })
}
