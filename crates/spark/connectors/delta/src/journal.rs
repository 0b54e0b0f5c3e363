//! What a query of a job leaves for a rewind: its batch in each commit, and its tables in its checkpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use andiron_connector_api::checkpoint::unreadable;
use andiron_connector_api::connector::Pending;
use andiron_store::Store;
use andiron_values::SparkError;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::log::Table;
use crate::plan::WritePlan;

/// The field of `commitInfo` with the query and the batch.
pub(crate) const TAG: &str = "andironBatch";

/// The name of a rewind's commit in the history of a table.
pub(crate) const OPERATION: &str = "REWIND";

tokio::task_local! {
    static JOURNAL: Option<Arc<Journal>>;
}

/// A table to which a query has tried to commit. It is stored as JSON before that commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WrittenTable {
    pub path: String,
    pub id: String,
    /// Of the first attempt.
    pub batch: i64,
    pub version: u64,
    /// The actions `metaData` and `protocol`, if that attempt was to create the table.
    pub definition: Option<[Value; 2]>,
}

pub struct Journal {
    query_id: String,
    batch: AtomicI64,
    /// The batch with which the query begins again after a rewind to its start.
    restart_batch: Option<i64>,
    checkpoint: Store,
    tables: Mutex<Vec<WrittenTable>>,
}

/// In the checkpoint.
const TABLES: &str = "rewind/tables";

impl Journal {
    /// That of the query for which the task works.
    pub fn current() -> Option<Arc<Self>> {
        JOURNAL.try_with(Option::clone).ok().flatten()
    }

    /// For a query whose next batch is `batch`. `starts_over` says that it was rewound to its start and has committed no batch since.
    pub fn new(checkpoint: Store, query_id: &str, tables: Vec<WrittenTable>, batch: i64, starts_over: bool) -> Self {
        let (query_id, restart_batch) = (query_id.to_owned(), starts_over.then_some(batch));
        Self { query_id, batch: AtomicI64::new(batch), restart_batch, checkpoint, tables: Mutex::new(tables) }
    }

    pub fn stored_tables(checkpoint: &Store) -> Pending<'_, Vec<WrittenTable>> {
        Box::pin(async move {
            let mut tables: Vec<WrittenTable> = Vec::new();
            for name in checkpoint.list(TABLES).await?.iter().filter(|name| name.ends_with(".json")) {
                let Some(content) = checkpoint.get(&format!("{TABLES}/{name}")).await? else { continue };
                let malformed = |error| unreadable(&format!("{TABLES}/{name} is malformed: {error}"));
                tables.push(serde_json::from_slice(&content).map_err(malformed)?);
            }
            tables.sort_by(|a, b| (&a.path, a.batch, a.version).cmp(&(&b.path, b.batch, b.version)));
            Ok(tables)
        })
    }

    pub fn set_batch(&self, batch: i64) {
        self.batch.store(batch, Ordering::Relaxed);
    }

    /// Counts the commits of `work` as those of the journal's current batch.
    pub fn during<F: Future>(journal: Option<Arc<Self>>, work: F) -> impl Future<Output = F::Output> {
        JOURNAL.scope(journal, work)
    }

    pub(crate) fn tag(&self) -> Value {
        json!({"queryId": self.query_id, "batchId": self.batch.load(Ordering::Relaxed)})
    }

    /// Stores the table, unless it is known. Must precede each attempt to commit.
    pub(crate) async fn note(&self, table: &Table, plan: &WritePlan, version: u64) -> Result<(), SparkError> {
        let (path, id) = (table.log.root().plain(), plan.after.id());
        if self.tables.lock().iter().any(|known| known.id == id && known.path == path) {
            return Ok(());
        }
        let definition = plan.before.is_none().then(|| [plan.after.metadata.clone(), plan.after.protocol.clone()]);
        let batch = self.batch.load(Ordering::Relaxed);
        let written = WrittenTable { path, id: id.to_owned(), batch, version, definition };
        let key = format!("{TABLES}/{}.json", uuid::Uuid::new_v4());
        self.checkpoint.put_if_absent(&key, json!(written).to_string().into_bytes(), &[]).await?;
        self.tables.lock().push(written);
        Ok(())
    }

    /// Whether the query has created the table.
    pub(crate) fn has_created(&self, table: &Table) -> bool {
        let is_own = |known: &WrittenTable| table.state().is_ok_and(|state| state.id() == known.id);
        self.tables.lock().iter().any(|known| is_own(known) && known.definition.is_some())
    }

    pub(crate) fn starts_over(&self) -> bool {
        self.restart_batch == Some(self.batch.load(Ordering::Relaxed))
    }
}
