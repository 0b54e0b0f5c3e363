//! Rows to a folder of files: one for each task, and one for each partition if the rows are parted by columns.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_plan::spec::{SaveMode, StructType};
use andiron_schemas::avro::DataSchema;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringViewArray, StructArray, UInt64Array};
use arrow::compute::{cast, take_record_batch};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use futures::StreamExt;
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression as ParquetCompression, Type};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};

use super::Kind;
use super::options::{AVRO_WRITE, JSON_WRITE, PARQUET_WRITE, TEXT_WRITE};
use super::partitions::{NULL_PARTITION, escaped};
use super::paths::local;
use crate::avro::{self, Codec, ContainerWriter};
use crate::connector::{SinkWrite, path_missing};
use crate::csv::{CsvWriteOptions, CsvWriter};
use crate::datetime::Zone;
use crate::json::{JsonWriteOptions, JsonWriter};
use crate::limits::PARQUET_GROUP_BYTES_MAX;
use crate::print::to_text;
use crate::resolved::BatchStream;
use crate::{Exception, Options, Resolved, Session, SparkError};

/// Properties of every parquet file of ours. Without the mark of its version Spark takes dates before 1582 and timestamps
/// before 1900 for those of another calendar, and refuses them.
///
/// Columns of floating-point numbers have no bounds: parquet's leave out NaN, which is above every number, so that readers would
/// skip rows by them.
pub fn parquet_properties(schema: &Schema) -> Result<WriterPropertiesBuilder, SparkError> {
    let version = KeyValue::new("org.apache.spark.version".to_owned(), "3.5.0".to_owned());
    let properties = WriterProperties::builder().set_key_value_metadata(Some(vec![version]));
    let stored = ArrowSchemaConverter::new().convert(schema).map_err(|e| parquet_failed(&e))?;
    let floats = stored.columns().iter().filter(|column| matches!(column.physical_type(), Type::FLOAT | Type::DOUBLE));
    Ok(floats.fold(properties, |properties, column| {
        properties.set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None)
    }))
}

/// Parquet's compression by Spark's name, and what the names of files say of it.
pub fn parquet_compression(name: Option<&str>) -> Result<(ParquetCompression, &'static str), SparkError> {
    Ok(match name.map(str::to_ascii_lowercase).as_deref() {
        None | Some("snappy") => (ParquetCompression::SNAPPY, ".snappy"),
        Some("zstd") => (ParquetCompression::ZSTD(parquet::basic::ZstdLevel::default()), ".zstd"),
        Some("gzip") => (ParquetCompression::GZIP(parquet::basic::GzipLevel::default()), ".gz"),
        Some("brotli") => (ParquetCompression::BROTLI(parquet::basic::BrotliLevel::default()), ".br"),
        Some("lz4") => (ParquetCompression::LZ4, ".lz4hadoop"),
        Some("lz4_raw" | "lz4raw") => (ParquetCompression::LZ4_RAW, ".lz4raw"),
        Some("none" | "uncompressed") => (ParquetCompression::UNCOMPRESSED, ""),
        Some(other) => {
            return Err(SparkError::illegal_argument(format!(
                "Codec [{other}] is not available. Available codecs are brotli, uncompressed, lzo, snappy, none, zstd, lz4, gzip, lz4_raw."
            )));
        }
    })
}

/// How text is compressed: the ending of the files, and the writer.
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
        let name = options.get("compression").or_else(|| options.get("codec")).map(str::to_ascii_lowercase);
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

    fn ending(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Deflate => ".deflate",
            Self::Bzip2 => ".bz2",
            Self::Zstd => ".zst",
        }
    }
}

