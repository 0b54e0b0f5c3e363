//! Databases. Each is a directory `NAME.db` in the warehouse, and has an entry file if it has a location, a
//! comment or properties. A session that names Glue has its databases there.

use andiron_connector_api::folders::escaped;
use andiron_store::{Location, catalog};
use andiron_values::{Exception, SparkError};
use serde::{Deserialize, Serialize};

use super::plugins::{self, Plugged};
use super::tables::{self, CATALOG};
use super::{catalogs, external, functions, glue, namespaces, views};
use crate::session::CatalogSession;
use crate::temporary::DEFAULT_DATABASE;

/// What CREATE DATABASE and ALTER DATABASE have set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DatabaseEntry {
    pub comment: Option<String>,
    /// The directory of new managed tables, if it is not in the warehouse.
    pub location: Option<String>,
    pub properties: Vec<(String, String)>,
}

impl DatabaseEntry {
    /// The directory of new managed tables. `name` is normalized.
    pub fn folder(&self, session: &CatalogSession, name: &str) -> Result<Location, SparkError> {
        match &self.location {
            Some(path) => Location::parse_catalog(path, session.conf()),
            None => Ok(folder(&session.warehouse()?, name)),
        }
    }
}

async fn entry_file(session: &CatalogSession, name: &str) -> Result<Location, SparkError> {
    let file_name = format!("{}.database", escaped(name));
    Ok(tables::entries_with(session, &file_name).await?.join(file_name))
}

/// The entry of a database, which need not exist. `name` is normalized.
pub async fn entry(session: &CatalogSession, name: &str) -> Result<DatabaseEntry, SparkError> {
    if let Some(metastore) = external::metastore(session)? {
        return Ok(glue::database_entry(metastore.database(session.conf(), name).await?.unwrap_or_default()));
    }
    let stored = tables::load(&entry_file(session, name).await?, &format!("the database {name}")).await?;
    let comment = (name == DEFAULT_DATABASE).then(|| "default database".to_owned());
    Ok(stored.unwrap_or(DatabaseEntry { comment, ..DatabaseEntry::default() }))
}

/// Replaces the entry of a database. `name` is normalized.
pub async fn set_entry(session: &CatalogSession, name: &str, mut entry: DatabaseEntry) -> Result<(), SparkError> {
    if let Some(metastore) = external::metastore(session)? {
        return metastore.update_database(session.conf(), name, glue::database_properties(session, entry)).await;
    }
    entry.properties.retain(|(key, _)| !tables::is_store_setting(key));
    let file = entry_file(session, name).await?;
    if entry == DatabaseEntry::default() {
        catalog::remove_file(&file).await
    } else {
        tables::store(&file, &entry).await
    }
}

/// The name of a database without its catalog, in lower case.
pub fn normalized_name(session: &CatalogSession, name: &[String]) -> String {
    match name {
        [catalog, database] if catalogs::is_of_session(session, catalog) => database.to_lowercase(),
        other => other.join(".").to_lowercase(),
    }
}

/// The directory of a database in a warehouse.
pub(super) fn folder(warehouse: &Location, name: &str) -> Location {
    if name == DEFAULT_DATABASE { warehouse.clone() } else { warehouse.join(format!("{name}.db")) }
}

pub async fn names(session: &CatalogSession) -> Result<Vec<String>, SparkError> {
    catalogs::of_session(session).databases(session).await
}

/// Whether a database has a directory or a table.
pub async fn exists(session: &CatalogSession, name: &[String]) -> Result<bool, SparkError> {
    let name = normalized_name(session, name);
    if let Ok(Some(metastore)) = external::metastore(session) {
        return Ok(metastore.database(session.conf(), &name).await?.is_some());
    }
    Ok(name == DEFAULT_DATABASE
        || names(session).await?.contains(&name)
        || is_valid(&name) && !tables::names(session, &name).await?.is_empty())
}

/// Returns the normalized name of a database, or an error if it does not exist.
pub async fn get(session: &CatalogSession, name: &[String]) -> Result<String, SparkError> {
    let database = normalized_name(session, name);
    if exists(session, name).await? { Ok(database) } else { Err(not_found(&database)) }
}

pub fn not_found(name: &str) -> SparkError {
    let message = format!(
        "The schema `{CATALOG}`.`{name}` cannot be found. Verify the spelling and correctness of the schema and catalog."
    );
    SparkError::analysis("SCHEMA_NOT_FOUND", "42704", message)
}

fn already_exists(name: &str) -> SparkError {
    let message = format!("Cannot create schema `{name}` because it already exists.");
    SparkError::analysis("SCHEMA_ALREADY_EXISTS", "42P06", message)
}

fn not_empty(name: &str) -> SparkError {
    let message = format!(
        "Cannot drop a schema `{name}` because it contains objects.\nUse DROP SCHEMA ... CASCADE to drop the schema and all its objects."
    );
    SparkError::analysis("SCHEMA_NOT_EMPTY", "2BP01", message)
}

