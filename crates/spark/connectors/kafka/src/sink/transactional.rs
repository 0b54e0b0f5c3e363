//! The sink with `kafka.transactional.id`. Each batch is one transaction, which also has the batch's number, so a batch
//! that runs again after a crash is written only if its transaction was not committed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_client::{Client, ProducerRecord, TransactionError};
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{
    Batch, ConnectorSession, Endpoint, MicroBatchSink, Pending, RealTimeWriter, WriteInput,
};
use andiron_connector_api::kafka_access::config_error;
use andiron_protocol::error::ErrorCode;
use andiron_values::{Exception, SparkError};
use futures::future::BoxFuture;

use super::history::{CheckpointAtStart, InDoubt};
use super::{ColumnIndices, DESCRIPTION, KafkaWriter, Properties, send_failed};
use crate::batch_log::{BatchLog, WrittenBatch};
use crate::errors::{client_failed, reach};

/// After this time an open transaction is left to its timeout, or to the next run.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct TransactionalWriter {
    id: String,
    client: Client,
    writer: Arc<KafkaWriter>,
}

impl TransactionalWriter {
    /// None without a transactional id.
    pub(super) fn new(
        session: &dyn ConnectorSession,
        columns: &ColumnIndices,
        properties: &Properties,
    ) -> Result<Option<Self>, SparkError> {
        let Some(id) = properties.get("transactional.id").cloned() else { return Ok(None) };
        let kafka = session.kafka();
        // Reports invalid properties.
        kafka.access(properties)?;
        let unsupported = || SparkError::unsupported("kafka.transactional.id without a network client");
        let client = kafka.network_client(properties).ok_or_else(unsupported)?.client;
        let producer = client.producer().map_err(|e| config_error(&e))?;
        let writer = Arc::new(KafkaWriter { columns: columns.clone(), producer, network: None });
        Ok(Some(Self { id, client, writer }))
    }

    /// Fences earlier producers of the id, and waits until their transaction is committed or aborted.
    async fn fence(&self) -> Result<(), SparkError> {
        reach(&self.client).await?;
        self.writer.producer.init_transactions().await.map_err(|e| self.failed(&e))
    }

    /// `df.write`: all rows or none.
    pub(super) async fn write_batch(&self, rows: WriteInput) -> Result<(), SparkError> {
        self.fence().await?;
        self.write(Some(rows), None).await.map(drop)
    }

    /// Writes the rows and the record in one transaction, and returns the number of rows.
    async fn write(&self, rows: Option<WriteInput>, record: Option<ProducerRecord<'_>>) -> Result<i64, SparkError> {
        let started = Instant::now();
        let cause = match self.try_write(rows, record).await {
            Ok(sent) => return Ok(sent),
            Err(cause) => cause,
        };

        // A partition's error does not show whether the producer is fenced; the coordinator's response does.
        let elapsed_ms = started.elapsed().as_millis();
        let aborted = tokio::time::timeout(ABORT_TIMEOUT, self.writer.producer.abort_transaction()).await;
        let (id, timeout_ms) = (&self.id, self.client.config().transaction_timeout_ms);
        if elapsed_ms >= u128::from(timeout_ms.unsigned_abs()) {
            let message = format!(
                "The transaction of {id} failed after {elapsed_ms} ms, and kafka.transaction.timeout.ms is {timeout_ms}. \
                 Raise that option if batches take so long.\nCaused by: {cause}"
            );
            return Err(SparkError::plain(Exception::Spark, message));
        }
        match aborted {
            Ok(Err(fenced @ TransactionError::Fenced)) => Err(self.failed(&fenced)),
            _ => Err(cause),
        }
    }

    async fn try_write(&self, rows: Option<WriteInput>, record: Option<ProducerRecord<'_>>) -> Result<i64, SparkError> {
        let producer = self.writer.producer.clone();
        producer.begin_transaction().map_err(|e| self.failed(&e))?;
        let sent = match rows {
            Some(rows) => rows.write(Arc::clone(&self.writer)).await?.into_iter().sum(),
            None => 0,
        };
        if let Some(record) = record {
            producer.send(&record).await.map_err(|e| send_failed(&producer, &e))?;
        }
        self.writer.flush().await?;

        // A cancelled commit could not be aborted, and would hold up consumers until the transaction's timeout.
        let commit = tokio::spawn(async move { producer.commit_transaction().await }).await;
        commit.map_err(|e| SparkError::internal(format!("a commit ended: {e}")))?.map_err(|e| self.failed(&e))?;
        Ok(sent)
    }

