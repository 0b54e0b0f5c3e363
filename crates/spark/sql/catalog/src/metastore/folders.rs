//! Which folder a table of `spark_catalog` gets, in the warehouse and in Glue alike.
//!
//! DROP TABLE deletes the folder of a managed table, so a table becomes managed only by a [`claim`] of a folder without other
//! data. Any other folder makes it external.

use std::path::Path;

use andiron_connector_api::connector::{Capability, catalog_plugin};
use andiron_store::replacement::STAGING_PREFIX;
use andiron_store::{Listing, Location, Store, catalog, local};
use andiron_values::error::quote_name;
use andiron_values::{Exception, SparkError};

use super::entry::TableEntry;
use super::plugins::Plugged;
use super::{databases, external, glue, tables};
use crate::session::CatalogSession;
use crate::temporary::DEFAULT_DATABASE;

/// The file in a managed table's folder while the table is created. It has the table's format.
const CLAIM_MARKER: &str = "_andiron_claim";
/// The empty file in a folder of the warehouse whose transaction log does not make it a managed table.
const EXTERNAL_MARKER: &str = "_andiron_external";

/// Whether the rows of a format are in a folder. The option `path` of a database or a Python source means something else.
fn has_folder(session: &CatalogSession, provider: &str) -> bool {
    let connectors = session.connectors();
    connectors.table_format(provider).is_some() || connectors.get(provider, Capability::ListsFiles).is_ok()
}

/// Resolves a table's LOCATION or `path`, if that is a folder for the format `provider`.
pub async fn resolve(
    session: &CatalogSession,
    name: &[String],
    provider: &str,
    path: &str,
    existing: Option<&TableEntry>,
) -> Result<String, SparkError> {
    if !has_folder(session, provider) {
        return Ok(path.to_owned());
    }
    resolve_folder(session, name, path, existing).await
}

/// Resolves the path of a table's folder. As in Spark, a relative one is below the folder of the table's database.
pub async fn resolve_folder(
    session: &CatalogSession,
    name: &[String],
    path: &str,
    existing: Option<&TableEntry>,
) -> Result<String, SparkError> {
    let has_scheme = !Location::is_local(path) || path.starts_with("file:");
    if has_scheme || path.is_empty() || Path::new(path).is_absolute() {
        return Ok(path.to_owned());
    }
    // Earlier releases resolved a relative path in the working directory, and their tables stay there.
    if let Some(table) = existing.filter(|table| table.is_at(session, path)) {
        return Ok(table.location.clone());
    }

    let database_folder = if external::metastore(session)?.is_some() {
        glue::database_folder(session, name).await?
    } else {
        let (database, _) = tables::checked_parts(session, name)?;
        databases::entry(session, &database).await?.folder(session, &database)?
    };
    let base = database_folder.absolute().plain();
    let mut parts = Vec::from_iter(base.trim_end_matches('/').split('/'));
    // An object store has no `.` and `..`. The root is the empty name before the first slash, or `s3a://bucket`.
    let root_parts = if database_folder.local().is_some() { 1 } else { 3 };
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => parts.truncate((parts.len() - 1).max(root_parts)),
            name => parts.push(name),
        }
    }
    Ok(parts.join("/"))
}

/// Whether a statement that names another location than that of an existing table moves the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OtherLocation {
    Moves,
    Fails,
}

/// The location at which a statement makes an external table of `provider`. None if it names none, or that of a table which stays.
pub async fn given_location(
    session: &CatalogSession,
    name: &[String],
    provider: &str,
    given: Option<&str>,
    existing: Option<(&TableEntry, OtherLocation)>,
) -> Result<Option<String>, SparkError> {
    let Some(given) = given else { return Ok(None) };
    let path = resolve(session, name, provider, given, existing.map(|(table, _)| table)).await?;
    let Some((table, other_location)) = existing.filter(|_| has_folder(session, provider)) else {
        return Ok(Some(path));
    };

    // A table of Glue stays where its other users expect it.
    if other_location == OtherLocation::Moves && !external::is_named(session) {
        return Ok(Some(path));
    }
    if table.folder(session)?.is_same_folder(&Location::parse_catalog(&path, session.conf())?) {
        return Ok(None);
    }
    let message = format!(
        "The location of the existing table {} is `{}`. It doesn't match the specified location `{path}`.",
        name.join("."),
        table.location
    );
    Err(match table.format(session) {
        Some(_) => SparkError::analysis("DELTA_TABLE_LOCATION_MISMATCH", "42613", message),
        None => SparkError::plain(Exception::Analysis, message),
    })
}

