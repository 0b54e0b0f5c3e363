//! The sink's option `latestPerKey`: the MERGE of a batch, and the table of deleted keys.

use andiron_connector_api::connector::{Batch, ConnectorSession, Pending, WriteInput};
use andiron_plan::spec::{MergeIntoTable, StructType};
use andiron_planner::Resolved;
use andiron_tables::changes::Upserts;
use andiron_tables::mirror::upserts::{self, Changes, DeletedKeys};
use andiron_values::{Options, SparkError};

use crate::log::Log;
use crate::scan::Scan;
use crate::write::prepare_at;
use crate::{Txn, merge, replace};

pub(super) struct DeletedTable {
    path: String,
    log: Log,
}

impl DeletedTable {
    pub(super) fn new(session: &dyn ConnectorSession, table: &str, options: &Options) -> Result<Self, SparkError> {
        let path = format!("{}/{}", table.trim_end_matches('/'), upserts::DELETED_KEYS);
        Ok(Self { log: Log::with_options(&path, session.conf(), options)?, path })
    }
}

impl DeletedKeys for DeletedTable {
    fn rows<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Option<Resolved>> {
        Box::pin(scan(session, &self.log))
    }

    fn append<'a>(&'a self, session: &'a dyn ConnectorSession, rows: &'a Resolved) -> Pending<'a, ()> {
        Box::pin(async move {
            let write = super::append(&self.path);
            if let Some(prepared) = prepare_at(session, &self.log, &rows.schema()?, &write).await? {
                prepared.run(WriteInput::new(session, rows).await?).await?;
            }
            Ok(())
        })
    }
}

async fn scan(session: &dyn ConnectorSession, log: &Log) -> Result<Option<Resolved>, SparkError> {
    match log.open().await? {
        Some(table) => replace::rows(session, &table, None, Scan::default()).await.map(Some),
        None => Ok(None),
    }
}

/// Applies the changes of a database table to a table that has their columns. Returns the number of changed rows.
pub(super) async fn write_captured(
    batch: &Batch<'_>,
    (log, path): (&Log, &str),
    deleted: &DeletedTable,
    txn: Option<Txn>,
) -> Result<Option<i64>, SparkError> {
    let session = batch.session;
    // These scans are no reads of the transactions below.
    let upserts = crate::track_reads(async {
        let table = scan(session, log).await?;
        let table = table.ok_or_else(|| SparkError::illegal_argument(format!("the table {path} is gone")))?;
        Box::pin(Upserts::of(batch, table, deleted.rows(session).await?)).await
    });
    let Some(upserts) = upserts.await? else { return Ok(Some(0)) };
    if let Some(rows) = &upserts.deleted {
        deleted.append(session, rows).await?;
    }
    merged(session, path, &upserts.statement, upserts.rows.clone(), txn).await
}

/// Merges the last record of each key into a table that has their columns. Returns the number of changed rows.
pub(super) async fn write(
    session: &dyn ConnectorSession,
    changes: &Changes,
    (path, table): (&str, &StructType),
    txn: Option<Txn>,
) -> Result<Option<i64>, SparkError> {
    let (statement, rows) = changes.merge(session, table).await?;
    merged(session, path, &statement, rows, txn).await
}

async fn merged(
    session: &dyn ConnectorSession,
    path: &str,
    statement: &MergeIntoTable,
    rows: Resolved,
    txn: Option<Txn>,
) -> Result<Option<i64>, SparkError> {
    Ok(merge::merge_rows(session, &upserts::target(path), statement, rows, txn).await?.and_then(upserts::changed_rows))
}
