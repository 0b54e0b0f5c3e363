//! Tables by name, in whichever catalog, and the entry files of the warehouse.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use andiron_connector_api::connector::{Capability, catalog_plugin};
use andiron_connector_api::folders::{escaped, unescaped};
use andiron_store::{Location, catalog, durable};
use andiron_values::{Exception, SparkError};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::catalogs::{self, TableName};
pub use super::entry::{Buckets, ColumnStatistics, PartitionEntry, Statistics, TableEntry};
use super::{databases, external, folders, glue, namespaces, plugins, renames, views, warehouse};
use crate::session::CatalogSession;
use crate::temporary::DEFAULT_DATABASE;

/// The warehouse directory of entry files. Table listings skip names with its leading underscore.
const ENTRIES_DIRECTORY: &str = "_andiron_tables";
/// The prefixes of Hadoop's settings for object stores, which include credentials.
const STORE_SETTINGS: [&str; 4] = ["fs.s3", "fs.azure.", "fs.gs.", "google.cloud.auth."];
const READ_ONLY: &str = "The tables of topics can only be read. Write to a topic with format(\"kafka\").";

/// Held while an entry that exists is changed, renamed or removed, so that no change brings back an older state.
static CHANGES: futures::lock::Mutex<()> = futures::lock::Mutex::new(());

/// The name of the warehouse's catalog.
pub const CATALOG: &str = catalog_plugin::SESSION_CATALOG;

/// Splits a name into database and table, both in lower case.
pub fn parts(session: &CatalogSession, name: &[String]) -> Result<(String, String), SparkError> {
    catalogs::table_name(session, name).map(|name| (name.database, name.table))
}

/// By this the cache knows a table or permanent view of any catalog.
pub fn cache_key(session: &CatalogSession, name: &[String]) -> Result<(String, String), SparkError> {
    match plugins::table(session, name)? {
        Some(table) => Ok((table.catalog().to_owned(), table.entry().location)),
        None => parts(session, name),
    }
}

/// The directory that a table has in a warehouse. As in Spark, it is `table` or `database.db/table`.
pub(super) fn directory(
    session: &CatalogSession,
    warehouse: &Location,
    name: &[String],
) -> Result<Location, SparkError> {
    let (database, table) = checked_parts(session, name)?;
    Ok(databases::folder(warehouse, &database).join(&table))
}

/// [`parts`] that can be the names of directories.
pub(super) fn checked_parts(session: &CatalogSession, name: &[String]) -> Result<(String, String), SparkError> {
    let (database, table) = parts(session, name)?;
    // Names come from users and must not escape the warehouse.
    if table.is_empty() || [&database, &table].iter().any(|part| part.contains('/') || part.starts_with('.')) {
        return Err(SparkError::analysis(
            "INVALID_SCHEMA_OR_RELATION_NAME",
            "42602",
            format!("`{}` is not a valid name for tables/schemas.", name.join(".")),
        ));
    }
    Ok((database, table))
}

/// The location of a new managed table, which is below that of its database.
pub async fn managed_location(session: &CatalogSession, name: &[String]) -> Result<Location, SparkError> {
    if external::metastore(session)?.is_some() {
        let (_, table) = parts(session, name)?;
        return Ok(glue::database_folder(session, name).await?.join(table));
    }
    managed_location_in(session, &session.warehouse()?, name).await
}

pub(super) async fn managed_location_in(
    session: &CatalogSession,
    warehouse: &Location,
    name: &[String],
) -> Result<Location, SparkError> {
    let (in_warehouse, (database, table)) = (directory(session, warehouse, name)?, parts(session, name)?);
    match databases::entry(session, &database).await?.location {
        Some(location) => Ok(Location::parse_catalog(&location, session.conf())?.join(table)),
        None => Ok(in_warehouse),
    }
}

/// Makes the entries private that an earlier version stored in a local warehouse. It looks at each warehouse once. Blocks.
pub fn make_entries_private(warehouse: &Path) {
    static DONE: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let mut done = DONE.lock();
    if !done.contains(warehouse) {
        durable::make_files_private(&warehouse.join(ENTRIES_DIRECTORY));
        done.insert(warehouse.to_owned());
    }
}

pub(super) fn entries_directory(warehouse: &Location) -> Result<Location, SparkError> {
    if let Some(path) = warehouse.local() {
        make_entries_private(path);
        renames::recover(&path.join(ENTRIES_DIRECTORY))?;
    }
    Ok(warehouse.join(ENTRIES_DIRECTORY))
}

