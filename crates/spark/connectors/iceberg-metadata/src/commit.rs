//! Commits: of new snapshots, and of other changes to a table's metadata.

use andiron_values::SparkError;
use futures::future::BoxFuture;

use crate::Properties;
use crate::catalog::{CommitError, Table};
use crate::draft::Draft;
use crate::manifest::{DataFile, Entry};
use crate::metadata::TableMetadata;
use crate::predicate::Predicate;
use crate::snapshot::Operation;

/// Changes a draft. After a conflict it is called again, with a draft of the latest version.
pub type Edit<'a> = &'a (dyn Fn(&mut Draft) -> Result<(), SparkError> + Send + Sync);

/// The latest version after a commit. Only after [`CommitError::Unknown`], or if the future is dropped, the caller must
/// keep its new files.
pub type Committing<'a> = BoxFuture<'a, Result<Table, CommitError>>;

/// Commits changes without a snapshot, or creates a staged table.
pub fn update<'a>(table: &'a Table, edit: Edit<'a>) -> Committing<'a> {
    Box::pin(async { Err(CommitError::Failed(SparkError::unsupported("OWNER: lead"))) })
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

/// A batch of a streaming query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Epoch {
    pub query_id: String,
    pub batch_id: i64,
}

/// The last batch of a query that a table has, even if its snapshot has expired.
pub fn last_epoch(metadata: &TableMetadata, query_id: &str) -> Option<i64> {
    None
}

impl Change<'_> {
    /// Commits to `table`, the version that the writer has read, or after a conflict to the latest one. A staged table
    /// is created. The lease of the session's job is checked before each attempt.
    pub fn commit<'a>(&'a self, table: &'a Table) -> Committing<'a> {
        Box::pin(async { Err(CommitError::Failed(SparkError::unsupported("OWNER: lead"))) })
    }
}
