//! JSON files: a record on each line, or one document for each file.

use std::sync::Arc;

use andiron_codecs::json::{InferRules, Inference, JsonReadOptions, JsonReader, JsonWriteOptions, JsonWriter};
use andiron_codecs::options::{json_read, json_write, parsing};
use andiron_codecs::parse_mode::{ParseMode, sampled, sampling_ratio};
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_store::blocking;
use andiron_values::conf::Conf;
use andiron_values::limits::BATCH_ROWS;
use andiron_values::{Options, SparkError, settings, types};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StructArray};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::TableProvider;

use super::format::{Encoder, FileFormat};
use super::input::{Blocks, TextFormat, lines, read_whole};
use super::listing::{InferenceFiles, Listing};
use super::options::{corrupt_column, only_corrupt_records, text_input};
use super::output::{RowFormatter, WithIntervalTexts, line_separator, text_encoder};
use super::paths::FoundFile;
use super::scan::{FileSplit, RowReader};
use andiron_connector_api::connector::{ConnectorSession, Pending};

/// JSON lines, or one document in each file.
#[derive(Debug)]
pub struct Json;

impl FileFormat for Json {
    fn name(&self) -> &'static str {
        "json"
    }

    fn title(&self) -> &'static str {
        "JSON"
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        options: &'a Options,
        mut listing: Listing,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            options.check("reading json", json_read::TABLE)?;
            let values = value_options(options, session.conf())?;
            let text = TextFormat::parse(options)?;

            let columns = match listing.schema.take() {
                Some(columns) => columns,
                None if let Some(name) = options.value(json_read::SINGLE_VARIANT_COLUMN) => {
                    StructType::new([StructField::new(name, SparkType::Variant, true)])
                }
                None => {
                    let rules = InferRules::parse(options, values)?;
                    let multi_line = options.value(json_read::MULTI_LINE)?;
                    let ratio = sampling_ratio(options)?;
                    let files = listing.for_inference(session);
                    blocking(move || infer_schema(&files, &rules, &text, multi_line, ratio)).await?
                }
            };

            listing.into_table(self, session.conf(), options, columns)
        })
    }

    fn reader(&self, conf: &Conf, options: &Options, columns: StructType) -> Result<Arc<dyn RowReader>, SparkError> {
        let mut values = value_options(options, conf)?;
        if options.has(json_read::SINGLE_VARIANT_COLUMN) {
            values.single_variant_column = Some(only_variant(&columns, &values.corrupt_record_column)?);
        }
        Ok(Arc::new(JsonFileReader::new(options, values, TextFormat::parse(options)?, columns)?))
    }

    fn encoder(&self, conf: &Conf, options: &Options, columns: &StructType) -> Result<Arc<dyn Encoder>, SparkError> {
        options.check("writing json", json_write::TABLE)?;
        let mut values = JsonWriteOptions::parse(options, conf.time_settings()?)?;
        if !options.has(json_write::IGNORE_NULL_FIELDS) {
            values.ignore_null_fields = conf.value(settings::JSON_IGNORE_NULL_FIELDS);
        }

        let lines = JsonLines { writer: JsonWriter::new(values), separator: line_separator(options) };
        let declared = andiron_values::intervals::formatted_in_json(&SparkType::Struct(columns.clone()));
        text_encoder(Arc::new(WithIntervalTexts(lines, declared)), "json", options)
    }
}

struct JsonLines {
    writer: JsonWriter,
    separator: String,
}

impl RowFormatter for JsonLines {
    fn format_rows(&self, batch: &RecordBatch, text: &mut String) -> Result<(), SparkError> {
        let rows: ArrayRef = Arc::new(StructArray::from(batch.clone()));
        self.writer.append_lines(&rows, &self.separator, text)
    }
}

#[derive(Debug)]
struct JsonFileReader {
    options: JsonReadOptions,
    mode: ParseMode,
    multi_line: bool,
    text: TextFormat,
    fields: StructType,
    schema: SchemaRef,
}

/// The options of the values, without the mode: a file reader can drop records, `from_json` cannot.
fn value_options(options: &Options, conf: &Conf) -> Result<JsonReadOptions, SparkError> {
    let others = options.iter().filter(|(key, _)| !key.eq_ignore_ascii_case(parsing::MODE.key));
    let mut read = JsonReadOptions::parse(&Options::new(others), conf.time_settings()?)?;
    read.duplicate_variant_keys = conf.allows_duplicate_variant_keys();
    // With an encoding, Spark's parser gets characters, and cannot copy the bytes of a value.
    let has_encoding = options.has(text_input::ENCODING) || options.has(text_input::CHARSET);
    read.exact_strings = conf.value(settings::JSON_EXACT_STRINGS) && !has_encoding;
    if !options.has(parsing::CORRUPT_COLUMN) {
        read.corrupt_record_column = corrupt_column(conf);
    }
    Ok(read)
}

