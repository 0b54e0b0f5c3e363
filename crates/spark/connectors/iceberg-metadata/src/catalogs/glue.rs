//! The catalog `glue`. The entry of a table names its metadata file, and a commit replaces the version of the entry that it has read.

mod client;
mod entry;

use std::fmt;
use std::sync::Arc;

use andiron_store::Location;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::future::{BoxFuture, join, ready};

pub use self::client::Client;
pub use self::entry::Entry;
use crate::Properties;
use crate::catalog::{Catalog, CommitError, Identifier, Pending, Table};
use crate::catalogs::aws::FOR_S3_TABLES;
use crate::catalogs::http::failure;
use crate::catalogs::limits::{GLUE_DATABASE_BYTES_MAX, LOOKUPS_MAX, NAME_BYTES_MAX};
use crate::catalogs::properties::{self, deletes_old_versions, given, is_gzip, is_true};
use crate::catalogs::storage;
use crate::compression::{compressed, decompressed};
use crate::draft::Draft;
use crate::errors::{exception, table_exists, validation};
use crate::io::{FileIo, file_name};
use crate::maintenance::reachable_files;
use crate::metadata::TableMetadata;

const OTHER_FORMAT: &str = "NoSuchIcebergTableException";

#[derive(Clone)]
pub(crate) struct Glue {
    name: String,
    properties: Properties,
    client: Client,
    io: FileIo,
}

impl fmt::Debug for Glue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Glue").field(&self.name).finish()
    }
}

/// Whether an error says that Glue has a table of the name, but in another format.
pub fn is_other_format(error: &SparkError) -> bool {
    error.message().starts_with(exception(OTHER_FORMAT, "").message())
}

fn refuse_link(entry: &Entry, clause: &str) -> Result<(), SparkError> {
    if entry.is_link() {
        return Err(SparkError::unsupported(format!("{clause} of the resource link {}", entry.name())));
    }
    Ok(())
}

fn no_namespace(database: &str) -> SparkError {
    exception("NoSuchNamespaceException", format!("Glue has no database {database}"))
}

/// Whether a metadata file is that of a table, or of one of the earlier versions that it lists.
fn has_version(table: &Table, file: &str) -> bool {
    table.metadata_file.as_deref() == Some(file)
        || table.metadata.metadata_log.iter().any(|entry| entry.metadata_file == file)
}

/// The path and the content of the metadata file after that of `base`.
fn next_file(base: &Table, metadata: &TableMetadata) -> Result<(String, Vec<u8>), SparkError> {
    let number_of = |file: &String| file_name(file).split_once('-')?.0.parse::<u32>().ok();
    let number = base.metadata_file.as_ref().and_then(number_of).map_or(0, |number| number.saturating_add(1));
    let mut stem = format!("{number:05}-{}", uuid::Uuid::new_v4());
    let mut content = metadata.to_bytes()?;
    if is_gzip(metadata)? {
        stem.push_str(".gz");
        content = compressed(&content)?;
    }
    Ok((metadata.metadata_path(&format!("{stem}.metadata.json")), content))
}

impl Glue {
    pub(crate) fn new(name: &str, conf: &Conf, properties: Properties) -> Result<Self, SparkError> {
        let settings = storage::settings(&storage::for_aws(conf, &properties), &properties);
        let io = FileIo::with_settings(Arc::new(settings));
        Ok(Self { name: name.to_owned(), client: Client::new(conf, &properties)?, properties, io })
    }

    fn is_valid(&self, name: &str, bytes_max: usize) -> bool {
        let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
        (1..=bytes_max).contains(&name.len()) && (is_plain || is_true(&self.properties, "glue.skip-name-validation"))
    }

