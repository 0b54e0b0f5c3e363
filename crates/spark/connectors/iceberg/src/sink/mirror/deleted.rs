//! The keys that upserts have deleted, in an Iceberg table below the mirror's. No catalog lists it.

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_iceberg_metadata::catalog::{Catalog, Identifier, Table};
use andiron_iceberg_metadata::commit::{Change, Epoch};
use andiron_iceberg_metadata::evolution::Definition;
use andiron_planner::Resolved;
use andiron_tables::mirror::DELETED_KEYS;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};

use super::{all_rows, upkeep};
use crate::{files, types, write};

pub(super) struct DeletedTable {
    catalog: Arc<dyn Catalog>,
    identifier: Identifier,
    /// The version after the last append, if there was one.
    pub(super) changed: Option<Table>,
}

/// None unless the table is that of a mirror that has deleted a key.
pub(crate) async fn deleted_keys(table: &Table) -> Result<Option<Table>, SparkError> {
    DeletedTable::of(table).load().await
}

impl DeletedTable {
    /// It is opened with the credentials of the mirror's table.
    pub(super) fn of(table: &Table) -> Self {
        let path = format!("{}/{DELETED_KEYS}", table.metadata.location.trim_end_matches('/'));
        let (catalog, identifier) = andiron_iceberg_metadata::catalogs::at_path(table.io.clone(), &path);
        Self { catalog, identifier, changed: None }
    }

    /// A REST catalog keeps the files of a dropped table, and may give its folder to the next one of that name.
    pub(super) async fn clear(&self) -> Result<(), SparkError> {
        self.catalog.drop_table(&self.identifier, false).await.map(drop)
    }

    async fn load(&self) -> Result<Option<Table>, SparkError> {
        Arc::clone(&self.catalog).load(&self.identifier).await
    }

    async fn stage(&self, rows: &Resolved) -> Result<Table, SparkError> {
        let fields = types::from_spark(&nullable_schema(&rows.schema()?))?;
        let definition =
            Definition { fields, properties: upkeep::table_properties().collect(), ..Definition::default() };
        Arc::clone(&self.catalog).stage(&self.identifier, definition.metadata()?).await
    }

    pub(super) async fn rows(&self, session: &dyn ConnectorSession) -> Result<Option<Resolved>, SparkError> {
        match self.load().await? {
            Some(table) => all_rows(session, &table).await.map(Some),
            None => Ok(None),
        }
    }

    pub(super) async fn append(&mut self, session: &dyn ConnectorSession, rows: &Resolved) -> Result<(), SparkError> {
        let table = match self.load().await? {
            Some(table) => table,
            None => self.stage(rows).await?,
        };
        let rows = WriteInput::new(session, &write::assigned(session, &table.metadata, rows.clone()).await?).await?;
        let added = files::write(session, &table, &table.metadata, rows, &Options::default()).await?;
        // Each attempt of a batch may add keys, so the snapshot names the batch without being its only one.
        let epoch =
            session.statement().writes().map(|it| Epoch { query_id: it.query_id().to_owned(), batch_id: it.batch() });
        let summary = epoch.map(|epoch| epoch.summary()).unwrap_or_default();
        let latest = files::commit(&table, &Change { added, summary, ..Change::default() }).await?;
        self.changed = Some(latest);
        Ok(())
    }
}
