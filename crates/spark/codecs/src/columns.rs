//! Columns under construction that can take back what was appended last: a record is known to be whole only at its end.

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

/// The values of a column of records.
pub struct Decoded {
    pub values: ArrayRef,
    /// Whether a string was not valid UTF-8, and now has U+FFFD in it.
    pub(crate) has_invalid_text: bool,
}

/// Which rows have a value. Nothing is kept while all have.
#[derive(Debug, Default)]
pub(crate) struct Validity(Vec<bool>);

impl Validity {
    #[inline]
    fn valid(&mut self) {
        if !self.0.is_empty() {
            self.0.push(true);
        }
    }

    /// `before` is the number of rows until now.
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

/// Values of one width.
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

/// Texts or bytes: short ones in the view itself, others where the records keep them or, if these do not, in `own`.
#[derive(Debug)]
pub struct Views {
    views: Vec<u128>,
    valid: Validity,
    own: Vec<u8>,
    is_text: bool,
}

/// The number that stands for `own` until the number of the records' buffers is known.
const OWN: u32 = u32::MAX;

impl Views {
    #[inline]
    pub fn push(&mut self, slice: Slice<'_>) {
        if slice.is_kept() || slice.bytes.len() <= MAX_INLINE_VIEW_LEN as usize {
            self.views.push(make_view(slice.bytes, slice.buffer, slice.offset));
        } else {
            // More than 4 GiB are refused at the end.
            let at = u32::try_from(self.own.len()).unwrap_or(u32::MAX);
            self.own.extend_from_slice(slice.bytes);
            self.views.push(make_view(slice.bytes, OWN, at));
        }
        self.valid.valid();
    }

