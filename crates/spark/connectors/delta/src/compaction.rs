//! Rewrites groups of files with the same rows, for OPTIMIZE, REORG and auto compaction.

mod auto;
mod rebase;

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_plan::spec::NameParts;
use andiron_tables::mirror::TableLock;
use andiron_tables::rewrite::{in_one_task, in_z_order, packed, rewrites_at_once};
use andiron_values::{Options, SparkError, settings};
use futures::{StreamExt, TryStreamExt};
use serde_json::json;

pub(super) use self::auto::{AutoCompaction, Deferred};
use crate::commit::Operation;
use crate::data_file::{DataFile, FileChanges, vector_count};
use crate::files::{Written, write_files};
use crate::log::Table;
use crate::plan::WritePlan;
use crate::reads::{Predicate, ReadFiles};
use crate::scan::{RowColumn, Scan};
use crate::target::Target;
use crate::transaction::Transaction;
use crate::{features, not_a_table, replace};

/// In bytes.
pub(super) struct FileSizes {
    /// Files below it are merged.
    pub(super) small: i64,
    /// The limit for the files that are merged into one.
    pub(super) merged: i64,
}

impl FileSizes {
    fn is_small(&self, file: &DataFile) -> bool {
        file.size.cast_signed() < self.small
    }

    /// Groups the files of a partition that are small or have many deleted rows.
    pub(super) fn bins(
        &self,
        session: &dyn ConnectorSession,
        mut files: Vec<Arc<DataFile>>,
    ) -> Vec<Vec<Arc<DataFile>>> {
        let ratio_max = session.conf().value(settings::DELTA_DELETED_ROWS_RATIO_MAX);
        let has_many_deleted =
            |file: &DataFile| file.deleted_records() as f64 / file.num_records().unwrap_or(0) as f64 > ratio_max;
        files.retain(|file| self.is_small(file) || has_many_deleted(file));

        let mut bins = self.packed(files);
        bins.retain(|bin| bin.len() > 1 || bin.iter().any(|file| has_many_deleted(file)));
        bins
    }

    /// Groups files so that each group makes one file.
    pub(super) fn packed(&self, mut files: Vec<Arc<DataFile>>) -> Vec<Vec<Arc<DataFile>>> {
        files.sort_by_key(|file| (file.size, file.modification_time));
        packed(files, |file| file.size.cast_signed(), self.merged, usize::MAX)
    }
}

/// What asks for a compaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Optimize,
    Auto,
    Reorg,
}

/// The mirror beside which a compaction runs.
pub(super) struct RunningMirror {
    pub(super) lock: TableLock,
    pub(super) upserts: bool,
}

/// One commit of the operation OPTIMIZE or REORG.
pub(super) struct Compaction<'a> {
    pub(super) bins: &'a [Vec<Arc<DataFile>>],
    /// For the table's history.
    pub(super) predicates: Vec<String>,
    pub(super) z_order: &'a [NameParts],
    pub(super) cluster_by: &'a [NameParts],
    pub(super) cause: Cause,
}

