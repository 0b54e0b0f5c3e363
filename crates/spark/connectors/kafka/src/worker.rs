//! A worker's clients of the Kafka clusters that drivers read and write.

use std::collections::VecDeque;
use std::sync::Arc;

use andiron_client::{Client, Producer};
use andiron_connector_api::kafka_access::{NetworkClient, Sockets, config_error};
use andiron_operators::codec::{Decoder, stays};
use andiron_values::{Exception, SparkError};
use datafusion::common::Result as DataFusionResult;
use indexmap::IndexMap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::errors::{reach, topics_failed};

const IDLE_PRODUCERS_MAX: usize = 256;

/// Has credentials.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ClientSpec {
    cluster_id: String,
    properties: IndexMap<String, String>,
}

impl ClientSpec {
    pub(crate) fn of(client: Option<&NetworkClient>) -> DataFusionResult<Self> {
        let known = client.and_then(|own| Some((own.client.cached_cluster()?, IndexMap::clone(&own.properties))));
        let ((cluster_id, mut brokers), mut properties) =
            known.ok_or_else(|| stays("no broker has reported the id of its cluster"))?;
        // The user's address may be `localhost`. Those that the brokers advertise are meant for all machines.
        brokers.sort_by_key(|broker| broker.id);
        let addresses = Vec::from_iter(brokers.iter().map(|broker| broker.address.to_string()));
        properties.insert("bootstrap.servers".to_owned(), addresses.join(","));
        Ok(Self { cluster_id, properties })
    }

    pub(crate) fn decode(self, decoder: &Decoder<'_>) -> Result<WorkerClient, SparkError> {
        let client = decoder.worker.get::<Sockets>().client(&self.properties)?;
        Ok(WorkerClient { client, spec: self, idle: decoder.worker.get() })
    }
}

/// The most recently used first. Brokers keep state for each producer, so batches reuse them.
type IdleProducers = Mutex<VecDeque<(ClientSpec, Producer)>>;

pub(crate) struct WorkerClient {
    pub(crate) client: Client,
    spec: ClientSpec,
    idle: Arc<IdleProducers>,
}

impl WorkerClient {
    /// Fails if the addresses lead to another cluster than in the driver.
    pub(crate) async fn check_cluster(&self) -> Result<(), SparkError> {
        let id = || self.client.cached_cluster().map(|(id, _)| id);
        if id().as_ref() != Some(&self.spec.cluster_id) {
            reach(&self.client).await?;
            self.client.brokers().await.map_err(|error| topics_failed(&self.client, &error))?;
        }
        let (found, expected) = (id().unwrap_or_default(), &self.spec.cluster_id);
        if found == *expected {
            return Ok(());
        }
        let message = format!(
            "A worker has reached the Kafka cluster {found} instead of {expected}; set the brokers' advertised.listeners \
             to addresses that are the same for all nodes."
        );
        Err(SparkError::plain(Exception::Spark, message))
    }

    /// A producer for one partition of a write alone, because only one flush reports a failure.
    pub(crate) fn take_producer(&self) -> Result<Producer, SparkError> {
        let mut idle = self.idle.lock();
        match idle.iter().position(|(spec, _)| *spec == self.spec).and_then(|index| idle.remove(index)) {
            Some((_, producer)) => Ok(producer),
            None => self.client.producer().map_err(|error| config_error(&error)),
        }
    }

    /// Keeps a producer whose records are all acknowledged.
    pub(crate) fn keep_producer(&self, producer: Producer) {
        let mut idle = self.idle.lock();
        idle.push_front((self.spec.clone(), producer));
        idle.truncate(IDLE_PRODUCERS_MAX);
    }
}
