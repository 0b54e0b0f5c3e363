//! The errors of a query for those of the Kafka client.

use std::time::Duration;

use andiron_client::FetchError;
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
    let mut message = format!("{class}: {error}");
    if let Some((_, rest)) = message.split_once("Couldn't resolve server ") {
        let address = rest.split(' ').next().unwrap_or_default();
        message += &format!(
            "\nIf {address} stands for the local broker, run the program with `andiron run --alias {address}`."
        );
    }
    SparkError::plain(Exception::Spark, message)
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

/// Converts a metadata error to a query error.
pub(crate) fn topics_failed(error: &andiron_client::MetadataError) -> SparkError {
    let class = match error {
        andiron_client::MetadataError::UnknownTopic { .. } => {
            "org.apache.kafka.common.errors.UnknownTopicOrPartitionException"
        }
        andiron_client::MetadataError::TimedOut { .. } => "org.apache.kafka.common.errors.TimeoutException",
        andiron_client::MetadataError::Authentication(error) => error.class(),
        _ => "org.apache.kafka.common.KafkaException",
    };
    client_failed(class, error)
}
