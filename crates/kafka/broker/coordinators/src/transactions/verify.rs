//! Before a producer's transaction begins in a partition, the leader verifies with the coordinator that the partition
//! was added to it (KIP-890). A client of `transaction.version` 2 does not add partitions itself, so the same request
//! adds them.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_partitions::partition::Partition;
use andiron_coordinator::routing::partition_for;
use andiron_coordinator::transactions::effects::TopicPartition;
use andiron_coordinator::transactions::{AddPartitions, Producer, Request, Response};
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use andiron_protocol::messages::{ProducerId, TransactionalId};
use andiron_protocol::topic::TRANSACTION_STATE_TOPIC;
use andiron_storage::{TransactionProof, VerificationGuard};

use super::Transactions;
use super::channel::{self, PartitionResults, by_topic};
use crate::loader::find_coordinator;

/// A tagged field of a transaction in AddPartitionsToTxn: the coordinator epoch in the sender's metadata. Kafka ignores it.
const COORDINATOR_EPOCH_TAG: i32 = 10_003;

/// The coordinator epoch that the sender of a verification expects. A coordinator of an earlier one has lost and regained
/// its role without learning of either, and may take a finished transaction for ongoing.
pub fn expected_coordinator_epoch(transaction: &AddPartitionsToTxnTransaction) -> Option<i32> {
    let field = transaction.unknown_tagged_fields.get(&COORDINATOR_EPOCH_TAG)?;
    field.first_chunk().copied().map(i32::from_be_bytes)
}

/// The transaction features that a client supports, by request version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionSupportedOperation {
    /// The client adds partitions itself and understands INVALID_TXN_STATE.
    DefaultError,
    /// The client also understands TRANSACTION_ABORTABLE.
    GenericError,
    /// The broker adds the partitions.
    AddPartition,
}

impl TransactionSupportedOperation {
    /// For a Produce request.
    pub fn of_produce(version: i16) -> TransactionSupportedOperation {
        match version {
            ..=10 => TransactionSupportedOperation::DefaultError,
            11 => TransactionSupportedOperation::GenericError,
            _ => TransactionSupportedOperation::AddPartition,
        }
    }

    /// For a TxnOffsetCommit request.
    pub fn of_offset_commit(version: i16) -> TransactionSupportedOperation {
        match version {
            ..=3 => TransactionSupportedOperation::DefaultError,
            4 => TransactionSupportedOperation::GenericError,
            _ => TransactionSupportedOperation::AddPartition,
        }
    }

    /// Whether the producer's epoch is bumped with every transaction.
    pub fn epoch_bump(self) -> bool {
        self == TransactionSupportedOperation::AddPartition
    }
}

/// The producer and transaction to verify partitions for.
#[derive(Clone)]
pub struct VerificationRequest {
    pub transactions: Arc<Transactions>,
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    pub support: TransactionSupportedOperation,
    pub now: i64,
}

/// A partition, and the sequence number of the batch that it is to take.
pub(crate) type PartitionSequence = (Arc<Partition>, i32);

/// For each partition, the proof to append with or the error.
pub(crate) type VerificationResults = Vec<Result<TransactionProof, ErrorCode>>;

/// Verifies the partitions in which the transaction is not yet ongoing. Calls `then` at once, or when the coordinator
/// has responded.
pub fn verify_partitions(
    verification: VerificationRequest,
    targets: Vec<PartitionSequence>,
    then: impl FnOnce(VerificationResults) + Send + 'static,
) {
    // Transaction verification is disabled and the client adds partitions itself: nothing to check.
    if !verification.support.epoch_bump() && !verification.transactions.replicas.verifies_transactions() {
        return then(targets.iter().map(|_| Ok(TransactionProof::None)).collect());
    }
    let results = targets.iter().map(|_| None).collect();
    Verification { verification, targets, results, then: Box::new(then) }.advance();
}

