//! Column builders for Avro and Protobuf. They support truncation, because a record is known to be valid only at its
//! end.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::{
    ArrayData, ArrayRef, BinaryViewArray, BooleanArray, ListArray, MAX_INLINE_VIEW_LEN, MapArray, StringViewArray,
    StructArray, make_array, make_view, new_null_array,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{ArrowNativeType, DataType, FieldRef, Fields, IntervalUnit};

use crate::input::Slice;
use crate::map_keys::without_repeated_keys;

/// The result of decoding a column of records.
pub struct Decoded {
    pub values: ArrayRef,
    /// Whether invalid UTF-8 in a string was replaced by U+FFFD.
    pub(crate) has_invalid_text: bool,
}

/// The validity of each row. It stays empty until the first null.
#[derive(Debug, Default)]
pub(crate) struct Validity(Vec<bool>);

impl Validity {
    #[inline]
    fn valid(&mut self) {
        if !self.0.is_empty() {
            self.0.push(true);
        }
    }

    /// Appends a null. `before` is the number of rows that precede it.
    fn null(&mut self, before: usize) {
        if self.0.is_empty() {
            self.0.resize(before, true);
        }
        self.0.push(false);
    }

    fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    fn finish(self) -> Option<NullBuffer> {
        (!self.0.is_empty()).then(|| NullBuffer::from(self.0)).filter(|nulls| nulls.null_count() > 0)
    }
}

/// A builder of fixed-width values.
#[derive(Debug)]
pub struct Flat<T> {
    values: Vec<T>,
    valid: Validity,
}

impl<T: Default> Flat<T> {
    fn new() -> Self {
        Self { values: Vec::new(), valid: Validity::default() }
    }

    #[inline]
    pub fn push(&mut self, value: T) {
        self.values.push(value);
        self.valid.valid();
    }

    fn push_null(&mut self) {
        self.valid.null(self.values.len());
        self.values.push(T::default());
    }

    fn truncate(&mut self, len: usize) {
        self.values.truncate(len);
        self.valid.truncate(len);
    }
}

impl<T: ArrowNativeType> Flat<T> {
    fn finish(self, data_type: DataType) -> Result<ArrayRef, SparkError> {
        let len = self.values.len();
        let data = ArrayData::builder(data_type)
            .len(len)
            .add_buffer(Buffer::from_vec(self.values))
            .nulls(self.valid.finish())
            .build()?;
        Ok(make_array(data))
    }
}

/// A builder of strings or bytes. A short value is inlined in its view. A long one points into the buffers of the input
/// records or, if it is not in them, is copied to `copied`.
#[derive(Debug)]
pub struct Views {
    views: Vec<u128>,
    valid: Validity,
    copied: Vec<u8>,
    is_text: bool,
}

/// A placeholder for the buffer index of `copied`, until the number of input buffers is known.
const COPIED: u32 = u32::MAX;

impl Views {
    #[inline]
    pub fn push(&mut self, slice: Slice<'_>) {
        if slice.is_buffered() || slice.bytes.len() <= MAX_INLINE_VIEW_LEN as usize {
            self.views.push(make_view(slice.bytes, slice.buffer, slice.offset));
        } else {
            // `finish` rejects more than 4 GiB.
            let at = u32::try_from(self.copied.len()).unwrap_or(u32::MAX);
            self.copied.extend_from_slice(slice.bytes);
            self.views.push(make_view(slice.bytes, COPIED, at));
        }
        self.valid.valid();
    }

    fn finish(mut self, buffers: &[Buffer], has_invalid_text: &mut bool) -> Result<ArrayRef, SparkError> {
        let mut all_buffers = buffers.to_vec();
        if !self.copied.is_empty() {
            if u32::try_from(self.copied.len()).is_err() {
                return Err(SparkError::unsupported("texts of more than 4 GiB in one batch"));
            }
            let index = u128::from(u32::try_from(all_buffers.len()).unwrap_or(COPIED)) << 64;
            let mask = u128::from(COPIED) << 64;
            for view in &mut self.views {
                // Bits 0 to 31 of a view are its length, bits 64 to 95 its buffer index.
                if *view & u128::from(u32::MAX) > u128::from(MAX_INLINE_VIEW_LEN) && *view & mask == mask {
                    *view = (*view & !mask) | index;
                }
            }
            all_buffers.push(Buffer::from_vec(self.copied));
        }

        let views = ScalarBuffer::from(self.views);
        let nulls = self.valid.finish();
        if !self.is_text {
            return Ok(Arc::new(BinaryViewArray::try_new(views, all_buffers, nulls)?));
        }
        if let Ok(texts) = StringViewArray::try_new(views.clone(), all_buffers.clone(), nulls.clone()) {
            return Ok(Arc::new(texts));
        }

        // Replace invalid UTF-8 by U+FFFD, as Java does.
        *has_invalid_text = true;
        let bytes = BinaryViewArray::try_new(views, all_buffers, nulls)?;
        let texts = bytes.iter().map(|bytes| bytes.map(String::from_utf8_lossy)).collect::<StringViewArray>();
        Ok(Arc::new(texts))
    }
}

