//! Converts tape values to Arrow values. A value of the wrong type becomes null and is reported to the caller. The
//! builders are never rolled back, so a row is read in one pass.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::datetime::TimeFormats;
use andiron_values::variant::VariantBuilder;
use andiron_values::{SparkError, types};
use arrow::array::{
    ArrayRef, BinaryViewBuilder, ListArray, MapArray, NullArray, NullBufferBuilder, StringViewBuilder, StructArray,
};
use arrow::buffer::{OffsetBuffer, ScalarBuffer};
use arrow::datatypes::{DataType, Field, FieldRef, Fields};

use super::flat::Object;
use super::options::JsonReadOptions;
use super::scalars::{append_scalar, binary};
use super::tape::{TapeNode, Token};
use super::variant::variant_at;
use crate::scalar_builder::ScalarBuilder;

/// How much of a value matched the type of its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fit {
    /// The value was appended.
    Full,
    /// The value was appended, with null for nested fields of the wrong type.
    Partial,
    /// Null was appended instead.
    Mismatch,
}

/// The state that all columns of a reader share.
pub struct Shared {
    pub options: JsonReadOptions,
    /// A buffer for values that are formatted before they are appended.
    pub(super) scratch: String,
    /// Whether a string or a float needs the text of a value, which the tape does not keep.
    pub(super) lacks_source: bool,
    /// An error that fails the query in every parse mode. The caller checks it after each malformed row.
    pub failure: Option<SparkError>,
}

impl Shared {
    pub fn new(options: JsonReadOptions) -> Self {
        Self { options, scratch: String::new(), lacks_source: false, failure: None }
    }

    #[inline]
    pub(super) fn read_time<T>(
        &mut self,
        token: Token<'_>,
        read: impl FnOnce(&TimeFormats, &str) -> Result<Option<T>, SparkError>,
    ) -> Option<T> {
        let Token::Text(text) = token else { return None };
        read(&self.options.times, text).unwrap_or_else(|error| {
            self.failure = Some(error);
            None
        })
    }
}

/// A column builder that converts tape values.
pub(super) enum Column {
    Null(usize),
    Scalar(ScalarBuilder),
    Binary(BinaryViewBuilder),
    List(Box<ListColumn>),
    Map(Box<MapColumn>),
    Struct(Box<StructColumn>),
    Variant(Box<VariantBuilder>),
}

impl Column {
    /// Creates a column with capacity for `rows` rows. Returns an error for a type that cannot be read from JSON.
    pub fn new(data_type: &SparkType, rows: usize) -> Result<Self, SparkError> {
        Ok(match data_type {
            SparkType::Null => Self::Null(0),
            SparkType::Binary => Self::Binary(BinaryViewBuilder::with_capacity(rows)),
            SparkType::Array { element, .. } => Self::List(Box::new(ListColumn {
                field: Arc::new(Field::new("element", types::to_arrow(&types::nullable(element))?, true)),
                child: Self::new(element, rows)?,
                len: 0,
                offsets: vec![0],
                nulls: NullBufferBuilder::new(rows),
            })),
            SparkType::Map { key, value, .. } => {
                if **key != SparkType::String {
                    return Err(SparkError::analysis(
                        "DATATYPE_MISMATCH.INVALID_JSON_MAP_KEY_TYPE",
                        "42K09",
                        format!(
                            "Input schema {} can only contain STRING as a key type for a MAP.",
                            andiron_plan::types::sql_string(data_type)
                        ),
                    ));
                }
                Self::Map(Box::new(MapColumn {
                    data_type: types::to_arrow(&types::nullable(data_type))?,
                    keys: StringViewBuilder::with_capacity(rows),
                    values: Self::new(value, rows)?,
                    len: 0,
                    offsets: vec![0],
                    nulls: NullBufferBuilder::new(rows),
                }))
            }
            SparkType::Struct(fields) => Self::Struct(Box::new(StructColumn::new(fields, None, rows)?)),
            SparkType::Variant => Self::Variant(Box::new(VariantBuilder::new(rows))),
            SparkType::Udt(udt) => Self::new(&udt.sql_type, rows)?,
            other => Self::Scalar(ScalarBuilder::new(other, rows).ok_or_else(|| {
                let name = andiron_plan::types::sql_string(other);
                SparkError::unsupported(format!("from_json to the data type {name}"))
            })?),
        })
    }