/// The keys of the files in a folder that may hold data. A stream may keep its checkpoint in the folder of its table, and
/// `toTable` writes the checkpoint's `metadata` before it creates the table.
async fn data_files(folder: &Location) -> Result<Vec<String>, SparkError> {
    let is_checkpoint = |name: &str| name.trim_start_matches('_').starts_with("checkpoint") && !name.contains('=');
    let is_data = |key: &str| {
        let (directories, file_name) = key.rsplit_once('/').unwrap_or(("", key));
        // A marker has a longer, hidden name until it is complete.
        let is_marker = file_name.trim_start_matches('.').starts_with(CLAIM_MARKER);
        !is_marker && file_name != "metadata" && !directories.split('/').any(is_checkpoint)
    };
    let files = Store::new(folder.clone()).files(Listing::ALL).await?;
    Ok(files.into_iter().filter(|file| file.size > 0 && is_data(&file.key)).map(|file| file.key).collect())
}

/// Whether a folder has more than empty files and a checkpoint.
pub async fn has_data(folder: &Location) -> Result<bool, SparkError> {
    Ok(!data_files(folder).await?.is_empty())
}

/// The error of Delta or Spark for a new table whose folder has other data.
pub fn not_empty(session: &CatalogSession, name: &[String], table: &TableEntry) -> SparkError {
    let identifier = quote_name(&name.join("."));
    let location = format!("'{}'", table.location);
    let remedy = "Move or delete its files, or make them an external table with LOCATION and their format after USING.";
    let message =
        format!("Cannot create the table {identifier}, because its location {location} is not empty. {remedy}");
    match table.format(session) {
        Some(_) => SparkError::analysis("DELTA_CREATE_TABLE_WITH_NON_EMPTY_LOCATION", "42601", message),
        None => SparkError::new(Exception::Runtime, "LOCATION_ALREADY_EXISTS", "42710", message)
            .with("identifier", identifier)
            .with("location", location),
    }
}

/// A folder in which a table is being created. A claim that is dropped stays in the folder, like that of a killed process.
#[must_use]
pub struct Claim {
    folder: Location,
    /// The file that the claim has put into the folder.
    marker: &'static str,
    /// Whether the claim has created the local directory.
    is_new_directory: bool,
}

/// Claims the folder of a table before its first file is written.
///
/// A managed table's folder must have no data but what another attempt to create this table has written. An external table
/// takes any folder.
pub async fn claim(session: &CatalogSession, name: &[String], table: &TableEntry) -> Result<Option<Claim>, SparkError> {
    let has_log = table.format(session).is_some();
    if table.external && !has_log || session.connectors().get(&table.provider, Capability::Database).is_ok() {
        return Ok(None);
    }
    let folder = table.folder(session)?;
    let is_new_directory = folder.local().is_some_and(|path| !local::exists(path));
    if table.external {
        // A log that is there already belongs to the managed table of the folder's name, or has been marked.
        if !is_in_database_folder(session, &folder) || tables::provider_at(session, &folder).await?.is_some() {
            return Ok(None);
        }
        disown(session, &folder).await?;
        return Ok(Some(Claim { folder, marker: EXTERNAL_MARKER, is_new_directory }));
    }

    // The files are listed first, because another attempt writes its marker before its files, and removes it after its entry.
    let files = data_files(&folder).await?;
    let marker = folder.join(CLAIM_MARKER);
    let format = table.provider.as_bytes();
    if files.is_empty() {
        catalog::remove_file(&folder.join(EXTERNAL_MARKER)).await?;
        if catalog::create_private(&marker, format.to_vec()).await? {
            return Ok(Some(Claim { folder, marker: CLAIM_MARKER, is_new_directory }));
        }
    }

    // A log names the files of its table, whereas a table of plain files would read all that are not staged.
    let are_unread = has_log || files.iter().all(|key| key.starts_with(STAGING_PREFIX));
    if are_unread && catalog::read(&marker).await?.as_deref() == Some(format) && !is_disowned(&folder).await? {
        return Ok(Some(Claim { folder, marker: CLAIM_MARKER, is_new_directory }));
    }

    // Another session may have created the table meanwhile. The commit then decides, as the mode of the write says.
    let is_same =
        |other: &TableEntry| !other.external && other.provider == table.provider && other.location == table.location;
    match tables::find(session, name).await? {
        Some(other) if is_same(&other) => Ok(None),
        _ => Err(not_empty(session, name, table)),
    }
}

impl Claim {
    /// Ends the claim once the table has its entry.
    pub async fn complete(self) -> Result<(), SparkError> {
        if self.marker == CLAIM_MARKER {
            catalog::remove_file(&self.folder.join(CLAIM_MARKER)).await?;
            // On an object store, the marker may have been all that kept the folder of an empty table.
            catalog::create_directory(&self.folder).await?;
        }
        Ok(())
    }

    /// Ends the claim after a failure. While the folder has files, the marker stays for the next attempt.
    pub async fn abandon(self) -> Result<(), SparkError> {
        if has_data(&self.folder).await? {
            return Ok(());
        }
        let marker = self.folder.join(self.marker);
        catalog::remove_file(&marker).await?;
        if self.is_new_directory
            && let Some(path) = marker.local()
            && let Some(database_folder) = path.ancestors().nth(2)
        {
            local::remove_empty_parents(path, database_folder);
        }
        Ok(())
    }
}

