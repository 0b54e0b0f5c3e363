//! Binds a mirror's checkpoint to its table, so that the mirror does not resume into a table that lacks its earlier batches.
//!
//! The numbers of the batches cannot show that, because upserts make no commit if they change no row. So the checkpoint
//! stores the id of the table.

use andiron_connector_api::checkpoint::{CheckpointStore, Output};
use andiron_values::SparkError;

use super::table::MirrorTable;

/// The table that has the earlier batches of a mirror.
#[derive(Debug)]
pub struct ExpectedTable {
    /// Empty if the table had no id.
    id: String,
    sink: String,
    checkpoint: String,
}

impl ExpectedTable {
    /// Fails unless `found` is the id of this table. None stands for a missing table.
    pub fn check(&self, found: Option<&str>) -> Result<(), SparkError> {
        match found {
            None => Err(self.error("is gone, and the query has written to it before")),
            Some(id) if self.id.is_empty() || self.id == id => Ok(()),
            Some(_) => Err(self.replaced()),
        }
    }

    fn replaced(&self) -> SparkError {
        self.error("was replaced, and lacks what the query has written to it before")
    }

    fn error(&self, problem: &str) -> SparkError {
        let Self { sink, checkpoint, .. } = self;
        SparkError::illegal_argument(format!(
            "The table of {sink} {problem}. Restore the table, or start over with a new checkpoint instead of {checkpoint}. \
             A job starts over with `andiron jobs rewind NAME --full-refresh`."
        ))
    }
}

pub(super) struct Binding {
    query_id: String,
    /// The sink's description.
    sink: String,
    /// The checkpoint, while it waits for the table of its first batch.
    unbound: Option<CheckpointStore>,
}

impl Binding {
    pub(super) fn new(query_id: &str, sink: &str) -> Self {
        Self { query_id: query_id.to_owned(), sink: sink.to_owned(), unbound: None }
    }

    /// Checks the table at the start of a run. A query that is new, or was rewound to its start, may write to any table.
    pub(super) async fn open(
        &mut self,
        checkpoint: &CheckpointStore,
        table: &mut dyn MirrorTable,
    ) -> Result<(), SparkError> {
        if checkpoint.is_at_start().await? {
            self.unbound = Some(checkpoint.clone());
            return Ok(());
        }
        let stored = checkpoint.output().await?;
        self.bind(checkpoint, table, stored).await
    }

    /// Stores the table of the first batch. It must be called before the checkpoint commits that batch.
    pub(super) async fn after_batch(&mut self, table: &mut dyn MirrorTable) -> Result<(), SparkError> {
        let Some(checkpoint) = self.unbound.take() else { return Ok(()) };
        self.bind(&checkpoint, table, None).await
    }

    /// Checks the table against the `stored` output. Without one, the checkpoint gets the present table.
    async fn bind(
        &self,
        checkpoint: &CheckpointStore,
        table: &mut dyn MirrorTable,
        stored: Option<Output>,
    ) -> Result<(), SparkError> {
        let found = table.id().await?;
        let is_new = stored.is_none();
        let present = || Output { id: found.clone().unwrap_or_default(), query_id: self.query_id.clone() };
        let output = stored.unwrap_or_else(present);

        let expected =
            ExpectedTable { id: output.id.clone(), sink: self.sink.clone(), checkpoint: checkpoint.root().plain() };
        expected.check(found.as_deref())?;
        // Appends show another table also if the checkpoint or the table has no id.
        if !table.has_output(&output.query_id).await? {
            return Err(expected.replaced());
        }

        if is_new {
            checkpoint.write_output(&output).await?;
        }
        table.require(expected);
        Ok(())
    }
}
