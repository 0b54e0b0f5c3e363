//! Reads batches of a column in a row group. Pages that no batch needs are not decompressed.

use std::ops::Range;
use std::sync::Arc;

use andiron_codecs::parquet_keys::PageKeys;
use arrow::array::{Array, ArrayRef, AsArray as _, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::UInt32Type;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageReader as _};
use parquet::errors::Result;
use parquet::file::reader::SerializedPageReader;

use super::content::Content;
use super::pages::{Leaf, widened};

/// A column of a batch.
pub(super) enum Values {
    /// The dictionary of an optional column ends with a null.
    Keys {
        keys: UInt32Array,
        dictionary: ArrayRef,
        has_nulls: bool,
    },
    Plain(ArrayRef),
}

impl Values {
    /// The values in these rows, or in all.
    pub(super) fn at(&self, rows: Option<&UInt32Array>) -> Result<ArrayRef> {
        Ok(widened(match (self, rows) {
            (Self::Plain(values), None) => Arc::clone(values),
            (Self::Plain(values), Some(rows)) => take(values, rows, None)?,
            (Self::Keys { keys, dictionary, has_nulls }, rows) => {
                let selected = rows.map(|rows| take(keys, rows, None)).transpose()?;
                let keys = selected.as_ref().map_or(keys, |keys| keys.as_primitive::<UInt32Type>());
                match dictionary.null_count() {
                    1 if !has_nulls => take(&dictionary.slice(0, dictionary.len() - 1), keys, None)?,
                    _ => take(dictionary, keys, None)?,
                }
            }
        }))
    }
}

enum Decoder {
    Keys(PageKeys),
    /// A page with another encoding. Its reader starts at the first batch that starts in it.
    Other(Vec<Page>, Option<ParquetRecordBatchReader>),
}

pub(super) struct Chunk {
    leaf: Arc<Leaf>,
    batch_rows: usize,
    pages: SerializedPageReader<Content>,
    dictionary_page: Option<Page>,
    /// Is decoded for the first page of keys.
    dictionary: Option<ArrayRef>,
    decoder: Decoder,
    /// The rows of the decoder's page, and the next one that it decodes.
    page_rows: Range<usize>,
    position: usize,
}

impl Chunk {
    pub(super) fn new(leaf: Arc<Leaf>, group: usize, content: Content, batch_rows: usize) -> Result<Self> {
        let group = leaf.footer.row_group(group);
        let (column, rows) = (group.column(leaf.index), usize::try_from(group.num_rows())?);
        let pages = SerializedPageReader::new(Arc::new(content), column, rows, None)?;
        let decoder = Decoder::Other(Vec::new(), None);
        Ok(Self {
            leaf,
            batch_rows,
            pages,
            dictionary_page: None,
            dictionary: None,
            decoder,
            page_rows: 0..0,
            position: 0,
        })
    }

    /// Reads a batch after the previous one. Batches start at multiples of their size.
    pub(super) fn read(&mut self, rows: Range<usize>) -> Result<Values> {
        let (mut parts, mut keys, mut has_nulls) = (Vec::new(), Vec::new(), false);
        let mut start = rows.start;
        while start < rows.end {
            while self.page_rows.end <= start {
                self.next_page(start)?;
            }
            let (leaf, count) = (&self.leaf, rows.end.min(self.page_rows.end) - start);
            let skipped = (self.position..start).step_by(self.batch_rows).map(|row| self.batch_rows.min(start - row));
            match &mut self.decoder {
                Decoder::Keys(page) => {
                    for count in skipped {
                        page.read(count, &mut Vec::new()).ok_or_else(|| leaf.malformed())?;
                    }
                    has_nulls |= page.read(count, &mut keys).ok_or_else(|| leaf.malformed())?;
                }
                Decoder::Other(pages, kept) => {
                    let values = match kept {
                        Some(reader) => skipped.chain([count]).try_fold(None, |_, n| leaf.next(reader, n).map(Some))?,
                        None if start > rows.start => Some(leaf.next(&mut leaf.reader(pages, 0, count)?, count)?),
                        None => {
                            let reader = leaf.reader(pages, start - self.page_rows.start, self.batch_rows)?;
                            Some(leaf.next(kept.insert(reader), count)?)
                        }
                    };
                    parts.extend(self.keyed(std::mem::take(&mut keys), has_nulls));
                    parts.extend(values.map(Values::Plain));
                }
            }
            start += count;
            self.position = start;
        }

        parts.extend(self.keyed(keys, has_nulls));
        if parts.len() == 1 {
            return Ok(parts.swap_remove(0));
        }
        let parts = parts.iter().map(|part| part.at(None)).collect::<Result<Vec<_>>>()?;
        Ok(Values::Plain(concat(&Vec::from_iter(parts.iter().map(AsRef::as_ref)))?))
    }

