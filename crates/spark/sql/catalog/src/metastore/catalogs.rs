//! The names of what the warehouse stores. [`super::plugins`] tells whether a name is one of another catalog.

use andiron_connector_api::connector::Pending;
use andiron_values::SparkError;
use andiron_values::error::quote_name;

use super::entry::TableEntry;
use super::glue::Glue;
use super::warehouse::Warehouse;
use super::{external, plugins};
use crate::session::CatalogSession;

/// The databases and tables of one catalog. All names are in lower case.
pub trait TableCatalog: Sync {
    fn name(&self) -> &'static str;

    /// The sorted names of the databases.
    fn databases<'a>(&'a self, session: &'a CatalogSession) -> Pending<'a, Vec<String>>;

    /// The sorted names of the tables in a database.
    fn tables<'a>(&'a self, session: &'a CatalogSession, database: &'a str) -> Pending<'a, Vec<String>>;

    fn table<'a>(&'a self, session: &'a CatalogSession, name: &'a TableName) -> Pending<'a, Option<TableEntry>>;

    /// Adds, replaces or removes the entry of a table. Its files stay as they are.
    fn set_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        name: &'a TableName,
        entry: Option<&'a TableEntry>,
    ) -> Pending<'a, ()>;

    /// Adds the entry of a new table. Fails if another table has got the name meanwhile.
    fn add_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        name: &'a TableName,
        entry: &'a TableEntry,
    ) -> Pending<'a, ()>;

    /// Gives a table a free name. If it is interrupted, the table is whole under one of the names.
    fn rename_table<'a>(
        &'a self,
        session: &'a CatalogSession,
        from: &'a TableName,
        to: &'a TableName,
        entry: TableEntry,
    ) -> Pending<'a, ()>;
}

/// The full name of a table or view, in lower case.
#[derive(Clone)]
pub struct TableName {
    pub catalog: &'static dyn TableCatalog,
    pub database: String,
    pub table: String,
}

impl TableName {
    pub fn parts(&self) -> Vec<String> {
        vec![self.catalog.name().to_owned(), self.database.clone(), self.table.clone()]
    }
}

const WAREHOUSE: &dyn TableCatalog = &Warehouse;

/// The catalog `spark_catalog`. With a metastore that is not supported, each operation of the warehouse fails.
pub(super) fn of_session(session: &CatalogSession) -> &'static dyn TableCatalog {
    if matches!(external::metastore(session), Ok(Some(_))) { &Glue } else { WAREHOUSE }
}

/// Whether a name is that of the session's catalog, or of one that it stands in for.
pub fn is_of_session(session: &CatalogSession, name: &str) -> bool {
    named(name).is_some() || plugins::is_alias(session, name)
}

/// Finds a catalog by its name, in any case.
pub fn named(name: &str) -> Option<&'static dyn TableCatalog> {
    WAREHOUSE.name().eq_ignore_ascii_case(name).then_some(WAREHOUSE)
}

/// Completes a name with the session's current database.
pub fn table_name(session: &CatalogSession, name: &[String]) -> Result<TableName, SparkError> {
    let (database, table) = match name {
        [table] => (session.catalog().database(), table),
        [database, table] => (database.to_lowercase(), table),
        [catalog, database, table] if is_of_session(session, catalog) => (database.to_lowercase(), table),
        _ => return Err(nested_namespace(name)),
    };
    Ok(TableName { catalog: of_session(session), database, table: table.to_lowercase() })
}

/// Spark's error for a name that has too many parts.
pub fn nested_namespace(name: &[String]) -> SparkError {
    let namespace = quote_name(&name[..name.len().saturating_sub(1)].join("."));
    let message = format!("{} requires a single-part namespace, but got {namespace}.", Warehouse.name());
    SparkError::analysis("REQUIRES_SINGLE_PART_NAMESPACE", "42K05", message)
        .with("sessionCatalog", Warehouse.name())
        .with("namespace", namespace)
}
