//! A Delta table as the table of a mirror.

use std::sync::Arc;

use andiron_connector_api::connector::{Batch, ConnectorSession, MicroBatchSink as _, Pending, WriteInput};
use andiron_plan::spec::{Expr, MergeActionKind, MergeIntoTable, StructField, StructType};
use andiron_planner::Resolved;
use andiron_planner::read_set::{RecordedScan, TableVersion};
use andiron_tables::auto_cdc;
use andiron_tables::mirror::{self, ExpectedTable, Maintenance, MirrorOptions, MirrorTable};
use andiron_values::{Exception, SparkError};
use arrow::datatypes::Schema;
use futures::try_join;
use parking_lot::Mutex;

use super::widen::widen;
use super::{DeltaSink, txn_of};
use crate::compaction::{AutoCompaction, Deferred, RunningMirror};
use crate::log::Log;
use crate::merge::MirrorBatch;
use crate::properties::{Properties, TRANSACTION_RETENTION};
use crate::reads::version_of;
use crate::scan::Scan;
use crate::write::{Prepared, prepare_at};
use crate::{DeltaWrite, defaults, merge, replace, rules, schema, transaction};

pub(super) struct DeltaMirror {
    sink: DeltaSink,
    options: MirrorOptions,
    deleted_path: String,
    deleted_log: Log,
    /// A batch with the columns of the one before does not fit the table again, which saves requests to the store.
    fitted: Option<Fitted>,
    /// Whether the current attempt relies on `fitted` without having read the table.
    assumes_columns: bool,
    /// The number of conflicts of the current batch.
    reruns: u32,
    compaction: Deferred,
    /// The version whose rows the current attempt has read.
    scanned: Mutex<Option<TableVersion>>,
}

/// The columns of a batch, and those of the table after it was fitted to them.
struct Fitted {
    incoming: StructType,
    table: StructType,
}

impl Fitted {
    /// Lets the table fill the columns that the batch lacks: computed ones, and with `sets_defaults` those with a default.
    fn completed(&self, statement: &MergeIntoTable, sets_defaults: bool) -> Result<MergeIntoTable, SparkError> {
        let lacking = |target: &Expr| {
            let Expr::Attribute { name, .. } = target else { return None };
            self.table.field(name.last()?).filter(|column| schema::field(&self.incoming, &column.name).is_none())
        };
        let mut statement = statement.clone();
        for action in statement.matched.iter_mut().chain(&mut statement.not_matched) {
            let (MergeActionKind::Update(items) | MergeActionKind::Insert(items)) = &mut action.kind else { continue };
            items.retain(|(target, _)| !lacking(target).is_some_and(StructField::is_computed));
            for (target, value) in items {
                if let Some(column) = lacking(target).filter(|it| sets_defaults && rules::default(it).is_some()) {
                    *value = defaults::of(column)?;
                }
            }
        }
        Ok(statement)
    }
}

impl DeltaMirror {
    pub(super) fn new(
        session: &dyn ConnectorSession,
        sink: DeltaSink,
        options: MirrorOptions,
    ) -> Result<Self, SparkError> {
        let deleted_path = format!("{}/{}", sink.path.trim_end_matches('/'), mirror::DELETED_KEYS);
        let deleted_log = Log::with_options(&deleted_path, session.conf(), &sink.options)?;
        Ok(Self {
            sink,
            options,
            deleted_path,
            deleted_log,
            fitted: None,
            assumes_columns: false,
            reruns: 0,
            compaction: Deferred::default(),
            scanned: Mutex::default(),
        })
    }

    async fn schema(&self) -> Result<StructType, SparkError> {
        self.sink.state().await?.map_or_else(|| Ok(StructType::default()), |state| state.schema())
    }

    /// Changes the table so that the batch fits, as far as writing it would not. Returns the columns that fit, which
    /// another writer may have changed since.
    async fn change_columns(&self, batch: &Batch<'_>, incoming: &StructType) -> Result<StructType, SparkError> {
        let DeltaSink { log, path, .. } = &self.sink;
        if self.options.schema_evolution {
            // The scan of the old files is no read of the batch's own transaction.
            widen(&*batch.session.with_own_reads(), log, path, incoming).await?;
        }
        if self.options.latest_per_key {
            // An append of no rows creates the table or adds columns, by the rules for streams.
            let write = DeltaWrite { txn: None, ..self.sink.write_of(batch) };
            let no_rows = mirror::no_rows(batch).await?;
            if let Some(prepared) = prepare(batch.session, log, &no_rows, &write).await? {
                let columns = prepared.plan.schema.clone();
                run(batch.session, prepared, &no_rows).await?;
                return Ok(columns);
            }
        }
        self.schema().await
    }