    fn keyed(&self, keys: Vec<u32>, has_nulls: bool) -> Option<Values> {
        let dictionary = self.dictionary.as_ref().filter(|_| !keys.is_empty())?;
        Some(Values::Keys { keys: keys.into(), dictionary: Arc::clone(dictionary), has_nulls })
    }

    /// Passes the next page if it ends before `row`, and otherwise opens it.
    fn next_page(&mut self, row: usize) -> Result<()> {
        let start = self.page_rows.end;
        // Peeking panics at some malformed headers, for which reading returns an error.
        if start < row
            && let Some(header) = self.pages.peek_next_page()?
            && let Some(rows) = header.num_levels.filter(|rows| !header.is_dict && *rows <= row - start)
        {
            self.page_rows = start..start + rows;
            return self.pages.skip_next_page();
        }

        let page = self.pages.get_next_page()?.ok_or_else(|| self.leaf.malformed())?;
        if page.is_dictionary_page() {
            let is_plain = matches!(page.encoding(), Encoding::PLAIN | Encoding::PLAIN_DICTIONARY);
            let is_first = self.dictionary_page.replace(page).is_none();
            return if is_plain && is_first { Ok(()) } else { Err(self.leaf.malformed()) };
        }

        (self.page_rows, self.position) = (start..start + page.num_values() as usize, start);
        if !matches!(page.encoding(), Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY) {
            self.decoder = Decoder::Other(vec![page], None);
            return Ok(());
        }
        let dictionary = self.dictionary_page.as_ref().ok_or_else(|| self.leaf.malformed())?;
        if self.dictionary.is_none() {
            self.dictionary = Some(self.leaf.dictionary(dictionary)?);
        }
        self.decoder = match page_keys(&page, self.leaf.is_optional, dictionary.num_values()) {
            Some(keys) => Decoder::Keys(keys),
            None => Decoder::Other(vec![dictionary.clone(), page], None),
        };
        Ok(())
    }
}

/// None if the levels have another encoding, or the page is malformed.
fn page_keys(page: &Page, is_optional: bool, dictionary_values: u32) -> Option<PageKeys> {
    let (levels, values) = match page {
        Page::DataPage { buf, .. } if !is_optional => (&[][..], &buf[..]),
        Page::DataPage { buf, def_level_encoding: Encoding::RLE, .. } => {
            let (length, rest) = buf.split_first_chunk()?;
            rest.split_at_checked(u32::from_le_bytes(*length) as usize)?
        }
        Page::DataPageV2 { buf, rep_levels_byte_len, def_levels_byte_len, .. } => {
            buf.get(*rep_levels_byte_len as usize..)?.split_at_checked(*def_levels_byte_len as usize)?
        }
        _ => return None,
    };
    let keys = page.buffer().slice(page.buffer().len() - values.len()..).into();
    PageKeys::new(page.num_values() as usize, is_optional.then_some(levels), &keys, dictionary_values)
}
