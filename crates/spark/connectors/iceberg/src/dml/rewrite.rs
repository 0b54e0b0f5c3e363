//! The files that a statement reads and replaces in one version of a table, and its runs after conflicts.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_backoff::Backoff;
use andiron_connector_api::connector::{ConnectorSession, Pending, TargetTable, WriteInput};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Change, ReadSet, Removal};
use andiron_iceberg_metadata::errors::is_validation;
use andiron_iceberg_metadata::limits::{DML_RERUNS_MAX, DML_WAIT_MS_MAX, DML_WAIT_MS_MIN};
use andiron_iceberg_metadata::manifest::DataFile;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::{ScanFile, plan};
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_plan::spec::Expr;
use andiron_planner::Resolved;
use andiron_tables::same_name;
use andiron_tables::target::{self, FILE_COLUMN};
use andiron_values::{Options, SparkError};
use datafusion::catalog::TableProvider;

use crate::{files, lineage, reference, scan, write};

/// Runs a statement on the latest version, and again while its commit conflicts with another writer's, so that the
/// result is that of running after that writer.
pub(super) async fn rerun_after_conflict<'a>(
    session: &'a dyn ConnectorSession,
    target: &'a TargetTable,
    command: &str,
    statement: &(dyn Fn(Rewrite<'a>) -> Pending<'a, Table> + Sync),
) -> Result<(), SparkError> {
    let mut table = reference::open(session.conf(), &target.path).await?;
    let mut reruns = 0;
    while let Err(error) = statement(Rewrite::new(session, table.clone(), target, command)?).await {
        table = version_for_rerun(&table, error, reruns).await?;
        reruns += 1;
    }
    Ok(())
}

/// Waits, and returns the version on which a statement that has failed on `table` runs again. Returns the error if it is no
/// conflict, or if the statement has run too often.
pub(crate) async fn version_for_rerun(table: &Table, error: SparkError, reruns: u32) -> Result<Table, SparkError> {
    if reruns >= DML_RERUNS_MAX || !is_validation(&error) {
        return Err(error);
    }
    tokio::time::sleep(Backoff::new(DML_WAIT_MS_MIN, DML_WAIT_MS_MAX).jittered(reruns)).await;
    let latest = table.refresh().await?;
    if latest.metadata_file == table.metadata_file {
        return Err(error);
    }
    tracing::info!(table = table.name(), "a statement on an Iceberg table runs again");
    Ok(latest)
}

/// One run of a statement.
pub(super) struct Rewrite<'a> {
    pub(super) session: &'a dyn ConnectorSession,
    pub(super) table: Table,
    pub(super) target: &'a TargetTable,
    is_serializable: bool,
}

impl<'a> Rewrite<'a> {
    /// `command` is the statement's name in the properties of a table.
    pub(super) fn new(
        session: &'a dyn ConnectorSession,
        table: Table,
        target: &'a TargetTable,
        command: &str,
    ) -> Result<Self, SparkError> {
        table.metadata.check_writable()?;
        let level = table.metadata.properties.get(&format!("write.{command}.isolation-level"));
        let is_serializable = level.map_or(Ok(true), |level| write::is_serializable(level))?;
        Ok(Self { session, table, target, is_serializable })
    }

    /// The files that may have rows for a filter.
    pub(super) async fn files(&self, filter: &Predicate) -> Result<Vec<ScanFile>, SparkError> {
        plan(&self.table, self.table.metadata.current_snapshot(), filter).await
    }

    /// The rows of some files, under the statement's names for the table.
    pub(super) fn rows(&self, files: &[ScanFile]) -> Result<Resolved, SparkError> {
        self.named(scan::of_files(&self.table, files.to_vec(), None)?)
    }

    /// The same with their lineage, for rows that are written again.
    pub(super) fn rows_to_copy(&self, files: &[ScanFile]) -> Result<Resolved, SparkError> {
        self.named(scan::to_copy(&self.table, files.to_vec())?)
    }

    /// [`Self::rows`] with [`FILE_COLUMN`].
    pub(super) fn rows_with_file(&self, files: &[ScanFile]) -> Result<Resolved, SparkError> {
        let mut rows = self.named(scan::of_files(&self.table, files.to_vec(), Some(FILE_COLUMN))?)?;
        // A star after the table's name does not select it.
        rows.columns
            .iter_mut()
            .filter(|column| column.name == FILE_COLUMN)
            .for_each(|column| column.qualifiers.clear());
        Ok(rows)
    }

    fn named(&self, scan: Arc<dyn TableProvider>) -> Result<Resolved, SparkError> {
        let Self { session, table, target, .. } = self;
        let mut rows = target::rows(*session, scan, Some(target))?;
        if same_name(&target.alias, &table.identifier.name) {
            let mut name = vec![table.catalog.name().to_owned()];
            name.extend(table.identifier.namespace.iter().chain([&target.alias]).cloned());
            rows.columns.iter_mut().for_each(|column| column.qualify(&name));
        }
        Ok(rows)
    }

    /// Those of the files that have a row for which the condition is true.
    pub(super) async fn files_with(&self, files: Vec<ScanFile>, condition: &Expr) -> Result<Vec<ScanFile>, SparkError> {
        let paths = target::files_with(self.session, self.rows_with_file(&files)?, condition).await?;
        files_at(&files, &paths)
    }

    /// Writes rows that have the table's columns, followed by their lineage unless all are new.
    pub(super) async fn write(&self, rows: Resolved) -> Result<Vec<DataFile>, SparkError> {
        let Self { session, table, .. } = self;
        let has_lineage = rows.columns.len() > table.metadata.schema().fields.len();
        let metadata = if has_lineage { lineage::for_copies(&table.metadata) } else { Arc::clone(&table.metadata) };
        let rows = WriteInput::new(*session, &write::assigned(*session, &metadata, rows).await?).await?;
        files::write(*session, table, &metadata, rows, &Options::default()).await
    }

    /// The snapshot of a statement that has read the rows for `filter`. As in Iceberg, there is one even if no file
    /// changes.
    pub(super) fn change(&self, filter: Predicate, removed: Vec<ScanFile>, added: Vec<DataFile>) -> Change<'static> {
        let operation = match (removed.is_empty(), added.is_empty()) {
            (false, true) => Operation::Delete,
            (true, false) => Operation::Append,
            _ => Operation::Overwrite,
        };
        files::forget_footers(self.session, &self.table, &removed);
        let removed = Removal::Files(removed.into_iter().map(|file| file.data).collect());
        Change { operation, added, removed, read: Some(self.read(filter)), ..Change::default() }
    }

    /// The snapshot of a MERGE that only inserts. Iceberg does not validate it, so that two of them can insert one key.
    pub(super) fn append(&self, filter: Predicate, added: Vec<DataFile>) -> Change<'static> {
        Change { added, read: self.is_serializable.then(|| self.read(filter)), ..Change::default() }
    }

    fn read(&self, filter: Predicate) -> ReadSet {
        ReadSet { snapshot_id: self.table.metadata.current_snapshot_id, filter, is_serializable: self.is_serializable }
    }
}

/// The files with these values of [`FILE_COLUMN`].
pub(super) fn files_at(files: &[ScanFile], paths: &HashSet<String>) -> Result<Vec<ScanFile>, SparkError> {
    let found: Vec<_> = files.iter().filter(|file| paths.contains(&file.data.file.path)).cloned().collect();
    if found.len() < paths.len() {
        return Err(SparkError::internal("a scan has returned rows of a file that it was not given"));
    }
    Ok(found)
}
