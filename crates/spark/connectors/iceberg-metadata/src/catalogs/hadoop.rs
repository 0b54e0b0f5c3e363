//! The catalog `hadoop`, whose tables are the folders of a warehouse, and tables that are named by their paths.

pub(crate) mod versions;
pub(crate) mod warehouse;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use andiron_store::catalog;
use andiron_values::conf::Conf;
use andiron_values::{Exception, SparkError};
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;

use self::versions::{Creation, Version};
use self::warehouse::Folder;
use crate::Properties;
use crate::catalog::{Catalog, CommitError, Identifier, Pending, Table};
use crate::catalogs::limits::{CACHED_TABLES_MAX, LOOKUPS_MAX};
use crate::catalogs::properties::{self, deletes_old_versions, is_gzip};
use crate::catalogs::property_table::{self, Scope};
use crate::catalogs::storage;
use crate::compression::decompressed;
use crate::draft::Draft;
use crate::errors::exception;
use crate::io::FileIo;
use crate::maintenance::reachable_files;
use crate::metadata::TableMetadata;

type Loaded = (Version, Arc<TableMetadata>);

/// The last versions that this process has read or written, by the paths of their tables. An entry is used only after the store has
/// shown the session that it is the latest.
static CACHE: Mutex<VecDeque<(String, Loaded)>> = Mutex::new(VecDeque::new());

pub(crate) struct Hadoop {
    name: String,
    /// None if the name of a table is its path.
    warehouse: Option<Folder>,
    properties: Properties,
    io: FileIo,
    /// In the place of another catalog, it keeps also those tables in its warehouse that name a location.
    is_replacement: bool,
}

impl fmt::Debug for Hadoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hadoop").field(&self.name).finish()
    }
}

impl Hadoop {
    pub(crate) fn new(name: &str, conf: &Conf, properties: Properties) -> Result<Self, SparkError> {
        let path = properties.get("warehouse").filter(|path| !path.is_empty()).ok_or_else(|| {
            SparkError::illegal_argument(
                "Cannot initialize HadoopCatalog because warehousePath must not be null or empty",
            )
        })?;
        let io = FileIo::with_settings(Arc::new(storage::settings(conf, &properties)));
        let is_replacement = catalog::local_folder(conf, name).is_some();
        Ok(Self { name: name.to_owned(), warehouse: Some(Folder::parse(path, &io)?), properties, io, is_replacement })
    }

    pub(crate) fn of_paths(io: FileIo) -> Self {
        Self { name: String::new(), warehouse: None, properties: Properties::new(), io, is_replacement: false }
    }

    fn namespace_folder(&self, namespace: &[String]) -> Result<Folder, SparkError> {
        self.warehouse.as_ref().ok_or_else(|| refused("A table at a path has no namespaces"))?.below(namespace)
    }

    fn table_folder(&self, identifier: &Identifier) -> Result<Folder, SparkError> {
        match &self.warehouse {
            Some(warehouse) => warehouse.below(identifier.namespace.iter().chain([&identifier.name])),
            None if self.is_static(identifier) => Err(refused("Cannot modify a static table")),
            None => Folder::parse(&identifier.name, &self.io),
        }
    }

    /// Whether the name is the path of one version.
    fn is_static(&self, identifier: &Identifier) -> bool {
        self.warehouse.is_none() && identifier.name.trim_end_matches(".gz").ends_with(".metadata.json")
    }

    fn table(
        self: Arc<Self>,
        identifier: &Identifier,
        metadata: TableMetadata,
        metadata_file: Option<String>,
    ) -> Table {
        let (identifier, io) = (identifier.clone(), self.io.clone());
        Table { catalog: self, identifier, metadata: Arc::new(metadata), metadata_file, version_tag: None, io }
    }

    async fn children(&self, namespace: &[String], are_tables: bool) -> Result<Option<Vec<String>>, SparkError> {
        let folder = self.namespace_folder(namespace)?;
        match namespace.is_empty() || folder.is_namespace().await? {
            true => folder.children(are_tables).await.map(Some),
            false => Ok(None),
        }
    }

