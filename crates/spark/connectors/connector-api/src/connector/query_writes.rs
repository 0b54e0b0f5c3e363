//! What the commits of a job's query leave for a rewind. A table format calls [`QueryWrites::note`] before each attempt to
//! commit, and stores the query's id and its current batch with the commit.

use std::sync::atomic::{AtomicI64, Ordering};

use andiron_store::Store;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Pending;
use crate::checkpoint::unreadable;

/// The folder of the checkpoint that has a file for each [`WrittenTable`].
const TABLES: &str = "rewind/tables";

/// A table to which a query has tried to commit. It is stored as JSON before that commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WrittenTable {
    /// The name of its connector.
    #[serde(default = "first_format")]
    pub format: String,
    pub path: String,
    /// Tells the table from an earlier or later one at the same path.
    pub id: String,
    /// The batch of the query's first attempt, and the version that it was to create.
    pub batch: i64,
    pub version: u64,
    /// What the format needs to create the table, if that attempt was to do so.
    pub definition: Option<Value>,
}

/// The format of the records that were stored without one.
pub(super) fn first_format() -> String {
    "delta".to_owned()
}

pub struct QueryWrites {
    query_id: String,
    batch: AtomicI64,
    /// The batch with which the query begins again after a rewind to its start.
    restart_batch: Option<i64>,
    checkpoint: Store,
    tables: Mutex<Vec<WrittenTable>>,
}

impl QueryWrites {
    /// For a query whose next batch is `batch`. `starts_over` says that it was rewound to its start and has committed no batch since.
    pub fn new(checkpoint: Store, query_id: &str, tables: Vec<WrittenTable>, batch: i64, starts_over: bool) -> Self {
        let query_id = query_id.to_owned();
        let restart_batch = starts_over.then_some(batch);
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

    pub fn query_id(&self) -> &str {
        &self.query_id
    }

    pub fn batch(&self) -> i64 {
        self.batch.load(Ordering::Relaxed)
    }

    pub(super) fn set_batch(&self, batch: i64) {
        self.batch.store(batch, Ordering::Relaxed);
    }

    /// Stores the table, unless it is known.
    pub fn note(&self, table: WrittenTable) -> Pending<'_, ()> {
        Box::pin(async move {
            if self.tables.lock().iter().any(|known| known.id == table.id && known.path == table.path) {
                return Ok(());
            }
            let key = format!("{TABLES}/{}.json", uuid::Uuid::new_v4());
            self.checkpoint.put_if_absent(&key, json!(table).to_string().into_bytes(), &[]).await?;
            self.tables.lock().push(table);
            Ok(())
        })
    }

    /// Whether the query has created the table with this id.
    pub fn has_created(&self, table_id: &str) -> bool {
        self.tables.lock().iter().any(|known| known.id == table_id && known.definition.is_some())
    }

    /// Whether the current batch is the first after a rewind to the query's start.
    pub fn starts_over(&self) -> bool {
        self.restart_batch == Some(self.batch())
    }
}
