//! The streaming sink. Each batch is one commit with the query id and batch id, so a batch that runs again after a
//! crash is recognised and skipped. In complete mode that commit also removes all earlier rows.

mod upsert;

use andiron_connectors::connector::{
    Batch, ConnectorSession, MicroBatchSink, OutputMode, Pending, StreamWrite, TableWrite, WriteInput, path_missing,
};
use andiron_plan::spec::{SaveMode, StructType};
use andiron_values::{Options, SparkError};

use super::log::Log;
use super::table_format::schema_at;
use super::write::prepare_at;
use super::{Assignment, DeltaOutcome, DeltaWrite, Txn, options, transaction};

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
    upserts: bool,
    /// The columns of the last batch that was merged, and those of the table.
    merged_columns: Option<(StructType, StructType)>,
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
        let upserts = options.bool(upsert::OPTION)?.unwrap_or(false);
        if upserts {
            upsert::check(rows, mode)?;
        }
        Ok(Self {
            path,
            log,
            options,
            partition_by,
            mode,
            merge_schema,
            overwrite_schema,
            user_metadata,
            upserts,
            merged_columns: None,
        })
    }

    async fn upsert(&mut self, batch: &Batch<'_>, mut write: DeltaWrite) -> Result<Option<i64>, SparkError> {
        let (txn, incoming) = (write.txn.take(), batch.rows.schema()?);
        let table = match self.merged_columns.take() {
            Some((last, table)) if last == incoming => table,
            _ => {
                // An append of no rows creates the table or adds columns, by the rules for streams.
                let empty = upsert::columns(batch).await?;
                if let Some(prepared) =
                    prepare_at(batch.session, &self.log, &empty.schema()?.without_udts(), &write).await?
                {
                    prepared.run(WriteInput::new(batch.session, &empty).await?).await?;
                }
                schema_at(&self.path, batch.session.conf()).await?.unwrap_or_default()
            }
        };
        let (_, table) = self.merged_columns.insert((incoming, table));
        upsert::write(batch, &self.path, table, txn).await
    }
}

impl MicroBatchSink for DeltaSink {
    fn description(&self) -> String {
        format!("DeltaSink[{}]", self.path)
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let txn = Txn { app_id: batch.query_id.to_owned(), version: batch.id };
            if batch.again && transaction::has_txn(&self.log, &txn).await? {
                tracing::info!("batch {} of query {} is in {} already", batch.id, batch.query_id, self.path);
                return Ok(None);
            }

            let write = DeltaWrite {
                path: self.path.clone(),
                mode: self.mode,
                txn: Some(txn),
                partition_by: self.partition_by.clone(),
                merge_schema: self.merge_schema,
                overwrite_schema: self.overwrite_schema,
                dynamic_partitions: false,
                replaced: None,
                assignment: Assignment::Lossless,
                streaming: Some((batch.query_id.to_owned(), batch.id)),
                user_metadata: self.user_metadata.clone(),
                table: TableWrite::default(),
                options: self.options.clone(),
            };

            if self.upserts {
                return Box::pin(self.upsert(batch, write)).await;
            }
            let Some(prepared) =
                prepare_at(batch.session, &self.log, &batch.rows.schema()?.without_udts(), &write).await?
            else {
                return Ok(None);
            };
            match prepared.write(batch.rows, batch.input()).await? {
                DeltaOutcome::Committed { rows, .. } => Ok(i64::try_from(rows).ok()),
                DeltaOutcome::Skipped => Ok(None),
            }
        })
    }
}
