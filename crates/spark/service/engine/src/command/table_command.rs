//! Finds the table of a statement. TRUNCATE, DROP, and the statements of tables with a transaction log.

use andiron_analyzer::ResolverSession;
use andiron_catalog::tables::{self, TableEntry};
use andiron_catalog::{bindings, folders, views};
use andiron_connector_api::connector::{Capability, Connector as _, TableDetails, TableFormat, TargetTable};
use andiron_plan::spec::{
    ChangedTable, NameParts, ReadSource, Relation, RelationNode, StructType, TableChange, TableOperation, clustering,
};
use andiron_planner::resolved::Resolved;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::print::to_text;
use arrow::array::Array as _;
use futures::TryStreamExt as _;

use super::{alter_table, cache_command, catalog_command, log_partitions, partition_command};
use crate::CommandOutcome;
use crate::connectors::DELTA;

/// The format and path of a name such as ``delta.`/path` ``.
pub(crate) fn as_path(session: &ResolverSession, name: &[String]) -> Option<(String, String)> {
    match name {
        [format, path] if path.contains('/') && session.connectors().get(format, Capability::Write).is_ok() => {
            Some((format.clone(), path.clone()))
        }
        _ => None,
    }
}

/// The table of a name or path.
pub(crate) async fn find(session: &ResolverSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    match as_path(session, name) {
        Some((provider, location)) => Ok(Some(TableEntry::new(provider, location, true))),
        None => tables::find(session, name).await,
    }
}

pub(crate) async fn get(session: &ResolverSession, name: &[String]) -> Result<TableEntry, SparkError> {
    match find(session, name).await? {
        Some(table) => Ok(table),
        None => Err(tables::not_found(session, name).await),
    }
}

/// The table that an operation writes to. A temporary view hides a table of the same name, and is writable only if it
/// is an unmodified read of one table.
pub(crate) async fn target(
    session: &ResolverSession,
    name: &NameParts,
    operation: &str,
) -> Result<TableEntry, SparkError> {
    let table = match views::temporary(session, name) {
        Some(view) if operation == "INSERT" && view.definition.is_some() => None,
        Some(_) => bindings::sole_table(&andiron_analyzer::resolve::stored(session, &read(name)).await?),
        None if views::is_stored(session, name).await? => None,
        None => Some(get(session, name).await?),
    };
    table.ok_or_else(|| views::not_a_table(name, operation))
}

/// The table of a DELETE, UPDATE or MERGE, with its format. Tables of plain files are refused.
pub(crate) async fn dml_target(
    session: &ResolverSession,
    ChangedTable { name, alias, plan_ids }: &ChangedTable,
    operation: &str,
) -> Result<(&'static dyn TableFormat, TargetTable), SparkError> {
    let entry = target(session, name, operation).await?;
    let Some(format) = entry.format(session) else {
        return Err(SparkError::unsupported(format!("changing rows of a {} table", entry.provider)));
    };
    let alias = alias.as_ref().or(name.last()).cloned().unwrap_or_default();
    Ok((format, TargetTable { path: entry.location, alias, plan_ids: plan_ids.clone(), name: None }))
}

/// Runs one of Delta's statements, or changes the columns or properties of any table.
pub(crate) async fn on_table(
    session: &ResolverSession,
    name: &NameParts,
    operation: &TableOperation,
) -> Result<CommandOutcome, SparkError> {
    if views::temporary(session, name).is_some() || views::is_stored(session, name).await? {
        return Err(match operation {
            TableOperation::Alter(TableChange::SetProperties(_) | TableChange::UnsetProperties { .. }) => {
                alter_table::use_alter_view(name, operation.name())
            }
            _ => views::not_a_table(name, operation.name()),
        });
    }
    let entry = get(session, name).await?;
    if let TableOperation::Alter(TableChange::ChangeColumns(changes)) = operation {
        alter_table::check_defaults(session, &entry, changes).await?;
    }
    let is_named = as_path(session, name).is_none();
    let full_name = (is_named && !entry.is_plugged(session)).then(|| tables::parts(session, name)).transpose()?;
    let full_name = full_name.map(|(database, table)| format!("{}.{database}.{table}", tables::CATALOG));
    let table = TargetTable { path: entry.location.clone(), name: full_name, ..TargetTable::default() };
    if let Some(format) = entry.format(session) {
        let result = format.run(session, &table, operation).await?;
        if matches!(operation, TableOperation::Restore { .. } | TableOperation::Alter(_)) {
            cache_command::refresh_path(session, &table.path)?;
        }
        return Ok(result.map_or(CommandOutcome::Done, super::rows));
    }

    let provider = &entry.provider;
    let shown = name.join(".");
    match operation {
        TableOperation::Convert { partition_columns } if provider.eq_ignore_ascii_case("parquet") => {
            if andiron_catalog::partitions::read_option(session, &entry)?.is_some() {
                return Err(SparkError::unsupported("CONVERT TO DELTA of partitions that are not their directories"));
            }
            let mut partition_columns = partition_columns.clone();
            if partition_columns.fields.is_empty() && is_named {
                partition_columns = columns(session, &entry).await?;
                partition_columns.fields.drain(..partition_columns.fields.len() - entry.partition_by.len());
            }
            if is_named && entry.external {
                folders::disown(session, &entry.folder(session)?).await?;
            }
            DELTA.run(session, &table, &TableOperation::Convert { partition_columns }).await?;
            if is_named {
                let properties = Vec::from_iter(
                    entry
                        .properties
                        .into_iter()
                        .chain(entry.comment.map(|text| ("comment".to_owned(), text)))
                        .filter(|(key, _)| key != clustering::PROPERTY),
                );
                let converted = TableEntry::new(DELTA.name(), entry.location, entry.external);
                tables::remember(session, name, converted).await?;
                if !properties.is_empty() {
                    DELTA.run(session, &table, &TableOperation::Alter(TableChange::SetProperties(properties))).await?;
                }
            }
            Ok(CommandOutcome::Done)
        }
        TableOperation::Convert { .. } => {
            let message = format!("CONVERT TO DELTA only supports parquet tables, but {shown} is a {provider} table.");
            Err(SparkError::analysis("DELTA_CONVERT_NON_PARQUET_TABLE", "0AKDC", message))
        }
        TableOperation::Alter(change) => alter_table::change_entry(session, name, change).await.map(super::done),
        TableOperation::Detail => Err(SparkError::unsupported(format!("{} of a {provider} table", operation.name()))),
        _ => {
            let message = format!("{} is only supported for Delta tables, and {shown} is none.", operation.name());
            Err(SparkError::analysis("DELTA_ONLY_OPERATION", "0AKDD", message))
        }
    }
}

