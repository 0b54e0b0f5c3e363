//! The connector `delta`: reads and writes in batches and streams, DELETE, UPDATE, MERGE and Delta's own statements.
//!
//! This crate writes the data files, directly from the plan's partitions, and the log entries, after checking the
//! protocol's requirements for writers. It also reads the data files. Delta's kernel replays the log and writes
//! checkpoints.

mod assign;
mod cached;
mod change_feed;
mod checkpoint;
mod clause;
mod clustering;
mod commit;
mod commit_times;
mod compaction;
mod conflicts;
mod conversion;
mod data_file;
mod defaults;
mod deleted_rows;
mod dialect;
mod dml;
mod evolution;
mod features;
mod feed_reader;
mod files;
mod footers;
mod history;
mod identity;
mod insert;
mod limits;
mod log;
mod manifest;
mod mapping;
mod merge;
mod operations;
mod options;
mod origins;
mod partition_values;
mod plan;
mod properties;
mod reads;
mod rearrange;
mod replace;
mod rewind;
mod row_tracking;
mod rules;
mod scan;
mod schema;
mod sink;
mod source;
mod stats;
mod table_format;
mod target;
#[cfg(feature = "tested")]
pub mod test_hook;
mod transaction;
mod update;
mod widening;
mod write;

use std::sync::Arc;

use andiron_connector_api::connector::rewind::RewindableSource;
use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, FileProperty, MicroBatchSink, MicroBatchSource, Pending, Replaced,
    SinkWrite, SourceRead, StreamWrite, StreamingSource, TableFormat, TableWrite, WriteCodec, WriteInput, path_missing,
};
use andiron_operators::codec::Codec;
use andiron_plan::spec::{SaveMode, StructType};
use andiron_planner::Resolved;
use andiron_values::options::location;
use andiron_values::{Options, SparkError};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;

pub use self::assign::Assignment;
pub use self::commit::Txn;
use self::history::TimeTravel;
use self::log::Log;
pub use self::options::AUTO_COMPACT_PROPERTIES;
pub use self::write::{Prepared, prepare};

/// The connector's name.
pub const NAME: &str = "delta";

/// Scans need none: for workers they are planned as scans of Parquet files.
pub const CODECS: &[Codec] = &[Codec::of::<WriteCodec<files::DeltaWriter>>()];

fn not_a_table(path: &str) -> SparkError {
    SparkError::analysis("DELTA_MISSING_DELTA_TABLE", "42P01", format!("`{path}` is not a Delta table."))
        .with("tableName", format!("`{path}`"))
}

/// Reads and writes Delta tables.
#[derive(Debug)]
pub struct Delta;

/// A write to a Delta table.
#[derive(Debug, Clone)]
pub struct DeltaWrite {
    /// The table's path or URL.
    pub path: String,
    pub mode: SaveMode,
    /// Makes the write idempotent.
    pub txn: Option<Txn>,
    /// `partitionBy`; must be the table's if it exists.
    pub partition_by: Vec<String>,
    /// Adds the columns that the table lacks.
    pub merge_schema: bool,
    /// With overwrite: the table takes the schema of the rows.
    pub overwrite_schema: bool,
    /// With overwrite: only partitions that get rows are overwritten.
    pub dynamic_partitions: bool,
    /// With overwrite: only rows that match this condition are replaced, and every new row must match it.
    pub replaced: Option<Replaced>,
    pub assignment: Assignment,
    /// `Some((query id, batch id))` for a streaming write, which Spark records as `STREAMING UPDATE`.
    pub streaming: Option<(String, i64)>,
    /// Stored in `commitInfo`.
    pub user_metadata: Option<String>,
    /// The table's definition and properties.
    pub table: TableWrite,
    /// The writer's options.
    pub options: Options,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeltaOutcome {
    /// The table has a new version.
    Committed { version: i64, rows: u64 },
    /// The table's log already had the transaction version, the mode was `ignore`, or there was nothing to write.
    Skipped,
}

/// Whether the log of the table at a path has this transaction version or a later one.
pub async fn has_txn(session: &dyn ConnectorSession, path: &str, txn: &Txn) -> Result<bool, SparkError> {
    transaction::has_txn(&Log::at(path, session.conf())?, txn).await
}

/// Writes rows to a table and commits their files together. The rows are computed only if the table accepts the write.
pub async fn write(
    session: &dyn ConnectorSession,
    rows: WriteInput,
    schema: &StructType,
    write: &DeltaWrite,
) -> Result<DeltaOutcome, SparkError> {
    match write::prepare(session, schema, write).await? {
        Some(prepared) => prepared.run(rows).await,
        None => Ok(DeltaOutcome::Skipped),
    }
}

impl Connector for Delta {
    fn name(&self) -> &'static str {
        NAME
    }

    fn capabilities(&self) -> &'static [Capability] {
        use Capability::{Directory, Read, StreamWrite, TimeTravel, Write};
        &[Read, Write, StreamWrite, Directory, TimeTravel]
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            read.options.check("reading delta", options::reading::TABLE)?;
            let paths = read.all_paths();
            let [path] = paths.as_slice() else { return Err(path_missing()) };

            let (path, travel) = TimeTravel::of(session, path, &read.options).await?;
            let log = Log::with_options(path, session.conf(), &read.options)?;
            let Some(table) = log.open().await? else {
                let exists = andiron_store::exists(&log.root()).await?;
                return Err(if exists { not_a_table(path) } else { SparkError::path_not_found(path) });
            };

            if options::reads_change_feed(&read.options)? {
                return feed_reader::table(session, &table, travel, &read.options).await;
            }
            match travel {
                Some(travel) => {
                    scan::for_query(session, &travel.load(session, &table).await?, false, &read.options).await
                }
                None => scan::for_query(session, &table, true, &read.options).await,
            }
        })
    }

    fn stream_schema<'a>(&'a self, session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        Box::pin(source::schema(session, read))
    }

    fn micro_batch_source<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        stream: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        Box::pin(async move { Ok(Box::new(source::DeltaSource::new(session, stream).await?) as _) })
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let path = request.options.value(location::PATH).ok_or_else(path_missing)?;
            let write = options::write(session, path, request)?;
            if let Some(prepared) = write::prepare(session, &rows.schema()?.without_udts(), &write).await? {
                prepared.write(rows, WriteInput::new(session, rows)).await?;
            }
            if write.txn.is_some() {
                options::reset_txn_version(session, &request.options);
            }
            Ok(())
        })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(sink::open(session, request))
    }

    fn with_file_property<'a>(
        &'a self,
        table: &'a dyn TableProvider,
        property: FileProperty,
        name: &'a str,
    ) -> Pending<'a, Option<Arc<dyn TableProvider>>> {
        Box::pin(scan::with_file_property(table, property, name))
    }

    fn stored_schema(&self, table: &dyn TableProvider) -> Option<StructType> {
        scan::stored_schema(table)
    }

    fn input_files(&self, table: &dyn TableProvider) -> Vec<String> {
        scan::input_files(table).unwrap_or_default()
    }

    fn rewindable_source(&self) -> Option<&dyn RewindableSource> {
        Some(self)
    }

    fn table_format(&self) -> Option<&dyn TableFormat> {
        Some(self)
    }
}
