//! Text files: a row for each line, or for each file.

use std::sync::Arc;

use andiron_plan::spec::StructType;
use andiron_values::conf::Conf;
use andiron_values::limits::{BATCH_BYTES, BATCH_ROWS};
use andiron_values::{Exception, Options, SparkError};
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringViewBuilder};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;

use super::format::{Encoder, FileFormat};
use super::input::{Blocks, TextFormat, read_whole, text_lines, text_of};
use super::listing::Listing;
use super::options::{text_output, text_read};
use super::output::{RowFormatter, line_separator, text_encoder};
use super::paths::FoundFile;
use super::scan::{FileSplit, RowReader};
use andiron_connector_api::connector::{ConnectorSession, Pending};

/// One column of strings.
#[derive(Debug)]
pub struct Text;

impl FileFormat for Text {
    fn name(&self) -> &'static str {
        "text"
    }

    fn title(&self) -> &'static str {
        "Text"
    }

    fn has_fixed_schema(&self) -> bool {
        true
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        options: &'a Options,
        listing: Listing,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            let columns = listing.schema.clone().unwrap_or_default();
            listing.into_table(self, session.conf(), options, columns)
        })
    }

    fn reader(&self, _conf: &Conf, options: &Options, columns: StructType) -> Result<Arc<dyn RowReader>, SparkError> {
        Ok(Arc::new(TextReader::new(options, columns.fields.first().map_or("value", |field| &field.name))?))
    }

    fn encoder(&self, _conf: &Conf, options: &Options, columns: &StructType) -> Result<Arc<dyn Encoder>, SparkError> {
        options.check("writing text", text_output::TABLE)?;
        let [column] = columns.fields.as_slice() else {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!(
                    "Text data source supports only a single column, and you have {} columns.",
                    columns.fields.len()
                ),
            ));
        };
        if column.data_type != andiron_plan::spec::DataType::String {
            return Err(SparkError::analysis(
                "UNSUPPORTED_DATA_TYPE_FOR_DATASOURCE",
                "0A000",
                format!(
                    "The Text datasource doesn't support the column `{}` of the type \"{}\".",
                    column.name,
                    andiron_plan::types::sql_string(&column.data_type)
                ),
            ));
        }

        text_encoder(Arc::new(Lines { separator: line_separator(options) }), "txt", options)
    }
}

struct Lines {
    separator: String,
}

impl RowFormatter for Lines {
    fn format_rows(&self, batch: &RecordBatch, text: &mut String) -> Result<(), SparkError> {
        let lines = cast(batch.column(0), &DataType::Utf8View)?;
        for line in lines.as_string_view() {
            text.push_str(line.unwrap_or_default());
            text.push_str(&self.separator);
        }
        Ok(())
    }
}

#[derive(Debug)]
struct TextReader {
    text: TextFormat,
    whole_text: bool,
    schema: SchemaRef,
}

impl TextReader {
    /// A reader whose one column has this name.
    fn new(options: &Options, name: &str) -> Result<Self, SparkError> {
        options.check("reading text", text_read::TABLE)?;
        Ok(Self {
            text: TextFormat::parse(options)?,
            whole_text: options.value(text_read::WHOLE_TEXT)?,
            schema: Arc::new(Schema::new(vec![Field::new(name, DataType::Utf8View, true)])),
        })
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
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn read(
        &self,
        split: &FileSplit,
        columns: &[usize],
        emit: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<(), SparkError> {
        let file = &split.file.file;
        let mut texts = StringViewBuilder::new();
        if self.whole_text {
            texts.append_value(text_of(&read_whole(file, self.text.charset)?));
            emit(self.batch(&mut texts, 1, columns)?);
            return Ok(());
        }

        let mut blocks = Blocks::open(file, split.range, &self.text)?;
        let mut rows = 0;
        let mut bytes = 0;
        let end = loop {
            let block = match blocks.read_block() {
                Ok(Some(block)) => text_of(block),
                end => break end.map(drop),
            };
            for line in text_lines(&block, &self.text.line_end) {
                texts.append_value(line);
                (rows, bytes) = (rows + 1, bytes + line.len());
                if rows == BATCH_ROWS || bytes >= BATCH_BYTES {
                    if !emit(self.batch(&mut texts, rows, columns)?) {
                        return Ok(());
                    }
                    (rows, bytes) = (0, 0);
                }
            }
        };

        if rows > 0 {
            emit(self.batch(&mut texts, rows, columns)?);
        }
        end
    }

    fn is_splittable(&self, file: &FoundFile) -> bool {
        !self.whole_text && self.text.is_splittable(file.path())
    }
}
