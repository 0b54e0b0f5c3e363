//! The requests that transactions send to other brokers: WriteTxnMarkers and AddPartitionsToTxn. Few are in flight to each
//! broker, and what waits meanwhile is sent as one request, so that transactions cannot take the connections that
//! replication needs to commit them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::network::error_code;
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_coordinator::transactions::effects::TopicPartition;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::{Request, StrBytes};
use andiron_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use andiron_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use andiron_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::attempts::MarkerRetries;
use crate::limits::{TRANSACTION_REQUEST_MS_MAX, TRANSACTION_REQUESTS_IN_FLIGHT_MAX, TRANSACTIONS_PER_REQUEST_MAX};

/// The code of each partition of one transaction. A partition is missing if its broker did not respond.
pub(super) type PartitionResults = BTreeMap<TopicPartition, ErrorCode>;

type Callback = Box<dyn FnOnce(PartitionResults) + Send>;

/// A node's state of these requests.
pub struct Channels {
    me: Weak<Channels>,
    replicas: Arc<ReplicaManager>,
    pub received_retries: MarkerRetries,
    markers: Queues<WritableTxnMarker>,
    additions: Queues<AddPartitionsToTxnTransaction>,
}

impl Component for Channels {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl Channels {
    pub(super) fn new(replicas: Arc<ReplicaManager>) -> Arc<Channels> {
        Arc::new_cyclic(|me| Channels {
            me: me.clone(),
            replicas,
            received_retries: MarkerRetries::default(),
            markers: Queues::default(),
            additions: Queues::default(),
        })
    }

    /// Drops what waits, at shutdown.
    pub(crate) fn clear(&self) {
        let waiting = (std::mem::take(&mut *self.markers.lock()), std::mem::take(&mut *self.additions.lock()));
        drop(waiting);
    }
}

/// By broker.
type Queues<E> = Mutex<BTreeMap<i32, Queue<E>>>;

#[derive(Default)]
pub(super) struct Queue<E> {
    waiting: VecDeque<(E, Callback)>,
    in_flight: usize,
}

/// One transaction's part of a request.
pub(super) trait Entry: Default + Send + 'static {
    type Request: Request + Clone + Send + 'static;
    /// Identifies the entry in the response.
    type Key: Ord + Send;
    const VERSION: i16;

    fn queues(channels: &Channels) -> &Queues<Self>;
    fn key(&self) -> Self::Key;
    fn request(entries: Vec<Self>) -> Self::Request;
    fn results(response: <Self::Request as Request>::Response) -> BTreeMap<Self::Key, PartitionResults>;
}

/// Sends an entry to a broker once, and calls `done` with the results.
pub(super) fn send<E: Entry>(
    channels: &Channels,
    broker: i32,
    entry: E,
    done: impl FnOnce(PartitionResults) + Send + 'static,
) {
    E::queues(channels).lock().entry(broker).or_default().waiting.push_back((entry, Box::new(done)));
    flush::<E>(channels, broker);
}

fn flush<E: Entry>(channels: &Channels, broker: i32) {
    let (mut entries, mut callbacks) = (Vec::new(), BTreeMap::new());
    {
        let mut queues = E::queues(channels).lock();
        let queue = queues.entry(broker).or_default();
        if queue.waiting.is_empty() || queue.in_flight >= TRANSACTION_REQUESTS_IN_FLIGHT_MAX {
            return;
        }
        queue.in_flight += 1;
        while entries.len() < TRANSACTIONS_PER_REQUEST_MAX
            && let Some((entry, done)) = queue.waiting.pop_front_if(|(entry, _)| !callbacks.contains_key(&entry.key()))
        {
            callbacks.insert(entry.key(), done);
            entries.push(entry);
        }
    }

    let complete = move |channels: &Channels, mut results: BTreeMap<E::Key, PartitionResults>| {
        if let Some(queue) = E::queues(channels).lock().get_mut(&broker) {
            queue.in_flight = queue.in_flight.saturating_sub(1);
        }
        flush::<E>(channels, broker);
        callbacks.into_iter().for_each(|(key, done)| done(results.remove(&key).unwrap_or_default()));
    };
    let Some(endpoint) = channels.replicas.broker_endpoint(broker) else { return complete(channels, BTreeMap::new()) };
    channels.send(
        &endpoint,
        E::VERSION,
        &E::request(entries),
        TRANSACTION_REQUEST_MS_MAX,
        move |channels, response, _| {
            complete(channels, response.map(E::results).unwrap_or_default());
        },
    );
}

/// Groups partitions by topic, as requests list them.
pub(super) fn by_topic(partitions: &BTreeSet<TopicPartition>) -> impl Iterator<Item = (TopicName, Vec<i32>)> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    partitions.iter().for_each(|(topic, index)| topics.entry(topic).or_default().push(*index));
    topics.into_iter().map(|(topic, indexes)| (TopicName(StrBytes::from_string(topic.to_owned())), indexes))
}

fn result(topic: &str, index: i32, code: i16) -> (TopicPartition, ErrorCode) {
    ((Arc::from(topic), index), error_code(code))
}

impl Entry for WritableTxnMarker {
    type Request = WriteTxnMarkersRequest;
    type Key = i64;
    const VERSION: i16 = 2;

    fn queues(channels: &Channels) -> &Queues<Self> {
        &channels.markers
    }

    fn key(&self) -> i64 {
        self.producer_id.0
    }

    fn request(entries: Vec<Self>) -> WriteTxnMarkersRequest {
        WriteTxnMarkersRequest::default().with_markers(entries)
    }

    fn results(response: WriteTxnMarkersResponse) -> BTreeMap<i64, PartitionResults> {
        let markers = response.markers.iter().map(|marker| {
            let results = marker.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| result(&topic.name, one.partition_index, one.error_code))
            });
            (marker.producer_id.0, results.collect())
        });
        markers.collect()
    }
}

impl Entry for AddPartitionsToTxnTransaction {
    type Request = AddPartitionsToTxnRequest;
    type Key = StrBytes;
    const VERSION: i16 = 5;

    fn queues(channels: &Channels) -> &Queues<Self> {
        &channels.additions
    }

    fn key(&self) -> StrBytes {
        self.transactional_id.0.clone()
    }

    fn request(entries: Vec<Self>) -> AddPartitionsToTxnRequest {
        AddPartitionsToTxnRequest::default().with_transactions(entries)
    }

    fn results(response: AddPartitionsToTxnResponse) -> BTreeMap<StrBytes, PartitionResults> {
        let transactions = response.results_by_transaction.iter().map(|transaction| {
            let results = transaction.topic_results.iter().flat_map(|topic| {
                let partitions = topic.results_by_partition.iter();
                partitions.map(|one| result(&topic.name, one.partition_index, one.partition_error_code))
            });
            (transaction.transactional_id.0.clone(), results.collect())
        });
        transactions.collect()
    }
}
