//! Appends, overwrites and the creation of tables: the rows are written, and one transaction commits their files.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_files::hadoop::refuse_encryption;
use andiron_plan::spec::{Expr, SaveMode, StructType};
use andiron_planner::Resolved;
use andiron_tables::rewrite::in_one_task;
use andiron_values::datetime::Zone;
use andiron_values::{Options, SparkError};
use datafusion::logical_expr::{LogicalPlanBuilder, col};
use serde_json::json;

use super::cached::CachedSnapshot;
use super::commit::{Operation, TableState};
use super::compaction::{AutoCompaction, Deferred};
use super::conflicts::PROTOCOL_CHANGED;
use super::data_file::{DataFile, FileChanges};
use super::files::{Written, write_changed};
use super::log::{Log, Table};
use super::partition_values::partition_key;
use super::plan::WritePlan;
use super::properties::Properties;
use super::reads::{Predicate, ReadFiles};
use super::rules::{Rules, check_generated};
use super::scan::Scan;
use super::schema::same_name;
use super::target::Target;
use super::transaction::Transaction;
use super::{DeltaOutcome, DeltaWrite, options, rearrange, replace};

/// A write that has passed its checks and whose rows can now be computed.
pub struct Prepared<'a> {
    session: &'a dyn ConnectorSession,
    write: &'a DeltaWrite,
    log: Log,
    table: Table,
    cached: Option<CachedSnapshot>,
    is_optimized: bool,
    /// The write has `dataChange=false`.
    rearranges: bool,
    pub(super) compaction: Option<AutoCompaction>,
    pub(super) deferred: Option<&'a Deferred>,
    transaction: Transaction<'a>,
    pub(super) plan: WritePlan,
    target: Arc<Target>,
}

/// Opens the table and decides what the write does to it; none if it does nothing.
pub async fn prepare<'a>(
    session: &'a dyn ConnectorSession,
    incoming: &StructType,
    write: &'a DeltaWrite,
) -> Result<Option<Prepared<'a>>, SparkError> {
    prepare_at(session, &Log::with_options(&write.path, session.conf(), &write.options)?, None, incoming, write).await
}

/// [`prepare`] for a writer that keeps the table's log between writes. It may just have found the `newest` version.
pub(super) async fn prepare_at<'a>(
    session: &'a dyn ConnectorSession,
    log: &Log,
    newest: Option<CachedSnapshot>,
    incoming: &StructType,
    write: &'a DeltaWrite,
) -> Result<Option<Prepared<'a>>, SparkError> {
    #[cfg(feature = "tested")]
    super::test_hook::pause().await;
    // Delta passes none of Parquet's options on.
    refuse_encryption(session.conf(), &Options::default())?;
    let txn = write.txn.clone();
    let (transaction, plan, table, cached) = if let Some((cached, table)) = cached_table(log, newest, write).await? {
        let plan = plan_existing(session, &cached.state, incoming, write)?;
        (Transaction::begin_cached(session, &table, cached.commit, txn), plan, table, Some(cached))
    } else if let Some(table) = log.open().await? {
        let transaction = Transaction::begin(session, &table, txn).await?;
        let Some(transaction) = transaction.filter(|_| write.mode != SaveMode::Ignore) else { return Ok(None) };
        (transaction, plan_existing(session, table.state()?, incoming, write)?, table, None)
    } else {
        // A new table is checked before its directory is created.
        let (plan, table) = (WritePlan::new(session, None, incoming, write)?, log.unloaded()?);
        let Some(transaction) = Transaction::begin(session, &table, txn).await? else { return Ok(None) };
        (transaction, plan, table, None)
    };

    let conditions = write.replaced.iter().map(|replaced| (replaced.sql.clone(), replaced.condition.clone()));
    let provided: Vec<String> = incoming.fields.iter().map(|field| field.name.clone()).collect();
    let arrow = plan.arrow_schema()?;
    let mut rules = Rules::new(session, &plan.schema, &arrow, &plan.after, &provided, conditions.collect()).await?;
    if write.table.declared.is_none() {
        rules.generate_identities(&provided, &plan.used_values)?;
    } else {
        Box::pin(check_generated(session, &plan.schema, &arrow)).await?;
    }
    let target = Arc::new(plan.target(transaction.files(), rules, &write.options)?);

    let is_optimized = options::optimizes_write(session, &write.options, &plan.after)?;
    let rearranges = rearrange::check(session, write, &plan).await?;
    let compaction = AutoCompaction::new(session, &plan.after)?;
    Ok(Some(Prepared {
        session,
        write,
        log: log.clone(),
        table,
        cached,
        is_optimized,
        rearranges,
        compaction,
        deferred: None,
        transaction,
        plan,
        target,
    }))
}

/// Appends and the batches of a stream read no rows of the table, so they need no statistics of its files.
fn uses_cache(write: &DeltaWrite) -> bool {
    write.mode == SaveMode::Append || write.streaming.is_some()
}

/// The newest version, if an earlier write has kept enough of the table for this one.
async fn cached_table(
    log: &Log,
    mut newest: Option<CachedSnapshot>,
    write: &DeltaWrite,
) -> Result<Option<(CachedSnapshot, Table)>, SparkError> {
    if !uses_cache(write) {
        return Ok(None);
    }
    if newest.is_none() {
        newest = CachedSnapshot::newest(log, write.txn.as_ref()).await?;
    }
    let Some(cached) = newest else { return Ok(None) };
    if write.mode != SaveMode::Append && !cached.has_files() {
        return Ok(None);
    }
    let table = cached.table(log)?;
    Ok(Some((cached, table)))
}