    pub fn append_null(&mut self) {
        match self {
            Self::Null(len) => *len += 1,
            Self::Scalar(builder) => builder.append_null(),
            Self::Binary(builder) => builder.append_null(),
            Self::Variant(builder) => builder.append_null(),
            Self::List(list) => list.end_row(false),
            Self::Map(map) => map.end_row(false),
            Self::Struct(columns) => columns.append_null(),
        }
    }

    /// Appends the value at index `at` of the tape.
    #[inline(always)]
    pub fn append<N: TapeNode>(&mut self, tape: &[N], at: usize, shared: &mut Shared) -> Fit {
        let token = tape[at].token();
        if matches!(token, Token::Null) && !matches!(self, Self::Variant(_)) {
            self.append_null();
            return Fit::Full;
        }

        let appended = match self {
            Self::Scalar(builder) => append_scalar(builder, tape, at, token, shared),
            Self::Binary(builder) => binary(token).map(|bytes| builder.append_value(bytes)),
            Self::Variant(builder) => builder.append(&variant_at(tape, at, &shared.options)).ok().map(drop),
            Self::Null(_) => None,
            Self::List(list) => return list.append(tape, at, token, shared),
            Self::Map(map) => return map.append(tape, at, token, shared),
            Self::Struct(columns) => return columns.append(tape, at, token, shared),
        };

        if appended.is_some() {
            Fit::Full
        } else {
            self.append_null();
            Fit::Mismatch
        }
    }

    /// Appends the top-level value of a row. For a list of structs, a single object counts as a list of one element.
    pub(super) fn append_row<N: TapeNode>(&mut self, tape: &[N], shared: &mut Shared) -> Fit {
        match self {
            Self::List(list)
                if matches!(list.child, Self::Struct(_)) && matches!(tape[0].token(), Token::Object(_)) =>
            {
                let fit = list.child.append(tape, 0, shared);
                list.len += 1;
                list.end_row(true);
                fit
            }
            other => other.append(tape, 0, shared),
        }
    }

    pub fn finish(&mut self) -> Result<ArrayRef, SparkError> {
        Ok(match self {
            Self::Null(len) => Arc::new(NullArray::new(std::mem::take(len))),
            Self::Scalar(builder) => builder.finish(),
            Self::Binary(builder) => Arc::new(builder.finish()),
            Self::Variant(builder) => builder.finish(),
            Self::List(list) => list.finish()?,
            Self::Map(map) => map.finish()?,
            Self::Struct(columns) => Arc::new(columns.finish()?),
        })
    }
}

