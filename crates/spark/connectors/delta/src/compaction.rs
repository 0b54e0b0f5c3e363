//! Rewrites groups of files with the same rows, for OPTIMIZE and auto compaction.

mod auto;

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_plan::spec::NameParts;
use andiron_tables::rewrite::{in_one_task, in_z_order, packed};
use andiron_values::{Options, SparkError};
use futures::{StreamExt, TryStreamExt};
use serde_json::json;

pub(super) use self::auto::AutoCompaction;
use crate::commit::Operation;
use crate::data_file::DataFile;
use crate::files::{Written, write_files};
use crate::log::Table;
use crate::plan::WritePlan;
use crate::reads::{Predicate, ReadFiles};
use crate::replace;
use crate::scan::Scan;
use crate::target::Target;
use crate::transaction::{FileChanges, Transaction};

/// The share of deleted rows from which a file is rewritten; Delta's `optimize.maxDeletedRowsRatio`.
const DELETED_ROWS_PERCENT_MAX: u64 = 5;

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

    /// Groups the small files of a partition so that each group makes one file.
    pub(super) fn bins(&self, mut files: Vec<Arc<DataFile>>) -> Vec<Vec<Arc<DataFile>>> {
        let has_many_deleted =
            |file: &DataFile| file.deleted_records() * 100 > file.num_records().unwrap_or(0) * DELETED_ROWS_PERCENT_MAX;
        files.retain(|file| self.is_small(file) || has_many_deleted(file));
        files.sort_by_key(|file| (file.size, file.modification_time));

        let mut bins = packed(files, |file| file.size.cast_signed(), self.merged, usize::MAX);
        bins.retain(|bin| bin.len() > 1);
        bins
    }
}

/// One commit of the operation OPTIMIZE.
pub(super) struct Compaction<'a> {
    pub(super) bins: &'a [Vec<Arc<DataFile>>],
    /// For the table's history.
    pub(super) predicates: Vec<String>,
    pub(super) z_order: &'a [NameParts],
    pub(super) cluster_by: &'a [NameParts],
    pub(super) is_auto: bool,
}

impl Compaction<'_> {
    /// Rewrites and commits the bins, if there are any, and returns the new files.
    pub(super) async fn run(
        self,
        session: &dyn ConnectorSession,
        table: &Table,
        plan: &WritePlan,
        mut transaction: Transaction<'_>,
    ) -> Result<Vec<DataFile>, SparkError> {
        let removed = self.bins.concat();
        if removed.is_empty() {
            return Ok(Vec::new());
        }

        transaction.record_read(Predicate::All, ReadFiles::Removed);
        let files = plan.unchecked_target(transaction.files(), &Options::default())?;
        let order = if self.cluster_by.is_empty() { self.z_order } else { self.cluster_by };
        let rewrites: Vec<_> =
            self.bins.iter().map(|bin| rewrite(session, table, bin, order, Arc::clone(&files))).collect();
        let written: Vec<Written> =
            futures::stream::iter(rewrites).buffered(session.partitions()).try_collect().await?;
        let added: Vec<_> = written.into_iter().flat_map(|written| written.adds).collect();

        let names = |names: &[NameParts]| json!(Vec::from_iter(names.iter().map(|name| name.join(".")))).to_string();
        let parameters = [
            ("predicate", json!(self.predicates).to_string()),
            ("zOrderBy", names(self.z_order)),
            ("clusterBy", names(self.cluster_by)),
            ("auto", self.is_auto.to_string()),
        ];
        let metrics = [
            ("numRemovedFiles", removed.len() as u64),
            ("numAddedFiles", added.len() as u64),
            ("numRemovedBytes", removed.iter().map(|file| file.size).sum()),
            ("numAddedBytes", added.iter().map(|file| file.size).sum()),
        ];
        let changes = FileChanges { removed, added, change_data: Vec::new(), keeps_rows: true };
        transaction.commit(plan, &Operation::new("OPTIMIZE", parameters, metrics), &changes).await?;
        Ok(changes.added)
    }
}

/// Writes the rows of some files in one task.
async fn rewrite(
    session: &dyn ConnectorSession,
    table: &Table,
    files: &[Arc<DataFile>],
    z_order: &[NameParts],
    target: Arc<Target>,
) -> Result<Written, SparkError> {
    let mut rows = replace::rows(session, table, None, Scan::of(files)).await?;
    if !z_order.is_empty() {
        rows = in_z_order(session, rows, z_order, replace::count(session, table, files).await?).await?;
    }
    write_files(in_one_task(WriteInput::new(session, &rows).await?), target).await
}