    /// One attempt to append to the table of deleted keys.
    async fn append_keys(
        &self,
        session: &dyn ConnectorSession,
        keys: &Resolved,
        compacts: bool,
    ) -> Result<(), SparkError> {
        let write = DeltaWrite { merge_schema: true, ..super::append(&self.deleted_path) };
        // The batch may not have looked up the mirror's table yet, and another table at its path must not get these keys.
        let (_, prepared) = try_join!(self.sink.state(), prepare(session, &self.deleted_log, keys, &write))?;
        let Some(mut prepared) = prepared else { return Ok(()) };
        if compacts {
            prepared.compaction = Some(AutoCompaction::of_tiny_files(session)?);
        }
        run(session, prepared, keys).await
    }
}

impl MirrorTable for DeltaMirror {
    fn columns(&self) -> Pending<'_, StructType> {
        self.sink.stored_schema()
    }

    fn id(&self) -> Pending<'_, Option<String>> {
        Box::pin(async move { Ok(self.sink.state().await?.map(|state| state.id().to_owned())) })
    }

    fn require(&mut self, expected: ExpectedTable) {
        self.sink.log.require(expected);
    }

    fn prepare_batch<'a>(&'a mut self, query_id: &'a str, batch: i64) -> Pending<'a, ()> {
        if self.options.latest_per_key {
            return Box::pin(async { Ok(()) });
        }
        self.sink.prepare_batch(query_id, batch)
    }

    fn begin<'a>(&'a mut self, batch: &'a Batch<'a>, _columns: &'a StructType) -> Pending<'a, bool> {
        self.reruns = 0;
        Box::pin(async move { Ok(!self.sink.is_written(batch).await?) })
    }

    fn fit<'a>(&'a mut self, batch: &'a Batch<'a>, _columns: &'a StructType) -> Pending<'a, StructType> {
        Box::pin(async move {
            self.assumes_columns = false;
            let incoming = batch.rows.schema()?;
            let mut known = self.fitted.as_ref().filter(|last| last.incoming == incoming);
            if self.options.latest_per_key && mirror::is_captured(batch.rows) {
                // Such a batch would leave out a column that the table has lost, without an error.
                let latest = self.schema().await?;
                known = known.filter(|last| last.table == latest);
            } else {
                self.assumes_columns = known.is_some();
            }
            if let Some(known) = known {
                return Ok(known.table.clone());
            }

            self.sink.newest = None;
            let table = Box::pin(self.change_columns(batch, &incoming)).await?;
            self.fitted = Some(Fitted { incoming, table: table.clone() });
            Ok(table)
        })
    }

    fn append<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(self.sink.write(batch, Some(&self.compaction)))
    }

    fn merge<'a>(
        &'a mut self,
        batch: &'a Batch<'a>,
        statement: &'a MergeIntoTable,
        source: Resolved,
    ) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            // AUTO CDC keeps the values of columns that its events lack.
            let sets_defaults = !auto_cdc::are_events(batch.rows);
            let completed =
                self.fitted.as_ref().map(|fitted| fitted.completed(statement, sets_defaults)).transpose()?;
            let statement = completed.as_ref().unwrap_or(statement);
            let target = mirror::merge_target(&self.sink.path);
            // The scans with which changes were folded are no reads of this transaction.
            let is_folded = mirror::is_captured(batch.rows) || auto_cdc::are_events(batch.rows);
            let own = is_folded.then(|| batch.session.with_own_reads());
            let session = own.as_deref().unwrap_or(batch.session);
            // Type 2 writes back the rows that it has read, so it conflicts with each change since.
            if let Some(table) = self.scanned.get_mut().take().filter(|_| auto_cdc::are_events(batch.rows)) {
                let reads = session.statement().reads();
                reads.record_resolved(table.clone());
                reads.record_scan(RecordedScan { table, schema: Arc::new(Schema::empty()), filters: Vec::new() });
            }
            let columns = self.fitted.as_ref().map(|fitted| &fitted.table);
            let mirror = MirrorBatch {
                txn: txn_of(batch),
                log: &self.sink.log,
                compaction: &self.compaction,
                columns,
                has_distinct_keys: !is_folded,
            };
            let merged = merge::merge_rows(session, &target, statement, source, Some(&mirror));
            let counts = Box::pin(merged).await?;
            Ok(counts.and_then(|counts| i64::try_from(counts.inserted + counts.updated + counts.deleted).ok()))
        })
    }

    fn rows<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Resolved> {
        Box::pin(async move {
            let table = self.sink.log.open().await?;
            let table =
                table.ok_or_else(|| SparkError::illegal_argument(format!("the table {} is gone", self.sink.path)))?;
            *self.scanned.lock() = Some(version_of(&table));
            replace::rows(session, &table, None, Scan::default()).await
        })
    }

    fn deleted_keys<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Option<Resolved>> {
        Box::pin(scan(session, &self.deleted_log))
    }

    fn add_deleted_keys<'a>(&'a mut self, session: &'a dyn ConnectorSession, keys: &'a Resolved) -> Pending<'a, ()> {
        Box::pin(async move {
            // This is a statement of its own, so it is a blind append although the batch has scanned the keys.
            let session = &*session.with_own_reads();
            let is_of_auto_cdc = self.sink.options.get(auto_cdc::OPTION).is_some();
            let append = || self.append_keys(session, keys, is_of_auto_cdc);
            match transaction::rerun_after_conflict(session, append).await {
                // The events of AUTO CDC have the types of their table, which may have been widened.
                Err(error) if is_of_auto_cdc && error.class() == Some("DELTA_FAILED_TO_MERGE_FIELDS") => {
                    Box::pin(widen(&*session.with_own_reads(), &self.deleted_log, &self.deleted_path, &keys.schema()?))
                        .await?;
                    transaction::rerun_after_conflict(session, append).await
                }
                outcome => outcome,
            }
        })
    }

    fn has_batch<'a>(&'a self, query_id: &'a str, batch: i64) -> Pending<'a, bool> {
        self.sink.has_batch(query_id, batch)
    }

    fn has_output<'a>(&'a self, query_id: &'a str) -> Pending<'a, bool> {
        Box::pin(async move {
            let Some(state) = self.sink.state().await? else { return Ok(false) };
            let may_have_expired = Properties::of(&state).get(TRANSACTION_RETENTION).is_some();
            Ok(self.options.latest_per_key || may_have_expired || self.sink.has_output(query_id).await?)
        })
    }

    fn recover(&mut self, error: SparkError) -> Pending<'_, ()> {
        Box::pin(async move {
            self.fitted = None;
            // Such an error shows that the table has other columns by now.
            if self.assumes_columns && error.exception() == Exception::Analysis {
                return Ok(());
            }
            transaction::wait_for_rerun(error, self.reruns).await?;
            self.reruns += 1;
            Ok(())
        })
    }

    fn due_maintenance(&mut self, _session: &dyn ConnectorSession) -> Option<Maintenance> {
        let due = self.compaction.get_mut().take()?;
        let upserts = self.options.latest_per_key;
        Some(Box::new(move |lock| Box::pin(due.run(Some(RunningMirror { lock, upserts })))))
    }
}

async fn scan(session: &dyn ConnectorSession, log: &Log) -> Result<Option<Resolved>, SparkError> {
    match log.open().await? {
        Some(table) => replace::rows(session, &table, None, Scan::default()).await.map(Some),
        None => Ok(None),
    }
}

/// None if the write is skipped.
fn prepare<'a>(
    session: &'a dyn ConnectorSession,
    log: &'a Log,
    rows: &'a Resolved,
    write: &'a DeltaWrite,
) -> Pending<'a, Option<Prepared<'a>>> {
    Box::pin(async move { prepare_at(session, log, None, &rows.schema()?.without_udts(), write).await })
}

fn run<'a>(session: &'a dyn ConnectorSession, prepared: Prepared<'a>, rows: &'a Resolved) -> Pending<'a, ()> {
    Box::pin(async move { prepared.run(WriteInput::new(session, rows).await?).await.map(drop) })
}