    /// Checks a commit, and returns the metadata with its JSON.
    async fn prepare(
        &self,
        folder: &Folder,
        base: &Table,
        draft: &Draft,
    ) -> Result<(TableMetadata, Vec<u8>), CommitError> {
        property_table::check(&self.properties, Scope::HadoopCommits).map_err(CommitError::Failed)?;
        self.io.check_write(&folder.path).map_err(CommitError::Failed)?;
        let (metadata, _) = draft.finish().map_err(CommitError::Failed)?;
        let invalid = |message| Err(CommitError::Failed(SparkError::illegal_argument(message)));
        if metadata.location != base.metadata.location {
            return invalid("Hadoop path-based tables cannot be relocated");
        }
        if metadata.properties.contains_key("write.metadata.path") {
            return invalid("Hadoop path-based tables cannot relocate metadata");
        }
        if self.is_replacement && metadata.data_path().is_some() && metadata.data_path() != base.metadata.data_path() {
            return invalid("The tables of `--local-catalog` cannot relocate data");
        }
        is_gzip(&metadata).map_err(CommitError::Failed)?;
        let json = metadata.to_bytes().map_err(CommitError::Failed)?;

        let expected = version_of(base);
        match folder.versions().latest(expected.as_ref()).await.map_err(CommitError::Failed)? {
            latest if latest == expected => Ok((metadata, json)),
            None => Err(CommitError::Failed(SparkError::table_not_found(&base.name()))),
            Some(_) => Err(conflict(base)),
        }
    }

    async fn commit_version(&self, base: &Table, draft: &Draft) -> Result<Table, CommitError> {
        let folder = self.table_folder(&base.identifier).map_err(CommitError::Failed)?;
        let (metadata, json) = self.prepare(&folder, base, draft).await?;

        // The codec is that of the base, so that all writers compete for the same name.
        let previous = version_of(base);
        let is_gzip = is_gzip(if previous.is_some() { &base.metadata } else { &metadata }).unwrap_or_default();
        let version = match folder.versions().create(previous.as_ref(), json, is_gzip).await {
            Creation::Committed(version) => version,
            Creation::Taken => return Err(conflict(base)),
            Creation::Failed(error) => return Err(CommitError::Failed(error)),
            Creation::Unknown(error) => return Err(CommitError::Unknown(error)),
        };

        let oldest_kept = version.number.saturating_sub(metadata.metadata_log.len().max(1) as u64);
        if deletes_old_versions(&metadata)
            && self.io.deletes(&folder.path)
            && let Err(error) = folder.versions().delete_before(oldest_kept).await
        {
            tracing::warn!(table = base.name(), %error, "cannot delete old Iceberg metadata; the next commit tries again");
        }
        let loaded = (version, Arc::new(metadata));
        remember(&folder, &loaded);
        Ok(at_version(base.clone(), &folder, loaded))
    }
}

fn refused(message: impl Into<String>) -> SparkError {
    SparkError::plain(Exception::Unsupported, message)
}

fn conflict(base: &Table) -> CommitError {
    CommitError::Conflict(match version_of(base) {
        None => exception("AlreadyExistsException", format!("Table already exists: {}", base.name())),
        Some(Version { number, .. }) => {
            exception("CommitFailedException", format!("Version {} already exists: {}", number + 1, base.name()))
        }
    })
}

/// None for a staged table.
fn version_of(table: &Table) -> Option<Version> {
    Version::new(table.metadata_file.as_ref()?.rsplit('/').next()?, table.version_tag.clone()?)
}

fn at_version(table: Table, folder: &Folder, (version, metadata): Loaded) -> Table {
    Table {
        metadata,
        metadata_file: Some(folder.metadata_file(&version.name)),
        version_tag: Some(version.tag),
        ..table
    }
}

