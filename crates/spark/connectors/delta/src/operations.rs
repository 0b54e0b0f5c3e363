//! Delta's own statements, and ALTER TABLE.

mod alter;
mod convert;
mod describe;
mod manifest;
mod optimize;
pub(crate) mod restore;
mod vacuum;

use andiron_connectors::connector::{ConnectorSession, TargetTable};
use andiron_plan::spec::{LocalRelation, Relation, RelationNode, TableOperation};
use andiron_plan::types::schema_from_ddl;
use andiron_store::Location;
use andiron_values::{SparkError, types};
use arrow::ipc::writer::StreamWriter;
use serde_json::Value;
use tokio::sync::RwLock;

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
        TableOperation::Optimize { filters, z_order } => optimize::optimize(session, target, filters, z_order).await?,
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
        TableOperation::Generate { mode } => return manifest::generate(session, target, mode).await.map(|()| None),
        TableOperation::Alter(change) => return alter::alter(session, target, change).await.map(|()| None),
    };
    relation(&schema, &rows).map(Some)
}

/// A table's directory in a result.
fn shown(root: &Location) -> String {
    root.to_string().trim_end_matches('/').to_owned()
}

/// A relation of JSON objects, in which timestamps are microseconds. The schema is in DDL.
fn relation(schema: &str, rows: &[Value]) -> Result<Relation, SparkError> {
    let schema = schema_from_ddl(schema)?;
    let arrow = types::client_schema(&*types::arrow_schema(&schema)?, "+00:00");
    let mut decoder = arrow::json::ReaderBuilder::new(arrow.clone()).build_decoder()?;
    decoder.serialize(rows)?;

    let mut writer = StreamWriter::try_new(Vec::new(), &arrow)?;
    decoder.flush()?.iter().try_for_each(|batch| writer.write(batch))?;
    let data = Some(writer.into_inner()?.into());
    Ok(RelationNode::LocalRelation(LocalRelation { data, schema: Some(schema) }).into())
}
