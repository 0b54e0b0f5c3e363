//! Appends, overwrites and the creation of tables: the rows are written, and one transaction commits their files.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_connectors::connector::{ConnectorSession, WriteInput};
use andiron_plan::spec::{Expr, SaveMode, StructType};
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use deltalake::kernel::LogicalFileView;
use serde_json::json;

use super::commit::{Operation, TableState};
use super::conflicts::PROTOCOL_CHANGED;
use super::dml::write_deletions;
use super::files::{Written, write_changed, write_files};
use super::log::{Log, Table};
use super::partition_values::partition_key;
use super::plan::WritePlan;
use super::properties::Properties;
use super::reads::{Predicate, ReadFiles};
use super::rules::Rules;
use super::target::Target;
use super::transaction::{FileChanges, Transaction};
use super::{DeltaOutcome, DeltaWrite, replace};

/// A write that has passed its checks and whose rows can now be computed.
pub struct Prepared<'a> {
    session: &'a dyn ConnectorSession,
    write: &'a DeltaWrite,
    table: Table,
    transaction: Transaction<'a>,
    plan: WritePlan,
    target: Arc<Target>,
}

/// Opens the table and decides what the write does to it; none if it does nothing.
pub async fn prepare<'a>(
    session: &'a dyn ConnectorSession,
    incoming: &StructType,
    write: &'a DeltaWrite,
) -> Result<Option<Prepared<'a>>, SparkError> {
    prepare_at(session, &Log::with_options(&write.path, session.conf(), &write.options)?, incoming, write).await
}

/// [`prepare`] for a writer that keeps the table's log between writes.
pub(super) async fn prepare_at<'a>(
    session: &'a dyn ConnectorSession,
    log: &Log,
    incoming: &StructType,
    write: &'a DeltaWrite,
) -> Result<Option<Prepared<'a>>, SparkError> {
    super::test_hook::pause().await;
    // A new table is checked before its directory is created.
    let (table, new_table) = match log.open().await? {
        Some(table) => (table, None),
        None => {
            let plan = WritePlan::new(session, None, incoming, write)?;
            (log.unloaded()?, Some(plan))
        }
    };

    let Some(transaction) = Transaction::begin(session, &table, write.txn.clone()).await? else { return Ok(None) };
    let plan = match (new_table, write.mode) {
        (Some(plan), _) => plan,
        (None, SaveMode::Ignore) => return Ok(None),
        (None, SaveMode::ErrorIfExists) => return Err(path_exists(&write.path)),
        (None, SaveMode::Append) => WritePlan::new(session, Some(&table), incoming, write)?,
        (None, SaveMode::Overwrite) => {
            Properties::of(&TableState::of(&table)?).check_removable()?;
            WritePlan::new(session, Some(&table), incoming, write)?
        }
    };

    let conditions = write.replaced.iter().map(|replaced| (replaced.sql.clone(), replaced.condition.clone()));
    let provided: Vec<String> = incoming.fields.iter().map(|field| field.name.clone()).collect();
    let arrow = plan.arrow_schema()?;
    let configuration = plan.after.configuration();
    let rules = Rules::new(session, &plan.schema, &arrow, &configuration, &provided, conditions.collect()).await?;
    let target = Arc::new(plan.target(transaction.files(), rules, &write.options)?);
    Ok(Some(Prepared { session, write, table, transaction, plan, target }))
}

fn path_exists(path: &str) -> SparkError {
    let message = format!("Cannot write to already existent path {path} without setting OVERWRITE = 'true'.");
    SparkError::analysis("DELTA_PATH_EXISTS", "42K04", message)
}

fn removals(files: &[LogicalFileView]) -> FileChanges {
    FileChanges { removed: files.iter().map(|file| file.remove_action(true)).collect(), ..FileChanges::default() }
}

