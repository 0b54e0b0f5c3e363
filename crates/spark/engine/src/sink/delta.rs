//! The format `delta`: each batch is one commit that carries the query's id and the batch's number, by which a batch that
//! is written again after a crash is recognised and left out.

use andiron_plan::spec::SaveMode;
use futures::future::BoxFuture;

use super::{Batch, MicroBatchSink, Target};
use crate::formats::TableWrite;
use crate::formats::delta::{self, Assignment, DeltaOutcome, DeltaWrite, Txn};
use crate::{Options, Session, SparkError};

pub(super) struct DeltaSink {
    path: String,
    options: Options,
    partition_by: Vec<String>,
    merge_schema: bool,
    user_metadata: Option<String>,
}

impl DeltaSink {
    pub(super) fn new(session: &Session, Target { path, options, partition_by }: Target) -> Result<Self, SparkError> {
        let merge_schema = delta::merge_schema(session, &options)?;
        let user_metadata = delta::user_metadata(session, &options);
        Ok(Self { path, options, partition_by, merge_schema, user_metadata })
    }
}

impl MicroBatchSink for DeltaSink {
    fn description(&self) -> String {
        format!("DeltaSink[{}]", self.path)
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> BoxFuture<'a, Result<Option<i64>, SparkError>> {
        Box::pin(async move {
            let txn = Txn { app_id: batch.query_id.to_owned(), version: batch.id };
            if batch.again && delta::has_txn(&self.path, &txn).await? {
                tracing::info!("batch {} of query {} is in {} already", batch.id, batch.query_id, self.path);
                return Ok(None);
            }
            let write = DeltaWrite {
                path: self.path.clone(),
                mode: SaveMode::Append,
                txn: Some(txn),
                partition_by: self.partition_by.clone(),
                merge_schema: self.merge_schema,
                overwrite_schema: false,
                dynamic_partitions: false,
                replaced: None,
                assignment: Assignment::Lossless,
                streaming: Some((batch.query_id.to_owned(), batch.id)),
                user_metadata: self.user_metadata.clone(),
                table: TableWrite::default(),
                options: self.options.clone(),
            };
            let streams = batch.session.run_partitioned(batch.rows).await?;
            match delta::write(batch.session, streams, &batch.rows.schema()?, &write).await? {
                DeltaOutcome::Committed { rows, .. } => Ok(i64::try_from(rows).ok()),
                DeltaOutcome::Skipped => Ok(None),
            }
        })
    }
}