fn is_valid(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// USE and `setCurrentDatabase`. The name of a catalog alone selects that.
pub async fn set_current(session: &CatalogSession, name: &[String]) -> Result<(), SparkError> {
    if let [catalog] = name
        && (catalogs::is_of_session(session, catalog) || as_catalog(session, name).await?.is_some())
    {
        return plugins::set_catalog(session, catalog);
    }
    if let Some(namespace) = plugins::namespace(session, Some(name))?.filter(|it| it.catalog() != CATALOG) {
        namespace.properties(session).await?;
        plugins::set_namespace(session, &namespace.name);
        return Ok(());
    }
    if namespaces::find(session, name).await?.is_none() && !exists(session, name).await? {
        // The plug-in of the session's catalog has namespaces of its own.
        let database = normalized_name(session, name);
        match plugins::catalog(session, CATALOG) {
            Some(root) if root.child(database.clone()).is_namespace(session).await? => {}
            _ => return Err(not_found(&database)),
        }
    }
    plugins::set_catalog(session, CATALOG)?;
    session.catalog().set_database(normalized_name(session, name));
    Ok(())
}

/// The catalog of a plug-in that a name of one part stands for. A database hides one that no setting defines.
pub async fn as_catalog(session: &CatalogSession, name: &[String]) -> Result<Option<Plugged>, SparkError> {
    let [first] = name else { return Ok(None) };
    match plugins::catalog(session, first).filter(|_| first != CATALOG) {
        Some(catalog) if plugins::is_defined(session, first) || !exists(session, name).await? => Ok(Some(catalog)),
        _ => Ok(None),
    }
}

pub async fn create(
    session: &CatalogSession,
    name: &[String],
    mut entry: DatabaseEntry,
    if_not_exists: bool,
) -> Result<(), SparkError> {
    let database = normalized_name(session, name);
    if !is_valid(&database) {
        let message = format!(
            "`{database}` is not a valid name for tables/schemas. Valid names only contain alphabet characters, numbers and _."
        );
        return Err(SparkError::analysis("INVALID_SCHEMA_OR_RELATION_NAME", "42602", message));
    }
    if database == crate::temporary::GLOBAL_DATABASE {
        let message =
            format!("{database} is a system preserved database, you cannot create a database with this name.");
        return Err(SparkError::plain(Exception::Analysis, message));
    }

    if let Some(metastore) = external::metastore(session)? {
        entry.location = entry.location.or_else(|| glue::default_location(session, &database));
        let is_new =
            metastore.create_database(session.conf(), &database, glue::database_properties(session, entry)).await?;
        return if is_new || if_not_exists { Ok(()) } else { Err(already_exists(&database)) };
    }
    if !exists(session, name).await? {
        if entry.location.is_some() {
            catalog::create_directory(&entry.folder(session, &database)?).await?;
        }
        set_entry(session, &database, entry).await?;
    } else if !if_not_exists {
        return Err(already_exists(&database));
    }

    catalog::create_directory(&folder(&session.warehouse()?, &database)).await?;
    Ok(())
}

pub async fn remove(
    session: &CatalogSession,
    name: &[String],
    if_exists: bool,
    cascade: bool,
) -> Result<(), SparkError> {
    if if_exists && !exists(session, name).await? {
        return Ok(());
    }
    let name = get(session, name).await?;
    if name == DEFAULT_DATABASE {
        let message = "The feature is not supported: Drop the default database `default`.";
        return Err(SparkError::new(Exception::Analysis, "UNSUPPORTED_FEATURE.DROP_DATABASE", "0A000", message));
    }

    if let Some(metastore) = external::metastore(session)? {
        if tables::names(session, &name).await?.is_empty() {
            return metastore.drop_database(session.conf(), &name).await;
        }
        return Err(if cascade {
            external::not_in_glue("DROP DATABASE CASCADE with tables")
        } else {
            not_empty(&name)
        });
    }

    let folders = Vec::from_iter(external::warehouses(session)?.iter().map(|warehouse| folder(warehouse, &name)));
    if !cascade && !is_empty(session, &name, &folders).await? {
        return Err(not_empty(&name));
    }

    // Each warehouse may have an object of the same name, which is found once the one before it is gone.
    for folder in folders {
        remove_contents(session, &name).await?;
        // Other files at a location of the user's stay.
        let location = entry(session, &name).await?.folder(session, &name)?;
        if location != folder && catalog::is_directory(&location).await? && catalog::is_empty(&location).await? {
            catalog::remove_directory(&location).await?;
        }
        set_entry(session, &name, DatabaseEntry::default()).await?;
        if catalog::is_directory(&folder).await? {
            catalog::remove_directory(&folder).await?;
        }
    }
    // As in Spark, it stays the current database, so that unqualified names do not resolve in another one.
    Ok(())
}

async fn tables_and_views(session: &CatalogSession, name: &str) -> Result<Vec<String>, SparkError> {
    Ok([tables::names(session, name).await?, views::stored_names(session, name).await?].concat())
}

/// Files that the catalog does not know count as contents too.
async fn is_empty(session: &CatalogSession, name: &str, folders: &[Location]) -> Result<bool, SparkError> {
    for folder in folders {
        if catalog::is_directory(folder).await? && !catalog::is_empty(folder).await? {
            return Ok(false);
        }
    }
    Ok(tables_and_views(session, name).await?.is_empty() && functions::stored_names(session, name).await?.is_empty())
}

async fn remove_contents(session: &CatalogSession, name: &str) -> Result<(), SparkError> {
    for function in functions::stored_names(session, name).await? {
        functions::drop_stored(session, &[name.to_owned(), function]).await?;
    }
    for object in tables_and_views(session, name).await? {
        let object = [CATALOG.to_owned(), name.to_owned(), object];
        views::drop_stored(session, &object).await?;
        // An entry that cannot be read must not keep the database.
        match tables::stored(session, &object).await {
            Ok(Some(table)) => tables::remove(session, &object, &table).await?,
            _ => tables::forget(session, &object).await?,
        }
    }
    Ok(())
}
