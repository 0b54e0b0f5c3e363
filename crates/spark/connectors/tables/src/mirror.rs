//! The sink of a mirror, for any table format. It fits the table's columns to each batch, and then appends the rows or merges
//! them by key. Other writers may maintain and alter the table at any time. The invariants:
//!
//! 1. The rows of a batch reach the table in at most one commit, which names the query and the batch. A batch that the table
//!    has is skipped, so each takes effect once.
//! 2. The columns are fitted before that commit, in commits that add and remove no row. They only grow, so a batch that runs
//!    again can fit them again.
//! 3. A deleted key is stored, in a second table, before the commit that deletes its row. So an older record of that key in a
//!    later batch does not bring the row back. What a batch has stored there does not change its result if it runs again.
//! 4. After a conflict, a batch reads the columns and rows of the table again. Its result is that of running after the other
//!    writer.
//! 5. Maintenance runs beside the query and commits between batches. It changes no row and cannot fail a batch.
//! 6. All batches since the query's start go to one table. The query fails before it writes to another one of that name.
//!
//! A format implements [`MirrorTable`], and decides nothing about records. `upserts` decides which record of a key wins,
//! [`crate::debezium`] does so for the changes of a database table, and [`crate::auto_cdc`] for the events of a pipeline.

mod binding;
mod maintenance;
mod merged_rows;
mod options;
mod table;
mod upserts;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{Batch, Endpoint, MicroBatchSink, Pending, StreamWrite};
use andiron_plan::spec::StructType;
use andiron_values::SparkError;
use futures::future::BoxFuture;

use self::binding::Binding;
pub use self::binding::ExpectedTable;
use self::maintenance::MaintenanceTask;
pub use self::maintenance::{Maintenance, TableLock};
pub use self::merged_rows::merged_rows;
pub use self::options::{LATEST_PER_KEY, MirrorOptions, SCHEMA_EVOLUTION};
pub use self::table::{DELETED_KEYS, MirrorTable, merge_target};
use self::upserts::LatestRecords;
pub use self::upserts::{is_captured, no_rows};
use crate::auto_cdc::{Definition, Events};
use crate::debezium::Upserts;

pub struct MirrorSink {
    table: Box<dyn MirrorTable>,
    options: MirrorOptions,
    auto_cdc: Option<Definition>,
    description: String,
    endpoint: Endpoint,
    binding: Binding,
    maintenance: MaintenanceTask,
}

/// How the rows of a batch reach the table.
enum Write {
    Append,
    /// The records of a topic replace the rows of their keys. They are chosen without the table, once for all attempts.
    Records(Box<LatestRecords>),
    /// The changes of a database table are folded with the rows that the table has, so in each attempt.
    Captured,
    AutoCdc(Box<Events>),
}

impl MirrorSink {
    /// Fails if the query's mode or columns do not suit the options. `description` is the sink's name in progress reports.
    pub fn new(
        request: &StreamWrite<'_>,
        options: MirrorOptions,
        table: Box<dyn MirrorTable>,
        description: String,
        endpoint: Endpoint,
    ) -> Result<Self, SparkError> {
        let auto_cdc = Definition::of(&request.options)?;
        if options.latest_per_key && auto_cdc.is_none() {
            upserts::check(request.rows, request.mode)?;
        }
        let binding = Binding::new(request.query_id, &description);
        Ok(Self { table, options, auto_cdc, description, endpoint, binding, maintenance: MaintenanceTask::default() })
    }