    fn database<'a>(&self, namespace: &'a [String]) -> Result<&'a str, SparkError> {
        match namespace {
            [name] if self.is_valid(name, GLUE_DATABASE_BYTES_MAX) => Ok(name),
            _ => Err(validation(format!(
                "Cannot convert namespace {} to Glue database name, because it must be 1-252 chars of lowercase letters, \
                 numbers, underscore",
                namespace.join(".")
            ))),
        }
    }

    /// The database of a table whose name is valid.
    fn database_of<'a>(&self, identifier: &'a Identifier) -> Result<&'a str, SparkError> {
        let database = self.database(&identifier.namespace).ok();
        database.filter(|_| self.is_valid(&identifier.name, NAME_BYTES_MAX)).ok_or_else(|| {
            SparkError::illegal_argument(format!("Invalid table identifier: {identifier}"))
                .with_note("In Glue it is DATABASE.TABLE, of lowercase letters, numbers and underscores.")
        })
    }

    /// Fails for a table of another format.
    async fn entry(&self, identifier: &Identifier) -> Result<Option<Entry>, SparkError> {
        let Ok(database) = self.database_of(identifier) else { return Ok(None) };
        match self.client.table(database, &identifier.name).await? {
            Some(entry) if entry.metadata_file().is_none() => Err(exception(
                OTHER_FORMAT,
                format!(
                    "Input Glue table is not an iceberg table: {}.{identifier} (type={})",
                    self.name,
                    entry.format()
                ),
            )),
            found => Ok(found),
        }
    }

    fn staged(self: Arc<Self>, identifier: &Identifier, metadata: TableMetadata) -> Table {
        let io = self.io.clone();
        let identifier = identifier.clone();
        Table { catalog: self, identifier, metadata: Arc::new(metadata), metadata_file: None, version_tag: None, io }
    }

    async fn latest_file(&self, identifier: &Identifier) -> Result<Option<String>, SparkError> {
        Ok(self.entry(identifier).await?.as_ref().and_then(Entry::metadata_file).map(str::to_owned))
    }

    /// Reads the latest version, unless that is `known`.
    async fn latest(&self, known: &Table) -> Result<Option<Table>, SparkError> {
        let mut latest = self.latest_file(&known.identifier).await?;
        let mut lookups = 1;
        while let Some(file) = latest {
            if known.metadata_file.as_ref() == Some(&file) {
                return Ok(Some(known.clone()));
            }
            let error = match known.io.read(&file).await {
                Ok(content) => {
                    let metadata = Arc::new(TableMetadata::parse(&decompressed(content, &file)?, &file)?);
                    return Ok(Some(Table { metadata, metadata_file: Some(file), ..known.clone() }));
                }
                Err(error) => error,
            };
            // Later commits may have deleted the file.
            latest = self.latest_file(&known.identifier).await?;
            lookups += 1;
            if latest == Some(file) || lookups > LOOKUPS_MAX {
                return Err(error);
            }
        }
        Ok(None)
    }

    /// The entry that a commit replaces; none for a new table.
    async fn entry_of_base(&self, base: &Table) -> Result<Option<Entry>, CommitError> {
        let entry = self.entry(&base.identifier).await.map_err(CommitError::Failed)?;
        match entry.as_ref().and_then(Entry::metadata_file) {
            file if file == base.metadata_file.as_deref() => Ok(entry),
            None => Err(CommitError::Failed(SparkError::table_not_found(&base.name()))),
            Some(_) => {
                let message = format!("Cannot commit {} because Glue detected concurrent update", base.name());
                Err(CommitError::Conflict(exception("CommitFailedException", message)))
            }
        }
    }

    async fn commit_version(&self, base: &Table, draft: &Draft) -> Result<Table, CommitError> {
        let database = self.database_of(&base.identifier).map_err(CommitError::Failed)?;
        let (metadata, unlisted) = draft.finish().map_err(CommitError::Failed)?;
        if metadata.location != base.metadata.location {
            self.check_location(&metadata.location).map_err(CommitError::Failed)?;
        }
        let (file, content) = next_file(base, &metadata).map_err(CommitError::Failed)?;

        let (written, old) = join(base.io.create(&file, content), self.entry_of_base(base)).await;
        let old = match written.map_err(CommitError::Failed).and(old) {
            Ok(old) => old,
            Err(error) => {
                base.io.discard(&[file]).await;
                return Err(error);
            }
        };
        let new = Entry::of_iceberg(&base.identifier.name, &metadata, &file, old.as_ref());
        if let Err(error) = self.client.put_table(database, new, old.as_ref()).await {
            self.find_outcome(base, &file, error).await?;
        }

        if deletes_old_versions(&metadata) {
            base.io.discard(&unlisted).await;
        }
        Ok(Table { metadata: Arc::new(metadata), metadata_file: Some(file), ..base.clone() })
    }

    /// Succeeds if the commit of `file` took effect despite its error, and deletes the file if it never will. Even a conflict may
    /// be the answer to a request that a proxy has repeated.
    async fn find_outcome(&self, base: &Table, file: &str, mut error: CommitError) -> Result<(), CommitError> {
        if !matches!(error, CommitError::Failed(_)) {
            let Ok(Some(latest)) = self.latest(base).await else { return Err(CommitError::Unknown(error.into())) };
            if has_version(&latest, file) {
                return Ok(());
            }
            let has_lost = match &base.metadata_file {
                // A request without an answer may still arrive.
                same if *same == latest.metadata_file => matches!(error, CommitError::Conflict(_)),
                Some(earlier) => has_version(&latest, earlier),
                None => latest.metadata.table_uuid != base.metadata.table_uuid,
            };
            if !has_lost {
                return Err(error);
            }
            error = CommitError::Conflict(error.into());
        }
        base.io.discard(&[file.to_owned()]).await;
        Err(error)
    }

    /// Refuses a new location of a table at which the other users of Glue would not find it.
    fn check_location(&self, location: &str) -> Result<(), SparkError> {
        let warehouse = given(&self.properties, "warehouse").unwrap_or("/");
        // That service chooses the location, and the warehouse is a placeholder.
        if warehouse.contains(":s3tables:")
            || given(&self.properties, "glue.id").is_some_and(|id| id.contains("s3tablescatalog"))
        {
            return Err(SparkError::unsupported(format!(
                "a new table of S3 Tables through Glue's API ({FOR_S3_TABLES})"
            )));
        }
        if Location::is_local(location) && !warehouse.trim_start_matches("file:").starts_with('/') {
            return Err(SparkError::illegal_argument(format!(
                "A table of Glue would be on this machine, in {location}. Give the `warehouse`, the database or the table a URL."
            )));
        }
        Ok(())
    }

    /// The folder of a database's new tables. `properties` are the database's.
    fn folder(&self, database: &str, properties: &Properties) -> Result<String, SparkError> {
        if let Some(location) = given(properties, "location") {
            return Ok(location.trim_end_matches('/').to_owned());
        }
        let warehouse = given(&self.properties, "warehouse").ok_or_else(|| {
            validation("Cannot derive default warehouse location, warehouse path must not be null or empty")
        })?;
        Ok(format!("{}/{database}.db", warehouse.trim_end_matches('/')))
    }
}

