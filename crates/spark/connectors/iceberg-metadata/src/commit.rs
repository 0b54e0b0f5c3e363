//! Commits: of new snapshots, and of other changes to a table's metadata.

mod conflicts;
mod epochs;
mod manifests;
mod retry;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use andiron_values::SparkError;
use futures::future::BoxFuture;

pub(crate) use self::epochs::record_epochs;
pub use self::epochs::{Epoch, has_written, last_epoch};
use self::manifests::Manifests;
use self::retry::{Attempt, with_retries};
use crate::Properties;
use crate::catalog::{CommitError, Pending, Table};
use crate::draft::Draft;
use crate::errors::validation;
use crate::manifest::{Content, DataFile, Entry, Manifest};
use crate::metadata::TableMetadata;
use crate::predicate::Predicate;
use crate::snapshot::{Operation, Snapshot};

/// Changes a draft. After a conflict it is called again, with a draft of the latest version.
pub type Edit<'a> = &'a (dyn Fn(&mut Draft) -> Result<(), SparkError> + Send + Sync);

/// The latest version after a commit. Only after [`CommitError::Unknown`], or if the future is dropped, the caller must
/// keep its new files.
pub type Committing<'a> = BoxFuture<'a, Result<Table, CommitError>>;

/// Commits changes without a snapshot, or creates a staged table.
pub fn update<'a>(table: &'a Table, edit: Edit<'a>) -> Committing<'a> {
    Box::pin(async move {
        let attempt = |base: Table| -> Pending<'a, _> {
            let mut draft = base.draft();
            Box::pin(std::future::ready(edit(&mut draft).map(|()| Attempt { draft, files: Vec::new() })))
        };
        with_retries(table, None, &attempt).await
    })
}

/// A new snapshot. The default one is an append of nothing.
#[derive(Default)]
pub struct Change<'a> {
    pub operation: Operation,
    pub added: Vec<DataFile>,
    pub removed: Removal,
    /// What the change has read, if later commits of others can conflict with that.
    pub read: Option<ReadSet>,
    /// The sequence number of the added files, for a rewrite that keeps that of the snapshot which it has read.
    pub sequence_number: Option<i64>,
    /// Further keys of the snapshot's summary.
    pub summary: Properties,
    /// If the table has this batch or a later one, nothing is committed, and the added files are deleted.
    pub epoch: Option<Epoch>,
    /// Changes of the metadata in the same commit, before the snapshot, such as a wider schema or a REPLACE. The commit
    /// fails if another writer has changed the table's schemas or specs meanwhile.
    pub edit: Option<Edit<'a>>,
}

/// The files that a snapshot removes.
#[derive(Debug, Clone, Default)]
pub enum Removal {
    #[default]
    Nothing,
    /// These data files and delete files. The commit fails if another has removed one of the data files, or rows of it.
    Files(Vec<Entry>),
    /// The files with rows that match. The commit fails if such a file may have other rows too.
    Rows(Predicate),
    /// The files in the partitions of the added ones; all if the table's spec is unpartitioned.
    Partitions,
}

#[derive(Debug, Clone)]
pub struct ReadSet {
    /// The snapshot that was read; none for an empty table.
    pub snapshot_id: Option<i64>,
    /// For [`Removal::Partitions`] these count instead.
    pub filter: Predicate,
    /// Whether new rows conflict too, beside deleted ones.
    pub is_serializable: bool,
}

impl Change<'_> {
    /// Commits to `table`, the version that the writer has read, or after a conflict to the latest one. A staged table
    /// is created. The lease of the session's job is checked before each attempt.
    pub fn commit<'a>(&'a self, table: &'a Table) -> Committing<'a> {
        Box::pin(async move {
            let id = new_snapshot_id();
            with_retries(table, Some(id), &|base| Box::pin(self.attempt(table, base, id))).await
        })
    }

    async fn attempt(&self, read: &Table, base: Table, id: i64) -> Result<Attempt, SparkError> {
        let mut draft = base.draft();
        if self.epoch.as_ref().is_some_and(|epoch| epoch.is_in(&base.metadata)) {
            return Ok(Attempt { draft, files: self.added.iter().map(|file| file.path.clone()).collect() });
        }
        if let Some(edit) = self.edit {
            let ids = |it: &TableMetadata| (it.current_schema_id, it.last_column_id, it.partition_specs.len());
            if ids(&read.metadata) != ids(&base.metadata) {
                return Err(validation(format!("The schema or spec of {} has changed during the write", base.name())));
            }
            edit(&mut draft)?;
        }
        // Rows that were copied without ids would lose those that they have got meanwhile.
        if let Removal::Files(files) = &self.removed
            && base.metadata.next_row_id.unwrap_or(0) > read.metadata.next_row_id.unwrap_or(0)
            && files.iter().any(|it| it.file.content == Content::Data && it.file.first_row_id.is_none())
        {
            return Err(validation(format!("The rows of {} have got their ids during the write", base.name())));
        }
        conflicts::check(&base, self).await?;

        let mut summary = self.summary.clone();
        if let Some(epoch) = &self.epoch {
            summary.extend(epoch.summary());
            draft.set_properties(epoch.property());
        }
        if matches!(self.removed, Removal::Partitions) {
            summary.insert("replace-partitions".to_owned(), true.to_string());
        }
        let mut manifests = Manifests::load(base, draft, id, Manifest::may_have_live_files).await?;
        let read_id = self.read.as_ref().map_or(read.metadata.current_snapshot_id, |it| it.snapshot_id);
        let read_snapshot = read_id.and_then(|id| read.metadata.snapshot(id));
        manifests.remove(self, read_snapshot.map_or(0, |snapshot| snapshot.sequence_number)).await?;
        manifests.add(self)?;
        manifests.merge().await?;
        manifests.finish(self.operation, summary).await
    }

    /// For [`Removal::Partitions`], whether a file is in a replaced partition. None if all are replaced.
    fn replaced_partitions(&self, metadata: &TableMetadata) -> Option<impl Fn(&DataFile) -> bool + use<'_>> {
        let replaced: HashSet<_> = self.added.iter().map(|it| (it.spec_id, &it.partition)).collect();
        let spec = self.added.first().and_then(|file| metadata.spec_by_id(file.spec_id)).unwrap_or(metadata.spec());
        (!spec.is_unpartitioned()).then_some(move |file: &DataFile| replaced.contains(&(file.spec_id, &file.partition)))
    }
}

/// Regroups the manifests of one spec by partition. Returns the snapshot, or none if there was nothing to regroup.
pub fn rewrite_manifests(table: &Table, spec_id: i32) -> Pending<'_, Option<Snapshot>> {
    Box::pin(async move {
        let id = new_snapshot_id();
        let attempt = |base: Table| -> Pending<'_, _> {
            Box::pin(async move {
                // A manifest with only deleted entries counts as one to rewrite, as in Iceberg.
                let mut manifests = Manifests::load(base.clone(), base.draft(), id, |_| true).await?;
                match manifests.regroup(spec_id).await? {
                    Some(count) => {
                        manifests
                            .finish(Operation::Replace, [("entries-processed".to_owned(), count.to_string())].into())
                            .await
                    }
                    None => Ok(Attempt { draft: base.draft(), files: Vec::new() }),
                }
            })
        };
        Ok(with_retries(table, Some(id), &attempt).await?.metadata.snapshot(id).cloned())
    })
}

fn new_snapshot_id() -> i64 {
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    (high ^ low).cast_signed() & i64::MAX
}