    async fn write(&mut self, batch: &Batch<'_>) -> Result<Option<i64>, SparkError> {
        let is_keyed = self.options.latest_per_key;
        let columns = if is_keyed { upserts::stored_columns(batch.rows)? } else { batch.rows.schema()? };
        let columns = columns.without_udts();
        let mut lock = self.maintenance.lock().await;
        if !self.table.begin(batch, &columns).await? {
            return Ok(None);
        }

        let write = if !is_keyed {
            Write::Append
        } else if let Some(definition) = &self.auto_cdc {
            let Some(events) = Box::pin(Events::of(batch, definition)).await? else { return Ok(Some(0)) };
            Write::AutoCdc(Box::new(events))
        } else if is_captured(batch.rows) {
            Write::Captured
        } else {
            Write::Records(Box::new(LatestRecords::of(batch, &mut *self.table).await?))
        };

        // A physical plan runs only once, so later attempts plan the rows again.
        let mut planned = batch.planned.clone();
        let reads = batch.session.statement().reads();
        let earlier_scans = reads.scan_count();
        let rows = loop {
            let batch = Batch { planned: planned.take(), ..*batch };
            match self.attempt(&batch, &columns, &write).await {
                Ok(rows) => break rows,
                Err(error) => self.table.recover(error).await?,
            }
            reads.keep_scans(earlier_scans);
        };
        lock.release();
        if let Some(round) = self.table.due_maintenance(batch.session) {
            self.maintenance.start(round).await;
        }
        Ok(rows)
    }

    async fn attempt(
        &mut self,
        batch: &Batch<'_>,
        columns: &StructType,
        write: &Write,
    ) -> Result<Option<i64>, SparkError> {
        let fitted = self.table.fit(batch, columns).await?;
        match write {
            Write::Append => self.table.append(batch).await,
            Write::Records(records) => {
                let (statement, source) = records.merge(batch.session, &fitted).await?;
                self.table.merge(batch, &statement, source).await
            }
            Write::Captured => Box::pin(self.merge_captured(batch)).await,
            Write::AutoCdc(events) => Box::pin(self.merge_events(batch, events, &fitted)).await,
        }
    }

    async fn merge_events(
        &mut self,
        batch: &Batch<'_>,
        events: &Events,
        columns: &StructType,
    ) -> Result<Option<i64>, SparkError> {
        let rows = if events.keeps_history() { Some(self.table.rows(batch.session).await?) } else { None };
        let remembered = self.table.deleted_keys(batch.session).await?;
        let outcome = events.outcome(batch, columns, rows, remembered).await?;
        if let Some(rows) = &outcome.remembered {
            self.table.add_deleted_keys(batch.session, rows).await?;
        }
        self.table.merge(batch, &outcome.statement, outcome.source).await
    }

    async fn merge_captured(&mut self, batch: &Batch<'_>) -> Result<Option<i64>, SparkError> {
        let rows = self.table.rows(batch.session).await?;
        let deleted = self.table.deleted_keys(batch.session).await?;
        let Some(upserts) = Upserts::of(batch, rows, deleted, self.options.on_divergence).await? else {
            return Ok(Some(0));
        };
        if let Some(keys) = &upserts.deleted {
            self.table.add_deleted_keys(batch.session, keys).await?;
        }
        self.table.merge(batch, &upserts.statement, upserts.rows.clone()).await
    }
}

impl MicroBatchSink for MirrorSink {
    fn description(&self) -> String {
        self.description.clone()
    }

    fn endpoint(&self) -> Endpoint {
        self.endpoint.clone()
    }

    fn open<'a>(&'a mut self, checkpoint: &'a CheckpointStore) -> Pending<'a, ()> {
        Box::pin(self.binding.open(checkpoint, &mut *self.table))
    }

    fn has_batch<'a>(&'a self, query_id: &'a str, batch: i64) -> Pending<'a, bool> {
        self.table.has_batch(query_id, batch)
    }

    fn has_output<'a>(&'a self, query_id: &'a str) -> Pending<'a, bool> {
        self.table.has_output(query_id)
    }

    fn stored_schema(&self) -> Pending<'_, StructType> {
        self.table.columns()
    }

    fn prepare_batch<'a>(&'a mut self, query_id: &'a str, batch: i64) -> Pending<'a, ()> {
        // What is read now would be outdated after the commit of the maintenance.
        if self.maintenance.is_running() {
            return Box::pin(async { Ok(()) });
        }
        self.table.prepare_batch(query_id, batch)
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let rows = self.write(batch).await?;
            self.binding.after_batch(&mut *self.table).await?;
            Ok(rows)
        })
    }

    fn finish_maintenance(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.maintenance.finish())
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.maintenance.cancel())
    }
}
