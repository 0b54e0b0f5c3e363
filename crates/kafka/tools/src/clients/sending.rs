//! Creates producers from properties, maps their errors to Java's exceptions, and tracks records in flight.

use std::collections::VecDeque;

use andiron_client::{
    Client, ClientConfig, ConfigError, Delivery, MetadataError, ProduceError, Producer, RecordMetadata, SendError,
    TransactionError,
};

use crate::failure::JavaException;

/// The runtime's threads in performance tests.
const CLIENT_THREADS: usize = 2;

const TIMEOUT: &str = "org.apache.kafka.common.errors.TimeoutException";

/// Runs a future on a multi-threaded runtime, so that a send loop does not wait for the client's tasks.
pub(crate) fn block_on_threads<T>(work: impl Future<Output = T>) -> Result<T, JavaException> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(CLIENT_THREADS).enable_all().build();
    let runtime = runtime.map_err(JavaException::io)?;
    Ok(runtime.block_on(work))
}

/// `new KafkaProducer(properties)`. Must be called within a runtime.
pub(crate) fn producer(properties: Vec<(String, String)>) -> Result<Producer, JavaException> {
    let created = ClientConfig::from_properties(properties).and_then(|config| Client::new(config).producer());
    created.map_err(|error| construction_exception(error, "Failed to construct kafka producer"))
}

/// Java's constructors wrap an invalid bootstrap address in a `KafkaException`, but not other invalid values.
pub(crate) fn construction_exception(error: ConfigError, what: &str) -> JavaException {
    match error {
        ConfigError::Bootstrap { .. } | ConfigError::Missing(_) => JavaException {
            cause: Some(Box::new(error.into())),
            ..JavaException::new("org.apache.kafka.common.KafkaException", what)
        },
        error => error.into(),
    }
}

impl From<SendError> for JavaException {
    fn from(error: SendError) -> JavaException {
        let class = match error {
            SendError::Metadata(error @ MetadataError::Authentication(_)) => return error.into(),
            SendError::LargerThanRequest { .. } | SendError::LargerThanMemory { .. } => {
                "org.apache.kafka.common.errors.RecordTooLargeException"
            }
            SendError::MemoryExhausted { .. } => "org.apache.kafka.clients.producer.BufferExhaustedException",
            SendError::TopicMissing { .. } | SendError::PartitionMissing { .. } => TIMEOUT,
            _ => "org.apache.kafka.common.KafkaException",
        };
        JavaException::new(class, error.to_string())
    }
}

impl From<TransactionError> for JavaException {
    fn from(error: TransactionError) -> JavaException {
        let class = match error {
            TransactionError::NotTransactional | TransactionError::IllegalState(_) => "java.lang.IllegalStateException",
            TransactionError::Fenced => "org.apache.kafka.common.errors.ProducerFencedException",
            TransactionError::TimedOut { .. } => TIMEOUT,
            TransactionError::Abortable(_) | TransactionError::Fatal(_) => "org.apache.kafka.common.KafkaException",
        };
        JavaException::new(class, error.to_string())
    }
}

impl From<ProduceError> for JavaException {
    fn from(error: ProduceError) -> JavaException {
        match &error {
            ProduceError::Refused { code, detail, .. } => {
                JavaException::from_code(*code, detail.trim_start_matches([':', ' ']))
            }
            ProduceError::Expired { .. } => JavaException::new(TIMEOUT, error.to_string()),
            ProduceError::Transport { .. } => {
                JavaException::new("org.apache.kafka.common.errors.NetworkException", error.to_string())
            }
            _ => JavaException::new("org.apache.kafka.common.KafkaException", error.to_string()),
        }
    }
}

/// Records in flight, each with a context for its completion callback.
#[derive(Debug)]
pub(crate) struct InFlight<T> {
    sent: VecDeque<(Delivery, T)>,
}

impl<T> Default for InFlight<T> {
    fn default() -> Self {
        InFlight { sent: VecDeque::new() }
    }
}

impl<T> InFlight<T> {
    pub(crate) fn add(&mut self, delivery: Delivery, context: T) {
        self.sent.push_back((delivery, context));
    }

    /// Calls `on_completion` for the completed records, up to the first that is still in flight.
    pub(crate) fn complete_ready(&mut self, mut on_completion: impl FnMut(Result<RecordMetadata, ProduceError>, T)) {
        while let Some(outcome) = self.sent.front().and_then(|(delivery, _)| delivery.poll_outcome()) {
            if let Some((_, context)) = self.sent.pop_front() {
                on_completion(outcome, context);
            }
        }
    }

    /// Waits for all records, and calls `on_completion` for each.
    pub(crate) async fn complete_all(
        &mut self,
        mut on_completion: impl FnMut(Result<RecordMetadata, ProduceError>, T),
    ) {
        while let Some((delivery, context)) = self.sent.pop_front() {
            on_completion(delivery.wait().await, context);
        }
    }
}