    fn finish(mut self, buffers: &[Buffer], has_invalid_text: &mut bool) -> Result<ArrayRef, SparkError> {
        let mut all = buffers.to_vec();
        if !self.own.is_empty() {
            if u32::try_from(self.own.len()).is_err() {
                return Err(SparkError::unsupported("texts of more than 4 GiB in one batch"));
            }
            let own = u128::from(u32::try_from(all.len()).unwrap_or(OWN)) << 64;
            let mask = u128::from(OWN) << 64;
            for view in &mut self.views {
                // The lowest 32 bits of a view are its length, the third 32 bits are the number of its buffer.
                if *view & u128::from(u32::MAX) > u128::from(MAX_INLINE_VIEW_LEN) && *view & mask == mask {
                    *view = (*view & !mask) | own;
                }
            }
            all.push(Buffer::from_vec(self.own));
        }
        let views = ScalarBuffer::from(self.views);
        let nulls = self.valid.finish();
        if !self.is_text {
            return Ok(Arc::new(BinaryViewArray::try_new(views, all, nulls)?));
        }
        if let Ok(texts) = StringViewArray::try_new(views.clone(), all.clone(), nulls.clone()) {
            return Ok(Arc::new(texts));
        }
        // What is no UTF-8 becomes U+FFFD, as Java shows it.
        *has_invalid_text = true;
        let bytes = BinaryViewArray::try_new(views, all, nulls)?;
        let texts = bytes.iter().map(|bytes| bytes.map(String::from_utf8_lossy)).collect::<StringViewArray>();
        Ok(Arc::new(texts))
    }
}

/// Lists of values.
#[derive(Debug)]
pub struct ListColumn {
    field: FieldRef,
    pub child: Box<Column>,
    offsets: Vec<i32>,
    valid: Validity,
}

/// Keys and values.
#[derive(Debug)]
pub struct MapColumn {
    entries: FieldRef,
    /// Keys, then values.
    pub columns: Box<[Column; 2]>,
    offsets: Vec<i32>,
    valid: Validity,
}

/// Fields side by side.
#[derive(Debug)]
pub struct StructColumn {
    fields: Fields,
    pub columns: Vec<Column>,
    len: usize,
    valid: Validity,
}

/// A column under construction.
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

fn end(len: usize) -> Result<i32, SparkError> {
    i32::try_from(len).map_err(|_| SparkError::unsupported("more than 2^31 elements in the lists of one batch"))
}

/// Where the elements of a list ended; a list too long for an offset is refused when the column is finished.
fn mark(offsets: &mut Vec<i32>, len: usize) {
    offsets.push(i32::try_from(len).unwrap_or(i32::MAX));
}

impl Column {
    /// An empty column of one of the engine's own types.
    pub fn new(data_type: &DataType) -> Result<Self, SparkError> {
        let views =
            |is_text| Self::Views(Views { views: Vec::new(), valid: Validity::default(), own: Vec::new(), is_text });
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

    /// Makes room for so many rows at the top.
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
            Self::Struct(of) => {
                // Thousands of columns that nearly all rows leave out would be paid for at once.
                if of.columns.len() <= 256 {
                    of.columns.iter_mut().for_each(|column| column.reserve(rows));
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
            Self::Struct(of) => of.len,
        }
    }

    /// Appends null, to the columns within too: a field of a null struct is null.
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
                mark(&mut list.offsets, list.child.len());
            }
            Self::Map(map) => {
                map.valid.null(map.offsets.len() - 1);
                mark(&mut map.offsets, map.columns[0].len());
            }
            Self::Struct(of) => {
                of.columns.iter_mut().for_each(Self::append_null);
                of.valid.null(of.len);
                of.len += 1;
            }
        }
    }

    /// Appends what stands for a record that cannot be read: a struct of nulls, or null.
    pub(crate) fn append_corrupt(&mut self) {
        match self {
            Self::Struct(of) => {
                of.columns.iter_mut().for_each(Self::append_null);
                of.end_row();
            }
            other => other.append_null(),
        }
    }

    /// Takes back what was appended after so many rows, be it whole or not.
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
                list.child.truncate(last(&list.offsets));
            }
            Self::Map(map) => {
                map.offsets.truncate(rows + 1);
                map.valid.truncate(rows);
                let len = last(&map.offsets);
                map.columns.iter_mut().for_each(|column| column.truncate(len));
            }
            Self::Struct(of) => {
                of.columns.iter_mut().for_each(|column| column.truncate(rows));
                of.len = rows.min(of.len);
                of.valid.truncate(rows);
            }
        }
    }

    /// The finished column; `buffers` are those of the records.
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
                end(list.child.len())?;
                let offsets = OffsetBuffer::new(ScalarBuffer::from(list.offsets));
                let child = list.child.into_array(buffers, has_invalid_text)?;
                Arc::new(ListArray::try_new(list.field, offsets, child, list.valid.finish())?)
            }
            Self::Map(map) => {
                end(map.columns[0].len())?;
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
            Self::Struct(of) => {
                let nulls = of.valid.finish();
                let columns = of.columns.into_iter().map(|column| column.into_array(buffers, has_invalid_text));
                let columns = columns.collect::<Result<Vec<_>, _>>()?;
                Arc::new(StructArray::try_new_with_length(of.fields, columns, nulls, of.len)?)
            }
        })
    }
}

fn last(offsets: &[i32]) -> usize {
    offsets.last().and_then(|end| usize::try_from(*end).ok()).unwrap_or_default()
}

impl ListColumn {
    /// Ends a list after its elements have been appended to the child.
    pub(crate) fn end_row(&mut self) {
        mark(&mut self.offsets, self.child.len());
        self.valid.valid();
    }
}

impl MapColumn {
    /// Ends a map after its entries have been appended.
    pub(crate) fn end_row(&mut self) {
        mark(&mut self.offsets, self.columns[0].len());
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
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use arrow::array::{Array, AsArray};
    use arrow::datatypes::Field;

    use super::*;

    #[test]
    fn a_row_that_was_begun_can_be_taken_back() {
        let list = DataType::List(Arc::new(Field::new("element", DataType::Int32, true)));
        let fields = Fields::from(vec![Field::new("a", DataType::Utf8View, true), Field::new("b", list, true)]);
        let mut column = Column::new(&DataType::Struct(fields)).unwrap();
        let append = |column: &mut Column, text: &str, is_whole: bool| {
            let Column::Struct(of) = column else { panic!() };
            let [Column::Views(a), Column::List(b)] = of.columns.as_mut_slice() else { panic!() };
            a.push(Slice::elsewhere(text.as_bytes()));
            let Column::Int(elements, _) = &mut *b.child else { panic!() };
            elements.push(7);
            if is_whole {
                b.end_row();
                of.end_row();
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
