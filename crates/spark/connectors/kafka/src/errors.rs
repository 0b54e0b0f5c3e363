//! The errors of a query for those of the Kafka client.

use std::time::Duration;

use andiron_client::{FetchError, ListOffsetsError, MetadataError};
use andiron_connector_api::kafka_access::KafkaAccess;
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

/// The query error for a call that timed out. It names the addresses, since the error of the last attempt may not.
pub(crate) fn timed_out(access: &dyn KafkaAccess, error: &dyn std::fmt::Display) -> SparkError {
    let servers = Vec::from_iter(access.bootstrap_servers().iter().map(ToString::to_string)).join(",");
    let hint = match access.unresolved_bootstrap_server() {
        Some(address) => {
            format!("If {address} stands for the local broker, run the program with `andiron run --alias {address}`.")
        }
        None => format!("Check that a Kafka broker listens at {servers} (kafka.bootstrap.servers)."),
    };
    client_failed("org.apache.kafka.common.errors.TimeoutException", error).with_note(&hint).into_timeout()
}

pub(crate) fn fetch_failed(access: &dyn KafkaAccess, error: &FetchError) -> SparkError {
    match error {
        FetchError::TimedOut { .. } | FetchError::Metadata(MetadataError::TimedOut { .. }) => timed_out(access, error),
        _ => client_failed("org.apache.kafka.common.KafkaException", error),
    }
}

/// Converts an offset lookup error to a query error.
pub(crate) fn offsets_failed(access: &dyn KafkaAccess, error: &ListOffsetsError) -> SparkError {
    match error {
        ListOffsetsError::TimedOut { .. } | ListOffsetsError::Metadata(MetadataError::TimedOut { .. }) => {
            timed_out(access, error)
        }
        _ => client_failed("org.apache.kafka.common.KafkaException", error),
    }
}

/// The query error for an unknown topic.
pub(crate) fn unknown_topic(text: &str) -> SparkError {
    let class = "org.apache.kafka.common.errors.UnknownTopicOrPartitionException";
    SparkError::plain(Exception::Spark, format!("{class}: {text}"))
}

/// Fails if no broker is reachable within [`NO_BROKER_AFTER`].
pub(crate) async fn reach(access: &dyn KafkaAccess) -> Result<(), SparkError> {
    access.reach(NO_BROKER_AFTER).await.map_err(|error| topics_failed(access, &error))
}

/// Converts a metadata error to a query error.
pub(crate) fn topics_failed(access: &dyn KafkaAccess, error: &MetadataError) -> SparkError {
    let class = match error {
        MetadataError::UnknownTopic { .. } => "org.apache.kafka.common.errors.UnknownTopicOrPartitionException",
        MetadataError::TimedOut { .. } => return timed_out(access, error),
        MetadataError::Authentication(error) => error.class(),
        _ => "org.apache.kafka.common.KafkaException",
    };
    client_failed(class, error)
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use andiron_client::{Address, Client, ClientConfig, Connection, TopicPartition, Transport, TransportError};

    use super::*;

    /// Refuses every connection, and resolves only the name `known`.
    struct Refusing;

    #[async_trait::async_trait]
    impl Transport for Refusing {
        async fn connect(&self, address: &Address) -> Result<Arc<dyn Connection>, TransportError> {
            Err(TransportError::Connect { address: address.clone(), reason: "refused".into() })
        }

        async fn resolve(&self, address: &Address) -> Option<SocketAddr> {
            (address.host == "known").then(|| SocketAddr::from(([127, 0, 0, 1], address.port)))
        }
    }

    #[tokio::test]
    async fn timeouts_name_the_alias_for_an_unresolved_server_and_otherwise_the_addresses() {
        for (servers, hint) in [
            ("kafka:29092", "run the program with `andiron run --alias kafka:29092`."),
            ("known:1,known:2", "listens at known:1,known:2 (kafka.bootstrap.servers)."),
        ] {
            let client = Client::with_transport(ClientConfig::for_bootstrap(servers).unwrap(), Arc::new(Refusing));
            let metadata = client.reach(Duration::from_millis(1)).await.unwrap_err();
            let partition = TopicPartition::new("t", 0);
            let last = "no leader".to_owned();

            for error in [
                topics_failed(&client, &metadata),
                fetch_failed(&client, &metadata.clone().into()),
                fetch_failed(&client, &FetchError::TimedOut { partition, offset: 0, last: last.clone() }),
                offsets_failed(&client, &metadata.into()),
                offsets_failed(&client, &ListOffsetsError::TimedOut { timeout_ms: 1, last }),
            ] {
                assert!(error.message().starts_with("org.apache.kafka.common.errors.TimeoutException"), "{error}");
                assert!(error.is_timeout());
                assert!(error.message().ends_with(hint), "{error}");
            }
            let other = fetch_failed(&client, &FetchError::Protocol("invalid".to_owned()));
            assert_eq!(other.message(), "org.apache.kafka.common.KafkaException: invalid");
        }
    }
}