fn cached(folder: &Folder) -> Option<Loaded> {
    CACHE.lock().iter().find(|(path, _)| *path == folder.path).map(|(_, loaded)| loaded.clone())
}

fn remember(folder: &Folder, loaded: &Loaded) {
    let mut cache = CACHE.lock();
    cache.retain(|(path, _)| *path != folder.path);
    cache.truncate(CACHED_TABLES_MAX - 1);
    cache.push_front((folder.path.clone(), loaded.clone()));
}

/// Reads the latest version, unless that is `own` or the cached one.
async fn latest(folder: &Folder, own: Option<Loaded>) -> Result<Option<Loaded>, SparkError> {
    let (versions, mut known) = (folder.versions(), Vec::from_iter(own.into_iter().chain(cached(folder))));
    known.sort_by_key(|(version, _)| version.number);

    for _ in 0..LOOKUPS_MAX {
        let Some(version) = versions.latest(known.last().map(|(version, _)| version)).await? else { return Ok(None) };
        if let Some(loaded) = known.iter().find(|loaded| loaded.0 == version) {
            return Ok(Some(loaded.clone()));
        }
        if let Some(json) = versions.read(&version).await? {
            let metadata = TableMetadata::parse(&json, &folder.metadata_file(&version.name))?;
            versions.sync(&version).await?;
            let loaded = (version, Arc::new(metadata));
            remember(folder, &loaded);
            return Ok(Some(loaded));
        }
    }
    Err(versions.changes_too_fast())
}

impl Catalog for Hadoop {
    fn name(&self) -> &str {
        &self.name
    }

    fn location(&self, identifier: &Identifier) -> Option<String> {
        if self.is_static(identifier) {
            return Some(identifier.name.clone());
        }
        self.table_folder(identifier).ok().map(|folder| folder.path)
    }