/// The name of the variant column that the option `singleVariantColumn` requires.
fn only_variant(columns: &StructType, corrupt_column: &str) -> Result<String, SparkError> {
    match columns.fields.iter().filter(|field| field.name != corrupt_column).collect::<Vec<_>>()[..] {
        [only] if only.data_type == SparkType::Variant => Ok(only.name.clone()),
        _ => Err(SparkError::analysis(
            "INVALID_SINGLE_VARIANT_COLUMN",
            "42613",
            "User specified schema is invalid when the `singleVariantColumn` option is enabled. The schema must either \
             be a variant field, or a variant field plus a corrupt column field.",
        )),
    }
}

/// Infers the schema from all files.
fn infer_schema(
    files: &InferenceFiles,
    rules: &InferRules,
    text: &TextFormat,
    multi_line: bool,
    ratio: f64,
) -> Result<StructType, SparkError> {
    let mut schema = Inference::new(rules);
    let mut row = 0;

    files.for_each(|file| {
        if multi_line {
            return schema.see(&read_whole(file, text.charset)?);
        }

        let mut blocks = Blocks::open(file, None, text)?;
        while let Some(block) = blocks.read_block()? {
            for line in lines(block, &text.line_end) {
                if sampled(row, ratio) {
                    schema.see(line)?;
                }
                row += 1;
            }
        }
        Ok(())
    })?;
    Ok(schema.finish())
}

impl JsonFileReader {
    fn new(
        options: &Options,
        values: JsonReadOptions,
        text: TextFormat,
        fields: StructType,
    ) -> Result<Self, SparkError> {
        let reader = JsonReader::new(&SparkType::Struct(fields.clone()), values.clone())?;
        let SparkType::Struct(nullable) = reader.data_type() else {
            return Err(SparkError::internal("the type of JSON records is not a struct"));
        };
        let schema = types::arrow_schema(nullable)?;
        let multi_line = options.value(json_read::MULTI_LINE)?;
        Ok(Self { options: values, mode: ParseMode::parse(options), multi_line, text, fields, schema })
    }

    /// Emits a batch in slices of at most [`BATCH_ROWS`] rows; false if the receiver is gone.
    fn emit(
        &self,
        batch: &RecordBatch,
        columns: &[usize],
        emit: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<bool, SparkError> {
        let schema: Arc<Schema> = Arc::new(self.schema.project(columns)?);
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let batch = RecordBatch::try_new_with_options(schema, batch.columns().to_vec(), &options)?;
        let rows = batch.num_rows();
        Ok((0..rows).step_by(BATCH_ROWS).all(|start| emit(batch.slice(start, BATCH_ROWS.min(rows - start)))))
    }
}

impl RowReader for JsonFileReader {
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
        let fields = columns.iter().map(|column| self.fields.fields[*column].clone()).collect();
        let reader = JsonReader::new(&SparkType::Struct(StructType { fields }), self.options.clone())?;

        if self.multi_line {
            let document = read_whole(file, self.text.charset)?;
            let batch = reader.read_records(std::iter::once(&document[..]), self.mode)?;
            self.emit(&batch, columns, emit)?;
            return Ok(());
        }

        let mut blocks = Blocks::open(file, split.range, &self.text)?;
        while let Some(block) = blocks.read_block()? {
            let mut records = lines(block, &self.text.line_end).peekable();
            while records.peek().is_some() {
                let batch = reader.read_records(records.by_ref().take(BATCH_ROWS), self.mode)?;
                if !self.emit(&batch, columns, emit)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn is_splittable(&self, file: &FoundFile) -> bool {
        !self.multi_line && self.text.is_splittable(file.path())
    }

    fn check_columns(&self, columns: &[usize]) -> Result<(), SparkError> {
        match columns {
            _ if self.text.holds_strings() => Ok(()),
            [only] if self.fields.fields[*only].name == self.options.corrupt_record_column => {
                Err(only_corrupt_records("json"))
            }
            _ => Ok(()),
        }
    }
}
