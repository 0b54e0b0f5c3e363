//! Files in folders: parquet, json, csv, text, read and written as Spark does.

mod avro;
pub mod charset;
pub mod input;
mod json;
mod legacy_calendar;
pub mod options;
pub(super) mod parquet;
pub mod partitions;
pub mod paths;
pub mod scan;
mod sink;
mod text;
pub mod write;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::sync::Arc;

use andiron_plan::spec::StructType;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::TableProvider;

use self::input::TextFormat;
use self::options::{AVRO_READ, CHOOSING, JSON_READ, PARQUET_READ, check};
use self::paths::FoundFile;
use self::scan::{FileTable, RowReader, TableFile};
pub use self::sink::committed_files;
use super::csv::{self, CsvReader};
use crate::connector::{
    Capability, Connector, FileProperty, MicroBatchSink, Pending, SinkWrite, SourceRead, StreamWrite,
};
use crate::csv::options::CsvReadOptions;
use crate::datetime::Zone;
use crate::json::InferRules;
use crate::parse_mode::sampling_ratio;
use crate::{Resolved, Session, SparkError, types};

/// Which format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Parquet.
    Parquet,
    /// One JSON object a line.
    Json,
    /// Values between commas.
    Csv,
    /// Lines.
    Text,
    /// Avro.
    Avro,
}

impl Kind {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Parquet, Self::Json, Self::Csv, Self::Text, Self::Avro];

    /// The name users give.
    pub fn name(self) -> &'static str {
        match self {
            Self::Parquet => "parquet",
            Self::Json => "json",
            Self::Csv => "csv",
            Self::Text => "text",
            Self::Avro => "avro",
        }
    }
}

/// Files of one format.
#[derive(Debug)]
pub struct Files(pub Kind);

/// The session's name for the column of corrupt records.
fn corrupt_column(session: &Session) -> String {
    session.conf().get("spark.sql.columnNameOfCorruptRecord").unwrap_or_else(|| "_corrupt_record".to_owned())
}

fn without(schema: &StructType, partitions: &StructType, case_sensitive: bool) -> StructType {
    let same = |a: &str, b: &str| if case_sensitive { a == b } else { a.eq_ignore_ascii_case(b) };
    let is_own = |name: &str| !partitions.fields.iter().any(|partition| same(&partition.name, name));
    StructType { fields: schema.fields.iter().filter(|field| is_own(&field.name)).cloned().collect() }
}