pub struct ListColumn {
    field: FieldRef,
    child: Column,
    len: i32,
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl ListColumn {
    fn append<N: TapeNode>(&mut self, tape: &[N], at: usize, token: Token<'_>, shared: &mut Shared) -> Fit {
        let Token::Array(len) = token else {
            self.end_row(false);
            return Fit::Mismatch;
        };

        let mut fit = Fit::Full;
        let mut next = at + 1;
        for _ in 0..len {
            let element = self.child.append(tape, next, shared);
            self.len += 1;
            next += tape[next].size();
            match element {
                Fit::Full => {}
                Fit::Partial => fit = Fit::Partial,
                // One element of the wrong type makes the list null. The elements stay in the child, under that null.
                Fit::Mismatch => {
                    self.end_row(false);
                    return Fit::Mismatch;
                }
            }
        }

        self.end_row(true);
        fit
    }

    fn end_row(&mut self, valid: bool) {
        self.offsets.push(self.len);
        self.nulls.append(valid);
    }

    fn finish(&mut self) -> Result<ArrayRef, SparkError> {
        let offsets = OffsetBuffer::new(ScalarBuffer::from(std::mem::replace(&mut self.offsets, vec![0])));
        self.len = 0;
        let child = self.child.finish()?;
        Ok(Arc::new(ListArray::try_new(Arc::clone(&self.field), offsets, child, self.nulls.finish())?))
    }
}

pub struct MapColumn {
    data_type: DataType,
    keys: StringViewBuilder,
    values: Column,
    len: i32,
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl MapColumn {
    fn append<N: TapeNode>(&mut self, tape: &[N], at: usize, token: Token<'_>, shared: &mut Shared) -> Fit {
        let Token::Object(len) = token else {
            self.end_row(false);
            return Fit::Mismatch;
        };

        let mut fit = Fit::Full;
        let mut next = at + 1;
        for _ in 0..len {
            if let Token::Text(key) = tape[next].token() {
                self.keys.append_value(key);
            } else {
                self.keys.append_value("");
            }
            let value = self.values.append(tape, next + 1, shared);
            self.len += 1;
            next += 1 + tape[next + 1].size();
            match value {
                Fit::Full => {}
                Fit::Partial => fit = Fit::Partial,
                Fit::Mismatch => {
                    self.end_row(false);
                    return Fit::Mismatch;
                }
            }
        }

        self.end_row(true);
        fit
    }

    fn end_row(&mut self, valid: bool) {
        self.offsets.push(self.len);
        self.nulls.append(valid);
    }

    fn finish(&mut self) -> Result<ArrayRef, SparkError> {
        let offsets = OffsetBuffer::new(ScalarBuffer::from(std::mem::replace(&mut self.offsets, vec![0])));
        self.len = 0;
        let DataType::Map(entries_field, _) = &self.data_type else {
            return Err(SparkError::internal("a map column without a map type"));
        };
        let DataType::Struct(fields) = entries_field.data_type() else {
            return Err(SparkError::internal("a map column without entries"));
        };
        let entries =
            StructArray::try_new(fields.clone(), vec![Arc::new(self.keys.finish()), self.values.finish()?], None)?;
        Ok(Arc::new(MapArray::try_new(Arc::clone(entries_field), offsets, entries, self.nulls.finish(), false)?))
    }
}

/// The field index of a key that is not in the schema.
const UNKNOWN: u32 = u32::MAX;
/// The tape index of a field that the object lacks.
const ABSENT: u32 = u32::MAX;

pub struct StructColumn {
    fields: Fields,
    columns: Vec<Column>,
    nulls: NullBufferBuilder,
    len: usize,
    by_name: HashMap<Box<str>, u32>,
    /// The keys of the previous object in their order, each with its field index. The next object nearly always has the
    /// same order, which saves the hash lookup.
    order: Vec<(Box<str>, u32)>,
    /// The tape index of each field's value in the current object.
    value_indexes: Vec<u32>,
    /// The index of the corrupt record column.
    corrupt: Option<usize>,
}

/// The maximum number of keys in `order`. An object may have more.
const ORDER_MAX: usize = 4096;

impl StructColumn {
    pub fn new(schema: &StructType, corrupt: Option<usize>, rows: usize) -> Result<Self, SparkError> {
        let columns = schema.fields.iter().map(|f| Column::new(&f.data_type, rows)).collect::<Result<Vec<_>, _>>()?;
        let fields = schema
            .fields
            .iter()
            .map(|f| Ok(Arc::new(Field::new(&f.name, types::to_arrow(&types::nullable(&f.data_type))?, true))))
            .collect::<Result<Fields, SparkError>>()?;

        let mut by_name = HashMap::new();
        for (i, field) in schema.fields.iter().enumerate() {
            if Some(i) != corrupt {
                // Spark assigns a key to the first field with that name.
                let index = u32::try_from(i).unwrap_or(UNKNOWN);
                by_name.entry(field.name.clone().into_boxed_str()).or_insert(index);
            }
        }

        Ok(Self {
            value_indexes: vec![ABSENT; columns.len()],
            fields,
            columns,
            nulls: NullBufferBuilder::new(rows),
            len: 0,
            by_name,
            order: Vec::new(),
            corrupt,
        })
    }

    pub fn append_null(&mut self) {
        for column in &mut self.columns {
            column.append_null();
        }
        self.nulls.append_null();
        self.len += 1;
    }

    /// Appends a struct of nulls, with `raw` in the corrupt record column.
    pub(super) fn append_corrupt(&mut self, raw: &str) {
        for (i, column) in self.columns.iter_mut().enumerate() {
            match column {
                Column::Scalar(ScalarBuilder::Text(text)) if Some(i) == self.corrupt => text.append_value(raw),
                other => other.append_null(),
            }
        }
        self.nulls.append_non_null();
        self.len += 1;
    }

    /// Completes a top-level row by appending to the corrupt record column. `raw` is the text of a malformed row.
    pub(super) fn set_corrupt(&mut self, raw: Option<&str>) {
        if let Some(i) = self.corrupt
            && let Column::Scalar(ScalarBuilder::Text(text)) = &mut self.columns[i]
        {
            text.append_option(raw);
        }
    }

    #[inline]
    fn field_index(&mut self, position: usize, key: &str) -> u32 {
        if let Some((name, field)) = self.order.get(position)
            && **name == *key
        {
            return *field;
        }
        let field = self.by_name.get(key).copied().unwrap_or(UNKNOWN);
        if let Some(slot) = self.order.get_mut(position) {
            *slot = (key.into(), field);
        } else if position == self.order.len() && position < ORDER_MAX {
            self.order.push((key.into(), field));
        }
        field
    }