/// A text file that is being written; compressors write their end when they are finished.
enum TextFile {
    None(BufWriter<File>),
    Gzip(flate2::write::GzEncoder<File>),
    Deflate(flate2::write::ZlibEncoder<File>),
    Bzip2(bzip2::write::BzEncoder<File>),
    Zstd(zstd::stream::write::Encoder<'static, File>),
}

impl TextFile {
    fn create(path: &Path, compression: TextCompression) -> std::io::Result<Self> {
        let file = File::create(path)?;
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

/// How rows become text.
#[derive(Clone)]
enum TextRows {
    Json(Arc<JsonWriter>, String),
    Csv(Arc<CsvWriter>),
    Lines(String),
}

/// How rows become a file.
#[derive(Clone)]
enum Encoding {
    Parquet(Box<ArrowWriterOptions>),
    Text(TextRows, TextCompression),
    Avro(Arc<DataSchema>, Codec),
}

impl Encoding {
    fn parse(
        kind: Kind,
        session: &Session,
        options: &Options,
        columns: &StructType,
    ) -> Result<(Self, String), SparkError> {
        let times = session.conf().time_settings()?;
        let line_end = options.get("lineSep").unwrap_or("\n").to_owned();
        let rows = match kind {
            Kind::Parquet => {
                options.check("writing parquet", PARQUET_WRITE)?;
                let set = session.conf().get("spark.sql.parquet.compression.codec");
                let (compression, ending) = parquet_compression(options.get("compression").or(set.as_deref()))?;
                let schema = crate::types::arrow_schema(columns)?;
                let properties = parquet_properties(&schema)?.set_compression(compression).build();
                let written = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
                return Ok((Self::Parquet(Box::new(written)), format!("{ending}.parquet")));
            }
            Kind::Avro => {
                options.check("writing avro", AVRO_WRITE)?;
                let set = session.conf().get("spark.sql.avro.compression.codec");
                let codec = Codec::of_option(options.get("compression").or(set.as_deref()))?;
                let (name, space) = (options.get("recordName"), options.get("recordNamespace"));
                let own = || {
                    let rows = andiron_plan::spec::DataType::Struct(columns.clone());
                    avro::avro_type_as(&rows, false, name.unwrap_or("topLevelRecord"), space.unwrap_or(""))
                };
                let schema = avro::parse(&options.get("avroSchema").map_or_else(own, |text| Ok(text.to_owned()))?)?;
                return Ok((Self::Avro(schema, codec), ".avro".to_owned()));
            }
            Kind::Json => {
                options.check("writing json", JSON_WRITE)?;
                let mut written = JsonWriteOptions::parse(options, times)?;
                if options.get("ignoreNullFields").is_none() {
                    written.ignore_null_fields = session.conf().bool("spark.sql.jsonGenerator.ignoreNullFields", true);
                }
                TextRows::Json(Arc::new(JsonWriter::new(written)), line_end)
            }
            Kind::Csv => TextRows::Csv(Arc::new(CsvWriter::new(CsvWriteOptions::parse(options, times)?, columns)?)),
            Kind::Text => {
                options.check("writing text", TEXT_WRITE)?;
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
                TextRows::Lines(line_end)
            }
        };
        let compression = TextCompression::parse(options)?;
        let name = if kind == Kind::Text { "txt" } else { kind.name() };
        Ok((Self::Text(rows, compression), format!(".{name}{}", compression.ending())))
    }
}

/// Writes rows, and ends the row group early if they are so large that a million of them would not fit into memory.
pub fn write_within_memory<W: Write + Send>(
    writer: &mut ArrowWriter<W>,
    batch: &RecordBatch,
) -> Result<(), parquet::errors::ParquetError> {
    writer.write(batch)?;
    if writer.memory_size() > PARQUET_GROUP_BYTES_MAX { writer.flush() } else { Ok(()) }
}

/// A file that is being written.
enum OpenFile {
    Parquet(Box<ArrowWriter<File>>),
    Text(Box<TextFile>, TextRows),
    Avro(Box<ContainerWriter>),
}

fn parquet_failed(error: &parquet::errors::ParquetError) -> SparkError {
    SparkError::plain(Exception::Spark, error.to_string())
}

impl OpenFile {
    fn create(path: &Path, encoding: &Encoding, schema: &SchemaRef) -> Result<Self, SparkError> {
        Ok(match encoding {
            Encoding::Parquet(options) => {
                let file = File::create(path)?;
                let writer = ArrowWriter::try_new_with_options(file, Arc::clone(schema), options.as_ref().clone());
                Self::Parquet(Box::new(writer.map_err(|e| parquet_failed(&e))?))
            }
            Encoding::Avro(schema, codec) => {
                Self::Avro(Box::new(ContainerWriter::create(path, Arc::clone(schema), *codec)?))
            }
            Encoding::Text(rows, compression) => {
                let mut file = TextFile::create(path, *compression)?;
                if let TextRows::Csv(csv) = rows {
                    let mut header = String::new();
                    let names: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
                    csv.write_header(&names, &mut header);
                    file.write(&header)?;
                }
                Self::Text(Box::new(file), rows.clone())
            }
        })
    }

    fn write(&mut self, batch: &RecordBatch) -> Result<(), SparkError> {
        let (file, rows) = match self {
            Self::Parquet(writer) => return write_within_memory(writer, batch).map_err(|e| parquet_failed(&e)),
            Self::Avro(file) => {
                let rows: ArrayRef = Arc::new(StructArray::from(batch.clone()));
                return file.write(&rows);
            }
            Self::Text(file, rows) => (file, rows),
        };
        let mut text = String::new();
        match rows {
            TextRows::Csv(csv) => csv.write(batch, &mut text)?,
            TextRows::Json(json, line_end) => {
                let row: ArrayRef = Arc::new(StructArray::from(batch.clone()));
                for line in json.write(&row)?.iter().flatten() {
                    text.push_str(line);
                    text.push_str(line_end);
                }
            }
            TextRows::Lines(line_end) => {
                let lines = cast(batch.column(0), &DataType::Utf8View)?;
                for line in lines.as_string_view() {
                    text.push_str(line.unwrap_or_default());
                    text.push_str(line_end);
                }
            }
        }
        Ok(file.write(&text)?)
    }

    fn finish(self) -> Result<(), SparkError> {
        match self {
            Self::Parquet(writer) => writer.close().map(drop).map_err(|e| parquet_failed(&e)),
            Self::Text(file, _) => Ok(file.finish()?),
            Self::Avro(file) => file.finish(),
        }
    }
}

/// Writes rows of one schema into a folder, for batch writes and for the streaming sink.
#[derive(Clone)]
pub struct FolderWriter {
    folder: PathBuf,
    encoding: Encoding,
    ending: String,
    /// The partition columns.
    partitions: Vec<usize>,
    schema: SchemaRef,
    zone: Zone,
}

/// A hidden folder for the files of one write until all are complete. It is removed when the write ends, fails or is cancelled.
struct Staging {
    folder: PathBuf,
    job: uuid::Uuid,
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Readers skip it if it stays.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

impl FolderWriter {
    /// Checks columns and options; writes nothing.
    pub fn new(
        kind: Kind,
        session: &Session,
        folder: PathBuf,
        rows: &Resolved,
        options: &Options,
        partition_by: &[String],
    ) -> Result<Self, SparkError> {
        let schema = rows.schema()?;
        super::check_names(schema.fields.iter().map(|field| field.name.as_str()), session.conf().case_sensitive())?;
        let partitions = partition_columns(session, &schema, partition_by)?;
        let own = schema.fields.iter().enumerate().filter(|(i, _)| !partitions.contains(i));
        let own = StructType { fields: own.map(|(_, field)| field.clone()).collect() };
        let (encoding, ending) = Encoding::parse(kind, session, options, &own)?;
        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        Ok(Self { folder, encoding, ending, partitions, schema: rows.arrow_schema(), zone })
    }

    /// Runs the relation and returns the new files. If a task fails, no file appears in the folder.
    pub async fn write(&self, session: &Session, rows: &Resolved) -> Result<Vec<PathBuf>, SparkError> {
        let job = uuid::Uuid::new_v4();
        let staging = Arc::new(Staging { folder: self.folder.join(format!("_temporary-{job}")), job });
        tokio::fs::create_dir_all(&staging.folder).await?;
        let mut tasks = tokio::task::JoinSet::new();
        for (part, stream) in session.run_partitioned(rows).await?.into_iter().enumerate() {
            let (writer, staging) = (self.clone(), Arc::clone(&staging));
            tasks.spawn(async move { write_part(part, stream, &writer, &staging).await });
        }
        let mut names = BTreeSet::new();
        while let Some(done) = tasks.join_next().await {
            names.extend(done.map_err(|e| SparkError::internal(format!("a writing task ended: {e}")))??);
        }
        let publish = |name: PathBuf| {
            let file = self.folder.join(&name);
            std::fs::create_dir_all(file.parent().unwrap_or(&self.folder))?;
            std::fs::rename(staging.folder.join(name), &file)?;
            Ok(file)
        };
        names.into_iter().map(publish).collect()
    }
}

fn partition_columns(
    session: &Session,
    schema: &StructType,
    partition_by: &[String],
) -> Result<Vec<usize>, SparkError> {
    let mut partitions = Vec::new();
    for name in partition_by {
        let same = |field: &str| match session.conf().case_sensitive() {
            true => field == name,
            false => field.eq_ignore_ascii_case(name),
        };
        let Some(column) = schema.fields.iter().position(|field| same(&field.name)) else {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!(
                    "Partition column `{name}` not found in schema {}.",
                    andiron_plan::types::catalog_string(&andiron_plan::spec::DataType::Struct(schema.clone()))
                ),
            ));
        };
        partitions.push(column);
    }
    if !partitions.is_empty() && partitions.len() == schema.fields.len() {
        return Err(SparkError::analysis(
            "ALL_PARTITION_COLUMNS_NOT_ALLOWED",
            "KD005",
            "Cannot use all columns for partition columns.",
        ));
    }
    Ok(partitions)
}

/// Writes rows as files of a format.
pub async fn write(kind: Kind, session: &Session, rows: &Resolved, request: &SinkWrite) -> Result<(), SparkError> {
    let path = request.options.get("path").ok_or_else(path_missing)?;
    let folder = PathBuf::from(local(path)?);
    let writer = FolderWriter::new(kind, session, folder.clone(), rows, &request.options, &request.partition_by)?;
    let mut old = Vec::new();
    if folder.exists() {
        match request.mode {
            SaveMode::ErrorIfExists => {
                return Err(SparkError::analysis(
                    "PATH_ALREADY_EXISTS",
                    "42K04",
                    format!(
                        "Path file:{} already exists. Set mode as \"overwrite\" to overwrite the existing path.",
                        folder.display()
                    ),
                )
                .with("outputPath", format!("file:{}", folder.display())));
            }
            SaveMode::Ignore => return Ok(()),
            SaveMode::Overwrite if folder.is_file() => std::fs::remove_file(&folder)?,
            SaveMode::Overwrite => everything_below(&folder, &mut old)?,
            SaveMode::Append => {}
        }
    }
    let set = session.conf().get("spark.sql.sources.partitionOverwriteMode");
    let overwrite = request.options.get("partitionOverwriteMode").or(set.as_deref()).unwrap_or("static");
    let dynamic = overwrite.eq_ignore_ascii_case("dynamic") && !request.partition_by.is_empty();
    let files = writer.write(session, rows).await?;
    let written: BTreeSet<&Path> = files.iter().filter_map(|file| file.parent()).collect();
    for file in old {
        let parent = file.parent().unwrap_or(&folder);
        if !dynamic || written.contains(parent) {
            std::fs::remove_file(&file)?;
            remove_empty(parent, &folder);
        }
    }
    tokio::fs::write(folder.join("_SUCCESS"), b"").await?;
    Ok(())
}

/// Every file, hidden ones too: an overwrite leaves nothing.
fn everything_below(folder: &Path, found: &mut Vec<PathBuf>) -> Result<(), SparkError> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() && !path.is_symlink() { everything_below(&path, found)? } else { found.push(path) }
    }
    Ok(())
}