impl Prepared<'_> {
    /// Writes the rows and commits them.
    pub async fn run(mut self, rows: WriteInput) -> Result<DeltaOutcome, SparkError> {
        let written = write_changed(rows, None, Arc::clone(&self.target), self.has_change_data()).await?;
        let operation = self.operation(&written);
        let mut changes = self.replaced_rows(&written).await?;
        changes.added.extend(written.adds);
        changes.change_data.extend(written.change_data);

        match self.transaction.commit(&self.plan, &operation, &changes).await {
            Ok(Some(version)) => {
                Ok(DeltaOutcome::Committed { version: i64::try_from(version).unwrap_or(i64::MAX), rows: written.rows })
            }
            Ok(None) => Ok(DeltaOutcome::Skipped),
            // Another writer has created the table.
            Err(error) if self.write.mode == SaveMode::Ignore && error.class() == Some(PROTOCOL_CHANGED) => {
                Ok(DeltaOutcome::Skipped)
            }
            Err(error) => Err(error),
        }
    }

    /// The file changes that remove the overwritten rows.
    async fn replaced_rows(&mut self, written: &Written) -> Result<FileChanges, SparkError> {
        let write = self.write;
        let is_overwrite = write.mode == SaveMode::Overwrite;
        if self.plan.before.is_none() {
            if is_overwrite {
                self.transaction.record_read(Predicate::All, ReadFiles::None);
            }
            return Ok(FileChanges::default());
        }

        match &write.replaced {
            _ if !is_overwrite => Ok(FileChanges::default()),
            Some(replaced) => self.remove_rows_where(&replaced.condition).await,
            None if write.dynamic_partitions && !self.plan.partition_by.is_empty() => {
                self.remove_written_partitions(written)
            }
            None => Ok(removals(&self.all_files()?)),
        }
    }

    fn all_files(&mut self) -> Result<Vec<LogicalFileView>, SparkError> {
        self.transaction.record_read(Predicate::All, ReadFiles::Removed);
        replace::all_files(&self.table)
    }

    /// Whether the change data feed needs its own files, because only some rows of a file may be replaced.
    fn has_change_data(&self) -> bool {
        self.write.replaced.is_some() && self.plan.before.is_some() && self.plan.after.has_feed()
    }

    /// Removes the rows for which a condition is true.
    async fn remove_rows_where(&mut self, condition: &Expr) -> Result<FileChanges, SparkError> {
        let predicate = Predicate::Condition { alias: None, condition: condition.clone() };
        self.transaction.record_read(predicate, ReadFiles::Removed);
        let files = replace::files_with(self.session, &self.table, None, condition).await?;
        if files.is_empty() {
            return Ok(FileChanges::default());
        }

        let (session, table) = (self.session, &self.table);
        let target = self.plan.unchecked_target(self.transaction.files(), &self.write.options)?;
        let mut changes = removals(&files);
        if self.has_change_data() {
            let rows = replace::matching_rows(session, table, None, &files, condition).await?;
            changes.change_data = write_deletions(session, rows, &target).await?;
        }
        let rest = replace::remaining_rows(session, table, None, &files, condition).await?;
        changes.added = write_files(rest, target).await?.adds;
        Ok(changes)
    }

    /// Removes the table's files in partitions that were written.
    fn remove_written_partitions(&mut self, written: &Written) -> Result<FileChanges, SparkError> {
        let zone = Zone::of_session(&self.session.conf().time_zone_name())?;
        let key =
            |path: &str, values: &_| partition_key(path, values, &self.plan.schema, &self.plan.partition_by, zone);
        let partitions: HashSet<_> = written.adds.iter().map(|add| key(&add.path, &add.partition_values)).collect();
        let mut files = replace::all_files(&self.table)?;
        files.retain(|file| partitions.contains(&key(&file.path(), &file.partition_values_map())));
        self.transaction.record_read(Predicate::Partitions(partitions), ReadFiles::None);
        Ok(removals(&files))
    }

    fn operation(&self, written: &Written) -> Operation {
        let write = self.write;
        // Spark writes its metrics as text.
        let metrics = vec![
            ("numFiles", written.adds.len().to_string()),
            ("numOutputRows", written.rows.to_string()),
            ("numOutputBytes", written.bytes().to_string()),
        ];

        let (name, parameters) = match &write.streaming {
            Some((query_id, epoch_id)) => (
                "STREAMING UPDATE",
                vec![
                    ("outputMode", if write.mode == SaveMode::Overwrite { "Complete" } else { "Append" }.to_owned()),
                    ("queryId", query_id.clone()),
                    ("epochId", epoch_id.to_string()),
                ],
            ),
            None => {
                let mode = match write.mode {
                    SaveMode::Append => "Append",
                    SaveMode::Overwrite => "Overwrite",
                    SaveMode::ErrorIfExists => "ErrorIfExists",
                    SaveMode::Ignore => "Ignore",
                };
                let mut parameters =
                    vec![("mode", mode.to_owned()), ("partitionBy", json!(write.partition_by).to_string())];
                parameters.extend(write.replaced.iter().map(|replaced| ("predicate", replaced.sql.clone())));
                (write.table.operation.unwrap_or("WRITE"), parameters)
            }
        };

        Operation {
            name,
            parameters,
            metrics,
            is_always_committed: write.table.operation.is_some() || write.table.replaces,
            must_create: matches!(write.mode, SaveMode::ErrorIfExists | SaveMode::Ignore),
            user_metadata: write.user_metadata.clone(),
        }
    }
}