fn plan_existing(
    session: &dyn ConnectorSession,
    state: &TableState,
    incoming: &StructType,
    write: &DeltaWrite,
) -> Result<WritePlan, SparkError> {
    match write.mode {
        SaveMode::ErrorIfExists => return Err(path_exists(&write.path)),
        SaveMode::Overwrite => Properties::of(state).check_removable()?,
        SaveMode::Append | SaveMode::Ignore => {}
    }
    WritePlan::new(session, Some(state), incoming, write)
}

fn path_exists(path: &str) -> SparkError {
    let message = format!("Cannot write to already existent path {path} without setting OVERWRITE = 'true'.");
    SparkError::analysis("DELTA_PATH_EXISTS", "42K04", message)
}

fn removals(files: &[Arc<DataFile>]) -> FileChanges {
    FileChanges { removed: files.to_vec(), ..FileChanges::default() }
}

impl Prepared<'_> {
    /// [`Prepared::run`] for a relation and its plan. An optimized write plans it again if it must be sorted.
    pub(super) async fn write(
        self,
        rows: &Resolved,
        planned: impl Future<Output = Result<WriteInput, SparkError>>,
    ) -> Result<DeltaOutcome, SparkError> {
        let input = match self.sorted_by_partition(rows)? {
            Some(sorted) => WriteInput::new(self.session, &sorted).await?,
            None => planned.await?,
        };
        self.run(input).await
    }

    /// The one task of an optimized write keeps only some files open, so it needs the rows of a partition together.
    fn sorted_by_partition(&self, rows: &Resolved) -> Result<Option<Resolved>, SparkError> {
        let columns = rows.columns.iter().zip(rows.plan.schema().columns());
        let keys =
            columns.filter(|(column, _)| self.plan.partition_by.iter().any(|name| same_name(name, &column.name)));
        let keys: Vec<_> = keys.map(|(_, column)| col(column)).collect();
        if !self.is_optimized || keys.is_empty() {
            return Ok(None);
        }
        let plan = LogicalPlanBuilder::from(rows.plan.clone()).sort_by(keys)?.build()?;
        Ok(Some(Resolved { plan, columns: rows.columns.clone() }))
    }

    fn optimized(&self, rows: WriteInput) -> WriteInput {
        if self.is_optimized { in_one_task(rows) } else { rows }
    }

    /// Writes the rows and commits them.
    pub async fn run(mut self, rows: WriteInput) -> Result<DeltaOutcome, SparkError> {
        let written =
            write_changed(self.optimized(rows), None, Arc::clone(&self.target), self.has_change_data()).await?;
        let operation = self.operation(&written);
        let mut changes = self.replaced_rows(&written).await?;
        changes.added.extend(written.adds);
        changes.change_data.extend(written.change_data);
        changes.keeps_rows = self.rearranges;

        let committed = match self.transaction.commit(&self.plan, &operation, &changes).await {
            // Another writer has created the table.
            Err(error) if self.write.mode == SaveMode::Ignore && error.class() == Some(PROTOCOL_CHANGED) => None,
            committed => committed?,
        };
        let Some(committed) = committed else { return Ok(DeltaOutcome::Skipped) };

        let loaded = || CachedSnapshot::of(&self.log, &self.table, self.write.txn.clone()).ok();
        let kept = match uses_cache(self.write).then(|| self.cached.or_else(loaded)).flatten() {
            Some(read) => read.keep(&self.log, &committed).await,
            None => None,
        };
        if let Some(compaction) = self.compaction {
            compaction.after_commit(self.session, &self.log, &self.plan, &changes.added, kept, self.deferred).await;
        }
        let version = i64::try_from(committed.commit.version).unwrap_or(i64::MAX);
        Ok(DeltaOutcome::Committed { version, rows: written.rows })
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
            None => {
                self.transaction.record_read(Predicate::All, ReadFiles::Removed);
                Ok(removals(self.table.files()?))
            }
        }
    }

    /// Whether the change data feed needs its own files, because only some rows of a file may be replaced.
    fn has_change_data(&self) -> bool {
        self.write.replaced.is_some() && !self.rearranges && self.plan.before.is_some() && self.plan.after.has_feed()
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
        let with_feed = self.has_change_data();
        let rows = replace::rows(session, table, None, Scan::rewritten(&files)).await?;
        let (input, clauses) = replace::deletion(session, &self.plan, rows, "", condition, with_feed).await?;
        let written = write_changed(self.optimized(input), clauses, target, with_feed).await?;
        Ok(FileChanges { added: written.adds, change_data: written.change_data, ..removals(&files) })
    }

    /// Removes the table's files in partitions that were written.
    fn remove_written_partitions(&mut self, written: &Written) -> Result<FileChanges, SparkError> {
        let zone = Zone::of_session(&self.session.conf().time_zone_name())?;
        let (schema, columns) = (&self.plan.schema, &self.plan.partition_by);
        let key = |file: &DataFile| partition_key(&file.path, &file.partition_values, schema, columns, zone);
        let partitions: HashSet<_> = written.adds.iter().map(key).collect();
        let mut files = self.table.files()?.to_vec();
        files.retain(|file| partitions.contains(&key(file)));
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
            rearranges: self.rearranges,
            user_metadata: write.user_metadata.clone(),
        }
    }
}