struct Verification {
    verification: VerificationRequest,
    targets: Vec<PartitionSequence>,
    results: Vec<Option<Result<TransactionProof, ErrorCode>>>,
    then: Box<dyn FnOnce(VerificationResults) + Send>,
}

impl Verification {
    fn start(&self, (partition, sequence): &PartitionSequence) -> Option<VerificationGuard> {
        let VerificationRequest { producer, support, now, .. } = &self.verification;
        partition.start_verification(producer.id, producer.epoch, *sequence, support.epoch_bump(), *now)
    }

    fn advance(mut self) {
        let mut guards = Vec::new();
        for slot in 0..self.targets.len() {
            let (Some(targets), Some(None)) = (self.targets.get(slot), self.results.get(slot)) else { continue };
            match self.start(targets) {
                Some(guard) => guards.push((slot, guard)),
                None => self.set_result(slot, Ok(TransactionProof::None)),
            }
        }
        if guards.is_empty() {
            let missing = Err(ErrorCode::UnknownServerError);
            return (self.then)(self.results.into_iter().map(|result| result.unwrap_or(missing)).collect());
        }

        let names = guards.iter().filter_map(|(slot, _)| self.targets.get(*slot)).map(name).collect();
        let verification = self.verification.clone();
        let snapshot = verification.transactions.replicas.snapshot();
        let epoch = replicated_coordinator_epoch(&snapshot.image, &verification.transactional_id);
        let is_superseded = epoch.is_some()
            && self.targets.iter().any(|(partition, _)| partition.coordinator_epoch(verification.producer.id) > epoch);
        verify_with_coordinator(&verification, &snapshot.image, names, move |response| {
            let is_refusal =
                response.as_ref().map_or_else(|error| !error.is_retriable(), |missing| !missing.is_empty());
            if !(is_refusal || is_superseded) || epoch.is_none() {
                return self.on_response(guards, response);
            }
            // A refusal writes nothing, so a deposed coordinator can give one. It would end a producer that is in order.
            // Its consent after a later coordinator's marker would begin a transaction that never ends.
            Arc::clone(&self.verification.transactions.quorum).with_current_metadata(move |image| {
                let current =
                    image.and_then(|image| replicated_coordinator_epoch(&image, &self.verification.transactional_id));
                self.on_response(
                    guards,
                    if current == epoch { response } else { Err(ErrorCode::CoordinatorLoadInProgress) },
                );
            });
        });
    }

    fn on_response(
        mut self,
        guards: Vec<(usize, VerificationGuard)>,
        response: Result<BTreeSet<TopicPartition>, ErrorCode>,
    ) {
        for (slot, guard) in guards {
            let Some(targets) = self.targets.get(slot) else { continue };
            match self.verification.support.check_response(&response, &name(targets)) {
                Err(error) => self.set_result(slot, Err(error)),
                // If a transaction ended in the partition meanwhile, usually the producer's previous one, the response
                // may be about that one. The partition is then verified again.
                Ok(()) => match self.start(targets) {
                    Some(again) if again != guard => {}
                    Some(_) => self.set_result(slot, Ok(TransactionProof::Verified(guard))),
                    None => self.set_result(slot, Ok(TransactionProof::None)),
                },
            }
        }
        self.advance();
    }

    fn set_result(&mut self, slot: usize, result: Result<TransactionProof, ErrorCode>) {
        if let Some(at) = self.results.get_mut(slot) {
            *at = Some(result);
        }
    }
}

/// The epoch of a transactional id's coordinator; `None` if no other broker can take its place.
fn replicated_coordinator_epoch(image: &Image, transactional_id: &str) -> Option<i32> {
    let topic = image.topic(TRANSACTION_STATE_TOPIC)?;
    let partition = topic.partition(partition_for(transactional_id, topic.partitions.len().try_into().ok()?))?;
    (partition.replicas.len() > 1).then_some(partition.leader_epoch)
}

fn name((partition, _): &PartitionSequence) -> TopicPartition {
    (Arc::clone(&partition.topic), partition.index)
}

