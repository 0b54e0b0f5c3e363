//! CSV files as Spark reads and writes them.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use andiron_codecs::csv::columns::Column;
use andiron_codecs::csv::infer::Guess;
use andiron_codecs::csv::options::CsvReadOptions;
use andiron_codecs::csv::record::{Cell, RecordEnd, Records, Refused, with_signs};
use andiron_codecs::csv::{CsvWriteOptions, CsvWriter};
use andiron_codecs::parse_mode::{ParseMode, malformed, sampled};
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_store::blocking;
use andiron_values::conf::Conf;
use andiron_values::limits::{BATCH_BYTES, BATCH_ROWS};
use andiron_values::{Exception, Options, SparkError, types};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StringViewBuilder};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::TableProvider;

use super::format::{Encoder, FileFormat};
use super::input::{Blocks, TextFormat, lines, read_whole};
use super::listing::Listing;
use super::options::{CHOOSING, corrupt_column, only_corrupt_records};
use super::output::{RowFormatter, text_encoder};
use super::paths::FoundFile;
use super::scan::{Piece, RowReader};
use crate::connector::{ConnectorSession, Pending};

/// Delimited values.
#[derive(Debug)]
pub struct Csv;

impl FileFormat for Csv {
    fn name(&self) -> &'static str {
        "csv"
    }

    fn title(&self) -> &'static str {
        "CSV"
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        options: &'a Options,
        mut listing: Listing,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            let (conf, case_sensitive) = (session.conf(), listing.case_sensitive);
            let parsed = CsvReadOptions::parse(options, &corrupt_column(conf), conf.time_settings()?)?;
            options.check("reading csv", CHOOSING)?;
            let text = TextFormat::parse(options)?;

            let columns = match listing.schema.take() {
                Some(columns) => columns,
                None => {
                    let (files, parsed, text) = (listing.files.clone(), parsed.clone(), text.clone());
                    blocking(move || infer_schema(&files, &parsed, &text, case_sensitive)).await?
                }
            };

            let reader = CsvReader::new(parsed, text, columns, case_sensitive)?;
            listing.into_table(&reader.schema(), Arc::new(reader))
        })
    }

    fn encoder(&self, conf: &Conf, options: &Options, columns: &StructType) -> Result<Arc<dyn Encoder>, SparkError> {
        let writer = CsvWriter::new(CsvWriteOptions::parse(options, conf.time_settings()?)?, columns)?;
        text_encoder(Arc::new(writer), "csv", options)
    }
}

impl RowFormatter for CsvWriter {
    fn format_header(&self, schema: &Schema, text: &mut String) {
        let names: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        self.write_header(&names, text);
    }

    fn format_rows(&self, batch: &RecordBatch, text: &mut String) -> Result<(), SparkError> {
        self.write(batch, text)
    }
}

/// How one table's CSV files are read.
#[derive(Debug)]
struct CsvReader {
    options: CsvReadOptions,
    text: TextFormat,
    /// The files' columns, the one for corrupt records among them.
    fields: StructType,
    schema: SchemaRef,
    /// The column for corrupt records.
    corrupt: Option<usize>,
    case_sensitive: bool,
}

impl CsvReader {
    /// The columns, all of which may be null.
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    /// A reader for a schema.
    fn new(
        options: CsvReadOptions,
        text: TextFormat,
        fields: StructType,
        case_sensitive: bool,
    ) -> Result<Self, SparkError> {
        let corrupt = fields.fields.iter().position(|field| field.name == options.corrupt_column);
        for field in &fields.fields {
            Column::new(&field.name, &field.data_type, 0)?;
        }
        if let Some(field) = corrupt.map(|i| &fields.fields[i])
            && field.data_type != SparkType::String
        {
            return Err(SparkError::analysis(
                "INVALID_CORRUPT_RECORD_TYPE",
                "42804",
                format!(
                    "The column `{}` for corrupt records must have the nullable STRING type, but got \"{}\".",
                    field.name,
                    andiron_plan::types::sql_string(&field.data_type)
                ),
            ));
        }
        // Files promise nothing, whatever the schema says.
        let mut nullable = fields.clone();
        nullable.fields.iter_mut().for_each(|field| field.nullable = true);
        let schema = types::arrow_schema(&nullable)?;
        Ok(Self { options, text, fields, schema, corrupt, case_sensitive })
    }
}

