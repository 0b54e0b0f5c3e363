//! The streaming sink. Each batch is one commit with the query id and batch id, so a batch that runs again after a
//! crash is recognised and skipped. In complete mode that commit also removes all earlier rows.

mod upsert;
mod widen;

use andiron_connector_api::connector::{
    Batch, ConnectorSession, Endpoint, MicroBatchSink, OutputMode, Pending, StreamWrite, TableWrite, WriteInput,
    path_missing,
};
use andiron_plan::spec::{DataType, SaveMode, StructField, StructType};
use andiron_planner::Resolved;
use andiron_tables::mirror::upserts::{self, Changes};
use andiron_values::{Exception, Options, SparkError};

use self::upsert::DeletedTable;
use super::commit::{Operation, TableState};
use super::log::Log;
use super::plan::WritePlan;
use super::reads::{Predicate, ReadFiles};
use super::transaction::{FileChanges, Transaction};
use super::write::prepare_at;
use super::{Assignment, DeltaOutcome, DeltaWrite, Txn, change_feed, journal, options, transaction};

pub(super) struct DeltaSink {
    path: String,
    /// On an object store it holds the files of the log that earlier batches fetched.
    log: Log,
    options: Options,
    partition_by: Vec<String>,
    mode: SaveMode,
    merge_schema: bool,
    overwrite_schema: bool,
    user_metadata: Option<String>,
    /// Set for upserts.
    deleted: Option<DeletedTable>,
    widens: bool,
    /// The columns of the last batch for which the table was changed to fit, and those of the table then.
    fitted: Option<(StructType, StructType)>,
}

impl DeltaSink {
    pub(super) fn new(session: &dyn ConnectorSession, request: StreamWrite) -> Result<Self, SparkError> {
        let StreamWrite { path, options, partition_by, mode, rows, .. } = request;
        let path = path.ok_or_else(path_missing)?;
        let mode = match mode {
            OutputMode::Append => SaveMode::Append,
            OutputMode::Complete => SaveMode::Overwrite,
            OutputMode::Update => {
                let message = format!(
                    "Data source org.apache.spark.sql.delta.sources.DeltaDataSource does not support {mode} output mode"
                );
                return Err(SparkError::analysis("DELTA_UNSUPPORTED_OUTPUT_MODE", "0AKDC", message));
            }
        };

        let log = Log::with_options(&path, session.conf(), &options)?;
        let merge_schema = options::merge_schema(session, &options)?;
        let overwrite_schema = mode == SaveMode::Overwrite && options.bool("overwriteSchema")?.unwrap_or(false);
        let user_metadata = options::user_metadata(session, &options);
        let upserts = options.bool(upserts::OPTION)?.unwrap_or(false);
        if upserts {
            upserts::check(rows, mode == SaveMode::Append)?;
        }
        let deleted = upserts.then(|| DeletedTable::new(session, &path, &options)).transpose()?;
        let widens = merge_schema && options.bool("schemaEvolution")?.unwrap_or(false);
        Ok(Self {
            path,
            log,
            options,
            partition_by,
            mode,
            merge_schema,
            overwrite_schema,
            user_metadata,
            deleted,
            widens,
            fitted: None,
        })
    }

    async fn state(&self) -> Result<Option<TableState>, SparkError> {
        self.log.open().await?.map(|table| table.state().cloned()).transpose()
    }

    /// After a rewind to its start, a query gives the empty table that it has created the columns that it has now.
    pub(super) async fn redefine(&self, session: &dyn ConnectorSession, rows: &Resolved) -> Result<(), SparkError> {
        // A mirror takes its columns from its table.
        let is_mirror = self.widens || self.deleted.is_some();
        let Some(journal) = journal::Journal::current().filter(|it| it.starts_over() && !is_mirror) else {
            return Ok(());
        };
        let Some(table) = self.log.open().await?.filter(|table| journal.has_created(table)) else { return Ok(()) };
        if !table.files()?.is_empty() {
            return Ok(());
        }
        let write = DeltaWrite {
            mode: SaveMode::Overwrite,
            overwrite_schema: true,
            partition_by: self.partition_by.clone(),
            // Keeps the clustering columns.
            streaming: Some(Default::default()),
            ..append(&self.path)
        };
        let plan = WritePlan::new(session, Some(table.state()?), &rows.schema()?.without_udts(), &write)?;
        let operation = Operation { is_always_committed: false, ..Operation::new("REPLACE COLUMNS", [], []) };
        let mut transaction = Transaction::begin_plain(session, &table).await?;
        transaction.record_read(Predicate::All, ReadFiles::Selected);
        transaction.commit(&plan, &operation, &FileChanges::default()).await.map(drop)
    }

    async fn append(
        &self,
        batch: &Batch<'_>,
        write: &DeltaWrite,
        planned: impl Future<Output = Result<WriteInput, SparkError>>,
    ) -> Result<Option<i64>, SparkError> {
        let Some(prepared) = prepare_at(batch.session, &self.log, &batch.rows.schema()?.without_udts(), write).await?
        else {
            return Ok(None);
        };
        match prepared.write(batch.rows, planned).await? {
            DeltaOutcome::Committed { rows, .. } => Ok(i64::try_from(rows).ok()),
            DeltaOutcome::Skipped => Ok(None),
        }
    }

