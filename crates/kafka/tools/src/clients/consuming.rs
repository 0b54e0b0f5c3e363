//! Creates consumers from properties, and maps their errors to Java's exceptions.

use std::time::Duration;

use andiron_client::{Client, ClientConfig, CommitError, Consumer, ConsumerError, FetchError, ShareConsumer};

use crate::clients::sending::construction_exception;
use crate::failure::{ILLEGAL_ARGUMENT, JavaException};

pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const KAFKA: &str = "org.apache.kafka.common.KafkaException";

/// `new KafkaConsumer(properties)`. Must be called within a runtime.
pub(crate) fn consumer(properties: Vec<(String, String)>) -> Result<Consumer, JavaException> {
    let created = ClientConfig::from_properties(properties).and_then(|config| Client::new(config).consumer());
    created.map_err(|error| construction_exception(error, "Failed to construct kafka consumer"))
}

/// `new KafkaShareConsumer(properties)`, subscribed to a topic. Must be called within a runtime.
pub(crate) fn share_consumer(properties: Vec<(String, String)>, topic: &str) -> Result<ShareConsumer, JavaException> {
    let failed = |error| construction_exception(error, "Failed to construct Kafka share consumer");
    let client = Client::new(ClientConfig::from_properties(properties).map_err(failed)?);
    if topic.trim().is_empty() {
        return Err(JavaException::illegal_argument(
            "Topic collection to subscribe to cannot contain null or empty topic",
        ));
    }
    client.share_consumer(&[topic.to_owned()]).map_err(failed)
}

/// Closes the consumer. A failed final commit is ignored, as in Java.
pub(crate) async fn close(consumer: Consumer) {
    let _ = consumer.close(CLOSE_TIMEOUT).await;
}

impl From<ConsumerError> for JavaException {
    fn from(error: ConsumerError) -> JavaException {
        let class = match &error {
            ConsumerError::NothingToRead | ConsumerError::IllegalState(_) | ConsumerError::Closed => {
                "java.lang.IllegalStateException"
            }
            ConsumerError::InvalidArgument(_) => ILLEGAL_ARGUMENT,
            ConsumerError::NoGroup => "org.apache.kafka.common.errors.InvalidGroupIdException",
            ConsumerError::NoOffset { .. } => "org.apache.kafka.clients.consumer.NoOffsetForPartitionException",
            ConsumerError::OffsetOutOfRange { .. } => "org.apache.kafka.clients.consumer.OffsetOutOfRangeException",
            ConsumerError::LogTruncation { .. } => "org.apache.kafka.clients.consumer.LogTruncationException",
            ConsumerError::Group { code, message } => return JavaException::from_code(*code, message),
            ConsumerError::Commit(CommitError::NotAMember) => "org.apache.kafka.clients.consumer.CommitFailedException",
            ConsumerError::Commit(CommitError::Rebalancing) => {
                "org.apache.kafka.common.errors.RebalanceInProgressException"
            }
            ConsumerError::Commit(CommitError::Retriable(_)) => {
                "org.apache.kafka.clients.consumer.RetriableCommitFailedException"
            }
            ConsumerError::Metadata(error) => return error.clone().into(),
            ConsumerError::ListOffsets(error) => return error.clone().into(),
            ConsumerError::Fetch(FetchError::Refused { code, .. }) => return JavaException::from_code(*code, ""),
            ConsumerError::TimedOut { .. } => "org.apache.kafka.common.errors.TimeoutException",
            ConsumerError::Commit(_) | ConsumerError::Fetch(_) => KAFKA,
        };
        JavaException::new(class, error.to_string())
    }
}