/// Whether a log in this folder would make it a table of the warehouse.
fn is_in_database_folder(session: &CatalogSession, folder: &Location) -> bool {
    let path = folder.absolute().plain();
    let mut names = path.trim_end_matches('/').rsplit('/');
    let table = names.next().unwrap_or_default();
    let database = names.next().and_then(|name| name.strip_suffix(".db"));
    let is_in = |warehouse: &Location| {
        let databases = [DEFAULT_DATABASE].into_iter().chain(database);
        databases.map(|name| databases::folder(warehouse, name).join(table)).any(|it| it.is_same_folder(folder))
    };
    external::warehouses(session).unwrap_or_default().iter().any(is_in)
}

/// Keeps the log in a folder of the warehouse from making it a managed table.
pub async fn disown(session: &CatalogSession, folder: &Location) -> Result<(), SparkError> {
    if is_in_database_folder(session, folder) {
        catalog::replace(&folder.join(EXTERNAL_MARKER), Vec::new()).await?;
    }
    Ok(())
}

async fn is_disowned(folder: &Location) -> Result<bool, SparkError> {
    catalog::is_file(&folder.join(EXTERNAL_MARKER)).await
}

/// The provider of the managed table that a folder of the warehouse is by its transaction log alone.
pub(super) async fn managed_provider(
    session: &CatalogSession,
    folder: &Location,
) -> Result<Option<&'static str>, SparkError> {
    let (provider, is_disowned) = futures::join!(tables::provider_at(session, folder), is_disowned(folder));
    match provider? {
        Some(provider) if !is_disowned? => Ok(Some(provider)),
        _ => Ok(None),
    }
}

/// Fails if the folder of a managed table, which is about to be deleted, is also a namespace of a hadoop catalog.
pub(super) async fn check_deletable(folder: &Location) -> Result<(), SparkError> {
    let is_iceberg_metadata = |key: &str| key.contains("/metadata/") && key.contains(".metadata.json");
    let files = Store::new(folder.clone()).files(Listing { accepts: is_iceberg_metadata, ..Listing::ALL }).await?;
    let Some((other_table, _)) = files.first().and_then(|file| file.key.split_once("/metadata/")) else {
        return Ok(());
    };
    let message = format!(
        "Cannot delete the folder {} of a managed table, because it contains the Iceberg table {other_table}. Move or drop \
         that table first.",
        folder.plain()
    );
    Err(SparkError::plain(Exception::Analysis, message))
}

/// Deletes the folder of a managed table that an overwrite has replaced with an external one, as Spark does.
pub async fn leave(session: &CatalogSession, old: &TableEntry, new: &TableEntry) -> Result<(), SparkError> {
    if old.external || !new.external || !has_folder(session, &new.provider) {
        return Ok(());
    }
    let old_folder = old.folder(session)?;
    if !catalog::is_directory(&old_folder).await? {
        return Ok(());
    }
    if contains(session, &old_folder, &new.folder(session)?) || check_deletable(&old_folder).await.is_err() {
        let has_log = tables::provider_at(session, &old_folder).await?.is_some();
        return if has_log { disown(session, &old_folder).await } else { Ok(()) };
    }
    catalog::remove_directory(&old_folder).await
}

/// Whether `inner` is `outer` or below it, in any spelling.
fn contains(session: &CatalogSession, outer: &Location, inner: &Location) -> bool {
    let inner = match inner.local().map(local::canonicalize) {
        Some(Ok(real_path)) => Location::from(real_path).plain(),
        _ => inner.absolute().plain(),
    };
    let ancestors = Path::new(&inner).ancestors().filter_map(Path::to_str);
    ancestors.filter_map(|path| Location::parse_catalog(path, session.conf()).ok()).any(|it| it.is_same_folder(outer))
}

/// Fails if a new namespace or table of a hadoop catalog would be in the folder of a managed table, whose overwrite or VACUUM
/// would delete it. That takes a catalog whose `warehouse` is that of the session.
pub async fn check_outside_tables(session: &CatalogSession, new: &Plugged) -> Result<(), SparkError> {
    let setting = catalog_plugin::class(session.conf(), &format!("{}.warehouse", new.catalog()));
    let warehouse = setting.and_then(|path| Location::parse_catalog(&path, session.conf()).ok());
    let Some((warehouse, top_level)) = warehouse.zip(new.levels().first()) else { return Ok(()) };
    let folder = warehouse.join(top_level);
    if !is_in_database_folder(session, &folder) {
        return Ok(());
    }
    match tables::stored(session, &[DEFAULT_DATABASE.to_owned(), top_level.clone()]).await? {
        Some(table) if !table.external && table.folder(session)?.is_same_folder(&folder) => {
            let message = format!(
                "Cannot create {}, because {} is the folder of the managed table {DEFAULT_DATABASE}.{top_level}. Choose \
                 another name, or give the catalog a warehouse of its own.",
                new.name.join("."),
                folder.plain()
            );
            Err(SparkError::analysis("LOCATION_ALREADY_EXISTS", "42710", message))
        }
        _ => Ok(()),
    }
}