    pub fn append<N: TapeNode>(&mut self, tape: &[N], at: usize, token: Token<'_>, shared: &mut Shared) -> Fit {
        let Token::Object(len) = token else {
            self.append_null();
            return Fit::Mismatch;
        };

        self.value_indexes.fill(ABSENT);
        let mut fit = Fit::Full;
        let mut next = at + 1;
        for position in 0..len {
            if let Token::Text(key) = tape[next].token() {
                let field = self.field_index(position, key);
                if field != UNKNOWN {
                    // Of the values of a repeated key, the last one that has the field's type wins.
                    let field = field as usize;
                    let earlier = self.value_indexes[field];
                    if earlier != ABSENT && self.is_mismatch(field, &tape[next + 1..], shared) {
                        fit = Fit::Partial;
                    } else {
                        if earlier != ABSENT && self.try_value(field, &tape[earlier as usize..], shared) != Fit::Full {
                            fit = Fit::Partial;
                        }
                        self.value_indexes[field] = u32::try_from(next + 1).unwrap_or(ABSENT);
                    }
                }
            }
            next += 1 + tape[next + 1].size();
        }

        for (i, column) in self.columns.iter_mut().enumerate() {
            match self.value_indexes[i] {
                ABSENT if Some(i) == self.corrupt => {}
                ABSENT => column.append_null(),
                index => {
                    if column.append(tape, index as usize, shared) != Fit::Full {
                        fit = Fit::Partial;
                    }
                }
            }
        }

        self.nulls.append_non_null();
        self.len += 1;
        fit
    }

    /// Whether a field cannot take the first value of a tape. Nested values are not tried, so that each is read once.
    #[cold]
    fn is_mismatch<N: TapeNode>(&self, field: usize, tape: &[N], shared: &mut Shared) -> bool {
        match (&self.columns[field], tape[0].token()) {
            (Column::Struct(_) | Column::Map(_), Token::Object(_)) | (Column::List(_), Token::Array(_)) => false,
            _ => self.try_value(field, tape, shared) == Fit::Mismatch,
        }
    }

    /// How the first value of a tape would fit a field.
    #[cold]
    fn try_value<N: TapeNode>(&self, field: usize, tape: &[N], shared: &mut Shared) -> Fit {
        let column = types::from_arrow_type(self.fields[field].data_type()).and_then(|of| Column::new(&of, 1));
        column.map_or(Fit::Full, |mut column| column.append(tape, 0, shared))
    }

    /// Appends what the flat parser has found.
    pub(super) fn append_flat(&mut self, object: &Object<'_>, shared: &mut Shared) -> Fit {
        let mut fit = Fit::Full;
        for (i, (column, value)) in self.columns.iter_mut().zip(&object.values).enumerate() {
            let appended = match (column, value) {
                // The most common cases do not copy the token, which would wait for the parser's stores.
                (Column::Scalar(ScalarBuilder::Int(ints)), Some(Token::Int(value)))
                    if let Ok(value) = i32::try_from(*value) =>
                {
                    ints.append_value(value);
                    Fit::Full
                }
                (Column::Scalar(ScalarBuilder::Long(longs)), Some(Token::Int(value))) => {
                    longs.append_value(*value);
                    Fit::Full
                }
                (Column::Scalar(ScalarBuilder::Text(texts)), Some(Token::Text(text))) => {
                    texts.append_value(text);
                    Fit::Full
                }
                (_, None) if Some(i) == self.corrupt => Fit::Full,
                (column, None) => {
                    column.append_null();
                    Fit::Full
                }
                (Column::Struct(columns), Some(Token::Object(_))) if let Some(nested) = &object.nested[i] => {
                    columns.append_flat(nested, shared)
                }
                (column, Some(value)) => column.append(std::slice::from_ref(value), 0, shared),
            };
            if appended != Fit::Full {
                fit = Fit::Partial;
            }
        }

        self.nulls.append_non_null();
        self.len += 1;
        fit
    }

    pub fn finish(&mut self) -> Result<StructArray, SparkError> {
        let len = std::mem::take(&mut self.len);
        let nulls = self.nulls.finish();
        if self.columns.is_empty() {
            return Ok(StructArray::new_empty_fields(len, nulls));
        }
        let columns = self.columns.iter_mut().map(Column::finish).collect::<Result<Vec<_>, _>>()?;
        Ok(StructArray::try_new(self.fields.clone(), columns, nulls)?)
    }
}
