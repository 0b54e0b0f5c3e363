//! The catalog `spark_catalog`. A Delta table in the warehouse describes itself. Any other table has an entry file there
//! with its location and schema, so that it survives a restart. If a session has two warehouses, a table stays in its own.

use std::collections::BTreeSet;

use andiron_connector_api::connector::Pending;
use andiron_store::{Location, catalog};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::{StreamExt, TryStreamExt};

use super::catalogs::{TableCatalog, TableName};
use super::entry::TableEntry;
use super::renames::Move;
use super::{databases, external, folders, tables};
use crate::session::CatalogSession;
use crate::temporary::DEFAULT_DATABASE;

/// The file name suffix of a table's entry.
const SUFFIX: &str = ".json";
/// The number of directories that are checked for a table concurrently.
const CONCURRENT_CHECKS: usize = 16;

pub(super) struct Warehouse;

impl TableCatalog for Warehouse {
    fn name(&self) -> &'static str {
        tables::CATALOG
    }

    fn databases<'a>(&'a self, session: &'a CatalogSession) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let mut names = BTreeSet::from([DEFAULT_DATABASE.to_owned()]);
            for warehouse in external::warehouses(session)? {
                for entry in catalog::names(&warehouse).await? {
                    if let Some(name) = entry.strip_suffix(".db")
                        && catalog::is_directory(&warehouse.join(&entry)).await?
                    {
                        names.insert(name.to_owned());
                    }
                }
            }
            Ok(Vec::from_iter(names))
        })
    }

    fn tables<'a>(&'a self, session: &'a CatalogSession, database: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let mut names = BTreeSet::from_iter(tables::entry_names(session, database, SUFFIX).await?);
            for warehouse in external::warehouses(session)? {
                let folder = &databases::folder(&warehouse, database);
                let if_table = |name: String| async move {
                    folders::managed_provider(session, &folder.join(&name)).await.map(|found| found.map(|_| name))
                };
                let checks = futures::stream::iter(catalog::names(folder).await?).map(if_table);
                let with_log: Vec<_> = checks.buffered(CONCURRENT_CHECKS).try_collect().await?;
                names.extend(with_log.into_iter().flatten());
            }
            Ok(Vec::from_iter(names))
        })
    }

    fn table<'a>(&'a self, session: &'a CatalogSession, name: &'a TableName) -> Pending<'a, Option<TableEntry>> {
        Box::pin(async move {
            let what = format!("the table {}.{}", name.database, name.table);
            for warehouse in external::warehouses(session)? {
                if let Some(entry) = load(session, &file(session, &warehouse, name)?, &what).await? {
                    return Ok(Some(of_node(session, entry)));
                }
                let location = tables::directory(session, &warehouse, &name.parts()[1..])?;
                if let Some(provider) = folders::managed_provider(session, &location).await? {
                    return Ok(Some(TableEntry::new(provider, location.plain(), false)));
                }
            }
            Ok(None)
        })
    }

    fn set_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        name: &'a TableName,
        entry: Option<&'a TableEntry>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let warehouse = warehouse_of(session, name, entry).await?;
            let file = file(session, &warehouse, name)?;
            match entry {
                Some(entry) if needs_file(session, &warehouse, name, entry)? => tables::store(&file, entry).await,
                _ => catalog::remove_file(&file).await,
            }
        })
    }

    fn add_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        name: &'a TableName,
        entry: &'a TableEntry,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            if add(session, name, entry).await? { Ok(()) } else { Err(tables::exists(&name.parts()[1..])) }
        })
    }

    fn rename_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        from: &'a TableName,
        to: &'a TableName,
        entry: TableEntry,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            if entry.external {
                return tables::rename_entry(session, &from.parts(), &to.parts(), SUFFIX).await;
            }
            let warehouse = warehouse_of(session, from, Some(&entry)).await?;
            let (old, new) =
                (entry.folder(session)?, tables::managed_location_in(session, &warehouse, &to.parts()).await?);
            let entry = TableEntry { location: new.plain(), ..entry };
            let entry = needs_file(session, &warehouse, to, &entry)?.then_some(entry);
            Move::new([&old, &new], [&file(session, &warehouse, from)?, &file(session, &warehouse, to)?], entry)?.run()
        })
    }
}

