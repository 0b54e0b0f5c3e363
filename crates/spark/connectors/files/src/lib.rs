//! Directories of files, read and written as Spark does. Listing, partitioning and committing are the same for all
//! formats; a [`FileFormat`] has the rest.

mod avro;
mod binary;
pub mod charset;
mod compact_log;
mod csv;
mod format;
pub mod hadoop;
mod ignored;
pub mod input;
mod json;
mod legacy_calendar;
mod listing;
mod objects;
pub mod options;
mod output;
pub mod parquet;
mod parse;
pub mod partitions;
pub mod paths;
pub mod scan;
mod sink;
mod source;
mod spec;
pub mod table_files;
mod text;
mod upload;
pub mod write;
mod xml;

use std::any::Any;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;

pub use self::avro::Avro;
pub use self::binary::BinaryFile;
pub use self::csv::Csv;
pub use self::format::FileFormat;
pub use self::ignored::IgnoredFiles;
pub use self::json::Json;
pub use self::legacy_calendar::RebaseModes;
use self::listing::Listing;
pub use self::listing::check_names;
pub use self::parquet::Parquet;
use self::scan::FileTable;
pub use self::sink::{METADATA_FOLDER, add_empty_batch, committed_files};
pub use self::text::Text;
pub use self::xml::Xml;
use andiron_operators::codec::Codec;
use andiron_plan::spec::{DataType, StructType};
use andiron_planner::Resolved;
use andiron_values::{Options, SparkError};

use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, FileProperty, MicroBatchSink, MicroBatchSource, OutputMode, Pending,
    SinkWrite, SourceRead, StreamWrite, StreamingSource, WriteCodec,
};

pub const CODECS: &[Codec] =
    &[Codec::of::<parquet::scan::ParquetScan>(), Codec::of::<scan::FileScan>(), Codec::of::<WriteCodec<write::Job>>()];

/// The connector of one file format.
#[derive(Debug)]
pub struct Files(pub &'static dyn FileFormat);

impl Connector for Files {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn capabilities(&self) -> &'static [Capability] {
        use Capability::{Directory, ListsFiles, Read, StreamWrite, Write};
        &[Read, Write, StreamWrite, Directory, ListsFiles]
    }

    fn parse<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        strings: Resolved,
        schema: Option<&'a DataType>,
        options: &'a [(String, String)],
    ) -> Pending<'a, Resolved> {
        Box::pin(parse::parse(session, strings, self.name(), schema, options))
    }

    fn stream_schema<'a>(&'a self, session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        Box::pin(source::schema(self, session, read))
    }

    fn micro_batch_source<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        stream: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        Box::pin(async move { Ok(Box::new(source::FileSource::new(Files(self.0), session.conf(), stream)?) as _) })
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(write::write(self.0, session, rows, request))
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move {
            if request.mode != OutputMode::Append {
                let (mode, format) = (request.mode.name(), self.name());
                let message = format!(
                    "Invalid streaming output mode: {mode}. This output mode is not supported in Data Source {format}."
                );
                let error = SparkError::analysis("STREAMING_OUTPUT_MODE.UNSUPPORTED_DATASOURCE", "42KDE", message);
                return Err(error.with("outputMode", mode).with("className", format));
            }
            Ok(Box::new(sink::FileSink::new(self.0, session, &request)?) as _)
        })
    }

    fn with_file_property<'a>(
        &'a self,
        table: &'a dyn TableProvider,
        property: FileProperty,
        name: &'a str,
    ) -> Pending<'a, Option<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            if let FileProperty::Column(_) = property {
                return Ok(None);
            }
            let table: &dyn Any = table;
            if let Some(files) = table.downcast_ref::<FileTable>() {
                return Ok(Some(Arc::new(files.with_property(property, name)) as _));
            }
            let files = table.downcast_ref::<parquet::ParquetTable>();
            Ok(files.map(|files| Arc::new(files.with_property(property, name)) as _))
        })
    }

    fn input_files(&self, table: &dyn TableProvider) -> Vec<String> {
        let table: &dyn Any = table;
        let uri = |file: &scan::TableFile| file.file.location.uri();
        match (table.downcast_ref::<FileTable>(), table.downcast_ref::<parquet::ParquetTable>()) {
            (Some(table), _) => table.files.iter().map(|file| uri(file)).collect(),
            (_, Some(table)) => table.files.iter().map(uri).collect(),
            _ => Vec::new(),
        }
    }

    fn stored_schema(&self, table: &dyn TableProvider) -> Option<StructType> {
        (table as &dyn Any).downcast_ref::<parquet::ParquetTable>()?.stored_schema.clone()
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move { self.open(session, &read.options, Listing::new(session, read).await?).await })
    }
}

impl Files {
    async fn open(
        &self,
        session: &dyn ConnectorSession,
        options: &Options,
        listing: Listing,
    ) -> Result<Arc<dyn TableProvider>, SparkError> {
        if listing.files.is_empty() && listing.schema.is_none() && !self.0.has_fixed_schema() {
            return Err(listing::no_schema(self.0));
        }
        self.0.table(session, options, listing).await
    }
}
