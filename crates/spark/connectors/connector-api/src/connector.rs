//! The interface of a data source, for batch and streaming reads and writes. `format(name)` selects one.

pub mod catalog_plugin;
mod counted;
pub mod metastore;
mod namespace;
mod query_writes;
pub mod rewind;
mod session;
mod sink;
mod source;
pub mod spec;
mod statement;
mod table_format;
mod write;

use std::fmt::Debug;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};

pub use self::catalog_plugin::CatalogPlugin;
pub use self::counted::CountedTable;
pub use self::namespace::{NamedRead, Namespace};
pub use self::query_writes::{QueryWrites, WrittenTable};
pub use self::session::ConnectorSession;
pub use self::sink::{
    Batch, MicroBatchSink, REPEATED_PATHS, RealTimeWriter, Replaced, SinkWrite, StreamWrite, TableWrite, path_missing,
};
pub use self::source::linger;
pub use self::source::{BoundedRows, EvolvingSource, MicroBatchSource, RunStart, refuse_schema};
pub use self::statement::StatementContext;
pub use self::table_format::{RowCounts, TableDetails, TableFormat, TargetTable};
pub use self::write::{DataWriter, RepeatableWriter, WriteCodec, WriteInput, WriteTask, count_rows};
pub use andiron_jobs::endpoint::Endpoint;
pub use andiron_jobs::job::Position as TopicPosition;
use andiron_operators::codec::Codec;
use andiron_plan::spec::{DataType, StructType};
use andiron_planner::Resolved;
pub use andiron_planner::file_property::FileProperty;
pub use andiron_planner::resolved::{SourceRead, StreamingSource};
pub use andiron_streaming::OutputMode;
use andiron_values::{Options, SparkError};

/// The operators that all connectors share.
pub const CODECS: &[Codec] = &[Codec::of::<counted::CountedScan>(), Codec::of::<WriteCodec<write::RowCounter>>()];

/// The result of an asynchronous method of a connector. `table_scan.rs` says why these traits avoid `async_trait`.
pub type Pending<'a, T> = BoxFuture<'a, Result<T, SparkError>>;

/// A property that callers check before they call a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capability {
    /// Supports `read` and `readStream`.
    Read,
    /// Supports `write` and CREATE TABLE.
    Write,
    /// Supports `writeStream`.
    StreamWrite,
    /// A streaming write goes to a directory: that of `start(path)`, or that of the table of `toTable(name)`.
    Directory,
    /// A streaming write without a checkpoint location gets a temporary one.
    TemporaryCheckpoint,
    /// A streaming write keeps no state across restarts, so it cannot continue from a checkpoint.
    Volatile,
    /// A read lists files and infers their schema. Views and streaming queries do that only once.
    ListsFiles,
    /// A read takes `versionAsOf` and `timestampAsOf`.
    TimeTravel,
    /// A write takes collated strings as they are.
    Collations,
    /// A table is in a database that its options name. It has no directory, and the database knows its columns.
    Database,
}

/// A data source. It implements the methods that its capabilities announce; the others return an error.
pub trait Connector: Debug + Send + Sync {
    /// The name in `format(name)` and `USING name`, in lower case.
    fn name(&self) -> &'static str;

