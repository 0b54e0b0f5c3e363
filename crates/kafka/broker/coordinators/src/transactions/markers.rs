//! The markers that end a transaction: a control batch into every partition that the transaction wrote to. Markers from
//! local and remote coordinators take the same path.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_broker_partitions::errors;
use andiron_broker_partitions::partition::{CommitListener, PendingAppend};
use andiron_coordinator::transactions::effects::TopicPartition;
use andiron_coordinator::{Call as GroupCall, EndOfTransaction, Request as GroupRequest, RequestContext};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions, ControlType, EndTxnMarker, control_key};
use andiron_protocol::messages::ProducerId;
use andiron_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use andiron_protocol::topic::OFFSETS_TOPIC;
use andiron_storage::{AppendOrigin, TransactionProof};

use super::channel::by_topic;
use crate::groups::{CoordinatorResult, Groups};
use crate::machine_runtime::is_logged_elsewhere;

/// The content of a transaction marker.
#[derive(Debug, Clone, Copy)]
pub struct Marker {
    pub end: EndOfTransaction,
    /// The transaction version that determines how the marker's epoch is validated (KIP-1228).
    pub(crate) transaction_version: i16,
}

impl Marker {
    pub fn from_wire(marker: &WritableTxnMarker) -> Marker {
        let end = EndOfTransaction {
            producer_id: marker.producer_id.0,
            producer_epoch: marker.producer_epoch,
            coordinator_epoch: marker.coordinator_epoch,
            committed: marker.transaction_result,
        };
        Marker { end, transaction_version: marker.transaction_version.into() }
    }

    pub(super) fn to_wire(self, partitions: &BTreeSet<TopicPartition>) -> WritableTxnMarker {
        let topic = |(name, indexes)| WritableTxnMarkerTopic::default().with_name(name).with_partition_indexes(indexes);
        WritableTxnMarker::default()
            .with_producer_id(ProducerId(self.end.producer_id))
            .with_producer_epoch(self.end.producer_epoch)
            .with_coordinator_epoch(self.end.coordinator_epoch)
            .with_transaction_result(self.end.committed)
            .with_transaction_version(i8::try_from(self.transaction_version).unwrap_or(i8::MAX))
            .with_topics(by_topic(partitions).map(topic).collect())
    }
}

/// Writes a marker into partitions of this node; `done` gets a code for each, in their order, when all are committed or refused.
pub fn write(
    groups: &Groups,
    now: i64,
    marker: Marker,
    partitions: &[TopicPartition],
    done: impl FnOnce(Vec<ErrorCode>) + Send + 'static,
) {
    let gather = Gather::new(partitions.len(), done);
    for (slot, (topic, partition)) in partitions.iter().enumerate() {
        let gather = gather.clone();
        let written = move |code| gather.put(slot, code);
        if **topic == *OFFSETS_TOPIC && groups.replicas.snapshot().image.partition(topic, *partition).is_some() {
            end_in_group_coordinator(groups, now, marker, *partition, written);
        } else {
            append(groups, now, marker, topic, *partition, written);
        }
    }
}

/// The group coordinator appends the marker itself, and so applies it to the pending offsets.
fn end_in_group_coordinator(
    groups: &Groups,
    now: i64,
    marker: Marker,
    partition: i32,
    written: impl FnOnce(ErrorCode) + Send + 'static,
) {
    let call = GroupCall { context: RequestContext::default(), request: GroupRequest::EndOfTransaction(marker.end) };
    let proof = TransactionProof::Marker(marker.transaction_version);
    let on_response = move |response: CoordinatorResult| match response {
        Ok(_) => written(ErrorCode::None),
        // Kafka's transaction coordinator retries only after the errors of a partition.
        Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress) => {
            written(ErrorCode::NotLeaderOrFollower)
        }
        Err(error) => written(error),
    };
    groups.submit_to(partition, now, call, proof, Box::new(on_response));
}

fn append(
    groups: &Groups,
    now: i64,
    marker: Marker,
    topic: &str,
    index: i32,
    written: impl FnOnce(ErrorCode) + Send + 'static,
) {
    let snapshot = groups.replicas.snapshot();
    let Some(entry) = snapshot.topic(topic) else { return written(ErrorCode::UnknownTopicOrPartition) };
    let partition = match entry.served(index) {
        Ok(partition) => partition,
        Err(error) => return written(error),
    };
    let Ok(batch) = batch(groups.context().wall_clock.at(now), marker.end) else {
        return written(ErrorCode::UnknownServerError);
    };
    let appending = Arc::new(PendingMarker { written: Mutex::new(Some(Box::new(written))) });
    let token = PendingAppend { waiter: Arc::<PendingMarker>::clone(&appending), slot: 0 };
    let proof = TransactionProof::Marker(marker.transaction_version);
    let origin = AppendOrigin::Coordinator;
    if let Err(refused) = partition.append_in_transaction(now, &batch, origin, proof, Some(token)) {
        if !is_logged_elsewhere(&refused) {
            tracing::warn!(%topic, partition = index, ?refused, "a transaction marker was refused");
        }
        appending.settle(errors::append(&refused).0);
    }
}

fn batch(now: i64, end: EndOfTransaction) -> Result<bytes::Bytes, andiron_protocol::batch::BatchError> {
    let kind = if end.committed { ControlType::Commit } else { ControlType::Abort };
    let mut builder = BatchBuilder::new(BatchOptions {
        producer_id: end.producer_id,
        producer_epoch: end.producer_epoch,
        transactional: true,
        control: true,
        ..BatchOptions::default()
    });
    let value = EndTxnMarker { coordinator_epoch: end.coordinator_epoch }.to_bytes();
    builder.append(now, Some(&control_key(kind)), Some(&value));
    builder.build()
}

/// Called with the result of writing a marker.
type MarkerCallback = Box<dyn FnOnce(ErrorCode) + Send>;

/// A marker that is appended and not committed yet.
struct PendingMarker {
    written: Mutex<Option<MarkerCallback>>,
}

impl PendingMarker {
    fn settle(&self, code: ErrorCode) {
        let written = self.written.lock().take();
        if let Some(written) = written {
            written(code);
        }
    }
}

impl CommitListener for PendingMarker {
    fn committed(&self, _slot: usize) {
        self.settle(ErrorCode::None);
    }

    fn failed(&self, _slot: usize, error: ErrorCode) {
        self.settle(error);
    }
}