/// Text as it is, or with replacement characters where it is not UTF-8.
fn text_of(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

fn is_blank(line: &str) -> bool {
    line.bytes().all(|b| b <= b' ')
}

/// Whether a line has a record: it is neither blank nor a comment.
fn has_record(line: &str, options: &CsvReadOptions) -> bool {
    !is_blank(line) && options.format.comment.is_none_or(|comment| line.as_bytes()[0] != comment)
}

fn refused(refused: &Refused, file: &FoundFile) -> SparkError {
    let why = match refused {
        Refused::TooManyColumns(max) => format!(
            "Number of columns processed may have exceeded limit of {max} columns. Use the option maxColumns to define the maximum number of columns your input can have"
        ),
        Refused::TooLong(max) => format!(
            "Length of parsed input exceeds the maximum number of characters defined in your parser settings ({max}). Use the option maxCharsPerColumn to change it"
        ),
        Refused::UnescapedQuote => "Unescaped quote character inside quoted value of CSV field".to_owned(),
    };
    SparkError::plain(
        Exception::Spark,
        format!("com.univocity.parsers.common.TextParsingException: {why}. File: {}", file.url()),
    )
}

/// Calls a function with every record of a file until it says that it has enough.
fn for_each_record(
    options: &CsvReadOptions,
    format: &TextFormat,
    file: &FoundFile,
    mut take: impl FnMut(&Records<'_>, &str) -> bool,
) -> Result<(), SparkError> {
    if options.multi_line {
        let bytes = read_whole(file, format.charset)?;
        let text = text_of(&bytes);
        let signs = with_signs(&text, &options.format);
        let mut records = Records::new(&options.format, record_end(&text, format));
        let mut at = 0;
        while let Some(next) = records.read_next(&signs, at).map_err(|r| refused(&r, file))? {
            at = next;
            if !take(&records, &text) {
                return Ok(());
            }
        }
        return Ok(());
    }
    let mut records = Records::new(&options.format, RecordEnd::Text);
    let mut blocks = Blocks::open(file, None, format)?;
    while let Some(block) = blocks.read_block()? {
        for line in lines(block, &format.line_end) {
            let line = text_of(line);
            if has_record(&line, options) {
                records.line(&line).map_err(|r| refused(&r, file))?;
                if !take(&records, &line) {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

fn record_end(text: &str, format: &TextFormat) -> RecordEnd {
    match &format.line_end {
        super::input::LineEnd::Only(end) => RecordEnd::Separator(end[0], end.get(1).copied()),
        super::input::LineEnd::Any => RecordEnd::detect(text),
    }
}

/// The columns of files without a given schema: names by the first record, types by the values if they are asked for.
fn infer_schema(
    files: &[FoundFile],
    options: &CsvReadOptions,
    format: &TextFormat,
    case_sensitive: bool,
) -> Result<StructType, SparkError> {
    let mut names: Option<Vec<Option<String>>> = None;
    let mut guesses: Vec<Guess> = Vec::new();
    let mut row = 0;
    for file in files {
        // The first record of the first file that has one gives the names; the same record elsewhere is a header too.
        let mut is_first = true;
        for_each_record(options, format, file, |record, text| {
            let cells = || (0..record.len()).filter_map(|i| record.cell(text, i));
            let known = names.get_or_insert_with(|| {
                guesses.resize(record.len(), Guess::default());
                cells().map(|cell| shown(cell, options)).collect()
            });
            let first = std::mem::take(&mut is_first);
            if !options.infer_schema {
                return false;
            }
            if options.header
                && (first || !options.multi_line)
                && record.len() == known.len()
                && cells().zip(known.iter()).all(|(cell, name)| shown(cell, options) == *name)
            {
                return true;
            }
            if sampled(row, options.sampling_ratio) {
                for (guess, cell) in guesses.iter_mut().zip(cells()) {
                    guess.see(cell, options);
                }
            }
            row += 1;
            !guesses.iter().all(Guess::is_settled)
        })?;
        if names.is_some() && (!options.infer_schema || guesses.iter().all(Guess::is_settled)) {
            break;
        }
    }
    let names = header_names(names.unwrap_or_default(), options, case_sensitive);
    let fields = names.into_iter().zip(guesses).map(|(name, guess)| {
        let data_type = if options.infer_schema { guess.data_type() } else { SparkType::String };
        StructField::new(name, data_type, true)
    });
    Ok(StructType { fields: fields.collect() })
}

/// A cell's text, as a name of a column.
fn shown(cell: Cell<'_>, options: &CsvReadOptions) -> Option<String> {
    match cell {
        Cell::Missing => None,
        Cell::Empty => Some(options.empty_value.clone()),
        Cell::Text(text) => Some(text.to_owned()),
    }
}

/// Names for columns: those that occur twice get their place behind them, those that are missing are `_c` and their place.
fn header_names(cells: Vec<Option<String>>, options: &CsvReadOptions, case_sensitive: bool) -> Vec<String> {
    let key = |name: &str| if case_sensitive { name.to_owned() } else { name.to_lowercase() };
    let mut count = std::collections::HashMap::new();
    for name in cells.iter().flatten() {
        *count.entry(key(name)).or_insert(0) += 1;
    }
    let named = cells.iter().enumerate().map(|(i, name)| match name {
        Some(name) if options.header && !name.is_empty() && *name != options.null_value => {
            if count.get(&key(name)).is_some_and(|n| *n > 1) { format!("{name}{i}") } else { name.clone() }
        }
        _ => format!("_c{i}"),
    });
    named.collect()
}

/// Rows under construction.
struct Rows<'r> {
    reader: &'r CsvReader,
    /// The wanted columns: where each is in a record (none for the corrupt record), and its values.
    columns: Vec<(Option<usize>, Column)>,
    corrupt: StringViewBuilder,
    schema: SchemaRef,
    /// How many cells a whole record has; none if too many or too few do not matter.
    cells: Option<usize>,
    rows: usize,
    /// Rows to leave out.
    dropped: Vec<usize>,
}

impl<'r> Rows<'r> {
    fn new(reader: &'r CsvReader, wanted: &[usize]) -> Result<Self, SparkError> {
        let corrupt = reader.corrupt;
        let place = |column: usize| match corrupt {
            Some(corrupt) if column == corrupt => None,
            Some(corrupt) if column > corrupt => Some(column - 1),
            _ => Some(column),
        };
        let columns = wanted.iter().map(|column| {
            let field = &reader.fields.fields[*column];
            Ok((place(*column), Column::new(&field.name, &field.data_type, BATCH_ROWS)?))
        });
        let all = reader.fields.fields.len() - usize::from(corrupt.is_some());
        // Spark cuts out the wanted columns first, and then no record is too short.
        let is_whole = wanted.len() == reader.fields.fields.len() || corrupt.is_some_and(|c| wanted.contains(&c));
        Ok(Self {
            reader,
            columns: columns.collect::<Result<_, SparkError>>()?,
            corrupt: StringViewBuilder::new(),
            schema: Arc::new(reader.schema.project(wanted)?),
            cells: is_whole.then_some(all),
            rows: 0,
            dropped: Vec::new(),
        })
    }

    #[inline]
    fn add(&mut self, record: &Records<'_>, text: &str, whole: impl Fn() -> String) -> Result<(), SparkError> {
        let options = &self.reader.options;
        let mut fits = self.cells.is_none_or(|cells| cells == record.len());
        for (place, column) in &mut self.columns {
            if let Some(place) = place {
                match record.cell(text, *place) {
                    Some(cell) => fits &= column.append(cell, options)?,
                    None => column.append_null(),
                }
            }
        }
        if self.reader.corrupt.is_some() {
            self.corrupt.append_option((!fits).then(&whole));
        }
        if !fits {
            match options.mode {
                ParseMode::Permissive => {}
                ParseMode::DropMalformed => self.dropped.push(self.rows),
                ParseMode::FailFast => return Err(malformed(&whole())),
            }
        }
        self.rows += 1;
        Ok(())
    }

    fn finish(&mut self) -> Result<RecordBatch, SparkError> {
        let rows = std::mem::take(&mut self.rows);
        let corrupt: ArrayRef = Arc::new(self.corrupt.finish());
        let arrays = self.columns.iter_mut().map(|(place, column)| match place {
            Some(_) => column.finish(),
            None => Arc::clone(&corrupt),
        });
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays.collect(), &options)?;
        if self.dropped.is_empty() {
            return Ok(batch);
        }
        let mut keep = vec![true; rows];
        self.dropped.drain(..).for_each(|row| keep[row] = false);
        Ok(filter_record_batch(&batch, &keep.into())?)
    }
}

impl CsvReader {
    /// Names that do not fit the schema are an error without `enforceSchema`.
    fn check_header(&self, record: &Records<'_>, text: &str, file: &FoundFile) -> Result<(), SparkError> {
        if self.options.enforce_schema {
            return Ok(());
        }
        let found: Vec<String> = (0..record.len())
            .filter_map(|i| record.cell(text, i))
            .map(|cell| shown(cell, &self.options).unwrap_or_else(|| "null".to_owned()))
            .collect();
        let fields = self.fields.fields.iter().enumerate().filter(|(i, _)| Some(*i) != self.corrupt);
        let wanted: Vec<&str> = fields.map(|(_, field)| field.name.as_str()).collect();
        let source = format!("CSV file: {}", file.url());
        if found.len() != wanted.len() {
            return Err(SparkError::illegal_argument(format!(
                "Number of column in CSV header is not equal to number of fields in the schema:\n \
                 Header length: {}, schema size: {}\n{source}",
                found.len(),
                wanted.len()
            )));
        }
        let same = |a: &str, b: &str| if self.case_sensitive { a == b } else { a.to_lowercase() == b.to_lowercase() };
        match wanted.iter().zip(&found).find(|(wanted, found)| !same(wanted, found)) {
            None => Ok(()),
            Some((expected, but)) => Err(SparkError::illegal_argument(format!(
                "CSV header does not conform to the schema.\n Header: {}\n Schema: {}\nExpected: {expected} but found: {but}\n{source}",
                found.join(", "),
                wanted.join(", ")
            ))),
        }
    }

    fn read_lines(
        &self,
        piece: &Piece,
        rows: &mut Rows<'_>,
        give: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<(), SparkError> {
        let file = &piece.file.file;
        let mut header = self.options.header && piece.is_first();
        let mut records = Records::new(&self.options.format, RecordEnd::Text);
        let mut blocks = Blocks::open(file, piece.range, &self.text)?;
        let mut bytes = 0;
        while let Some(block) = blocks.read_block()? {
            let block = text_of(block);
            for line in lines(block.as_bytes(), &self.text.line_end) {
                // The block is valid text and lines end at whole characters.
                let line = std::str::from_utf8(line).unwrap_or_default();
                if !has_record(line, &self.options) {
                    continue;
                }
                records.line(line).map_err(|r| refused(&r, file))?;
                if std::mem::take(&mut header) {
                    self.check_header(&records, line, file)?;
                    continue;
                }
                bytes = line.len() + if rows.rows == 0 { 0 } else { bytes };
                rows.add(&records, line, || line.to_owned())?;
                if (rows.rows == BATCH_ROWS || bytes >= BATCH_BYTES) && !give(rows.finish()?) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn read_records(
        &self,
        piece: &Piece,
        rows: &mut Rows<'_>,
        give: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<(), SparkError> {
        let file = &piece.file.file;
        let bytes = read_whole(file, self.text.charset)?;
        let text = text_of(&bytes);
        let signs = with_signs(&text, &self.options.format);
        let mut records = Records::new(&self.options.format, record_end(&text, &self.text));
        let (mut at, mut header) = (0, self.options.header);
        while let Some(next) = records.read_next(&signs, at).map_err(|r| refused(&r, file))? {
            let record = signs.get(records.start()..next).unwrap_or_default();
            at = next;
            if std::mem::take(&mut header) {
                self.check_header(&records, &text, file)?;
                continue;
            }
            rows.add(&records, &text, || text_of(record).trim_end_matches(['\r', '\n']).to_owned())?;
            if rows.rows == BATCH_ROWS && !give(rows.finish()?) {
                return Ok(());
            }
        }
        Ok(())
    }
}

impl RowReader for CsvReader {
    fn read(
        &self,
        piece: &Piece,
        columns: &[usize],
        give: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<(), SparkError> {
        let mut rows = Rows::new(self, columns)?;
        if self.options.multi_line {
            self.read_records(piece, &mut rows, give)?;
        } else {
            self.read_lines(piece, &mut rows, give)?;
        }
        if rows.rows > 0 {
            give(rows.finish()?);
        }
        Ok(())
    }

    fn is_splittable(&self, file: &FoundFile) -> bool {
        !self.options.multi_line && self.text.is_splittable(file.path())
    }

    fn check_columns(&self, columns: &[usize]) -> Result<(), SparkError> {
        match (columns, self.corrupt) {
            ([only], Some(corrupt)) if *only == corrupt => Err(only_corrupt_records("csv")),
            _ => Ok(()),
        }
    }
}