    /// Further names, such as the package of the original, in lower case.
    fn aliases(&self) -> &'static [&'static str] {
        &[]
    }

    fn capabilities(&self) -> &'static [Capability];

    fn has(&self, capability: Capability) -> bool {
        self.capabilities().contains(&capability)
    }

    /// Opens a batch read. The table reads its rows when it is scanned.
    fn table<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        refused("reads of", &read.format)
    }

    /// Runs `strings`, and returns a relation of the records in them: `spark.read.json(frame)`.
    fn parse<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        _strings: Resolved,
        _schema: Option<&'a DataType>,
        _options: &'a [(String, String)],
    ) -> Pending<'a, Resolved> {
        refused("strings in the format of", self.name())
    }

    /// Checks the options of a streaming read, as Spark does at `load()`, and returns its columns.
    fn stream_schema<'a>(&'a self, _session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        refused("streaming reads of", &read.format)
    }

    /// Fails if a streaming write of any connector has an option that belongs to this connector's reads.
    fn check_foreign_writer(&self, _options: &Options) -> Result<(), SparkError> {
        Ok(())
    }

    /// Moves the work that its sources do from a streaming query into their leaves. Every connector gets every query.
    fn push_into_sources(&self, rows: Resolved) -> Result<Resolved, SparkError> {
        Ok(rows)
    }

    /// Creates the source of one streaming query.
    fn micro_batch_source<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        stream: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        refused("streaming reads of", &stream.read.format)
    }

    /// Runs the relation and writes its rows.
    fn write<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        _rows: &'a Resolved,
        _request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        refused("writes to", self.name())
    }

    /// Checks the options of a streaming write and creates the sink of one query.
    fn micro_batch_sink<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        _request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        refused("streaming writes to", self.name())
    }

    /// Appends a property of each row's file as the column `name`. Returns none for a table that this connector did not
    /// open, or that has no files.
    fn with_file_property<'a>(
        &'a self,
        _table: &'a dyn TableProvider,
        _property: FileProperty,
        _name: &'a str,
    ) -> Pending<'a, Option<Arc<dyn TableProvider>>> {
        ready(Ok(None)).boxed()
    }

    /// The URIs of a table's files. Empty for a table that this connector did not open.
    fn input_files(&self, _table: &dyn TableProvider) -> Vec<String> {
        Vec::new()
    }

    /// The columns as the writer of a table's files declared them, with their user-defined types.
    fn stored_schema(&self, _table: &dyn TableProvider) -> Option<StructType> {
        None
    }

    /// The tables that are found under the connector's name, as in `kafka.orders`.
    fn namespace(&self) -> Option<&dyn Namespace> {
        None
    }

    /// None if its streams cannot go back.
    fn rewindable_source(&self) -> Option<&dyn rewind::RewindableSource> {
        None
    }

    /// The further operations of a connector whose tables have a transaction log.
    fn table_format(&self) -> Option<&dyn TableFormat> {
        None
    }
}

fn refused<'a, T: Send + 'a>(operation: &str, format: &str) -> Pending<'a, T> {
    ready(Err(SparkError::unsupported(format!("{operation} the data source {format}")))).boxed()
}

/// Data sources of Spark and of widely used libraries that have no connector here. No package can add them.
const MISSING: [&str; 12] = [
    "orc",
    "com.databricks.spark.xml",
    "image",
    "libsvm",
    "hive",
    "hudi",
    "org.apache.hudi",
    "opensearch",
    "bigquery",
    "snowflake",
    "kinesis",
    "org.apache.spark.sql.redis",
];

/// The connectors of an engine.
#[derive(Debug, Clone, Copy)]
pub struct Connectors(&'static [&'static dyn Connector]);

impl Connectors {
    /// The names must be distinct.
    pub const fn new(connectors: &'static [&'static dyn Connector]) -> Self {
        Self(connectors)
    }

    /// Iterates in the order of the list.
    pub fn iter(self) -> impl Iterator<Item = &'static dyn Connector> {
        self.0.iter().copied()
    }

    /// Finds a connector by its name, in any case. One that lacks the capability is reported as unknown.
    pub fn get(self, name: &str, capability: Capability) -> Result<&'static dyn Connector, SparkError> {
        let found = self.named(name).filter(|connector| connector.has(capability));
        found.ok_or_else(|| {
            if MISSING.iter().any(|missing| missing.eq_ignore_ascii_case(name)) {
                SparkError::unsupported(format!("the data source {name}"))
            } else {
                SparkError::data_source_not_found(name)
            }
        })
    }

    /// See [`Connector::push_into_sources`].
    pub fn push_into_sources(self, rows: Resolved) -> Result<Resolved, SparkError> {
        self.iter().try_fold(rows, |rows, connector| connector.push_into_sources(rows))
    }

    /// The table format of a provider; none for plain files and unknown names.
    pub fn table_format(self, provider: &str) -> Option<&'static dyn TableFormat> {
        self.named(provider)?.table_format()
    }

    fn named(self, name: &str) -> Option<&'static dyn Connector> {
        let name = name.to_lowercase();
        self.iter()
            .find(|connector| connector.name() == short_name(&name) || connector.aliases().contains(&name.as_str()))
    }
}

/// Spark also takes the package of a file format, such as `org.apache.spark.sql.json`, for its name.
fn short_name(name: &str) -> &str {
    const PACKAGES: [&str; 3] =
        ["org.apache.spark.sql.execution.datasources.", "org.apache.spark.sql.", "com.databricks.spark."];
    let short = PACKAGES.iter().find_map(|package| name.strip_prefix(package));
    short.filter(|short| matches!(*short, "avro" | "csv" | "jdbc" | "json" | "parquet")).unwrap_or(name)
}