impl Compaction<'_> {
    /// Rewrites and commits the bins, if there are any, and returns the new files.
    pub(super) async fn run(
        self,
        session: &dyn ConnectorSession,
        table: &Table,
        plan: &WritePlan,
        transaction: Transaction<'_>,
    ) -> Result<Vec<DataFile>, SparkError> {
        if self.bins.is_empty() {
            return Ok(Vec::new());
        }
        let written =
            self.rewrite_bins(session, table, plan, &transaction, Scan::rewritten, session.partitions()).await?;
        self.commit(plan, transaction, self.changes(written)).await
    }

    /// [`Self::run`] that lets a mirror write batches during the rewrite, unless they would conflict with it.
    async fn run_beside(
        self,
        session: &dyn ConnectorSession,
        table: &Table,
        plan: &WritePlan,
        mut transaction: Transaction<'_>,
        mirror: &mut RunningMirror,
    ) -> Result<Vec<DataFile>, SparkError> {
        let changes_metadata = plan.schema.fields.iter().any(|column| column.is_identity());
        // The origins of sorted rows would need too much memory.
        let can_rebase = self.cluster_by.is_empty()
            && features::enables_vectors(&plan.after.protocol, &plan.after.configuration())
            && session.conf().value(settings::DELTA_MERGE_VECTORS);
        if self.bins.is_empty() || changes_metadata || (mirror.upserts && !can_rebase) {
            return self.run(session, table, plan, transaction).await;
        }

        let scan: BinScan = if mirror.upserts { scan_with_origins } else { Scan::rewritten };
        mirror.lock.release();
        // The batches keep the other cores.
        let cores = session.partitions().div_ceil(2);
        let written = self.rewrite_bins(session, table, plan, &transaction, scan, cores).await?;
        mirror.lock.acquire().await;
        if !mirror.upserts {
            return self.commit(plan, transaction, self.changes(written)).await;
        }

        let latest = table.log.open().await?.ok_or_else(|| not_a_table(&table.log.root().plain()))?;
        let changes = rebase::changes(table, &latest, &self.bins.concat(), written, transaction.files()).await?;
        transaction.rebase(latest);
        self.commit(plan, transaction, changes).await
    }

    async fn rewrite_bins(
        &self,
        session: &dyn ConnectorSession,
        table: &Table,
        plan: &WritePlan,
        transaction: &Transaction<'_>,
        scan: BinScan,
        cores: usize,
    ) -> Result<Vec<Written>, SparkError> {
        let files = plan.unchecked_target(transaction.files(), &Options::default())?;
        let order = if self.cluster_by.is_empty() { self.z_order } else { self.cluster_by };
        let rewrites: Vec<_> =
            self.bins.iter().map(|bin| rewrite(session, table, bin, scan, order, Arc::clone(&files))).collect();
        // Each sort reserves memory, however small its input is.
        let requests = if order.is_empty() { table.log.root().requests_in_flight() } else { 1 };
        let sizes = Vec::from_iter(self.bins.iter().map(|bin| bin.iter().map(|file| file.size).collect()));
        futures::stream::iter(rewrites).buffered(rewrites_at_once(session, cores, requests, &sizes)).try_collect().await
    }

    fn changes(&self, written: Vec<Written>) -> FileChanges {
        let added = written.into_iter().flat_map(|written| written.adds).collect();
        FileChanges { removed: self.bins.concat(), added, change_data: Vec::new(), keeps_rows: true }
    }

    async fn commit(
        &self,
        plan: &WritePlan,
        mut transaction: Transaction<'_>,
        changes: FileChanges,
    ) -> Result<Vec<DataFile>, SparkError> {
        let FileChanges { removed, added, .. } = &changes;
        if removed.is_empty() {
            return Ok(Vec::new());
        }
        let names = |names: &[NameParts]| json!(Vec::from_iter(names.iter().map(|name| name.join(".")))).to_string();
        let mut parameters = vec![("predicate", json!(self.predicates).to_string())];
        let name = if self.cause == Cause::Reorg {
            parameters.push(("applyPurge", true.to_string()));
            "REORG"
        } else {
            let auto = (self.cause == Cause::Auto).to_string();
            parameters.extend([
                ("zOrderBy", names(self.z_order)),
                ("clusterBy", names(self.cluster_by)),
                ("auto", auto),
            ]);
            "OPTIMIZE"
        };
        let metrics = [
            ("numRemovedFiles", removed.len() as u64),
            ("numAddedFiles", added.len() as u64),
            ("numRemovedBytes", removed.iter().map(|file| file.size).sum()),
            ("numAddedBytes", added.iter().map(|file| file.size).sum()),
            ("numDeletionVectorsRemoved", vector_count(removed)),
        ];
        transaction.record_read(Predicate::All, ReadFiles::Removed);
        transaction.commit(plan, &Operation::new(name, parameters, metrics), &changes).await?;
        Ok(changes.added)
    }
}

/// Selects the columns with which the files of a bin are read.
type BinScan = fn(&[Arc<DataFile>]) -> Scan;

fn scan_with_origins(files: &[Arc<DataFile>]) -> Scan {
    Scan::rewritten(files).with(RowColumn::POSITION)
}

/// Writes the rows of some files in one task.
async fn rewrite(
    session: &dyn ConnectorSession,
    table: &Table,
    files: &[Arc<DataFile>],
    scan: BinScan,
    z_order: &[NameParts],
    target: Arc<Target>,
) -> Result<Written, SparkError> {
    let mut rows = replace::rows(session, table, None, scan(files)).await?;
    if !z_order.is_empty() {
        rows = in_z_order(session, rows, z_order, replace::count(session, table, files).await?).await?;
    }
    write_files(in_one_task(WriteInput::new(session, &rows).await?), target).await
}
