//! What a table format does for a mirror.

use andiron_connector_api::connector::{Batch, ConnectorSession, Pending, TargetTable};
use andiron_plan::spec::{MergeIntoTable, StructType};
use andiron_planner::Resolved;
use andiron_values::SparkError;

use super::binding::ExpectedTable;
use super::maintenance::Maintenance;

/// The folder of the deleted keys, within the table's. VACUUM and the removal of orphans skip names that begin with an
/// underscore.
pub const DELETED_KEYS: &str = "_deleted_keys";

/// The name of the table in the MERGE of a batch.
pub(super) const TARGET_ALIAS: &str = "t";

/// The table at `path` as the target of that MERGE.
pub fn merge_target(path: &str) -> TargetTable {
    TargetTable { path: path.to_owned(), alias: TARGET_ALIAS.to_owned(), ..TargetTable::default() }
}

/// The table of one mirror, which need not exist before the first batch.
///
/// A batch calls `begin`, makes attempts until one succeeds, and calls `due_maintenance`. An attempt calls `fit`, and then `append` or
/// `merge` unless no row changes. These two commit the ids of the query and the batch together with the rows, and return the
/// number of rows for the progress report. Only upserts use `merge`, `rows` and the deleted keys.
pub trait MirrorTable: Send {
    /// Returns the latest columns; a missing table has none. One of the type NULL stands for a name that the format reserves.
    fn columns(&self) -> Pending<'_, StructType>;

    /// Returns what tells the table from an earlier or later one of its name, or none if it is missing. It is empty if the table
    /// has no id.
    fn id(&self) -> Pending<'_, Option<String>>;

    /// From now on, each lookup of the table must pass [`ExpectedTable::check`], and a batch must make one before it writes.
    fn require(&mut self, expected: ExpectedTable);

    /// May read what `begin` needs, as the method of a sink with this name does.
    fn prepare_batch<'a>(&'a mut self, _query_id: &'a str, _batch: i64) -> Pending<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Begins a batch that stores `columns`. Returns false if the table has that batch already.
    fn begin<'a>(&'a mut self, batch: &'a Batch<'a>, columns: &'a StructType) -> Pending<'a, bool>;

    /// Creates or changes the table so that it holds the values of `columns`, as far as the options allow. Returns all its
    /// columns. What the format's `append` changes by itself may be left to that.
    fn fit<'a>(&'a mut self, batch: &'a Batch<'a>, columns: &'a StructType) -> Pending<'a, StructType>;

    /// Appends the rows of the batch. They may lack columns of the table, or have narrower types.
    fn append<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>>;

    /// Runs a MERGE of `source` into the [`merge_target`]. A format without a MERGE of its own replaces its rows by
    /// [`super::merged_rows()`].
    fn merge<'a>(
        &'a mut self,
        batch: &'a Batch<'a>,
        statement: &'a MergeIntoTable,
        source: Resolved,
    ) -> Pending<'a, Option<i64>>;

    /// Returns all rows, with the columns that `fit` has returned.
    fn rows<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Resolved>;

    /// Returns all rows that `add_deleted_keys` has stored in any run, or none before the first.
    fn deleted_keys<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Option<Resolved>>;

    /// Appends to a second table, which the first call creates with the columns of `keys`. Later calls may bring more.
    fn add_deleted_keys<'a>(&'a mut self, session: &'a dyn ConnectorSession, keys: &'a Resolved) -> Pending<'a, ()>;

    /// Whether the table has a batch of this query. It is true if the format cannot tell, as for upserts: they make no commit
    /// if they change no row.
    fn has_output<'a>(&'a self, _query_id: &'a str) -> Pending<'a, bool> {
        Box::pin(async { Ok(true) })
    }

    /// Whether it would skip a batch of this number.
    fn has_batch<'a>(&'a self, _query_id: &'a str, _batch: i64) -> Pending<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// Prepares the next attempt if another writer has caused this error, and otherwise returns the error. It must limit the
    /// attempts of a batch.
    fn recover(&mut self, error: SparkError) -> Pending<'_, ()> {
        Box::pin(async { Err(error) })
    }

    /// Returns what compacts and cleans up both tables, if that is due. An earlier round may commit before it begins.
    fn due_maintenance(&mut self, _session: &dyn ConnectorSession) -> Option<Maintenance> {
        None
    }
}
