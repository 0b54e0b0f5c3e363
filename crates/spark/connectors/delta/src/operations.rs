//! Delta's own statements, and ALTER TABLE.

mod alter;
mod backfill;
mod convert;
mod describe;
mod generate;
mod optimize;
mod purge;
pub(crate) mod restore;
mod vacuum;

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_plan::spec::{Relation, TableOperation};
use andiron_store::Location;
use andiron_tables::results::relation;
use andiron_values::SparkError;
use tokio::sync::RwLock;

use crate::compaction::Cause;

/// Keeps VACUUM, which holds it for reading, from deleting the files that a RESTORE of this process brings back.
pub(crate) static REMOVED_FILES: RwLock<()> = RwLock::const_new(());

pub(super) async fn run(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    operation: &TableOperation,
) -> Result<Option<Relation>, SparkError> {
    let (schema, rows) = match operation {
        TableOperation::History { limit } => describe::history(session, target, *limit).await?,
        TableOperation::Detail => describe::detail(session, target).await?,
        TableOperation::Optimize { filters, z_order } => {
            optimize::optimize(session, target, filters, z_order, Cause::Optimize).await?
        }
        TableOperation::Purge { filters } => optimize::optimize(session, target, filters, &[], Cause::Reorg).await?,
        TableOperation::Vacuum { retain_hours, is_dry_run } => {
            let _shared = REMOVED_FILES.read().await;
            vacuum::vacuum(session, target, *retain_hours, *is_dry_run).await?
        }
        TableOperation::Restore(point) => {
            let _exclusive = REMOVED_FILES.write().await;
            let Some(result) = restore::restore(session, target, point).await? else { return Ok(None) };
            result
        }
        TableOperation::Convert { partition_columns } => {
            return convert::convert(session, target, partition_columns).await.map(|()| None);
        }
        TableOperation::Generate { mode } => return generate::generate(session, target, mode).await.map(|()| None),
        TableOperation::Alter(change) => {
            backfill::prepare(session, target, change).await?;
            return alter::alter(session, target, change).await.map(|()| None);
        }
    };
    relation(&schema, &rows).map(Some)
}

/// A table's directory in a result.
fn shown(root: &Location) -> String {
    root.to_string().trim_end_matches('/').to_owned()
}