#[derive(Debug)]
pub struct ListColumn {
    field: FieldRef,
    pub child: Box<Column>,
    offsets: Vec<i32>,
    valid: Validity,
}

#[derive(Debug)]
pub struct MapColumn {
    entries: FieldRef,
    /// Keys, then values.
    pub columns: Box<[Column; 2]>,
    offsets: Vec<i32>,
    valid: Validity,
}

#[derive(Debug)]
pub struct StructColumn {
    fields: Fields,
    pub columns: Vec<Column>,
    len: usize,
    valid: Validity,
}

/// A column builder of any type.
#[derive(Debug)]
pub enum Column {
    /// Only nulls, of any type.
    Null(usize, DataType),
    Boolean(Flat<bool>),
    Int(Flat<i32>, DataType),
    Long(Flat<i64>, DataType),
    Float(Flat<f32>),
    Double(Flat<f64>),
    Decimal(Flat<i128>, u8, i8),
    Views(Views),
    List(ListColumn),
    Map(MapColumn),
    Struct(StructColumn),
}

fn check_offset(len: usize) -> Result<i32, SparkError> {
    i32::try_from(len).map_err(|_| SparkError::unsupported("more than 2^31 elements in the lists of one batch"))
}

/// Records the end of a list. `finish` rejects a length that overflows the offset.
fn push_offset(offsets: &mut Vec<i32>, len: usize) {
    offsets.push(i32::try_from(len).unwrap_or(i32::MAX));
}

impl Column {
    /// Creates an empty column. `data_type` is one of the Arrow types that the engine uses.
    pub fn new(data_type: &DataType) -> Result<Self, SparkError> {
        let views =
            |is_text| Self::Views(Views { views: Vec::new(), valid: Validity::default(), copied: Vec::new(), is_text });
        Ok(match data_type {
            DataType::Boolean => Self::Boolean(Flat::new()),
            DataType::Int8
            | DataType::Int16
            | DataType::Int32
            | DataType::Date32
            | DataType::Interval(IntervalUnit::YearMonth) => Self::Int(Flat::new(), data_type.clone()),
            DataType::Int64 | DataType::Timestamp(..) | DataType::Duration(_) | DataType::Time64(_) => {
                Self::Long(Flat::new(), data_type.clone())
            }
            DataType::Float32 => Self::Float(Flat::new()),
            DataType::Float64 => Self::Double(Flat::new()),
            DataType::Decimal128(precision, scale) => Self::Decimal(Flat::new(), *precision, *scale),
            DataType::Utf8View => views(true),
            DataType::BinaryView => views(false),
            DataType::List(field) => Self::List(ListColumn {
                field: Arc::clone(field),
                child: Box::new(Self::new(field.data_type())?),
                offsets: vec![0],
                valid: Validity::default(),
            }),
            DataType::Map(entries, _) => {
                let DataType::Struct(pair) = entries.data_type() else {
                    return Err(SparkError::internal("a map without entries"));
                };
                Self::Map(MapColumn {
                    columns: Box::new([Self::new(pair[0].data_type())?, Self::new(pair[1].data_type())?]),
                    entries: Arc::clone(entries),
                    offsets: vec![0],
                    valid: Validity::default(),
                })
            }
            DataType::Struct(fields) => Self::Struct(StructColumn {
                columns: fields.iter().map(|f| Self::new(f.data_type())).collect::<Result<_, _>>()?,
                fields: fields.clone(),
                len: 0,
                valid: Validity::default(),
            }),
            other => Self::Null(0, other.clone()),
        })
    }

