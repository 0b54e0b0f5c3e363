//! The partitions of a table of files: its directories `k=1/j=2`, and those that its entry places elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use andiron_connector_api::folders::PARTITION_LOCATIONS;
use andiron_connector_api::folders::{Folder, NULL_PARTITION, escaped, with_spark_escapes};
use andiron_plan::spec::DataType;
pub use andiron_plan::spec::PartitionValues;
use andiron_store::{Location, catalog, unaliased};
use andiron_values::SparkError;
use andiron_values::error::quote_name;

use super::entry::{Statistics, TableEntry};
use super::{catalogs, tables};
use crate::session::CatalogSession;

#[derive(Debug, Clone)]
pub struct Partition {
    /// As SHOW PARTITIONS has it: `k=1/j=2`.
    pub name: String,
    pub values: PartitionValues,
    pub location: Location,
    pub statistics: Option<Statistics>,
}

impl Partition {
    /// The partition of this name, whether or not the table has it.
    pub fn named(session: &CatalogSession, table: &TableEntry, name: String) -> Result<Self, SparkError> {
        let entry = table.partitions.get(&name).cloned().unwrap_or_default();
        let location = match entry.location {
            Some(path) if !path.contains(":/") => table.folder(session)?.join(path),
            Some(url) => Location::parse_catalog(&url, session.conf())?,
            None => table.folder(session)?.join(&name),
        };
        let values = Folder::all_of(Path::new(&name)).into_iter().map(|folder| (folder.name, folder.value)).collect();
        Ok(Self { name, values, location, statistics: entry.statistics })
    }

    /// Whether it has these values in some of its columns.
    pub fn matches(&self, values: &[(String, Option<String>)]) -> bool {
        values.iter().all(|(column, value)| {
            let value = value.as_deref().filter(|value| !value.is_empty() && *value != NULL_PARTITION);
            self.values.iter().any(|(own, has)| own.eq_ignore_ascii_case(column) && has.as_deref() == value)
        })
    }
}

/// The name of the partition with these values, which are in the order of the table's partition columns.
pub fn name_of(values: &[(String, Option<String>)]) -> String {
    let folder = |(column, value): &(String, Option<String>)| {
        let value = value.as_deref().filter(|value| !value.is_empty()).unwrap_or(NULL_PARTITION);
        format!("{}={}", escaped(column), escaped(value))
    };
    Vec::from_iter(values.iter().map(folder)).join("/")
}

/// Checks the columns of a PARTITION clause, and returns them in the table's order and spelling, with CHAR padded.
pub fn normalized(
    session: &CatalogSession,
    name: &[String],
    table: &TableEntry,
    values: &[(String, Option<String>)],
) -> Result<PartitionValues, SparkError> {
    let is_column = |given: &str| table.partition_by.iter().any(|column| column.eq_ignore_ascii_case(given));
    if let Some((given, _)) = values.iter().find(|(given, _)| !is_column(given)) {
        let table = quote_name(&catalogs::table_name(session, name)?.parts().join("."));
        return Err(missing(quote_name(given), table));
    }

    let schema = table.as_written(table.columns()?.unwrap_or_default());
    let value_of = |column: &String| {
        let (_, value) = values.iter().find(|(given, _)| given.eq_ignore_ascii_case(column))?;
        let field = schema.fields.iter().find(|field| field.name.eq_ignore_ascii_case(column));
        let width = if let Some(&DataType::Char(width)) = field.map(|it| &it.data_type) { width as usize } else { 0 };
        let padded = |text: &String| text.clone() + &" ".repeat(width.saturating_sub(text.chars().count()));
        Some((field.map_or(column, |field| &field.name).clone(), value.as_ref().map(padded)))
    };
    Ok(table.partition_by.iter().filter_map(value_of).collect())
}

/// Like [`normalized`], for a clause that must have all partition columns.
pub fn complete(
    session: &CatalogSession,
    name: &[String],
    table: &TableEntry,
    values: &[(String, Option<String>)],
) -> Result<PartitionValues, SparkError> {
    let values = normalized(session, name, table, values)?;
    if values.len() == table.partition_by.len() {
        return Ok(values);
    }
    let message = format!(
        "Partition spec is invalid. The spec ({}) must match the partition spec ({}) defined in table '{}'.",
        Vec::from_iter(values.iter().map(|(column, _)| column.as_str())).join(", "),
        table.partition_by.join(", "),
        quote_name(&catalogs::table_name(session, name)?.parts().join("."))
    );
    Err(SparkError::plain(andiron_values::Exception::Analysis, message))
}