    /// Changes the table so that the batch fits, as far as writing it would not. Returns the table's columns.
    async fn fit(&self, batch: &Batch<'_>, write: &DeltaWrite) -> Result<StructType, SparkError> {
        if self.widens {
            let incoming = batch.rows.schema()?;
            // The scan of the old files is no read of the batch's own transaction.
            super::track_reads(widen::widen(batch.session, &self.log, &self.path, &incoming)).await?;
        }
        if self.deleted.is_some() {
            // An append of no rows creates the table or adds columns, by the rules for streams.
            let empty = upserts::columns(batch).await?;
            let write = DeltaWrite { txn: None, ..write.clone() };
            if let Some(prepared) =
                prepare_at(batch.session, &self.log, &empty.schema()?.without_udts(), &write).await?
            {
                prepared.run(WriteInput::new(batch.session, &empty).await?).await?;
            }
        }
        self.state().await?.map_or_else(|| Ok(StructType::default()), |state| state.schema())
    }

    /// Writes a batch of a mirror, whose table other writers may maintain and alter at any time.
    async fn mirror(&mut self, batch: &Batch<'_>, write: &DeltaWrite) -> Result<Option<i64>, SparkError> {
        let incoming = batch.rows.schema()?;
        let mut known = self.fitted.take().filter(|(last, _)| *last == incoming).map(|(_, table)| table);
        let changes = match self.deleted.as_ref().filter(|_| !upserts::is_captured(batch.rows)) {
            Some(deleted) => Some(transaction::rerun_after_conflict(|| Changes::of(batch, deleted)).await?),
            None => None,
        };
        let sink = &*self;
        let changes = changes.as_ref();
        let attempt = |known: Option<StructType>| async move {
            if let (Some(deleted), None) = (&sink.deleted, changes) {
                // Here a column that the table has lost would be left out without an error.
                let now = sink.state().await?.map(|state| state.schema()).transpose()?;
                let table = match known.filter(|known| Some(known) == now.as_ref()) {
                    Some(table) => table,
                    None => Box::pin(sink.fit(batch, write)).await?,
                };
                let rows = upsert::write_captured(batch, (&sink.log, &sink.path), deleted, write.txn.clone());
                return Ok((Box::pin(rows).await?, table));
            }
            if let Some(table) = known {
                let written = match changes {
                    Some(changes) => {
                        upsert::write(batch.session, changes, (&sink.path, &table), write.txn.clone()).await
                    }
                    None => sink.append(batch, write, batch.input()).await,
                };
                // Such an error shows that the table has other columns by now.
                if !written.as_ref().is_err_and(|error| error.exception() == Exception::Analysis) {
                    return Ok((written?, table));
                }
            }
            let table = Box::pin(sink.fit(batch, write)).await?;
            let rows = match changes {
                Some(changes) => upsert::write(batch.session, changes, (&sink.path, &table), write.txn.clone()).await,
                None => sink.append(batch, write, WriteInput::new(batch.session, batch.rows)).await,
            };
            Ok((rows?, table))
        };
        let (rows, table) = transaction::rerun_after_conflict(|| Box::pin(attempt(known.take()))).await?;
        self.fitted = Some((incoming, table));
        Ok(rows)
    }
}

/// A plain append.
fn append(path: &str) -> DeltaWrite {
    DeltaWrite {
        path: path.to_owned(),
        mode: SaveMode::Append,
        txn: None,
        partition_by: Vec::new(),
        merge_schema: false,
        overwrite_schema: false,
        dynamic_partitions: false,
        replaced: None,
        assignment: Assignment::Lossless,
        streaming: None,
        user_metadata: None,
        table: TableWrite::default(),
        options: Options::default(),
    }
}

impl MicroBatchSink for DeltaSink {
    fn description(&self) -> String {
        format!("DeltaSink[{}]", self.path)
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::table_at(crate::NAME, &self.path)
    }

    fn has_output<'a>(&'a self, query_id: &'a str) -> Pending<'a, bool> {
        Box::pin(async move {
            // Upserts that change no row make no commit.
            let first = Txn { app_id: query_id.to_owned(), version: 0 };
            Ok(self.deleted.is_some() || transaction::has_txn(&self.log, &first).await?)
        })
    }

    fn stored_schema(&self) -> Pending<'_, StructType> {
        Box::pin(async move {
            let Some(state) = self.state().await? else { return Ok(StructType::default()) };
            let reserved = change_feed::fields().into_iter().filter(|_| state.has_feed());
            let reserved = reserved.map(|field| StructField { data_type: DataType::Null, ..field });
            Ok(StructType::new(state.schema()?.fields.into_iter().chain(reserved)))
        })
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let txn = Txn { app_id: batch.query_id.to_owned(), version: batch.id };
            if batch.again && transaction::has_txn(&self.log, &txn).await? {
                tracing::info!("batch {} of query {} is in {} already", batch.id, batch.query_id, self.path);
                return Ok(None);
            }

            let write = DeltaWrite {
                mode: self.mode,
                txn: Some(txn),
                partition_by: self.partition_by.clone(),
                merge_schema: self.merge_schema,
                overwrite_schema: self.overwrite_schema,
                streaming: Some((batch.query_id.to_owned(), batch.id)),
                user_metadata: self.user_metadata.clone(),
                options: self.options.clone(),
                ..append(&self.path)
            };
            if self.widens || self.deleted.is_some() {
                return Box::pin(self.mirror(batch, &write)).await;
            }
            self.append(batch, &write, batch.input()).await
        })
    }
}
