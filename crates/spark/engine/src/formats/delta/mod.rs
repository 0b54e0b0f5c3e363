//! Delta tables: reading them, and the one way in which batch writes and streaming queries change them.
//!
//! Files are written here, straight from the plan's partitions, and so are the entries of the log: what the protocol asks of
//! writers is checked or done before either. Reading is deltalake's matter.

mod assign;
mod change_feed;
mod checkpoint;
mod clause;
mod commit;
mod conflicts;
mod conversion;
mod dml;
mod features;
mod files;
mod history;
mod insert;
mod log;
mod mapping;
mod merge;
mod options;
mod partition_values;
mod plan;
mod properties;
mod reads;
mod replace;
mod rules;
pub(super) mod scan;
mod schema;
mod stats;
mod store;
mod transaction;
mod update;
mod write;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use andiron_plan::spec::{CreateTable, SaveMode, StructField, StructType};
use datafusion::catalog::TableProvider;
use deltalake::DeltaTableError;
use futures::future::BoxFuture;

pub use self::assign::Assignment;
pub use self::dml::{RowCounts, TargetTable, delete};
use self::history::TimeTravel;
pub(crate) use self::insert::inserted_rows;
use self::log::open;
pub use self::merge::merge;
pub use self::options::{merge_schema, user_metadata};
pub use self::reads::track_reads;
pub(crate) use self::scan::reuse;
pub use self::update::update;
use super::files::paths::local;
use super::{Replaced, SinkFormat, SinkWrite, SourceFormat, SourceRead, TableWrite};
use crate::resolved::BatchStream;
use crate::{Exception, Options, Resolved, Session, SparkError};

/// The format `delta`.
pub struct Delta;

/// An application's own number of a write, kept in the table's log: a number that is there already is not written again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Txn {
    /// Whose number: a streaming query's id, or the option `txnAppId`.
    pub app_id: String,
    /// The number: a batch id, or the option `txnVersion`.
    pub version: i64,
}

/// A write to a Delta table.
#[derive(Debug, Clone)]
pub struct DeltaWrite {
    /// The table's path or URL.
    pub path: String,
    /// What is done with rows that are there already.
    pub mode: SaveMode,
    /// The application's number of this write.
    pub txn: Option<Txn>,
    /// `partitionBy`; must be the table's if it exists.
    pub partition_by: Vec<String>,
    /// Columns the table lacks are added to it.
    pub merge_schema: bool,
    /// With overwrite: the table takes the schema of the rows.
    pub overwrite_schema: bool,
    /// With overwrite: only partitions that get rows are overwritten.
    pub dynamic_partitions: bool,
    /// With overwrite: only rows for which this is true are overwritten, and every new row must be one.
    pub replaced: Option<Replaced>,
    /// Which values of other types columns take.
    pub assignment: Assignment,
    /// `Some((query id, batch id))` for a streaming write, which Spark records as `STREAMING UPDATE`.
    pub streaming: Option<(String, i64)>,
    /// A text that the commit keeps.
    pub user_metadata: Option<String>,
    /// What belongs to the table besides rows.
    pub table: TableWrite,
    /// The writer's options.
    pub options: Options,
}

/// What became of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeltaOutcome {
    /// The table has a new version.
    Committed {
        /// Its number.
        version: i64,
        /// Rows written.
        rows: u64,
    },
    /// The table's log already had this application's number, the mode was `ignore`, or there was nothing to write.
    Skipped,
}

/// Whether the table's log has this number of the application or a later one, so that rows need not even be computed.
pub async fn has_txn(path: &str, txn: &Txn) -> Result<bool, SparkError> {
    match open(path).await? {
        Some(table) => transaction::is_committed(&table, txn).await,
        None => Ok(false),
    }
}

/// Writes rows to a table, each stream by a task of its own into one file, and commits them together. `rows` is asked for only
/// when the table takes them.
pub async fn write(
    session: &Session,
    rows: Vec<BatchStream>,
    schema: &StructType,
    write: &DeltaWrite,
) -> Result<DeltaOutcome, SparkError> {
    match write::prepare(session, schema, write).await? {
        Some(prepared) => prepared.run(rows).await,
        None => Ok(DeltaOutcome::Skipped),
    }
}

