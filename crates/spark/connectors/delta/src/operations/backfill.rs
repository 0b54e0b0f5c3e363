//! Gives ids to the rows of a table before ALTER TABLE enables row tracking. No data file changes.

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_plan::spec::TableChange;
use andiron_values::SparkError;
use serde_json::Map;

use crate::commit::{BACKFILL, Operation};
use crate::data_file::FileChanges;
use crate::reads::{Predicate, ReadFiles};
use crate::row_tracking::{ENABLED, FEATURE, SUSPENDED, enabled_while_suspended, is_supported, is_suspended};
use crate::transaction::{Transaction, rerun_after_conflict};
use crate::{dml, features, properties};

/// Does nothing unless the change enables row tracking.
pub(crate) async fn prepare(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    change: &TableChange,
) -> Result<(), SparkError> {
    let TableChange::SetProperties(given) = change else { return Ok(()) };
    let mut set = Map::new();
    for (key, value) in given {
        let (key, value) = properties::validate(session, key, value)?;
        set.insert(key, value.into());
    }
    if !features::is_on(&set, ENABLED) {
        return Ok(());
    }
    if features::is_on(&set, SUSPENDED) {
        return Err(enabled_while_suspended());
    }
    rerun_after_conflict(session, || Box::pin(add_feature(session, target))).await?;
    rerun_after_conflict(session, || Box::pin(add_files_again(session, target))).await
}

/// From this commit on, all writers give ids to their new files.
async fn add_feature(session: &dyn ConnectorSession, target: &TargetTable) -> Result<(), SparkError> {
    let (table, mut plan) = dml::open(session, target).await?;
    if is_suspended(&plan.after) {
        return Err(enabled_while_suspended());
    }
    if is_supported(&plan.after) {
        return Ok(());
    }
    plan.after.protocol = features::with_listed(&plan.after.protocol, &[FEATURE, "domainMetadata"]);
    let operation = Operation::new("UPGRADE PROTOCOL", [("newProtocol", plan.after.protocol.to_string())], []);
    Transaction::begin_plain(session, &table).await?.commit(&plan, &operation, &FileChanges::default()).await.map(drop)
}

async fn add_files_again(session: &dyn ConnectorSession, target: &TargetTable) -> Result<(), SparkError> {
    let (table, plan) = dml::open(session, target).await?;
    let lacking = table.files()?.iter().rev().filter(|file| !file.has_row_ids());
    let added = Vec::from_iter(lacking.cloned().map(Arc::unwrap_or_clone));
    if added.is_empty() {
        return Ok(());
    }
    let mut transaction = Transaction::begin_plain(session, &table).await?;
    // A file that another writer removes must not come back.
    transaction.record_read(Predicate::All, ReadFiles::Selected);
    let operation = Operation::new(BACKFILL, [("batchId", "0".to_owned())], []);
    let changes = FileChanges { added, keeps_rows: true, ..FileChanges::default() };
    transaction.commit(&plan, &operation, &changes).await.map(drop)
}