/// The directory of entries that has a file of this name, or else the one for new entries.
pub(super) async fn entries_with(session: &CatalogSession, file_name: &str) -> Result<Location, SparkError> {
    let warehouses = external::warehouses(session)?;
    for warehouse in warehouses.iter().filter(|_| warehouses.len() > 1) {
        let entries = entries_directory(warehouse)?;
        if catalog::is_file(&entries.join(file_name)).await? {
            return Ok(entries);
        }
    }
    entries_directory(&session.warehouse()?)
}

/// The name of the entry file of a table, view or function; `suffix` selects which.
pub(super) fn entry_name(session: &CatalogSession, name: &[String], suffix: &str) -> Result<String, SparkError> {
    let (database, table) = parts(session, name)?;
    Ok(format!("{}.{}{suffix}", escaped(&database), escaped(&table)))
}

/// The entry file of a view or function, which need not exist.
pub(super) async fn entry_file(
    session: &CatalogSession,
    name: &[String],
    suffix: &str,
) -> Result<Location, SparkError> {
    let file_name = entry_name(session, name, suffix)?;
    Ok(entries_with(session, &file_name).await?.join(file_name))
}

/// The provider of the table with a transaction log in a directory, if there is one.
pub async fn provider_at(session: &CatalogSession, directory: &Location) -> Result<Option<&'static str>, SparkError> {
    for connector in session.connectors().iter() {
        if let Some(format) = connector.table_format()
            && format.is_table(directory).await?
        {
            return Ok(Some(connector.name()));
        }
    }
    Ok(None)
}

/// Looks up a table in the catalog of its name.
pub async fn find(session: &CatalogSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    match plugins::existing(session, name).await? {
        Some(table) => Ok(Some(table.entry())),
        None if plugins::table(session, name)?.is_some() => Ok(None),
        None => stored(session, name).await,
    }
}

/// Looks up a table in the warehouse.
pub(super) async fn stored(session: &CatalogSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    let name = catalogs::table_name(session, name)?;
    name.catalog.table(session, &name).await
}

/// Looks up a table; fails with Spark's error if it does not exist.
pub async fn get(session: &CatalogSession, name: &[String]) -> Result<TableEntry, SparkError> {
    match find(session, name).await? {
        Some(table) => Ok(table),
        None => Err(not_found(session, name).await),
    }
}

/// Spark's error for a table that does not exist.
pub async fn not_found(session: &CatalogSession, name: &[String]) -> SparkError {
    let error = SparkError::table_not_found(&name.join("."));
    if plugins::table(session, name).is_ok_and(|table| table.is_some()) {
        return error;
    }
    match bare_name_note(session, name).await {
        Some(note) => error.with_note(&note),
        None if matches!(namespaces::of_table(session, name).await, Ok(Some(_))) => error.with_note(READ_ONLY),
        None if let Some(note) = namespaces::hidden_note(session, name).await => error.with_note(&note),
        None if name.len() == 1 => {
            error.with_note("The table of a topic is kafka.TOPIC; SHOW TABLES IN kafka lists them.")
        }
        None => error,
    }
}

/// Versions without databases stored a Delta table under the last part of its name. Returns a note for the error if
/// `name` may refer to such a table.
async fn bare_name_note(session: &CatalogSession, name: &[String]) -> Option<String> {
    let (table, database) = name.split_last()?;
    let bare =
        directory(session, &external::warehouses(session).ok()?.pop()?, &[DEFAULT_DATABASE.to_owned(), table.clone()])
            .ok()?;
    let may_be_meant = !database.is_empty()
        && provider_at(session, &bare).await.ok()?.is_some()
        && !databases::exists(session, database).await.ok()?;
    may_be_meant.then(|| {
        format!(
            "There is no database `{}`, but the database `default` has a table `{table}`. If a version of Andiron without \
             databases stored it as `{}`, use its bare name `{table}`.",
            database.join("."),
            name.join(".")
        )
    })
}

/// Fails unless the database of a new table exists.
pub async fn check_database(session: &CatalogSession, name: &[String]) -> Result<(), SparkError> {
    if !external::is_named(session) {
        check_database_can_exist(session, name).await?;
    }
    // A local catalog stands in for a metastore whose databases are unknown, so it has every database.
    if catalog_plugin::is_replaced(session.conf(), CATALOG) {
        return Ok(());
    }
    let (database, _) = parts(session, name)?;
    databases::get(session, &[database]).await.map(drop)
}