    /// Reserves capacity for `rows` rows, but not for the elements of lists and maps.
    pub fn reserve(&mut self, rows: usize) {
        match self {
            Self::Null(..) => {}
            Self::Boolean(flat) => flat.values.reserve(rows),
            Self::Int(flat, _) => flat.values.reserve(rows),
            Self::Long(flat, _) => flat.values.reserve(rows),
            Self::Float(flat) => flat.values.reserve(rows),
            Self::Double(flat) => flat.values.reserve(rows),
            Self::Decimal(flat, ..) => flat.values.reserve(rows),
            Self::Views(views) => views.views.reserve(rows),
            Self::List(list) => list.offsets.reserve(rows),
            Self::Map(map) => map.offsets.reserve(rows),
            Self::Struct(struct_column) => {
                // Very wide structs tend to be sparse; do not allocate for all of their fields up front.
                if struct_column.columns.len() <= 256 {
                    struct_column.columns.iter_mut().for_each(|column| column.reserve(rows));
                }
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Null(len, _) => *len,
            Self::Boolean(flat) => flat.values.len(),
            Self::Int(flat, _) => flat.values.len(),
            Self::Long(flat, _) => flat.values.len(),
            Self::Float(flat) => flat.values.len(),
            Self::Double(flat) => flat.values.len(),
            Self::Decimal(flat, ..) => flat.values.len(),
            Self::Views(views) => views.views.len(),
            Self::List(list) => list.offsets.len() - 1,
            Self::Map(map) => map.offsets.len() - 1,
            Self::Struct(struct_column) => struct_column.len,
        }
    }

    /// Appends a null. The fields of a null struct are null too.
    pub fn append_null(&mut self) {
        match self {
            Self::Null(len, _) => *len += 1,
            Self::Boolean(flat) => flat.push_null(),
            Self::Int(flat, _) => flat.push_null(),
            Self::Long(flat, _) => flat.push_null(),
            Self::Float(flat) => flat.push_null(),
            Self::Double(flat) => flat.push_null(),
            Self::Decimal(flat, ..) => flat.push_null(),
            Self::Views(views) => {
                views.valid.null(views.views.len());
                views.views.push(0);
            }
            Self::List(list) => {
                list.valid.null(list.offsets.len() - 1);
                push_offset(&mut list.offsets, list.child.len());
            }
            Self::Map(map) => {
                map.valid.null(map.offsets.len() - 1);
                push_offset(&mut map.offsets, map.columns[0].len());
            }
            Self::Struct(struct_column) => {
                struct_column.columns.iter_mut().for_each(Self::append_null);
                struct_column.valid.null(struct_column.len);
                struct_column.len += 1;
            }
        }
    }

    /// Appends the row for a malformed record: a struct of nulls, or null for other types.
    pub(crate) fn append_corrupt(&mut self) {
        match self {
            Self::Struct(struct_column) => {
                struct_column.columns.iter_mut().for_each(Self::append_null);
                struct_column.end_row();
            }
            other => other.append_null(),
        }
    }

    /// Discards everything after the first `rows` rows, including a partly appended row.
    pub fn truncate(&mut self, rows: usize) {
        match self {
            Self::Null(len, _) => *len = rows.min(*len),
            Self::Boolean(flat) => flat.truncate(rows),
            Self::Int(flat, _) => flat.truncate(rows),
            Self::Long(flat, _) => flat.truncate(rows),
            Self::Float(flat) => flat.truncate(rows),
            Self::Double(flat) => flat.truncate(rows),
            Self::Decimal(flat, ..) => flat.truncate(rows),
            Self::Views(views) => {
                views.views.truncate(rows);
                views.valid.truncate(rows);
            }
            Self::List(list) => {
                list.offsets.truncate(rows + 1);
                list.valid.truncate(rows);
                list.child.truncate(last_offset(&list.offsets));
            }
            Self::Map(map) => {
                map.offsets.truncate(rows + 1);
                map.valid.truncate(rows);
                let len = last_offset(&map.offsets);
                map.columns.iter_mut().for_each(|column| column.truncate(len));
            }
            Self::Struct(struct_column) => {
                struct_column.columns.iter_mut().for_each(|column| column.truncate(rows));
                struct_column.len = rows.min(struct_column.len);
                struct_column.valid.truncate(rows);
            }
        }
    }

    /// Builds the array. `buffers` are the data buffers of the input records.
    pub fn finish(self, buffers: &[Buffer]) -> Result<Decoded, SparkError> {
        let mut has_invalid_text = false;
        Ok(Decoded { values: self.into_array(buffers, &mut has_invalid_text)?, has_invalid_text })
    }

    fn into_array(self, buffers: &[Buffer], has_invalid_text: &mut bool) -> Result<ArrayRef, SparkError> {
        Ok(match self {
            Self::Null(len, data_type) => new_null_array(&data_type, len),
            Self::Boolean(flat) => Arc::new(BooleanArray::new(BooleanBuffer::from(flat.values), flat.valid.finish())),
            Self::Int(flat, narrow @ (DataType::Int8 | DataType::Int16)) => {
                let checked = CastOptions { safe: false, ..CastOptions::default() };
                cast_with_options(&flat.finish(DataType::Int32)?, &narrow, &checked)?
            }
            Self::Int(flat, data_type) => flat.finish(data_type)?,
            Self::Long(flat, data_type) => flat.finish(data_type)?,
            Self::Float(flat) => flat.finish(DataType::Float32)?,
            Self::Double(flat) => flat.finish(DataType::Float64)?,
            Self::Decimal(flat, precision, scale) => flat.finish(DataType::Decimal128(precision, scale))?,
            Self::Views(views) => views.finish(buffers, has_invalid_text)?,
            Self::List(list) => {
                check_offset(list.child.len())?;
                let offsets = OffsetBuffer::new(ScalarBuffer::from(list.offsets));
                let child = list.child.into_array(buffers, has_invalid_text)?;
                Arc::new(ListArray::try_new(list.field, offsets, child, list.valid.finish())?)
            }
            Self::Map(map) => {
                check_offset(map.columns[0].len())?;
                let DataType::Struct(pair) = map.entries.data_type() else {
                    return Err(SparkError::internal("a map without entries"));
                };
                let [keys, values] = *map.columns;
                let columns =
                    vec![keys.into_array(buffers, has_invalid_text)?, values.into_array(buffers, has_invalid_text)?];
                let entries = StructArray::try_new(pair.clone(), columns, None)?;
                let offsets = OffsetBuffer::new(ScalarBuffer::from(map.offsets));
                let (offsets, entries) = without_repeated_keys(offsets, entries)?;
                Arc::new(MapArray::try_new(Arc::clone(&map.entries), offsets, entries, map.valid.finish(), false)?)
            }
            Self::Struct(struct_column) => {
                let nulls = struct_column.valid.finish();
                let columns =
                    struct_column.columns.into_iter().map(|column| column.into_array(buffers, has_invalid_text));
                let columns = columns.collect::<Result<Vec<_>, _>>()?;
                Arc::new(StructArray::try_new_with_length(struct_column.fields, columns, nulls, struct_column.len)?)
            }
        })
    }
}

fn last_offset(offsets: &[i32]) -> usize {
    offsets.last().and_then(|end| usize::try_from(*end).ok()).unwrap_or_default()
}

impl ListColumn {
    /// Ends a list after its elements have been appended to the child.
    pub(crate) fn end_row(&mut self) {
        push_offset(&mut self.offsets, self.child.len());
        self.valid.valid();
    }
}

impl MapColumn {
    /// Ends a map after its entries have been appended.
    pub(crate) fn end_row(&mut self) {
        push_offset(&mut self.offsets, self.columns[0].len());
        self.valid.valid();
    }
}

impl StructColumn {
    /// Ends a struct after every field has been appended.
    #[inline]
    pub(crate) fn end_row(&mut self) {
        self.len += 1;
        self.valid.valid();
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Array, AsArray};
    use arrow::datatypes::Field;