    /// Aborts an open transaction.
    fn close(&self) -> BoxFuture<'static, ()> {
        let producer = self.writer.producer.clone();
        Box::pin(async move { _ = producer.close(ABORT_TIMEOUT).await })
    }

    fn failed(&self, error: &TransactionError) -> SparkError {
        let class = match error {
            TransactionError::Fenced => "org.apache.kafka.common.errors.ProducerFencedException",
            TransactionError::TimedOut { .. } => "org.apache.kafka.common.errors.TimeoutException",
            _ => "org.apache.kafka.common.KafkaException",
        };
        let mut message = format!("kafka.transactional.id {}: {error}", self.id);
        if message.ends_with(&ErrorCode::InvalidTransactionTimeout.to_string()) {
            message += "; kafka.transaction.timeout.ms must be between 1 and the broker's transaction.max.timeout.ms";
        }
        client_failed(class, &message)
    }
}

impl Drop for TransactionalWriter {
    /// For a batch write that is cancelled.
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(self.close());
        }
    }
}

/// It has no real-time writer: a transaction would hide its rows until the end of the batch.
pub(super) struct TransactionalSink {
    writer: TransactionalWriter,
    log: BatchLog,
    /// The last batch of earlier runs.
    written: WrittenBatch,
}

impl TransactionalSink {
    pub(super) fn new(writer: TransactionalWriter, query_id: &str) -> Self {
        let log = BatchLog::new(writer.client.clone(), &writer.id, query_id);
        Self { writer, log, written: WrittenBatch::NONE }
    }

    async fn write(&self, rows: Option<WriteInput>, batch: WrittenBatch) -> Result<i64, SparkError> {
        let value = serde_json::to_vec(&batch).map_err(|e| SparkError::internal(e.to_string()))?;
        self.writer.write(rows, Some(self.log.record(&value))).await
    }

    /// Stores a first record for the query, by which a later run can tell a lost record from an unwritten batch.
    async fn register(&self) -> Result<(), SparkError> {
        self.write(None, WrittenBatch::NONE).await?;
        // Otherwise a missing right to read the topic would show only at a restart.
        self.log.last().await.map(drop)
    }

    fn in_doubt(&self, history: &CheckpointAtStart) -> SparkError {
        let reason = match history.claim.as_ref().map(|claim| claim.transactional_id.as_deref()) {
            Some(None) => "the last run had no kafka.transactional.id".to_owned(),
            Some(Some(other)) if other != self.writer.id => {
                format!("the last run had the kafka.transactional.id {other}. Start the query with that id")
            }
            _ => format!(
                "the topic {} has no record of the batch before it. If the last run had another \
                 kafka.transactional.id, start the query with that",
                self.log.topic()
            ),
        };
        let message = format!(
            "Cannot tell whether batch {} was written: it has no commit in the checkpoint, and {reason}. A run without \
             that option finishes the batch, but may write its rows twice.",
            history.batch
        );
        SparkError::plain(Exception::Spark, message)
    }
}

impl MicroBatchSink for TransactionalSink {
    fn description(&self) -> String {
        DESCRIPTION.to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::topic(self.writer.writer.columns.fixed_topic.as_deref())
    }

    fn open<'a>(&'a mut self, checkpoint: &'a CheckpointStore) -> Pending<'a, ()> {
        Box::pin(async move {
            // A cluster that is still starting has no coordinator until it has the brokers for its internal topics.
            self.writer.fence().await?;
            self.log.create_if_missing().await?;
            let (written, history) = (self.log.last().await?, CheckpointAtStart::read(checkpoint).await?);
            let claim = history.claim_with_id(&self.writer.id, written.map(|written| written.batch_id));
            let claim = claim.map_err(|InDoubt| self.in_doubt(&history))?;
            match written {
                Some(written) => self.written = written,
                None => self.register().await?,
            }
            history.append(checkpoint, claim).await
        })
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let current = WrittenBatch { batch_id: batch.id, batch_timestamp_ms: batch.timestamp_ms };
            if current == self.written {
                tracing::info!(id = batch.query_id, batch = batch.id, "skipping a batch that is already in Kafka");
                // The plan still has to run for the watermark and observed metrics.
                return batch.input().await?.count().await.map(|_| Some(0));
            }
            if batch.id <= self.written.batch_id {
                let message = format!(
                    "The checkpoint is at batch {}, but kafka.transactional.id {} has already written batch {} of this \
                     query: the checkpoint is an older copy, or has lost files. Use the current checkpoint, or a new one \
                     to write the rows again.",
                    batch.id, self.writer.id, self.written.batch_id
                );
                return Err(SparkError::plain(Exception::Spark, message));
            }
            self.write(Some(batch.input().await?), current).await.map(Some)
        })
    }

    fn close<'a>(&'a mut self) -> BoxFuture<'a, ()> {
        self.writer.close()
    }
}
