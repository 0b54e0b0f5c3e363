//! The keys that upserts have deleted, in an Iceberg table below the mirror's. No catalog lists it.

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_iceberg_metadata::catalog::{Catalog, Identifier, Table};
use andiron_iceberg_metadata::commit::{Change, Epoch, Removal, update};
use andiron_iceberg_metadata::evolution::{Definition, FORMAT_VERSION, set_properties};
use andiron_iceberg_metadata::ownership::mark;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_planner::Resolved;
use andiron_tables::mirror::DELETED_KEYS;
use andiron_tables::widening::Growth;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};

use super::{all_rows, columns, upkeep};
use crate::{files, types, write};

/// The property of a mirror's table whose deleted keys are in a folder with its [`mark`].
const HAS_MARKED_FOLDER: &str = "andiron.mirror.marks-deleted-keys";

pub(super) struct DeletedTable {
    catalog: Arc<dyn Catalog>,
    identifier: Identifier,
    /// Allows the types of the mirror's table.
    format_version: u8,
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
        let suffix = if table.metadata.flag(HAS_MARKED_FOLDER, false) { mark(&table.metadata) } else { String::new() };
        let path = format!("{}/{DELETED_KEYS}{suffix}", table.metadata.location.trim_end_matches('/'));
        let (catalog, identifier) = andiron_iceberg_metadata::catalogs::at_path(table.io.clone(), &path);
        Self { catalog, identifier, format_version: table.metadata.format_version.max(2), changed: None }
    }

    /// Leaves a table that has never had rows without deleted keys, and returns its latest version. A REST catalog may have
    /// given it the folder of a renamed table, whose keys must stay.
    pub(super) async fn start(mut table: Table) -> Result<Table, SparkError> {
        // That service deletes the files that no snapshot has.
        if table.metadata.location.trim_end_matches('/').ends_with("--table-s3") {
            return Err(SparkError::unsupported("a mirror with upserts in S3 Tables"));
        }
        if table.catalog.location(&table.identifier).is_none() {
            let marked = [(HAS_MARKED_FOLDER.to_owned(), true.to_string())];
            table = update(&table, &|draft| set_properties(draft, marked.clone().into())).await?;
        }
        let deleted = Self::of(&table);
        if table.io.deletes(&table.metadata.location) {
            deleted.catalog.drop_table(&deleted.identifier, false).await?;
        } else if let Some(keys) = deleted.load().await? {
            // The files must stay, so a snapshot removes their rows.
            let removed = Removal::Rows(Predicate::True);
            files::commit(&keys, &Change { operation: Operation::Delete, removed, ..Change::default() }).await?;
        }
        Ok(table)
    }

    async fn load(&self) -> Result<Option<Table>, SparkError> {
        Arc::clone(&self.catalog).load(&self.identifier).await
    }

    async fn stage(&self, rows: &Resolved) -> Result<Table, SparkError> {
        let fields = types::from_spark(&nullable_schema(&rows.schema()?))?;
        let version = (FORMAT_VERSION.to_owned(), self.format_version.to_string());
        let properties = upkeep::table_properties().chain([version]).collect();
        let definition = Definition { fields, properties, ..Definition::default() };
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
            Some(table) => columns::fit(session, table, &rows.schema()?, Some(Growth::FieldsAndNumbers)).await?,
            None => self.stage(rows).await?,
        };
        let rows = write::completed(session, &table.metadata, rows)?.unwrap_or_else(|| rows.clone());
        let rows = WriteInput::new(session, &rows).await?;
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