/// Fails if the database of a new table is missing and must not be created for it.
pub async fn check_database_can_exist(session: &CatalogSession, name: &[String]) -> Result<(), SparkError> {
    let (database, _) = parts(session, name)?;
    if let Some(catalog) = plugins::in_place_of_warehouse(session) {
        let (table, format) = (name.join("."), catalog.provider);
        let what =
            format!("the table {table} in another format than {format} while {CATALOG} is a catalog of {format}");
        return Err(SparkError::unsupported(what).with_note("Give that catalog another name."));
    }
    // Such a database would hide all topics.
    if namespaces::of_table(session, name).await?.is_some() {
        return Err(databases::not_found(&database).with_note(READ_ONLY));
    }
    match bare_name_note(session, name).await {
        Some(note) => Err(databases::not_found(&database).with_note(&note)),
        None if database == crate::temporary::GLOBAL_DATABASE => Err(databases::not_found(&database)),
        None => Ok(()),
    }
}

/// Registers a table under its name, or replaces its entry.
pub async fn remember(session: &CatalogSession, name: &[String], entry: TableEntry) -> Result<(), SparkError> {
    let name = catalogs::table_name(session, name)?;
    name.catalog.set_table(session, &name, Some(&as_stored(session, entry))).await
}

/// Registers a new table. Fails with [`exists`] if another session has taken the name since it was looked up.
pub async fn add(session: &CatalogSession, name: &[String], entry: TableEntry) -> Result<(), SparkError> {
    let name = catalogs::table_name(session, name)?;
    name.catalog.add_table(session, &name, &as_stored(session, entry)).await
}

fn as_stored(session: &CatalogSession, mut entry: TableEntry) -> TableEntry {
    if session.connectors().get(&entry.provider, Capability::Database).is_ok() {
        (entry.external, entry.schema) = (true, None);
    } else if entry.external {
        entry = entry.with_absolute_location(session.conf());
    }

    // Credentials come from the session, so a table has no use for them.
    entry.options.retain(|(key, _)| !is_store_setting(key));
    entry.properties.retain(|(key, _)| !is_store_setting(key));
    entry
}

pub(super) fn is_store_setting(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    STORE_SETTINGS.iter().any(|prefix| key.trim_start_matches("spark.hadoop.").starts_with(prefix))
}

/// Writes a JSON file atomically and durably. It is private, because options, URLs and queries can hold passwords.
pub(crate) async fn store(file: &Location, entry: &(impl Serialize + Sync)) -> Result<(), SparkError> {
    let text = serialized(entry)?;
    match file.local() {
        Some(path) => durable::replace_private(path, &text),
        None => catalog::replace(file, text).await,
    }
}

pub(super) fn serialized(entry: &impl Serialize) -> Result<Vec<u8>, SparkError> {
    serde_json::to_vec_pretty(entry).map_err(|e| SparkError::internal(format!("cannot serialize a catalog entry: {e}")))
}

/// Reads a file that [`store`] wrote; none if it does not exist. `what` names the object in the error.
pub(super) async fn load<T: DeserializeOwned>(file: &Location, what: &str) -> Result<Option<T>, SparkError> {
    let entry = catalog::read(file).await?.map(|text| serde_json::from_slice(&text)).transpose();
    entry.map_err(|error| SparkError::internal(format!("the catalog entry of {what} is damaged: {error}")))
}

/// Removes the entry of a table, but not its directory.
pub async fn forget(session: &CatalogSession, name: &[String]) -> Result<(), SparkError> {
    let name = catalogs::table_name(session, name)?;
    name.catalog.set_table(session, &name, None).await
}

/// Changes the present entry of a table, which may be newer than the one that a statement has read at its start.
pub async fn update(
    session: &CatalogSession,
    name: &[String],
    change: impl FnOnce(&mut TableEntry) -> Result<(), SparkError>,
) -> Result<(), SparkError> {
    let _changing = CHANGES.lock().await;
    let mut entry = get(session, name).await?;
    change(&mut entry)?;
    // All else about a table of a metastore is in its log.
    if let Some(metastore) = external::metastore(session)? {
        let (database, table) = parts(session, name)?;
        return metastore.move_delta_table(session.conf(), &database, &table, &entry.location, entry.external).await;
    }
    remember(session, name, entry).await
}