impl TransactionSupportedOperation {
    /// Whether the partition is in the transaction. `response` has the partitions that are not, or the coordinator's
    /// error.
    fn check_response(
        self,
        response: &Result<BTreeSet<TopicPartition>, ErrorCode>,
        partition: &TopicPartition,
    ) -> Result<(), ErrorCode> {
        match response {
            Ok(missing) if !missing.contains(partition) => Ok(()),
            Ok(_) if self == TransactionSupportedOperation::DefaultError => Err(ErrorCode::InvalidTxnState),
            Ok(_) => Err(ErrorCode::TransactionAbortable),
            // Produce responses use the older error code.
            Err(ErrorCode::ProducerFenced) => Err(ErrorCode::InvalidProducerEpoch),
            Err(error) => Err(*error),
        }
    }
}

/// Verifies the partitions with the coordinator, or adds them to the transaction.
fn verify_with_coordinator(
    verification: &VerificationRequest,
    image: &Image,
    partitions: BTreeSet<TopicPartition>,
    then: impl FnOnce(Result<BTreeSet<TopicPartition>, ErrorCode>) + Send + 'static,
) {
    let VerificationRequest { transactions, transactional_id, .. } = verification;
    let coordinator = find_coordinator(image, TRANSACTION_STATE_TOPIC, transactional_id).map(|broker| broker.id);
    if let Some(remote) = coordinator.filter(|id| *id != transactions.config().node_id) {
        return verify_remotely(
            verification,
            remote,
            replicated_coordinator_epoch(image, transactional_id),
            partitions,
            then,
        );
    }

    let adds = verification.support == TransactionSupportedOperation::AddPartition;
    let request = Request::AddPartitions(AddPartitions {
        transactional_id: verification.transactional_id.clone(),
        producer: verification.producer,
        partitions,
        client_version: if adds { 2 } else { 0 },
        verify_only: !adds,
        patient: adds,
    });

    let on_response = move |response: Result<Response, ErrorCode>| {
        then(match response {
            Ok(Response::AddPartitions(Ok(missing))) => Ok(missing),
            Ok(Response::AddPartitions(Err(error))) => Err(error.code()),
            Ok(_) => Err(ErrorCode::UnknownServerError),
            Err(error) => Err(error),
        });
    };
    transactions.submit(transactional_id, transactions.now(), request, Box::new(on_response));
}

fn verify_remotely(
    verification: &VerificationRequest,
    coordinator: i32,
    coordinator_epoch: Option<i32>,
    partitions: BTreeSet<TopicPartition>,
    then: impl FnOnce(Result<BTreeSet<TopicPartition>, ErrorCode>) + Send + 'static,
) {
    let topic = |(name, indexes)| AddPartitionsToTxnTopic::default().with_name(name).with_partitions(indexes);
    let mut transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(StrBytes::from_string(verification.transactional_id.to_string())))
        .with_producer_id(ProducerId(verification.producer.id))
        .with_producer_epoch(verification.producer.epoch)
        .with_verify_only(verification.support != TransactionSupportedOperation::AddPartition)
        .with_topics(by_topic(&partitions).map(topic).collect());
    if let Some(epoch) = coordinator_epoch {
        transaction.unknown_tagged_fields.insert(COORDINATOR_EPOCH_TAG, epoch.to_be_bytes().to_vec().into());
    }
    channel::send(&verification.transactions.channels, coordinator, transaction, move |results| {
        then(not_added(partitions, &results))
    });
}

/// The partitions that are not in the transaction, by a remote coordinator's response.
fn not_added(
    partitions: BTreeSet<TopicPartition>,
    results: &PartitionResults,
) -> Result<BTreeSet<TopicPartition>, ErrorCode> {
    let mut missing = BTreeSet::new();
    for partition in partitions {
        match results.get(&partition) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::TransactionAbortable) => _ = missing.insert(partition),
            // No response, or the coordinator's metadata lags. After this code a client retries at the same broker.
            None | Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted) => {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            Some(error) => return Err(*error),
        }
    }
    Ok(missing)
}
