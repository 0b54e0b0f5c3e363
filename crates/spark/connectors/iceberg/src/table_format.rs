//! The statements on Iceberg's tables and catalogs, as the engine calls them.

use andiron_connector_api::connector::catalog_plugin::{self, SESSION_CATALOG};
use andiron_connector_api::connector::metastore::Metastore;
use andiron_connector_api::connector::rewind::RewindableFormat;
use andiron_connector_api::connector::{
    CatalogPlugin, ConnectorSession, Pending, RowCounts, SinkWrite, SourceRead, TableDetails, TableFormat, TargetTable,
};
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalogs::glue::is_other_format;
use andiron_iceberg_metadata::catalogs::{CLASSES, is_embedded_hive, is_in_glue, is_of_aws};
use andiron_iceberg_metadata::errors::exception;
use andiron_plan::spec::{CreateTable, Expr, MergeIntoTable, Options, Relation, StructType, TableOperation};
use andiron_planner::Resolved;
use andiron_planner::read_set::RowsVersion;
use andiron_store::Location;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::error::quote_name;
use datafusion::catalog::TableProvider;

use crate::options::reading;
use crate::reference::{self, Selected, catalog, identifier};
use crate::{Iceberg, alter, create, defaults, details, dml, procedures, scan, types, write};

impl TableFormat for Iceberg {
    fn rewindable(&self) -> Option<&dyn RewindableFormat> {
        Some(self)
    }

    fn catalogs(&self) -> Option<&dyn CatalogPlugin> {
        Some(self)
    }

    fn locations<'a>(&'a self, path: &'a str, conf: &'a Conf) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let selected = reference::select(conf, path).await?.ok_or_else(|| SparkError::table_not_found(path))?;
            Ok(reference::endpoint_of(&selected.table).locations().to_vec())
        })
    }

    /// The warehouse has no Iceberg tables: they are found through their catalogs.
    fn is_table<'a>(&'a self, _directory: &'a Location) -> Pending<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    fn schema<'a>(&'a self, path: &'a str, conf: &'a Conf) -> Pending<'a, Option<StructType>> {
        Box::pin(async move {
            let columns = |Selected { table, metadata_table, .. }| match metadata_table {
                Some(name) => crate::metadata_tables::schema(&table, &name),
                None => defaults::declared_columns(table.metadata.schema()),
            };
            reference::select(conf, path).await?.map(columns).transpose()
        })
    }

    fn has_types_of(&self, columns: &StructType) -> bool {
        types::from_spark(columns).is_ok()
    }

    fn details<'a>(&'a self, path: &'a str, conf: &'a Conf) -> Pending<'a, TableDetails> {
        Box::pin(async move {
            let selected = reference::select(conf, path).await?.ok_or_else(|| SparkError::table_not_found(path))?;
            let mut found = details::details(&selected.table.metadata)?;
            if selected.metadata_table.is_some() {
                found.properties.retain(|(key, _)| key == "format" || key == "current-snapshot-id");
                (found.transforms, found.comment) = (Vec::new(), None);
            }
            Ok(found)
        })
    }

    fn create<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        create: &'a CreateTable,
        rows: Option<Resolved>,
        request: SinkWrite,
        _is_named: bool,
    ) -> Pending<'a, ()> {
        Box::pin(async move { create::create(session, create, rows, &request).await })
    }

    fn inserted_rows(
        &self,
        session: &dyn ConnectorSession,
        rows: Resolved,
        table: &StructType,
        names: &[String],
    ) -> Result<Resolved, SparkError> {
        write::inserted_rows(session, rows, table, names)
    }

    fn delete<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        table: &'a TargetTable,
        condition: Option<&'a Expr>,
    ) -> Pending<'a, Option<RowCounts>> {
        Box::pin(async move { dml::delete(session, table, condition).await.map(|()| None) })
    }

    fn update<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        table: &'a TargetTable,
        assignments: &'a [(Expr, Expr)],
        condition: Option<&'a Expr>,
    ) -> Pending<'a, Option<RowCounts>> {
        Box::pin(async move { dml::update(session, table, assignments, condition).await.map(|()| None) })
    }

    fn merge<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        table: &'a TargetTable,
        merge: &'a MergeIntoTable,
    ) -> Pending<'a, Option<RowCounts>> {
        Box::pin(async move { dml::merge(session, table, merge).await.map(|()| None) })
    }

    fn run<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        table: &'a TargetTable,
        operation: &'a TableOperation,
    ) -> Pending<'a, Option<Relation>> {
        Box::pin(async move {
            let TableOperation::Alter(change) = operation else {
                let name = operation.name();
                let table = &table.path;
                let message = format!("{name} is only supported for Delta tables, and {table} is an Iceberg table.");
                return Err(SparkError::analysis("DELTA_ONLY_OPERATION", "0AKDD", message));
            };
            alter::alter(session, &reference::open(session.conf(), &table.path).await?, change).await.map(|()| None)
        })
    }

    fn rows_version(&self, table: &dyn TableProvider) -> Option<RowsVersion> {
        scan::rows_version(table)
    }

    fn reads_latest(&self, read: &SourceRead) -> bool {
        !scan::TIME_TRAVEL
            .iter()
            .chain(&[reading::START_SNAPSHOT_ID.key])
            .any(|option| read.options.get(option).is_some())
    }
}

