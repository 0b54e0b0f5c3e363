//! ALTER TABLE, as far as it changes a table's entry in the catalog.

use andiron_analyzer::ResolverSession;
use andiron_catalog::tables::{self, PartitionEntry, TableEntry};
use andiron_catalog::{catalogs, folders, partitions, plugins, views};
use andiron_plan::spec::{
    ColumnChange, DataType, NameParts, NewColumn, RelationNode, StorageChange, StructField, StructType, TableChange,
    clustering,
};
use andiron_plan::sql::clustering_property;
use andiron_plan::types::{catalog_string, to_json};
use andiron_values::error::quote_name;
use andiron_values::{Exception, SparkError};

use super::create_table::check_distinct;
use super::insert::default_value;
use super::table_command::{as_path, columns, get, text_rows};
use super::{cache_command, partition_command};

/// The entry of a statement's table, which must have a name in the catalog.
pub(super) async fn named_table(
    session: &ResolverSession,
    name: &[String],
    operation: &str,
) -> Result<TableEntry, SparkError> {
    if views::temporary(session, name).is_some() || views::is_stored(session, name).await? {
        return Err(views::not_a_table(name, operation));
    }
    if as_path(session, name).is_some() {
        return Err(SparkError::unsupported(format!("{operation} of a path")));
    }
    get(session, name).await
}

/// A table in messages.
pub(super) fn shown(session: &ResolverSession, name: &[String]) -> String {
    let in_warehouse = || catalogs::table_name(session, name).map_or_else(|_| name.to_vec(), |name| name.parts());
    quote_name(&plugins::table(session, name).ok().flatten().map_or_else(in_warehouse, |table| table.name).join("."))
}

/// Spark's error for what a table's format cannot do.
pub(super) fn not_supported(table: &str, operation: &str) -> SparkError {
    let message = format!("The feature is not supported: Table {table} does not support {operation}.");
    let error = SparkError::analysis("UNSUPPORTED_FEATURE.TABLE_OPERATION", "0A000", message);
    error.with("tableName", table).with("operation", operation)
}

/// Spark's error for ALTER TABLE where ALTER VIEW has the same action.
pub(super) fn use_alter_view(name: &[String], operation: &str) -> SparkError {
    let view = quote_name(&name.join("."));
    let message = format!("'{operation}' expects a table but {view} is a view. Please use ALTER VIEW instead.");
    let error = SparkError::analysis("EXPECT_TABLE_NOT_VIEW.USE_ALTER_VIEW", "42809", message);
    error.with("viewName", view).with("operation", operation)
}

/// Changes the name of a table, or where its files are.
pub(super) async fn change_storage(
    session: &ResolverSession,
    name: &NameParts,
    change: &StorageChange,
) -> Result<(), SparkError> {
    if let StorageChange::Rename(new) = change {
        return rename(session, name, new).await;
    }
    let table = named_table(session, name, change.name()).await?;
    match change {
        StorageChange::SetLocation(location) => set_location(session, name, &table, location).await?,
        StorageChange::SetOptions(options) if table.format(session).is_none() => {
            let set = |entry: &mut TableEntry| {
                set_pairs(&mut entry.options, options);
                Ok(())
            };
            tables::update(session, name, set).await?;
        }
        StorageChange::Partitions(change) => partition_command::change(session, name, &table, change).await?,
        _ => return Err(not_supported(&shown(session, name), change.name())),
    }
    cache_command::recache(session, name, name).await
}

async fn rename(session: &ResolverSession, name: &NameParts, new: &NameParts) -> Result<(), SparkError> {
    if views::temporary(session, name).is_some() {
        return views::rename(session, name, new).await;
    }
    if views::is_stored(session, name).await? {
        return Err(use_alter_view(name, "ALTER TABLE"));
    }
    let table = named_table(session, name, "ALTER TABLE ... RENAME TO").await?;
    let renamed = tables::rename(session, name, new).await;
    // Also after an error the files may have moved.
    cache_command::refresh_path(session, &table.location)?;
    let new = renamed?;
    cache_command::refresh_path(session, &get(session, &new).await?.location)?;
    cache_command::recache(session, name, &new).await
}

