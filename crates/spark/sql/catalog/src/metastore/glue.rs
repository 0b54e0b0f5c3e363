//! The catalog `spark_catalog` in Glue. It serves Delta tables, and lists all. A table of plain files has partitions with locations of
//! their own, so the files in its folder need not be its rows.

use andiron_connector_api::connector::Pending;
use andiron_connector_api::connector::metastore::{DatabaseProperties, Metastore, is_glue};
use andiron_store::Location;
use andiron_values::{SparkError, settings};

use super::catalogs::{TableCatalog, TableName};
use super::databases::{self, DatabaseEntry};
use super::entry::{TableEntry, absolute};
use super::external::{self, not_in_glue};
use super::tables;
use crate::session::CatalogSession;

pub(super) const DELTA: &str = "delta";
const COMMENT: &str = "comment";
const LOCATION: &str = "location";
const FOR_ICEBERG: &str = "For Iceberg tables, set `spark.sql.catalog.spark_catalog` to \
    org.apache.iceberg.spark.SparkSessionCatalog, and `spark.sql.catalog.spark_catalog.type` to glue. Their \
    names have only lowercase letters, digits and underscores, unless `glue.skip-name-validation` is set.";

pub(super) struct Glue;

fn metastore(session: &CatalogSession) -> Result<&'static dyn Metastore, SparkError> {
    external::metastore(session)?.ok_or_else(|| SparkError::unsupported("a change of the metastore during a statement"))
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names
}

pub(super) fn database_entry(mut properties: DatabaseProperties) -> DatabaseEntry {
    let comment = properties.remove(COMMENT);
    let location = properties.remove(LOCATION);
    DatabaseEntry { comment, location, properties: Vec::from_iter(properties) }
}

pub(super) fn database_properties(session: &CatalogSession, entry: DatabaseEntry) -> DatabaseProperties {
    let mut properties = DatabaseProperties::from_iter(entry.properties);
    properties.retain(|key, _| !tables::is_store_setting(key));
    properties.extend(entry.comment.map(|comment| (COMMENT.to_owned(), comment)));
    properties.extend(entry.location.map(|location| (LOCATION.to_owned(), absolute(&location, session.conf()))));
    properties
}

/// The folder of a new database without LOCATION. The server's own warehouse is of no use to the other users of Glue.
pub(super) fn default_location(session: &CatalogSession, database: &str) -> Option<String> {
    let conf = session.conf();
    let of_iceberg = conf.get(&format!("{}{}.warehouse", settings::CATALOG_PREFIX, tables::CATALOG));
    let of_spark = conf.given(settings::WAREHOUSE_DIR).filter(|folder| Location::parse_catalog(folder, conf).is_ok());
    let warehouse = if is_glue(conf) { of_spark.or(of_iceberg) } else { of_iceberg }?;
    Some(format!("{}/{database}.db", warehouse.trim_end_matches('/')))
}

/// The location of a table's database.
pub(super) async fn database_folder(session: &CatalogSession, name: &[String]) -> Result<Location, SparkError> {
    let (database, table) = tables::checked_parts(session, name)?;
    let location = databases::entry(session, &database).await?.location.ok_or_else(|| {
        SparkError::illegal_argument(format!(
            "The database {database} has no location in Glue. Give one to it or to the table {table}."
        ))
    })?;
    Location::parse_catalog(&location, session.conf())
}

/// The entry of a table of any format, which is only good for a listing. None unless Glue has the table.
pub async fn listed(session: &CatalogSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    let Ok(Some(metastore)) = external::metastore(session) else { return Ok(None) };
    if super::plugins::table(session, name)?.is_some() {
        return Ok(None);
    }
    let (database, table) = tables::parts(session, name)?;
    let found = metastore.table(session.conf(), &database, &table).await?;
    Ok(found.map(|table| TableEntry::new(table.provider, table.location.unwrap_or_default(), table.is_external)))
}

impl TableCatalog for Glue {
    fn name(&self) -> &'static str {
        tables::CATALOG
    }

    fn databases<'a>(&'a self, session: &'a CatalogSession) -> Pending<'a, Vec<String>> {
        Box::pin(async move { metastore(session)?.databases(session.conf()).await.map(sorted) })
    }

    fn tables<'a>(&'a self, session: &'a CatalogSession, database: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(async move { metastore(session)?.tables(session.conf(), database).await.map(sorted) })
    }

    fn table<'a>(&'a self, session: &'a CatalogSession, name: &'a TableName) -> Pending<'a, Option<TableEntry>> {
        Box::pin(async move {
            let Some(entry) = listed(session, &name.parts()).await? else { return Ok(None) };
            let name = format!("{}.{}", name.database, name.table);
            match entry.provider.as_str() {
                DELTA if entry.location.is_empty() => Err(not_in_glue(&format!("the table {name} without a location"))),
                DELTA => Ok(Some(entry)),
                "view" => Err(not_in_glue(&format!("the view {name}"))),
                "iceberg" => {
                    let what = format!("the iceberg table {name} in Glue without Iceberg's catalog");
                    Err(SparkError::unsupported(what).with_note(FOR_ICEBERG))
                }
                provider => Err(not_in_glue(&format!("the {provider} table {name}"))),
            }
        })
    }

    fn set_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        TableName { database, table, .. }: &'a TableName,
        entry: Option<&'a TableEntry>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let metastore = metastore(session)?;
            let Some(entry) = entry else { return metastore.drop_table(session.conf(), database, table).await };
            external::check_provider(session, Some(&entry.provider))?;
            metastore.add_delta_table(session.conf(), database, table, &entry.location, entry.external).await
        })
    }

    fn add_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        name: &'a TableName,
        entry: &'a TableEntry,
    ) -> Pending<'a, ()> {
        // Glue rejects a name that has other files.
        self.set_table(session, name, Some(entry))
    }

    fn rename_table<'a>(
        &'a self,
        _: &'a CatalogSession,
        _: &'a TableName,
        _: &'a TableName,
        _: TableEntry,
    ) -> Pending<'a, ()> {
        Box::pin(async { Err(not_in_glue("RENAME TO of a Delta table")) })
    }
}
