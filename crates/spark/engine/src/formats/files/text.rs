//! Files of text: a row for each line, or for each file.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StringViewBuilder};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};

use super::input::{Blocks, TextFormat, lines, read_whole};
use super::options::{CHOOSING, TEXT_READ, check};
use super::paths::FoundFile;
use super::scan::{Piece, RowReader};
use crate::limits::{BATCH_BYTES, BATCH_ROWS};
use crate::{Options, SparkError};

/// Reads files as text.
#[derive(Debug)]
pub struct TextReader {
    text: TextFormat,
    whole: bool,
    schema: SchemaRef,
}

impl TextReader {
    /// A reader whose one column has this name.
    pub fn new(options: &Options, name: &str) -> Result<Self, SparkError> {
        check(options, "reading text", [TEXT_READ, CHOOSING])?;
        Ok(Self {
            text: TextFormat::parse(options)?,
            whole: options.bool("wholetext")?.unwrap_or(false),
            schema: Arc::new(Schema::new(vec![Field::new(name, DataType::Utf8View, true)])),
        })
    }

    /// The one column.
    pub fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn batch(&self, texts: &mut StringViewBuilder, rows: usize, columns: &[usize]) -> Result<RecordBatch, SparkError> {
        let column: ArrayRef = Arc::new(texts.finish());
        let columns: Vec<ArrayRef> = columns.iter().map(|_| Arc::clone(&column)).collect();
        let schema = if columns.is_empty() { Arc::new(Schema::empty()) } else { Arc::clone(&self.schema) };
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
    }
}

impl RowReader for TextReader {
    fn read(
        &self,
        piece: &Piece,
        columns: &[usize],
        give: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<(), SparkError> {
        let path = &piece.file.file.path;
        let mut texts = StringViewBuilder::new();
        if self.whole {
            texts.append_value(String::from_utf8_lossy(&read_whole(path, self.text.charset)?));
            give(self.batch(&mut texts, 1, columns)?);
            return Ok(());
        }
        let mut blocks = Blocks::open(path, piece.range, &self.text)?;
        let (mut rows, mut bytes) = (0, 0);
        while let Some(block) = blocks.read_block()? {
            for line in lines(block, &self.text.line_end) {
                texts.append_value(String::from_utf8_lossy(line));
                (rows, bytes) = (rows + 1, bytes + line.len());
                if rows == BATCH_ROWS || bytes >= BATCH_BYTES {
                    if !give(self.batch(&mut texts, rows, columns)?) {
                        return Ok(());
                    }
                    (rows, bytes) = (0, 0);
                }
            }
        }
        if rows > 0 {
            give(self.batch(&mut texts, rows, columns)?);
        }
        Ok(())
    }

    fn is_splittable(&self, file: &FoundFile) -> bool {
        !self.whole && self.text.is_splittable(&file.path)
    }
}
