//! Hands single pages to parquet's reader, which knows all encodings and the Arrow types of their values.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{ArrayData, ArrayRef, AsArray as _, Decimal128Array, NullBufferBuilder, make_array};
use arrow::datatypes::{DataType, Decimal32Type, Decimal64Type, FieldRef, Fields};
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups, RowSelector};
use parquet::arrow::{FieldLevels, ProjectionMask, parquet_to_arrow_field_levels};
use parquet::basic::{Encoding, Type as Physical};
use parquet::column::page::{Page, PageIterator, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::schema::types::{SchemaDescriptor, Type};

/// A column of a file that is not nested.
pub(super) struct Leaf {
    pub(super) footer: Arc<ParquetMetaData>,
    /// The index among the leaves of the file's schema.
    pub(super) index: usize,
    pub(super) is_optional: bool,
    levels: FieldLevels,
    /// The type of the decoded values, if they have the bytes of the plain encoding.
    verbatim: Option<DataType>,
}

/// Up to this size, a dictionary of decimals is widened before its values are looked up.
const WIDE_DICTIONARY_VALUES_MAX: usize = 4096;

/// Decimals that are stored as integers are decoded in that size, and get 128 bits when their rows have been chosen.
pub(super) fn widened(values: ArrayRef) -> ArrayRef {
    let (wide, precision, scale): (Decimal128Array, _, _) = match *values.data_type() {
        DataType::Decimal32(precision, scale) => {
            (values.as_primitive::<Decimal32Type>().unary(i128::from), precision, scale)
        }
        DataType::Decimal64(precision, scale) => {
            (values.as_primitive::<Decimal64Type>().unary(i128::from), precision, scale)
        }
        _ => return values,
    };
    Arc::new(wide.with_data_type(DataType::Decimal128(precision, scale)))
}

impl Leaf {
    pub(super) fn new(footer: &Arc<ParquetMetaData>, index: usize, field: &FieldRef) -> Result<Self> {
        let column = footer.file_metadata().schema_descr().column(index);
        let alone = Type::group_type_builder("schema").with_fields(vec![column.self_type_ptr()]).build()?;
        let verbatim = match (column.physical_type(), field.data_type().clone()) {
            (Physical::INT32, DataType::Decimal128(precision @ ..=9, scale)) => {
                Some(DataType::Decimal32(precision, scale))
            }
            (Physical::INT64, DataType::Decimal128(precision @ ..=18, scale)) => {
                Some(DataType::Decimal64(precision, scale))
            }
            (Physical::INT32, same @ (DataType::Int32 | DataType::Date32))
            | (Physical::INT64, same @ (DataType::Int64 | DataType::Timestamp(..)))
            | (Physical::DOUBLE, same @ DataType::Float64) => Some(same),
            _ => None,
        };
        let decoded = field.as_ref().clone().with_data_type(verbatim.as_ref().unwrap_or(field.data_type()).clone());
        let (alone, hint) = (SchemaDescriptor::new(Arc::new(alone)), Fields::from(vec![decoded]));
        let levels = parquet_to_arrow_field_levels(&alone, ProjectionMask::all(), Some(&hint))?;
        Ok(Self { footer: Arc::clone(footer), index, is_optional: column.max_def_level() > 0, levels, verbatim })
    }

    pub(super) fn malformed(&self) -> ParquetError {
        let column = self.footer.file_metadata().schema_descr().column(self.index);
        ParquetError::General(format!("a page of column {} is malformed", column.name()))
    }

    /// Reads a data page from the row `offset`. Its dictionary may precede it.
    pub(super) fn reader(&self, pages: &[Page], offset: usize, batch_rows: usize) -> Result<ParquetRecordBatchReader> {
        let rows = pages.last().map_or(0, Page::num_values) as usize;
        let selection =
            (offset > 0).then(|| vec![RowSelector::skip(offset), RowSelector::select(rows - offset)].into());
        let group = OneGroup { footer: &self.footer, pages, rows };
        ParquetRecordBatchReader::try_new_with_row_groups(&self.levels, &group, batch_rows.min(rows), selection)
    }

    /// The next batch of a reader, which must have this many rows.
    pub(super) fn next(&self, reader: &mut ParquetRecordBatchReader, rows: usize) -> Result<ArrayRef> {
        let batch = reader.next().transpose()?.filter(|batch| batch.num_rows() == rows);
        batch.and_then(|batch| batch.columns().first().cloned()).ok_or_else(|| self.malformed())
    }

    /// The values of a dictionary page, followed by a null if the column is optional.
    pub(super) fn dictionary(&self, page: &Page) -> Result<ArrayRef> {
        let Some(data_type) = &self.verbatim else { return self.decoded_dictionary(page) };
        let (count, width) = (page.num_values() as usize, data_type.primitive_width().unwrap_or(0));
        let bytes = page.buffer().get(..count * width).ok_or_else(|| self.malformed())?;
        let values = ArrayData::builder(data_type.clone()).align_buffers(true);
        let values = if self.is_optional {
            let mut nulls = NullBufferBuilder::new(count + 1);
            nulls.append_n_non_nulls(count);
            nulls.append_null();
            values.len(count + 1).add_buffer([bytes, &[0; 8]].concat().into()).nulls(nulls.finish())
        } else {
            values.len(count).add_buffer(page.buffer().clone().into())
        };
        let values = make_array(values.build()?);
        Ok(if count <= WIDE_DICTIONARY_VALUES_MAX { widened(values) } else { values })
    }

    /// Decodes a dictionary as if it were a data page.
    fn decoded_dictionary(&self, page: &Page) -> Result<ArrayRef> {
        let (mut buf, mut num_values) = (page.buffer().clone(), page.num_values());
        if self.is_optional {
            // The levels are a run of ones, with its length in five bytes, and a run of one zero.
            let header = u64::from(num_values) << 1;
            let length = [0, 7, 14, 21, 28].map(|shift| (header >> shift) as u8 & 0x7f | u8::from(shift < 28) << 7);
            let ones = if num_values > 0 { [&length[..], &[1]].concat() } else { Vec::new() };
            buf = [&(ones.len() as u32 + 2).to_le_bytes()[..], &ones, &[2, 0], &buf].concat().into();
            num_values += 1;
        }
        let (encoding, def_level_encoding, rep_level_encoding) = (Encoding::PLAIN, Encoding::RLE, Encoding::RLE);
        let plain =
            Page::DataPage { buf, num_values, encoding, def_level_encoding, rep_level_encoding, statistics: None };
        self.next(&mut self.reader(&[plain], 0, num_values as usize)?, num_values as usize)
    }
}

struct OneGroup<'a> {
    footer: &'a ParquetMetaData,
    pages: &'a [Page],
    rows: usize,
}

impl RowGroups for OneGroup<'_> {
    fn num_rows(&self) -> usize {
        self.rows
    }

    fn column_chunks(&self, _: usize) -> Result<Box<dyn PageIterator>> {
        Ok(Box::new(OneChunk(Some(Pages(self.pages.iter().cloned().collect())))))
    }

    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(std::iter::empty())
    }

    fn metadata(&self) -> &ParquetMetaData {
        self.footer
    }
}

struct OneChunk(Option<Pages>);

impl Iterator for OneChunk {
    type Item = Result<Box<dyn PageReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(Ok(Box::new(self.0.take()?)))
    }
}

impl PageIterator for OneChunk {}

struct Pages(VecDeque<Page>);

impl Iterator for Pages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.pop_front().map(Ok)
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        Ok(self.0.pop_front())
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Ok(self.0.front().map(|page| {
            let rows = page.is_data_page().then_some(page.num_values() as usize);
            PageMetadata { num_rows: rows, num_levels: rows, is_dict: rows.is_none() }
        }))
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.get_next_page().map(drop)
    }
}