/// The partitions that have these values, sorted by name.
pub async fn list(
    session: &CatalogSession,
    table: &TableEntry,
    values: &[(String, Option<String>)],
) -> Result<Vec<Partition>, SparkError> {
    let mut names = directories(session, table).await?;
    names.extend(table.partitions.iter().filter(|(_, entry)| entry.location.is_some()).map(|(name, _)| name.clone()));
    names.retain(|name| table.partitions.get(name).is_none_or(|entry| !entry.is_dropped));

    let mut found =
        names.into_iter().map(|name| Partition::named(session, table, name)).collect::<Result<Vec<_>, _>>()?;
    found.retain(|partition| partition.matches(values));
    Ok(found)
}

/// The partition of a clause with all partition columns; fails with Spark's error if it does not exist.
pub async fn get(
    session: &CatalogSession,
    name: &[String],
    table: &TableEntry,
    values: &[(String, Option<String>)],
) -> Result<Partition, SparkError> {
    let values = complete(session, name, table, values)?;
    list(session, table, &values).await?.pop().ok_or_else(|| not_found(session, name, &values))
}

async fn directories(session: &CatalogSession, table: &TableEntry) -> Result<BTreeSet<String>, SparkError> {
    let (root, mut found) = (table.folder(session)?, BTreeSet::new());
    for (depth, column) in table.partition_by.iter().enumerate() {
        let parents = if depth == 0 { BTreeSet::from([String::new()]) } else { std::mem::take(&mut found) };
        for parent in parents {
            for child in catalog::names(&root.join(&parent)).await? {
                let child = unaliased(&child);
                if Folder::all_of(Path::new(&*child)).iter().any(|folder| folder.name.eq_ignore_ascii_case(column)) {
                    found.insert(Path::new(&parent).join(&*child).display().to_string());
                }
            }
        }
    }
    Ok(found)
}

/// The directories in which other programs, which escape more characters, have put the partitions below `name`.
pub async fn other_spellings(root: &Location, name: &str) -> Result<Vec<Location>, SparkError> {
    if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"=/-_.".contains(&byte)) {
        return Ok(Vec::new());
    }
    let mut found = vec![PathBuf::new()];
    for level in Path::new(name) {
        for parent in std::mem::take(&mut found) {
            let mut children = catalog::names(&root.join(&parent)).await?;
            children.retain(|child| with_spark_escapes(Path::new(child)) == level);
            found.extend(children.iter().map(|child| parent.join(child)));
        }
    }
    // Some file systems ignore the case of names.
    found.retain(|path| !path.as_os_str().eq_ignore_ascii_case(name));
    Ok(found.iter().map(|path| root.join(path)).collect())
}

/// The option by which a read of the table finds the partitions that are not their directories.
pub fn read_option(session: &CatalogSession, table: &TableEntry) -> Result<Option<(String, String)>, SparkError> {
    let mut locations = BTreeMap::new();
    for (name, entry) in table.partitions.iter().filter(|(_, entry)| entry.is_dropped || entry.location.is_some()) {
        let location = Partition::named(session, table, name.clone())?.location.plain();
        locations.insert(name, (!entry.is_dropped).then_some(location));
    }
    Ok((!locations.is_empty()).then(|| (PARTITION_LOCATIONS.to_owned(), serde_json::json!(locations).to_string())))
}

/// Spark's error for a partition that does not exist.
pub fn not_found(session: &CatalogSession, name: &[String], values: &[(String, Option<String>)]) -> SparkError {
    let (table, partition) = shown(session, name, values);
    missing(partition, table)
}

fn missing(partition: String, table: String) -> SparkError {
    let message = format!(
        "The partition(s) {partition} cannot be found in table {table}.\nVerify the partition specification and table \
         name.\nTo tolerate the error on drop use ALTER TABLE … DROP IF EXISTS PARTITION."
    );
    let error = SparkError::analysis("PARTITIONS_NOT_FOUND", "428FT", message);
    error.with("partitionList", partition).with("tableName", table)
}

/// Spark's error for a new partition that exists.
pub fn exists(session: &CatalogSession, name: &[String], values: &[(String, Option<String>)]) -> SparkError {
    let (table, partition) = shown(session, name, values);
    let message = format!(
        "Cannot ADD or RENAME TO partition(s) {partition} in table {table} because they already exist.\nChoose a \
         different name, drop the existing partition, or add the IF NOT EXISTS clause to tolerate a pre-existing partition."
    );
    let error = SparkError::analysis("PARTITIONS_ALREADY_EXIST", "428FT", message);
    error.with("partitionList", partition).with("tableName", table)
}

/// A table and a partition in messages.
fn shown(session: &CatalogSession, name: &[String], values: &[(String, Option<String>)]) -> (String, String) {
    let table =
        tables::parts(session, name).map_or_else(|_| name.join("."), |(database, table)| database + "." + &table);
    let pairs = values.iter().map(|(column, value)| format!("`{column}` = {}", value.as_deref().unwrap_or("null")));
    (quote_name(&table), format!("PARTITION ({})", Vec::from_iter(pairs).join(", ")))
}