/// Removes a folder and those above it as long as they are empty.
fn remove_empty(folder: &Path, root: &Path) {
    let mut folder = folder;
    while folder != root && std::fs::remove_dir(folder).is_ok() {
        let Some(above) = folder.parent() else { return };
        folder = above;
    }
}

/// Writes the rows of one task and returns its files, relative to the staging folder.
async fn write_part(
    part: usize,
    mut rows: BatchStream,
    target: &FolderWriter,
    staging: &Staging,
) -> Result<Vec<PathBuf>, SparkError> {
    let name = format!("part-{part:05}-{}-c000{}", staging.job, target.ending);
    let own: Vec<usize> = (0..target.schema.fields().len()).filter(|i| !target.partitions.contains(i)).collect();
    let mut open: HashMap<String, OpenFile> = HashMap::new();
    while let Some(batch) = rows.next().await {
        let batch = batch?;
        if batch.num_rows() == 0 {
            continue;
        }
        for (folder, rows) in parted(&batch, target)? {
            let rows = rows.project(&own)?;
            let file = match open.get_mut(&folder) {
                Some(file) => file,
                None => {
                    let place = staging.folder.join(&folder);
                    std::fs::create_dir_all(&place)?;
                    let file = OpenFile::create(&place.join(&name), &target.encoding, &rows.schema())?;
                    open.entry(folder).or_insert(file)
                }
            };
            file.write(&rows)?;
        }
    }
    if open.is_empty() && part == 0 && target.partitions.is_empty() {
        // A folder without any file has no schema to be read back.
        let schema: Schema = target.schema.project(&own)?;
        open.insert(String::new(), OpenFile::create(&staging.folder.join(&name), &target.encoding, &Arc::new(schema))?);
    }
    open.into_iter().map(|(folder, file)| file.finish().map(|()| Path::new(&folder).join(&name))).collect()
}

