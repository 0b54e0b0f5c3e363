//! Writes the files of text formats, compressed or not.

use std::io::{BufWriter, Write};
use std::sync::Arc;

use andiron_plan::spec::DataType as SparkType;
use andiron_values::leaves::map_rows;
use andiron_values::limits::BATCH_BYTES;
use andiron_values::print::interval_texts;
use andiron_values::{Options, SparkError};
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};

use super::format::{Encoder, FileWriter, Output};
use super::options::text_output;

/// Formats rows as text.
pub(super) trait RowFormatter: Send + Sync {
    /// Appends the text that each file begins with.
    fn format_header(&self, _schema: &Schema, _text: &mut String) {}

    fn format_rows(&self, batch: &RecordBatch, text: &mut String) -> Result<(), SparkError>;

    /// The text that each file ends with.
    fn footer(&self) -> &str {
        ""
    }
}

/// A formatter that gets its intervals as text, which depends on the fields that the struct of the columns declares.
pub(super) struct WithIntervalTexts<F>(pub(super) F, pub(super) SparkType);

impl<F: RowFormatter> RowFormatter for WithIntervalTexts<F> {
    fn format_header(&self, schema: &Schema, text: &mut String) {
        self.0.format_header(schema, text);
    }

    fn format_rows(&self, batch: &RecordBatch, text: &mut String) -> Result<(), SparkError> {
        let printed = self.1.has_refinement().then(|| map_rows(batch, &self.1, &interval_texts)).transpose()?;
        self.0.format_rows(printed.as_ref().unwrap_or(batch), text)
    }
}

/// The encoder of a text format, with the compression that the options name. `extension` has no dot.
pub(super) fn text_encoder(
    formatter: Arc<dyn RowFormatter>,
    extension: &'static str,
    options: &Options,
) -> Result<Arc<dyn Encoder>, SparkError> {
    Ok(Arc::new(TextEncoder { formatter, extension, compression: TextCompression::parse(options)? }))
}

/// The writer's option `lineSep`.
pub(super) fn line_separator(options: &Options) -> String {
    options.value(text_output::LINE_SEP).to_owned()
}

struct TextEncoder {
    formatter: Arc<dyn RowFormatter>,
    extension: &'static str,
    compression: TextCompression,
}

impl Encoder for TextEncoder {
    fn extension(&self) -> String {
        format!(".{}{}", self.extension, self.compression.extension())
    }

    fn create(&self, output: Output, schema: &SchemaRef) -> Result<Box<dyn FileWriter>, SparkError> {
        let mut file = TextFile::create(output, self.compression)?;
        let mut header = String::new();
        self.formatter.format_header(schema, &mut header);
        file.write(&header)?;
        Ok(Box::new(TextWriter { file, row_bytes: 0, formatter: Arc::clone(&self.formatter) }))
    }
}

struct TextWriter {
    file: TextFile,
    /// The expected length of a row's text, from the last batch.
    row_bytes: usize,
    formatter: Arc<dyn RowFormatter>,
}

impl FileWriter for TextWriter {
    fn write(&mut self, batch: &RecordBatch) -> Result<(), SparkError> {
        let mut text = String::with_capacity(self.row_bytes.saturating_mul(batch.num_rows()).min(BATCH_BYTES));
        self.formatter.format_rows(batch, &mut text)?;
        self.row_bytes = text.len() / batch.num_rows().max(1) + 2;
        Ok(self.file.write(&text)?)
    }

    fn finish(mut self: Box<Self>) -> Result<(), SparkError> {
        self.file.write(self.formatter.footer())?;
        Ok(self.file.finish()?)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TextCompression {
    None,
    Gzip,
    Deflate,
    Bzip2,
    Zstd,
}

impl TextCompression {
    fn parse(options: &Options) -> Result<Self, SparkError> {
        let name = options
            .value(text_output::COMPRESSION)
            .or_else(|| options.value(text_output::CODEC))
            .map(str::to_ascii_lowercase);
        Ok(match name.as_deref() {
            None | Some("none" | "uncompressed") => Self::None,
            Some("gzip") => Self::Gzip,
            Some("deflate") => Self::Deflate,
            Some("bzip2") => Self::Bzip2,
            Some("zstd") => Self::Zstd,
            Some(known @ ("lz4" | "snappy")) => {
                return Err(SparkError::unsupported(format!("text compressed with {known}")));
            }
            Some(other) => {
                return Err(SparkError::illegal_argument(format!(
                    "Codec [{other}] is not available. Known codecs are bzip2, deflate, uncompressed, lz4, gzip, snappy, none, zstd."
                )));
            }
        })
    }

    fn extension(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Deflate => ".deflate",
            Self::Bzip2 => ".bz2",
            Self::Zstd => ".zst",
        }
    }
}

/// A text file that is being written; compressors write their trailer when they are finished.
enum TextFile {
    None(BufWriter<Output>),
    Gzip(flate2::write::GzEncoder<Output>),
    Deflate(flate2::write::ZlibEncoder<Output>),
    Bzip2(bzip2::write::BzEncoder<Output>),
    Zstd(zstd::stream::write::Encoder<'static, Output>),
}

impl TextFile {
    fn create(file: Output, compression: TextCompression) -> std::io::Result<Self> {
        Ok(match compression {
            TextCompression::None => Self::None(BufWriter::new(file)),
            TextCompression::Gzip => Self::Gzip(flate2::write::GzEncoder::new(file, flate2::Compression::default())),
            TextCompression::Deflate => {
                Self::Deflate(flate2::write::ZlibEncoder::new(file, flate2::Compression::default()))
            }
            TextCompression::Bzip2 => Self::Bzip2(bzip2::write::BzEncoder::new(file, bzip2::Compression::default())),
            TextCompression::Zstd => Self::Zstd(zstd::stream::write::Encoder::new(file, 0)?),
        })
    }

    fn write(&mut self, text: &str) -> std::io::Result<()> {
        let bytes = text.as_bytes();
        match self {
            Self::None(file) => file.write_all(bytes),
            Self::Gzip(file) => file.write_all(bytes),
            Self::Deflate(file) => file.write_all(bytes),
            Self::Bzip2(file) => file.write_all(bytes),
            Self::Zstd(file) => file.write_all(bytes),
        }
    }

    fn finish(self) -> std::io::Result<()> {
        match self {
            Self::None(mut file) => file.flush(),
            Self::Gzip(file) => file.finish().map(drop),
            Self::Deflate(file) => file.finish().map(drop),
            Self::Bzip2(file) => file.finish().map(drop),
            Self::Zstd(file) => file.finish().map(drop),
        }
    }
}