/// The columns of the table at a path, if there is one.
pub async fn schema_at(path: &str) -> Result<Option<StructType>, SparkError> {
    let Some(table) = open(path).await? else { return Ok(None) };
    let schema = commit::TableState::of(&table)?.schema()?;
    let declared = |field: &StructField| StructField {
        data_type: schema::declared(field).unwrap_or_else(|| field.data_type.clone()),
        ..field.clone()
    };
    Ok(Some(StructType::new(schema.fields.iter().map(declared))))
}

/// Fails if CREATE TABLE over the table at a path states other partition columns or properties than it has.
pub async fn check_definition(session: &Session, path: &str, create: &CreateTable) -> Result<(), SparkError> {
    let state = commit::TableState::of(&open(path).await?.ok_or_else(|| not_a_table(path))?)?;
    let (stated, existing) = (create.partitioning.join(", "), state.partition_by().join(", "));
    if !stated.is_empty() && !schema::same_name(&stated, &existing) {
        let message = format!(
            "The specified partitioning does not match the existing partitioning at {path}.\n\n== Specified ==\n{stated}\n\n\
             == Existing ==\n{existing}"
        );
        return Err(SparkError::analysis("DELTA_CREATE_TABLE_WITH_DIFFERENT_PARTITIONING", "42KD7", message));
    }
    properties::check_stated(session, path, &create.properties, &state)
}

/// What DESCRIBE tells of the table at a path besides its columns: partition columns, comment, properties.
pub async fn details_at(path: &str) -> Result<(Vec<String>, Option<String>, Vec<(String, String)>), SparkError> {
    let table = open(path).await?.ok_or_else(|| not_a_table(path))?;
    let state = commit::TableState::of(&table)?;
    let text = |value: &serde_json::Value| value.as_str().map(str::to_owned);
    let mut properties: Vec<_> =
        state.configuration().iter().filter_map(|(key, value)| Some((key.clone(), text(value)?))).collect();
    for (key, property) in
        [("minReaderVersion", "delta.minReaderVersion"), ("minWriterVersion", "delta.minWriterVersion")]
    {
        properties.push((property.to_owned(), state.protocol[key].to_string()));
    }
    properties.sort();
    Ok((state.partition_by(), text(&state.metadata["description"]), properties))
}

/// An error of deltalake in Spark's terms.
fn failed(error: DeltaTableError) -> SparkError {
    match error {
        DeltaTableError::NotATable(path) => not_a_table(&path),
        other => SparkError::plain(Exception::Spark, other.to_string()),
    }
}

fn not_a_table(path: &str) -> SparkError {
    SparkError::analysis("DELTA_MISSING_DELTA_TABLE", "42P01", format!("`{path}` is not a Delta table."))
        .with("tableName", format!("`{path}`"))
}

impl SourceFormat for Delta {
    fn name(&self) -> &str {
        "delta"
    }

    fn table<'a>(
        &'a self,
        session: &'a Session,
        read: &'a SourceRead,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>, SparkError>> {
        Box::pin(async move {
            read.options.check("reading delta", options::READ)?;
            let paths = read.all_paths();
            let [path] = paths.as_slice() else {
                return Err(SparkError::illegal_argument("'path' is not specified"));
            };
            let (path, travel) = TimeTravel::of(session, path, &read.options)?;
            let exists = std::path::Path::new(local(path)?).exists();
            let missing = || if exists { not_a_table(path) } else { SparkError::path_not_found(path) };
            let table = open(path).await?.ok_or_else(missing)?;
            if read.options.bool("readChangeFeed")?.or(read.options.bool("readChangeData")?) == Some(true) {
                return change_feed::table(session, table, &read.options).await;
            }
            match travel {
                Some(travel) => scan::table(session, &travel.load(session, &table).await?, scan::Scan::default()).await,
                None => scan::newest(session, &table).await,
            }
        })
    }
}

impl SinkFormat for Delta {
    fn name(&self) -> &str {
        "delta"
    }

    fn write<'a>(
        &'a self,
        session: &'a Session,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> BoxFuture<'a, Result<(), SparkError>> {
        Box::pin(async move {
            let Some(path) = request.options.get("path") else {
                return Err(SparkError::illegal_argument("'path' is not specified"));
            };
            let write = options::write(session, path, request)?;
            if let Some(prepared) = write::prepare(session, &rows.schema()?, &write).await? {
                let streams = session.run_partitioned(rows).await?;
                prepared.run(streams).await?;
            }
            if write.txn.is_some() {
                options::forget_number(session, &request.options);
            }
            Ok(())
        })
    }
}