async fn set_location(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    location: &str,
) -> Result<(), SparkError> {
    let location = &folders::resolve(session, name, &table.provider, location, Some(table)).await?;
    let moved = TableEntry { location: location.to_owned(), ..table.clone() }.with_absolute_location(session.conf());
    let new_folder = moved.folder(session)?;
    if let Some(format) = table.format(session) {
        let Some(schema) = format.schema(location, session.conf()).await? else {
            let message = format!("`{location}` is not a Delta table.");
            return Err(SparkError::analysis("DELTA_MISSING_DELTA_TABLE", "42P01", message));
        };
        let text = |schema| catalog_string(&DataType::Struct(schema));
        let (old, new) = (text(columns(session, table).await?), text(schema));
        if old != new {
            let message = format!("The schema of the new Delta location, {new}, is different than the table's, {old}.");
            return Err(SparkError::analysis("DELTA_SET_LOCATION_SCHEMA_MISMATCH", "42KD7", message));
        }
    }

    // As in Spark, the partitions stay where they are.
    let kept = partitions::list(session, table, &[]).await?.into_iter().map(|partition| {
        let location = Some(partition.location.absolute().plain());
        (partition.name, PartitionEntry { location, is_dropped: false, statistics: partition.statistics })
    });
    // A managed table stays one only in a folder that has no data of others, since DROP TABLE deletes it.
    let leaves_own_folder = !table.external && !table.folder(session)?.is_same_folder(&new_folder);
    let is_external = table.external || leaves_own_folder && folders::has_data(&new_folder).await?;
    let set = |entry: &mut TableEntry| {
        (entry.location, entry.partitions, entry.statistics) = (moved.location, kept.collect(), None);
        entry.external = is_external;
        Ok(())
    };
    tables::update(session, name, set).await?;
    if leaves_own_folder && table.format(session).is_some() {
        folders::disown(session, &table.folder(session)?).await?;
    }
    Ok(())
}

/// Adds pairs, in the place of those with the same keys.
pub(super) fn set_pairs(pairs: &mut Vec<(String, String)>, new: &[(String, String)]) {
    for (key, value) in new {
        match pairs.iter_mut().find(|(own, _)| own == key) {
            Some((_, old)) => old.clone_from(value),
            None => pairs.push((key.clone(), value.clone())),
        }
    }
}

/// Changes the properties or columns of a table that has no transaction log.
pub(super) async fn change_entry(
    session: &ResolverSession,
    name: &NameParts,
    change: &TableChange,
) -> Result<(), SparkError> {
    let (table, shown) = (named_table(session, name, change.name()).await?, shown(session, name));
    let is_of_columns = matches!(change, TableChange::AddColumns(_) | TableChange::ChangeColumns(_));
    if is_of_columns && (table.schema.is_none() || table.provider == "text") {
        return Err(not_supported(&shown, change.name()));
    }

    let alter = |entry: &mut TableEntry| {
        let mut schema = entry.columns()?.unwrap_or_default();
        match change {
            TableChange::SetProperties(properties) => set_properties(entry, properties),
            TableChange::UnsetProperties { keys, .. } => {
                entry.properties.retain(|(key, _)| !keys.contains(key));
                entry.comment.take_if(|_| keys.iter().any(|key| key == "comment"));
            }
            TableChange::ClusterBy(names) => {
                for name in names {
                    column(&mut schema, name.split('.').next().unwrap_or(name))?;
                }
                entry.properties.retain(|(key, _)| key != clustering::PROPERTY);
                entry.properties.extend(clustering_property(names)?);
            }
            TableChange::AddColumns(new) => {
                let at = schema.fields.len().saturating_sub(entry.partition_by.len());
                let mut new = new.iter().map(|column| added(&shown, column)).collect::<Result<Vec<_>, _>>()?;
                for field in &mut new {
                    field.data_type = field.data_type.with_default_collation(entry.collation.as_deref())?;
                }
                schema.fields.splice(at..at, new);
                check_distinct(session, &schema)?;
            }
            TableChange::ChangeColumns(changes) => {
                for (name, change) in changes {
                    change_column(&shown, &mut schema, &entry.partition_by, name, change)?;
                }
            }
            TableChange::DropColumns { .. } => return Err(not_supported(&shown, "DROP COLUMN")),
            TableChange::RenameColumn { .. } => return Err(not_supported(&shown, "RENAME COLUMN")),
            TableChange::AddConstraint { .. } => return Err(not_supported(&shown, "ADD CONSTRAINT")),
            TableChange::DropConstraint { .. } => return Err(not_supported(&shown, "DROP CONSTRAINT")),
            TableChange::Layout(change) => return Err(not_supported(&shown, change.name())),
        }
        if is_of_columns {
            entry.schema = Some(to_json(&DataType::Struct(schema)));
        }
        Ok(())
    };
    tables::update(session, name, alter).await?;
    if is_of_columns { cache_command::recache(session, name, name).await } else { Ok(()) }
}