/// Whether the session's catalog is Iceberg's `SparkCatalog`, which unlike `SparkSessionCatalog` passes nothing on to Spark's.
fn has_only_iceberg(conf: &Conf) -> bool {
    let [of_iceberg_only, _] = CLASSES;
    catalog_plugin::class(conf, SESSION_CATALOG).is_some_and(|class| class.trim() == of_iceberg_only)
}

impl CatalogPlugin for Iceberg {
    fn has_class(&self, class: &str) -> bool {
        CLASSES.contains(&class.trim())
    }

    fn glue(&self) -> Option<&dyn Metastore> {
        Some(&crate::glue::SessionGlue)
    }

    fn is_default_format(&self, conf: &Conf) -> bool {
        self.replaces_warehouse(conf) || has_only_iceberg(conf) && is_of_aws(conf, SESSION_CATALOG)
    }

    fn replaces_warehouse(&self, conf: &Conf) -> bool {
        has_only_iceberg(conf)
            && !is_in_glue(conf, SESSION_CATALOG)
            && !is_embedded_hive(conf, SESSION_CATALOG)
            && !catalog_plugin::is_replaced(conf, SESSION_CATALOG)
    }

    fn namespaces<'a>(&'a self, conf: &'a Conf, parent: &'a [String]) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, parent)?;
            catalog.namespaces(levels).await?.ok_or_else(|| no_namespace(levels))
        })
    }

    fn namespace<'a>(&'a self, conf: &'a Conf, name: &'a [String]) -> Pending<'a, Option<Options>> {
        Box::pin(async move {
            if is_in_embedded_hive(conf, name) {
                return Ok(None);
            }
            let (catalog, levels) = catalog(conf, name)?;
            Ok(catalog.namespace(levels).await?.map(Vec::from_iter))
        })
    }

    fn create_namespace<'a>(&'a self, conf: &'a Conf, name: &'a [String], properties: Options) -> Pending<'a, ()> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, name)?;
            if catalog.create_namespace(levels, &Properties::from_iter(properties)).await? {
                return Ok(());
            }
            let name = quote_name(&levels.join("."));
            let message = format!("Cannot create schema {name} because it already exists.");
            Err(SparkError::analysis("SCHEMA_ALREADY_EXISTS", "42P06", message).with("schemaName", name))
        })
    }

    fn alter_namespace<'a>(
        &'a self,
        conf: &'a Conf,
        name: &'a [String],
        set: Options,
        unset: Vec<String>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, name)?;
            catalog.alter_namespace(levels, &Properties::from_iter(set), &unset).await
        })
    }

    fn drop_namespace<'a>(&'a self, conf: &'a Conf, name: &'a [String]) -> Pending<'a, ()> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, name)?;
            if catalog.drop_namespace(levels).await? { Ok(()) } else { Err(no_namespace(levels)) }
        })
    }

    fn tables<'a>(&'a self, conf: &'a Conf, namespace: &'a [String]) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, namespace)?;
            if levels.is_empty() {
                return Err(SparkError::illegal_argument(format!(
                    "Missing database in table identifier: name a namespace of the catalog {}",
                    catalog.name()
                )));
            }
            let missing =
                || exception("NoSuchNamespaceException", format!("Namespace does not exist: {}", levels.join(".")));
            catalog.tables(levels).await?.ok_or_else(missing)
        })
    }

    fn has_table<'a>(&'a self, conf: &'a Conf, name: &'a [String]) -> Pending<'a, bool> {
        Box::pin(async move {
            if is_in_embedded_hive(conf, name) {
                return Ok(false);
            }
            match reference::select(conf, &catalog_plugin::reference(name)).await {
                Err(error) if is_of_session(name) && is_other_format(&error) => Ok(false),
                found => Ok(found?.is_some()),
            }
        })
    }

    fn drop_table<'a>(&'a self, conf: &'a Conf, name: &'a [String], purge: bool) -> Pending<'a, ()> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, name)?;
            let is_dropped = catalog.drop_table(&identifier(levels), purge).await?;
            if is_dropped { Ok(()) } else { Err(SparkError::table_not_found(&name.join("."))) }
        })
    }

    fn rename_table<'a>(&'a self, conf: &'a Conf, from: &'a [String], to: &'a [String]) -> Pending<'a, ()> {
        Box::pin(async move {
            let (catalog, levels) = catalog(conf, from)?;
            catalog.rename_table(&identifier(levels), &identifier(to.get(1..).unwrap_or_default())).await
        })
    }

    fn call<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        procedure: &'a [String],
        arguments: &'a [(Option<String>, Expr)],
    ) -> Pending<'a, Relation> {
        Box::pin(async move {
            let (catalog, name) = catalog(session.conf(), procedure)?;
            procedures::call(session, catalog.name(), name, arguments).await
        })
    }
}

fn is_of_session(name: &[String]) -> bool {
    name.first().is_some_and(|first| first == SESSION_CATALOG)
}

/// Programs often define a session catalog of Hive that they do not use. The warehouse still serves them.
fn is_in_embedded_hive(conf: &Conf, name: &[String]) -> bool {
    is_of_session(name) && is_embedded_hive(conf, SESSION_CATALOG)
}

fn no_namespace(levels: &[String]) -> SparkError {
    let name = quote_name(&levels.join("."));
    let message =
        format!("The schema {name} cannot be found. Verify the spelling and correctness of the schema and catalog.");
    SparkError::analysis("SCHEMA_NOT_FOUND", "42704", message).with("schemaName", name)
}