/// False if another table has the name. A table takes a name by its entry file or by the log in the name's directory. Each
/// looks for the other after it has written its own, so that two never both succeed.
async fn add(session: &CatalogSession, name: &TableName, entry: &TableEntry) -> Result<bool, SparkError> {
    let warehouse = session.warehouse()?;
    let file = file(session, &warehouse, name)?;
    if !needs_file(session, &warehouse, name, entry)? {
        return Ok(!catalog::is_file(&file).await?);
    }

    let content = tables::serialized(entry)?;
    if !catalog::create_private(&file, content.clone()).await? {
        // Two sessions may register the same folder with a log.
        return Ok(catalog::read(&file).await? == Some(content));
    }
    let directory = tables::directory(session, &warehouse, &name.parts())?;
    let is_own_log = entry.format(session).is_some() && entry.folder(session)?.is_same_folder(&directory);
    if !is_own_log && folders::managed_provider(session, &directory).await?.is_some() {
        catalog::remove_file(&file).await?;
        return Ok(false);
    }
    Ok(true)
}

/// Before a table's entry file is removed, keeps a log that the entry has hidden from becoming the next table of the name.
pub(super) async fn disown_directory(session: &CatalogSession, name: &TableName) -> Result<(), SparkError> {
    let warehouse = warehouse_of(session, name, None).await?;
    let directory = tables::directory(session, &warehouse, &name.parts())?;
    if catalog::is_file(&file(session, &warehouse, name)?).await?
        && folders::managed_provider(session, &directory).await?.is_some()
    {
        folders::disown(session, &directory).await?;
    }
    Ok(())
}

/// Earlier builds stored a relative LOCATION as it was. It is in the node's directory, also for a job that has another.
fn of_node(session: &CatalogSession, entry: TableEntry) -> TableEntry {
    if Location::for_node(&entry.location, session.conf()) == entry.location {
        return entry;
    }
    entry.with_absolute_location(&Conf::default())
}

/// Reads an entry, after it has completed the overwrite that the entry records.
async fn load(session: &CatalogSession, file: &Location, what: &str) -> Result<Option<TableEntry>, SparkError> {
    static COMPLETING: futures::lock::Mutex<()> = futures::lock::Mutex::new(());
    loop {
        let found: Option<TableEntry> = tables::load(file, what).await?;
        let Some(entry @ TableEntry { replacement: Some(replacement), .. }) = &found else { return Ok(found) };
        let _completing = COMPLETING.lock().await;
        let completed = replacement.complete(&entry.folder(session)?).await;
        completed.map_err(|error| error.with_note(&format!("The next use of {what} resumes its overwrite.")))?;
        if tables::load::<TableEntry>(file, what).await? == found {
            tables::store(file, &TableEntry { replacement: None, ..entry.clone() }).await?;
        }
    }
}

/// The warehouse that has a table, or else the one for new tables.
async fn warehouse_of(
    session: &CatalogSession,
    name: &TableName,
    entry: Option<&TableEntry>,
) -> Result<Location, SparkError> {
    let warehouses = external::warehouses(session)?;
    for warehouse in warehouses.iter().filter(|_| warehouses.len() > 1) {
        let directory = tables::directory(session, warehouse, &name.parts())?;
        if entry.is_some_and(|entry| is_managed_at(entry, &directory))
            || catalog::is_file(&file(session, warehouse, name)?).await?
            || folders::managed_provider(session, &directory).await?.is_some()
        {
            return Ok(warehouse.clone());
        }
    }
    session.warehouse()
}

fn is_managed_at(entry: &TableEntry, directory: &Location) -> bool {
    !entry.external && entry.location == directory.plain()
}

fn file(session: &CatalogSession, warehouse: &Location, name: &TableName) -> Result<Location, SparkError> {
    Ok(tables::entries_directory(warehouse)?.join(tables::entry_name(session, &name.parts(), SUFFIX)?))
}

/// Whether a table would not be found, or not as it is, without an entry file.
fn needs_file(
    session: &CatalogSession,
    warehouse: &Location,
    name: &TableName,
    entry: &TableEntry,
) -> Result<bool, SparkError> {
    Ok(entry.external
        || entry.is_like_hive
        || entry.format(session).is_none()
        || !is_managed_at(entry, &tables::directory(session, warehouse, &name.parts())?))
}