    fn namespaces<'a>(&'a self, parent: &'a [String]) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(self.children(parent, false))
    }

    fn namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Properties>> {
        Box::pin(async move {
            let folder = self.namespace_folder(namespace)?;
            let exists = !namespace.is_empty() && folder.is_namespace().await?;
            Ok(exists.then(|| Properties::from([("location".to_owned(), folder.hadoop_path())])))
        })
    }

    fn create_namespace<'a>(&'a self, namespace: &'a [String], properties: &'a Properties) -> Pending<'a, bool> {
        Box::pin(async move {
            let folder = self.namespace_folder(namespace)?;
            // Spark adds the owner.
            if !self.is_replacement && properties.keys().any(|key| key != "owner") {
                return Err(refused(format!(
                    "Cannot create namespace {}: metadata is not supported",
                    namespace.join(".")
                )));
            }
            if catalog::is_directory(&folder.location).await? {
                return Ok(false);
            }
            catalog::create_directory(&folder.location).await.map(|()| true)
        })
    }

    fn alter_namespace<'a>(&'a self, namespace: &'a [String], set: &'a Properties, _: &'a [String]) -> Pending<'a, ()> {
        let name = namespace.join(".");
        Box::pin(ready(Err(refused(match set.is_empty() {
            true => format!("Cannot remove properties {name} : removeProperties is not supported"),
            false => format!("Cannot set namespace properties {name} : setProperties is not supported"),
        }))))
    }

    fn drop_namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, bool> {
        Box::pin(async move {
            let folder = self.namespace_folder(namespace)?;
            if namespace.is_empty() || !folder.is_namespace().await? {
                return Ok(false);
            }
            if !catalog::is_empty(&folder.location).await? {
                return Err(exception(
                    "NamespaceNotEmptyException",
                    format!("Namespace {} is not empty.", namespace.join(".")),
                ));
            }
            catalog::remove_directory(&folder.location).await.map(|()| true)
        })
    }

    fn tables<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(self.children(namespace, true))
    }

    fn table_properties(&self, given: Properties) -> Pending<'_, Properties> {
        Box::pin(async move {
            let mut all = properties::of_new_table(&self.properties, given)?;
            if self.is_replacement {
                all.retain(|key, _| !properties::FOLDERS.contains(&key.as_str()));
            }
            Ok(all)
        })
    }

    fn load(self: Arc<Self>, identifier: &Identifier) -> Pending<'_, Option<Table>> {
        Box::pin(async move {
            if self.is_static(identifier) {
                let path = &identifier.name;
                let Some(content) = catalog::read(&self.io.location(path)?).await? else { return Ok(None) };
                let metadata = TableMetadata::parse(&decompressed(content, path)?, path)?;
                return Ok(Some(self.table(identifier, metadata, Some(path.clone()))));
            }
            let folder = self.table_folder(identifier)?;
            let loaded = latest(&folder, None).await?;
            Ok(loaded.map(|loaded| at_version(self.table(identifier, TableMetadata::default(), None), &folder, loaded)))
        })
    }

    fn refresh<'a>(&'a self, table: &'a Table) -> Pending<'a, Option<Table>> {
        Box::pin(async move {
            if self.is_static(&table.identifier) {
                return Ok(Some(table.clone()));
            }
            let folder = self.table_folder(&table.identifier)?;
            let loaded =
                latest(&folder, version_of(table).map(|version| (version, Arc::clone(&table.metadata)))).await?;
            Ok(loaded.map(|loaded| at_version(table.clone(), &folder, loaded)))
        })
    }

    fn stage(self: Arc<Self>, identifier: &Identifier, mut metadata: TableMetadata) -> Pending<'_, Table> {
        Box::pin(async move {
            let folder = self.table_folder(identifier)?;
            let given = std::mem::replace(&mut metadata.location, folder.path.clone());
            if !given.is_empty()
                && !self.is_replacement
                && !Folder::parse(&given, &self.io)?.location.is_same_folder(&folder.location)
            {
                return Err(SparkError::illegal_argument(format!(
                    "Cannot set a custom location for a path-based table. Expected {} but got {given}",
                    folder.path
                )));
            }
            // DROP TABLE deletes a table's folder, and the tables of a namespace would be hidden until then.
            if self.warehouse.is_some() && folder.is_namespace().await? && !folder.children(true).await?.is_empty() {
                return Err(exception("AlreadyExistsException", format!("Namespace already exists: {identifier}")));
            }
            Ok(self.table(identifier, metadata, None))
        })
    }

    fn commit<'a>(&'a self, base: &'a Table, draft: &'a Draft) -> BoxFuture<'a, Result<Table, CommitError>> {
        Box::pin(self.commit_version(base, draft))
    }

    fn drop_table<'a>(&'a self, identifier: &'a Identifier, purges: bool) -> Pending<'a, bool> {
        Box::pin(async move {
            let folder = self.table_folder(identifier)?;
            if !folder.is_table().await? {
                return Ok(false);
            }
            // The table exists as long as its metadata files do.
            self.io.check_deletion(&folder.path, "drop a table of a hadoop catalog")?;
            // Those in the folder are deleted in any case.
            let mut elsewhere = Vec::new();
            let path = Identifier { namespace: Vec::new(), name: folder.path.clone() };
            if purges && let Some(table) = Arc::new(Self::of_paths(self.io.clone())).load(&path).await? {
                properties::check_purgeable(&table.metadata)?;
                elsewhere = reachable_files(&table).await?;
                elsewhere.retain(|path| !path.starts_with(&format!("{}/", folder.path)));
            }

            folder.versions().delete_all().await?;
            self.io.discard(&elsewhere).await;
            catalog::remove_directory(&folder.location).await?;
            // An object store has no empty directories.
            if self.warehouse.is_some() && !identifier.namespace.is_empty() {
                catalog::create_directory(&self.namespace_folder(&identifier.namespace)?.location).await?;
            }
            Ok(true)
        })
    }

    fn rename_table<'a>(&'a self, _: &'a Identifier, _: &'a Identifier) -> Pending<'a, ()> {
        Box::pin(ready(Err(refused("Cannot rename Hadoop tables"))))
    }
}
