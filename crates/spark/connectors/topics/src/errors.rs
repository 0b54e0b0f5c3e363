//! The errors of a query for those of the Kafka client.

use std::time::Duration;

use andiron_client::{FetchError, MetadataError};
use andiron_connectors::kafka_access::KafkaAccess;
use andiron_streaming::kafka::DataLoss;
use andiron_values::{Exception, SparkError};

/// A batch query fails if no broker is reachable within this time.
pub(crate) const NO_BROKER_AFTER: Duration = Duration::from_secs(10);

/// Converts data loss to a query error.
pub(crate) fn data_loss(loss: &DataLoss) -> SparkError {
    SparkError::new(Exception::Spark, loss.class(), andiron_streaming::kafka::loss::DATA_LOSS_SQL_STATE, loss.failure())
}

/// The query error for an error of the client, under the name of Kafka's exception.
pub(crate) fn client_failed(class: &str, error: &dyn std::fmt::Display) -> SparkError {
    SparkError::plain(Exception::Spark, format!("{class}: {error}"))
}

pub(crate) fn fetch_failed(error: &FetchError) -> SparkError {
    let class = match error {
        FetchError::TimedOut { .. } => "org.apache.kafka.common.errors.TimeoutException",
        _ => "org.apache.kafka.common.KafkaException",
    };
    client_failed(class, error)
}

/// Converts an offset lookup error to a query error.
pub(crate) fn offsets_failed(error: &andiron_client::ListOffsetsError) -> SparkError {
    client_failed("org.apache.kafka.common.KafkaException", error)
}

/// The query error for an unknown topic.
pub(crate) fn unknown_topic(text: &str) -> SparkError {
    let class = "org.apache.kafka.common.errors.UnknownTopicOrPartitionException";
    SparkError::plain(Exception::Spark, format!("{class}: {text}"))
}

/// Fails if no broker is reachable within [`NO_BROKER_AFTER`].
pub(crate) async fn reach(access: &dyn KafkaAccess) -> Result<(), SparkError> {
    access.reach(NO_BROKER_AFTER).await.map_err(|error| bootstrap_failed(access, &error))
}

/// Converts the error of a client's first request, with a hint if a bootstrap server has no address.
pub(crate) fn bootstrap_failed(access: &dyn KafkaAccess, error: &MetadataError) -> SparkError {
    let (MetadataError::TimedOut { .. }, Some(address)) = (error, access.unresolved_bootstrap_server()) else {
        return topics_failed(error);
    };
    let hint =
        format!("If {address} stands for the local broker, run the program with `andiron run --alias {address}`.");
    client_failed("org.apache.kafka.common.errors.TimeoutException", &format_args!("{error}\n{hint}"))
}

/// Converts a metadata error to a query error.
pub(crate) fn topics_failed(error: &MetadataError) -> SparkError {
    let class = match error {
        MetadataError::UnknownTopic { .. } => "org.apache.kafka.common.errors.UnknownTopicOrPartitionException",
        MetadataError::TimedOut { .. } => "org.apache.kafka.common.errors.TimeoutException",
        MetadataError::Authentication(error) => error.class(),
        _ => "org.apache.kafka.common.KafkaException",
    };
    client_failed(class, error)
}