/// The rows of a batch by their folders, such as `k=1/name=x%3Ay`.
fn parted(batch: &RecordBatch, target: &FolderWriter) -> Result<Vec<(String, RecordBatch)>, SparkError> {
    if target.partitions.is_empty() {
        return Ok(vec![(String::new(), batch.clone())]);
    }
    let columns = target.partitions.iter().map(|column| {
        let name = escaped(target.schema.field(*column).name());
        Ok((name, to_text(batch.column(*column), target.zone)?))
    });
    let columns = columns.collect::<Result<Vec<(String, StringViewArray)>, SparkError>>()?;
    let mut order = Vec::new();
    let mut rows_of: HashMap<String, Vec<u64>> = HashMap::new();
    for row in 0..batch.num_rows() {
        let folders = columns.iter().map(|(name, values)| {
            let value = if values.is_null(row) { "" } else { values.value(row) };
            if value.is_empty() { format!("{name}={NULL_PARTITION}") } else { format!("{name}={}", escaped(value)) }
        });
        let folder = folders.collect::<Vec<_>>().join("/");
        let rows = rows_of.entry(folder).or_insert_with_key(|folder| {
            order.push(folder.clone());
            Vec::new()
        });
        rows.push(row as u64);
    }
    order
        .into_iter()
        .map(|folder| {
            let rows = UInt64Array::from(rows_of.remove(&folder).unwrap_or_default());
            Ok((folder, take_record_batch(batch, &rows)?))
        })
        .collect()
}
