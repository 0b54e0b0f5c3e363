//! The catalog `spark_catalog`. A Delta table in the warehouse describes itself. Any other table has an entry file there
//! with its location and schema, so that it survives a restart.

use andiron_connectors::connector::Pending;
use andiron_store::{Location, catalog};
use andiron_values::SparkError;
use futures::{StreamExt, TryStreamExt};

use super::catalogs::{TableCatalog, TableName};
use super::entry::TableEntry;
use super::renames::Move;
use super::{databases, tables};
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
            let warehouse = session.warehouse()?;
            let mut names = vec![DEFAULT_DATABASE.to_owned()];
            for entry in catalog::names(&warehouse).await? {
                if let Some(name) = entry.strip_suffix(".db")
                    && catalog::is_directory(&warehouse.join(&entry)).await?
                {
                    names.push(name.to_owned());
                }
            }
            names.sort();
            Ok(names)
        })
    }

    fn tables<'a>(&'a self, session: &'a CatalogSession, database: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let mut names = tables::entry_names(session, database, SUFFIX).await?;
            let folder = &databases::folder(session, database)?;
            let if_table = |name: String| async move {
                tables::provider_at(session, &folder.join(&name)).await.map(|found| found.map(|_| name))
            };
            let checks = futures::stream::iter(catalog::names(folder).await?).map(if_table);
            let with_log: Vec<_> = checks.buffered(CONCURRENT_CHECKS).try_collect().await?;

            names.extend(with_log.into_iter().flatten());
            names.sort();
            names.dedup();
            Ok(names)
        })
    }

    fn table<'a>(&'a self, session: &'a CatalogSession, name: &'a TableName) -> Pending<'a, Option<TableEntry>> {
        Box::pin(async move {
            let what = format!("the table {}.{}", name.database, name.table);
            if let Some(entry) = tables::load(&file(session, name)?, &what).await? {
                return Ok(Some(entry));
            }
            let location = tables::warehouse_location(session, &name.parts()[1..])?;
            let provider = tables::provider_at(session, &location).await?;
            Ok(provider.map(|provider| TableEntry::new(provider, location.plain(), false)))
        })
    }

    fn set_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        name: &'a TableName,
        entry: Option<&'a TableEntry>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            match entry {
                Some(entry) if needs_file(session, name, entry)? => tables::store(&file(session, name)?, entry).await,
                _ => catalog::remove_file(&file(session, name)?).await,
            }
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
            let (old, new) = (entry.folder(session)?, tables::managed_location(session, &to.parts()).await?);
            let entry = TableEntry { location: new.plain(), ..entry };
            let entry = needs_file(session, to, &entry)?.then_some(entry);
            Move::new([&old, &new], [&file(session, from)?, &file(session, to)?], entry)?.run()
        })
    }
}

fn file(session: &CatalogSession, name: &TableName) -> Result<Location, SparkError> {
    tables::entry_file(session, &name.parts(), SUFFIX)
}

/// Whether a table would not be found without an entry file.
fn needs_file(session: &CatalogSession, name: &TableName, entry: &TableEntry) -> Result<bool, SparkError> {
    Ok(entry.external
        || entry.format(session).is_none()
        || entry.location != tables::warehouse_location(session, &name.parts())?.plain())
}