/// DROP TABLE, which also removes the directory of a managed table.
pub async fn remove(session: &CatalogSession, name: &[String], entry: &TableEntry) -> Result<(), SparkError> {
    if !entry.external {
        folders::check_deletable(&entry.folder(session)?).await?;
    }
    // A metastore may refuse, and the files must then be whole.
    let is_in_metastore = external::is_named(session);
    if is_in_metastore {
        forget(session, name).await?;
    }
    if !entry.external && catalog::is_directory(&entry.folder(session)?).await? {
        catalog::remove_directory(&entry.folder(session)?).await?;
    }
    if is_in_metastore {
        return Ok(());
    }
    let _changing = CHANGES.lock().await;
    // Without its directory, the name may already stand for a table of the next warehouse.
    match stored(session, name).await? {
        Some(found) if found.location == entry.location => {
            warehouse::disown_directory(session, &catalogs::table_name(session, name)?).await?;
            forget(session, name).await
        }
        _ => Ok(()),
    }
}

/// ALTER TABLE .. RENAME TO. Returns the full new name.
pub async fn rename(session: &CatalogSession, from: &[String], to: &[String]) -> Result<Vec<String>, SparkError> {
    let _changing = CHANGES.lock().await;
    let (entry, to) = (get(session, from).await?, new_name(session, from, to).await?);
    let from = catalogs::table_name(session, from)?;
    from.catalog.rename_table(session, &from, &to, entry).await?;
    Ok(to.parts())
}

/// Renames the entry file of a table or view atomically; `suffix` selects which.
pub async fn rename_entry(
    session: &CatalogSession,
    from: &[String],
    to: &[String],
    suffix: &str,
) -> Result<(), SparkError> {
    let to = new_name(session, from, to).await?.parts();
    let (old, new) = (entry_name(session, from, suffix)?, entry_name(session, &to, suffix)?);
    let entries = entries_with(session, &old).await?;
    let renamed = renames::rename_file(&entries.join(old), &entries.join(new))?;
    if renamed { Ok(()) } else { Err(exists(&to[1..])) }
}

/// The name after RENAME TO, which must be free. As in Spark, an object stays in its database.
async fn new_name(session: &CatalogSession, from: &[String], to: &[String]) -> Result<TableName, SparkError> {
    let old = catalogs::table_name(session, from)?;
    let new = match to {
        [table] => TableName { table: table.to_lowercase(), ..old.clone() },
        _ => catalogs::table_name(session, to)?,
    };
    if (old.catalog.name(), &old.database) != (new.catalog.name(), &new.database) {
        let message = format!(
            "RENAME TABLE source and destination databases do not match: `{}` != `{}`.",
            old.database, new.database
        );
        return Err(SparkError::analysis("RENAME_TABLE_SOURCE_DESTINATION_DATABASE_MISMATCH", "3F000", message));
    }

    let parts = new.parts();
    if find(session, &parts).await?.is_some() || views::is_stored(session, &parts).await? {
        return Err(exists(&parts[1..]));
    }
    Ok(new)
}

/// The sorted names of the tables in a database.
pub async fn names(session: &CatalogSession, database: &str) -> Result<Vec<String>, SparkError> {
    catalogs::of_session(session).tables(session, &database.to_lowercase()).await
}

/// The names in a database that have an entry file with this suffix.
pub(crate) async fn entry_names(
    session: &CatalogSession,
    database: &str,
    suffix: &str,
) -> Result<Vec<String>, SparkError> {
    let prefix = format!("{}.", escaped(database));
    let mut files = BTreeSet::new();
    for warehouse in external::warehouses(session)? {
        files.extend(catalog::names(&entries_directory(&warehouse)?).await?);
    }
    Ok(files.iter().filter_map(|file| file.strip_prefix(&prefix)?.strip_suffix(suffix).map(unescaped)).collect())
}

/// Spark's error for a name that is already in use.
pub fn exists(name: &[String]) -> SparkError {
    let quoted = andiron_values::error::quote_name(&name.join("."));
    SparkError::new(
        Exception::Analysis,
        "TABLE_OR_VIEW_ALREADY_EXISTS",
        "42P07",
        format!(
            "Cannot create table or view {quoted} because it already exists.\n\
             Choose a different name, drop or replace the existing object, or add the IF NOT EXISTS clause to tolerate \
             pre-existing objects."
        ),
    )
    .with("relationName", quoted)
}