impl Catalog for Glue {
    fn name(&self) -> &str {
        &self.name
    }

    fn address(&self) -> String {
        self.client.address()
    }

    fn namespaces<'a>(&'a self, parent: &'a [String]) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            if parent.is_empty() {
                return self.client.databases().await.map(Some);
            }
            Ok(self.namespace(parent).await?.map(|_| Vec::new()))
        })
    }

    fn namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Properties>> {
        Box::pin(async move {
            let Ok(database) = self.database(namespace) else { return Ok(None) };
            self.client.database(database).await
        })
    }

    fn create_namespace<'a>(&'a self, namespace: &'a [String], properties: &'a Properties) -> Pending<'a, bool> {
        Box::pin(async move { self.client.create_database(self.database(namespace)?, properties).await })
    }

    fn alter_namespace<'a>(
        &'a self,
        namespace: &'a [String],
        set: &'a Properties,
        unset: &'a [String],
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let database = self.database(namespace)?;
            let mut properties = self.client.database(database).await?.ok_or_else(|| no_namespace(database))?;
            properties.extend(set.clone());
            properties.retain(|key, _| !unset.contains(key));
            self.client.update_database(database, &properties).await
        })
    }

    fn drop_namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, bool> {
        Box::pin(async move {
            let database = self.database(namespace)?;
            let Some(tables) = self.client.tables(database).await? else { return Ok(false) };
            if let Some(table) = tables.first() {
                let kind = if table.is_iceberg() { "Iceberg" } else { "non-Iceberg" };
                let message = format!("Cannot drop namespace {database} because it still contains {kind} tables");
                return Err(exception("NamespaceNotEmptyException", message));
            }
            self.client.delete_database(database).await.map(|()| true)
        })
    }

    fn tables<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            let Some(tables) = self.client.tables(self.database(namespace)?).await? else { return Ok(None) };
            Ok(Some(tables.iter().filter(|table| table.is_iceberg()).map(|table| table.name().to_owned()).collect()))
        })
    }

    fn table_properties(&self, given: Properties) -> Pending<'_, Properties> {
        Box::pin(ready(properties::of_new_table(&self.properties, given)))
    }

    fn load(self: Arc<Self>, identifier: &Identifier) -> Pending<'_, Option<Table>> {
        Box::pin(async move { self.latest(&Arc::clone(&self).staged(identifier, TableMetadata::default())).await })
    }

    fn refresh<'a>(&'a self, table: &'a Table) -> Pending<'a, Option<Table>> {
        Box::pin(self.latest(table))
    }

    fn stage(self: Arc<Self>, identifier: &Identifier, mut metadata: TableMetadata) -> Pending<'_, Table> {
        Box::pin(async move {
            let database = self.database_of(identifier)?;
            if metadata.location.is_empty() {
                let properties = self.client.database(database).await?.ok_or_else(|| no_namespace(database))?;
                let folder = self.folder(database, &properties)?;
                metadata.location = properties::table_location(&self.properties, &folder, &identifier.name);
            }
            self.check_location(&metadata.location)?;
            Ok(self.staged(identifier, metadata))
        })
    }

    fn commit<'a>(&'a self, base: &'a Table, draft: &'a Draft) -> BoxFuture<'a, Result<Table, CommitError>> {
        Box::pin(self.commit_version(base, draft))
    }

    fn drop_table<'a>(&'a self, identifier: &'a Identifier, purges: bool) -> Pending<'a, bool> {
        Box::pin(async move {
            let Some(table) = Arc::new(self.clone()).load(identifier).await? else { return Ok(false) };
            let mut files = Vec::new();
            if purges {
                if let Some(entry) = self.entry(identifier).await? {
                    refuse_link(&entry, "PURGE")?;
                }
                properties::check_purgeable(&table.metadata)?;
                table.io.check_write(&table.metadata.location)?;
                files = reachable_files(&table).await?;
            }
            let is_deleted = self.client.delete_table(self.database_of(identifier)?, &identifier.name).await?;
            if purges && !is_deleted {
                return Err(failure(format!(
                    "Glue no longer has {identifier}, but its files in {} stay: an answer was lost, or another program has \
                     renamed the table.",
                    table.metadata.location
                )));
            }
            table.io.discard(&files).await;
            Ok(true)
        })
    }

    /// Glue cannot rename, so the entry is copied and then deleted.
    fn rename_table<'a>(&'a self, from: &'a Identifier, to: &'a Identifier) -> Pending<'a, ()> {
        Box::pin(async move {
            let entry = self.entry(from).await?.ok_or_else(|| SparkError::table_not_found(&from.to_string()))?;
            refuse_link(&entry, "RENAME TO")?;
            let database = self.database_of(to)?;
            if self.client.table(database, &to.name).await?.is_some() {
                return Err(table_exists(to));
            }
            let note = format!("If {to} now has the files of {from}, drop one of them without PURGE.");
            self.client.add_table(database, &entry.copy(&to.name)).await.map_err(|error| error.with_note(&note))?;
            let latest = self.entry(from).await.map_err(|error| error.with_note(&note))?;
            if latest.is_some_and(|latest| !latest.has_files_of(&entry)) {
                self.client.delete_table(database, &to.name).await.map_err(|error| error.with_note(&note))?;
                return Err(failure(format!(
                    "{from} was written to during RENAME TO, and keeps its name. Stop its writers first."
                )));
            }
            // The deletion may yet take effect, so the copy stays.
            let note = format!("The table is now {to}. If {from} still exists, drop it without PURGE.");
            let deleted = self.client.delete_table(self.database_of(from)?, &from.name).await;
            deleted.map(drop).map_err(|error| error.with_note(&note))
        })
    }
}