fn set_properties(entry: &mut TableEntry, properties: &[(String, String)]) {
    set_pairs(&mut entry.properties, properties);
    let comment = entry.properties.extract_if(.., |(key, _)| key == "comment").last();
    if properties.iter().any(|(key, _)| key == "comment") {
        entry.comment = comment.map(|(_, comment)| comment);
    }
}

fn column<'a>(schema: &'a mut StructType, name: &str) -> Result<&'a mut StructField, SparkError> {
    let names = Vec::from_iter(schema.fields.iter().map(|field| field.name.clone()));
    let found = schema.fields.iter_mut().find(|field| field.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| SparkError::unresolved_column(name, &names))
}

/// As in Spark, a new column comes after the other data columns, whatever FIRST or AFTER says.
fn added(table: &str, NewColumn { parent, field, .. }: &NewColumn) -> Result<StructField, SparkError> {
    if !parent.is_empty() {
        Err(not_supported(table, "ADD COLUMN with qualified column"))
    } else if !field.nullable {
        Err(SparkError::plain(Exception::Analysis, "ADD COLUMN with v1 tables cannot specify NOT NULL."))
    } else if field.metadata.contains_key(StructField::DEFAULT) {
        // The rows that exist would have to get it.
        Err(SparkError::unsupported("ADD COLUMNS with DEFAULT"))
    } else {
        Ok(field.clone())
    }
}

fn change_column(
    table: &str,
    schema: &mut StructType,
    partition_by: &[String],
    name: &[String],
    change: &ColumnChange,
) -> Result<(), SparkError> {
    let [name] = name else { return Err(not_supported(table, "ALTER COLUMN with qualified column")) };
    let field = column(schema, name)?;
    let quoted = quote_name(&field.name);
    if change.nullable == Some(false) {
        return Err(not_supported(table, "ALTER COLUMN ... SET NOT NULL"));
    }
    if change.syncs_identity {
        return Err(not_supported(table, "ALTER COLUMN ... SYNC IDENTITY"));
    }
    if change.position.is_some() {
        return Err(not_supported(table, "ALTER COLUMN ... FIRST | AFTER"));
    }
    if partition_by.iter().any(|column| column.eq_ignore_ascii_case(name)) {
        let message = format!(
            "ALTER TABLE (ALTER|CHANGE) COLUMN is not supported for partition columns, but found the partition column \
             {quoted} in the table {table}."
        );
        let error = SparkError::analysis("CANNOT_ALTER_PARTITION_COLUMN", "428FR", message);
        return Err(error.with("tableName", table).with("columnName", quoted));
    }
    let old = catalog_string(&field.data_type).to_uppercase();
    if let Some(new) = change.data_type.as_ref().map(|new| catalog_string(new).to_uppercase()).filter(|new| *new != old)
    {
        let message = format!(
            "ALTER TABLE ALTER/CHANGE COLUMN is not supported for changing {table}'s column {quoted} with type \"{old}\" \
             to {quoted} with type \"{new}\"."
        );
        return Err(SparkError::analysis("NOT_SUPPORTED_CHANGE_COLUMN", "0A000", message));
    }
    change.set_metadata(field);
    Ok(())
}

/// Fails if SET DEFAULT has a value that is no constant of its column's type.
pub(super) async fn check_defaults(
    session: &ResolverSession,
    table: &TableEntry,
    changes: &[(NameParts, ColumnChange)],
) -> Result<(), SparkError> {
    for (name, change) in changes {
        let Some(Some(text)) = &change.default else { continue };
        let mut schema = columns(session, table).await?;
        let field = column(&mut schema, &name.join("."))?;
        change.set_metadata(field);
        let invalid = |subclass: &str, error: SparkError| {
            let message =
                format!("The DEFAULT value {text} of the column `{}` is invalid: {}", field.name, error.message());
            SparkError::analysis(&format!("INVALID_DEFAULT_VALUE.{subclass}"), "42623", message)
        };

        let input = Box::new(RelationNode::OneRow.into());
        let value =
            session.resolve(&RelationNode::Project { input, expressions: vec![default_value(field)?] }.into()).await;
        let value = value.map_err(|error| match error.class() {
            Some(class) if class.starts_with("UNRESOLVED") => invalid("UNRESOLVED_EXPRESSION", error),
            _ => invalid("DATA_TYPE", error),
        })?;
        text_rows(session, &value).await.map_err(|error| invalid("DATA_TYPE", error))?;
    }
    Ok(())
}