impl Connector for Files {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn capabilities(&self) -> &'static [Capability] {
        use Capability::{Directory, ListsFiles, Read, StreamWrite, Write};
        &[Read, Write, StreamWrite, Directory, ListsFiles]
    }

    fn write<'a>(&'a self, session: &'a Session, rows: &'a Resolved, request: &'a SinkWrite) -> Pending<'a, ()> {
        Box::pin(write::write(self.0, session, rows, request))
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a Arc<Session>,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move { Ok(Box::new(sink::FileSink::new(self.0, session, &request)?) as _) })
    }

    fn with_file_property<'a>(
        &'a self,
        table: &'a dyn TableProvider,
        property: FileProperty,
        name: &'a str,
    ) -> Pending<'a, Option<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            let table: &dyn Any = table;
            if let Some(files) = table.downcast_ref::<FileTable>() {
                return Ok(Some(Arc::new(files.with_property(property, name)) as _));
            }
            let files = table.downcast_ref::<parquet::ParquetTable>();
            Ok(files.map(|files| Arc::new(files.with_property(property, name)) as _))
        })
    }

    fn table<'a>(&'a self, session: &'a Session, read: &'a SourceRead) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            let conf = session.conf();
            let zone = Zone::of_session(&conf.time_zone_name())?;
            let files = paths::files_of(&read.all_paths(), &read.options, zone)?;
            let case_sensitive = conf.case_sensitive();
            let mut partitions = partitions::columns(&files, session)?;
            if let Some(schema) = &read.schema {
                // The given type of a partition is taken instead of that of its values.
                for partition in &mut partitions.fields {
                    let given = schema.fields.iter().find(|field| field.name.eq_ignore_ascii_case(&partition.name));
                    if let Some(given) = given {
                        *partition = given.clone();
                        partition.nullable = true;
                    }
                }
            }
            let own = read.schema.as_ref().map(|schema| without(schema, &partitions, case_sensitive));
            if files.is_empty() && own.is_none() && self.0 != Kind::Text {
                return Err(SparkError::analysis(
                    "UNABLE_TO_INFER_SCHEMA",
                    "42KD9",
                    format!("Unable to infer schema for {}. It must be specified manually.", self.title()),
                ));
            }
            let (reader, columns): (Option<Arc<dyn RowReader>>, SchemaRef) = match self.0 {
                Kind::Parquet => {
                    check(&read.options, "reading parquet", [PARQUET_READ, CHOOSING])?;
                    let merge = read.options.bool("mergeSchema")?;
                    let merge = merge.unwrap_or_else(|| conf.bool("spark.sql.parquet.mergeSchema", false));
                    let own = match own {
                        Some(own) => own,
                        None => parquet::infer_schema(session, &files, merge).await?,
                    };
                    (None, types::arrow_schema(&types::nullable_schema(&own))?)
                }
                Kind::Text => {
                    let name = own.as_ref().and_then(|own| own.fields.first()).map_or("value", |field| &field.name);
                    let reader = text::TextReader::new(&read.options, name)?;
                    let schema = reader.schema();
                    (Some(Arc::new(reader)), schema)
                }
                Kind::Avro => {
                    check(&read.options, "reading avro", [AVRO_READ, CHOOSING])?;
                    let (files, options) = (files.clone(), read.options.clone());
                    let reader =
                        blocking(move || avro::AvroFileReader::new(&options, &files, own, case_sensitive)).await?;
                    let schema = reader.schema();
                    (Some(Arc::new(reader)), schema)
                }
                Kind::Json => {
                    check(&read.options, "reading json", [JSON_READ, CHOOSING])?;
                    let values = json::value_options(&read.options, &corrupt_column(session), conf.time_settings()?)?;
                    let text = TextFormat::parse(&read.options)?;
                    let own = match own {
                        Some(own) => own,
                        None => {
                            let rules = InferRules::parse(&read.options, values.clone())?;
                            let multi_line = read.options.bool("multiLine")?.unwrap_or(false);
                            let ratio = sampling_ratio(&read.options)?;
                            let (files, text) = (files.clone(), text.clone());
                            blocking(move || json::infer_schema(&files, &rules, &text, multi_line, ratio)).await?
                        }
                    };
                    let reader = json::JsonFileReader::new(&read.options, values, text, own)?;
                    let schema = reader.schema();
                    (Some(Arc::new(reader)), schema)
                }
                Kind::Csv => {
                    let options =
                        CsvReadOptions::parse(&read.options, &corrupt_column(session), conf.time_settings()?)?;
                    check(&read.options, "reading csv", [CHOOSING, &[]])?;
                    let text = TextFormat::parse(&read.options)?;
                    let own = match own {
                        Some(own) => own,
                        None => {
                            let (files, options, text) = (files.clone(), options.clone(), text.clone());
                            blocking(move || csv::infer_schema(&files, &options, &text, case_sensitive)).await?
                        }
                    };
                    let reader = CsvReader::new(options, text, own, case_sensitive)?;
                    let schema = reader.schema();
                    (Some(Arc::new(reader)), schema)
                }
            };
            // Columns in the files give way to those of the folders.
            let columns: Schema = match reader {
                Some(_) => columns.as_ref().clone(),
                None => {
                    let is_own = |name: &str| !partitions.fields.iter().any(|p| p.name.eq_ignore_ascii_case(name));
                    Schema::new(columns.fields().iter().filter(|f| is_own(f.name())).cloned().collect::<Vec<_>>())
                }
            };
            let names = columns.fields().iter().map(|field| field.name().as_str());
            check_names(names.chain(partitions.fields.iter().map(|field| field.name.as_str())), case_sensitive)?;
            let files = with_values(files, &partitions, zone)?;
            let partitions = types::arrow_schema(&partitions)?;
            Ok(match reader {
                Some(reader) => Arc::new(FileTable::new(&columns, partitions, files, reader)) as Arc<dyn TableProvider>,
                None => Arc::new(parquet::ParquetTable::new(&columns, partitions, files, case_sensitive)),
            })
        })
    }
}

/// Two columns must not have one name.
fn check_names<'a>(names: impl Iterator<Item = &'a str>, case_sensitive: bool) -> Result<(), SparkError> {
    let mut known = std::collections::HashSet::new();
    for name in names {
        let name = if case_sensitive { name.to_owned() } else { name.to_lowercase() };
        if !known.insert(name.clone()) {
            let quoted = crate::error::quote_name(&name);
            return Err(SparkError::analysis(
                "COLUMN_ALREADY_EXISTS",
                "42711",
                format!(
                    "The column {quoted} already exists. Consider to choose another name or rename the existing column."
                ),
            )
            .with("columnName", quoted));
        }
    }
    Ok(())
}

fn with_values(files: Vec<FoundFile>, partitions: &StructType, zone: Zone) -> Result<Vec<TableFile>, SparkError> {
    files.into_iter().map(|file| Ok(TableFile { values: partitions::values(&file, partitions, zone)?, file })).collect()
}

/// Runs file I/O away from the threads that serve connections.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SparkError> + Send + 'static,
) -> Result<T, SparkError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| SparkError::internal(format!("a task for file I/O ended: {e}")))?
}

impl Files {
    /// The name in messages.
    fn title(&self) -> &'static str {
        match self.0 {
            Kind::Parquet => "Parquet",
            Kind::Json => "JSON",
            Kind::Csv => "CSV",
            Kind::Text => "Text",
            Kind::Avro => "Avro",
        }
    }
}