pub(crate) fn read(name: &NameParts) -> Relation {
    Relation::new(RelationNode::ReadTable { name: name.clone(), options: Vec::new(), is_streaming: false })
}

/// Runs a small result, and returns its values as the names of partitions have them.
pub(super) async fn text_rows(
    session: &ResolverSession,
    rows: &Resolved,
) -> Result<Vec<Vec<Option<String>>>, SparkError> {
    let zone = Zone::of_session(&session.conf().time_zone_name())?;
    let mut batches = session.run(rows).await?;
    let mut texts = Vec::new();
    while let Some(batch) = batches.try_next().await? {
        let columns = batch.columns().iter().map(|column| to_text(column, zone)).collect::<Result<Vec<_>, _>>()?;
        let row =
            |row| columns.iter().map(|column| column.is_valid(row).then(|| column.value(row).to_owned())).collect();
        texts.extend((0..batch.num_rows()).map(row));
    }
    Ok(texts)
}

/// The columns of a table.
pub(crate) async fn columns(session: &ResolverSession, entry: &TableEntry) -> Result<StructType, SparkError> {
    if let Some(schema) = entry.columns()? {
        return Ok(schema);
    }
    if let Some(format) = entry.format(session) {
        let schema = format.schema(&entry.location, session.conf()).await?;
        return schema.ok_or_else(|| SparkError::table_not_found(&entry.location));
    }
    inferred_columns(session, entry).await
}

pub(super) async fn inferred_columns(session: &ResolverSession, entry: &TableEntry) -> Result<StructType, SparkError> {
    let read = ReadSource {
        format: Some(entry.provider.clone()),
        options: entry.options.clone(),
        paths: vec![entry.location.clone()],
        ..ReadSource::default()
    };
    session.analyze_schema(&RelationNode::ReadSource(read).into()).await
}

/// The metadata of a table, from its transaction log or else from the catalog.
pub(crate) async fn details(session: &ResolverSession, entry: &TableEntry) -> Result<TableDetails, SparkError> {
    if let Some(format) = entry.format(session) {
        return format.details(&entry.location, session.conf()).await;
    }
    let TableEntry { partition_by, comment, properties, .. } = entry.clone();
    Ok(TableDetails { partition_by, comment, properties, ..TableDetails::default() })
}

/// TRUNCATE TABLE.
pub(crate) async fn truncate(
    session: &ResolverSession,
    name: &NameParts,
    partition: &andiron_plan::spec::PartitionValues,
) -> Result<(), SparkError> {
    let Some(entry) = catalog_command::entry(session, name).await? else {
        return Err(views::not_a_table(name, "TRUNCATE TABLE"));
    };
    if !partition.is_empty() {
        if let Some(table) = log_partitions::partitioned(session, &entry).await? {
            return log_partitions::delete(session, name, &table, std::slice::from_ref(partition), false).await;
        }
        partition_command::require_partitions(session, name, &entry, "TRUNCATE TABLE ... PARTITION")?;
    }
    if entry.is_of_files(session) {
        partition_command::truncate(session, name, &entry, partition).await?;
    } else {
        let (format, table) = dml_target(session, &name.clone().into(), "TRUNCATE TABLE").await?;
        format.delete(session, &table, None).await?;
    }
    cache_command::refresh_table(session, name).await
}

/// DROP TABLE.
pub(crate) async fn drop_table(
    session: &ResolverSession,
    name: &NameParts,
    if_exists: bool,
) -> Result<CommandOutcome, SparkError> {
    cache_command::uncache(session, name)?;
    if views::drop_temporary(session, name) {
        return Ok(CommandOutcome::Done);
    }
    if views::is_stored(session, name).await? {
        return Err(views::wrong_command(name, ("DROP TABLE", "EXTERNAL or MANAGED"), ("DROP VIEW", "VIEW")));
    }

    match tables::find(session, name).await? {
        Some(entry) => tables::remove(session, name, &entry).await?,
        None if if_exists => {}
        None => return Err(tables::not_found(session, name).await),
    }
    Ok(CommandOutcome::Done)
}