    use super::*;

    #[test]
    fn truncate_discards_a_partly_appended_row() {
        let list = DataType::List(Arc::new(Field::new("element", DataType::Int32, true)));
        let fields = Fields::from(vec![Field::new("a", DataType::Utf8View, true), Field::new("b", list, true)]);
        let mut column = Column::new(&DataType::Struct(fields)).unwrap();
        let append = |column: &mut Column, text: &str, is_complete: bool| {
            let Column::Struct(struct_column) = column else { panic!() };
            let [Column::Views(a), Column::List(b)] = struct_column.columns.as_mut_slice() else { panic!() };
            a.push(Slice::unbuffered(text.as_bytes()));
            let Column::Int(elements, _) = &mut *b.child else { panic!() };
            elements.push(7);
            if is_complete {
                b.end_row();
                struct_column.end_row();
            }
        };

        append(&mut column, "a text of more than twelve bytes", true);
        append(&mut column, "half", false);
        column.truncate(1);
        column.append_corrupt();
        column.append_null();
        append(&mut column, "last", true);

        let done = column.finish(&[]).unwrap().values;
        let done = done.as_struct();
        assert_eq!((done.len(), done.null_count()), (4, 1));
        let texts: Vec<_> = done.column(0).as_string_view().iter().collect();
        assert_eq!(texts, [Some("a text of more than twelve bytes"), None, None, Some("last")]);
        let lists = done.column(1).as_list::<i32>();
        assert_eq!(
            (lists.values().len(), lists.value_length(0), lists.value_length(1), lists.value_length(3)),
            (2, 1, 0, 1)
        );
    }
}
