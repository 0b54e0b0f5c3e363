//! Produce: appends each batch to its partition. Responds at once for acks=1, unless `flush.messages` demands a sync,
//! and when the records are committed for acks=all.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::purgatory::{DelayedOperation, Ticket};
use andiron_broker_context::response::{Responder, ResponseFrame};
use andiron_broker_coordinators::registry::Schemas;
use andiron_broker_coordinators::transactions::verify::{
    TransactionSupportedOperation, VerificationRequest, verify_partitions,
};
use andiron_broker_partitions::errors::{self, PartitionAppendError};
use andiron_broker_partitions::partition::{CommitListener, Partition, PendingAppend};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_partitions::topics::TopicEntry;
use andiron_coordinator::transactions::Producer;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchHeader, LOG_OVERHEAD_BYTES, RecordFacts};
use andiron_protocol::compression::Codec;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use andiron_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use andiron_protocol::messages::{ProduceRequest, ProduceResponse};
use andiron_protocol::topic::{JOBS_TOPIC, is_internal};
use andiron_storage::{AppendData, AppendOrigin, RecordError, TransactionProof};

use crate::call::Call;
use crate::replica_choice;

const ACKS_ALL: i16 = -1;
const ACKS_NONE: i16 = 0;
const ACKS_LEADER: i16 = 1;

/// The positions of the length and the magic byte, which are the same in all record formats.
const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = 16;
/// The magic byte of the only supported format.
const MAGIC: u8 = 2;
/// No batch of the oldest format is shorter.
const OLDEST_BATCH_LENGTH_MIN: usize = 14;

/// The first version that allows zstd.
const ZSTD_FROM: i16 = 7;
/// The first version that names the current leader.
const LEADER_HINTS_FROM: i16 = 10;
/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;

/// A Produce that waits for its records to be committed.
pub(crate) struct DelayedProduce {
    replicas: Arc<ReplicaManager>,
    version: i16,
    acks: i16,
    listener: String,
    state: Mutex<State>,
}

struct State {
    topics: Vec<TopicProduceResponse>,
    /// The topic and partition index in the response of each pending append; `None` once it is settled.
    slots: Vec<Option<(usize, usize)>>,
    /// The number of pending appends, plus one while the handler is still appending.
    pending: usize,
    responder: Option<Responder>,
    ticket: Option<Ticket>,
}

impl std::fmt::Debug for DelayedProduce {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DelayedProduce")
    }
}

impl CommitListener for DelayedProduce {
    fn committed(&self, slot: usize) {
        self.settle(slot, ErrorCode::None);
    }

    fn failed(&self, slot: usize, error: ErrorCode) {
        self.settle(slot, error);
    }
}

impl DelayedProduce {
    /// Adds a pending append and returns its slot.
    fn add_pending(&self, topic: usize, partition: usize) -> usize {
        let mut state = self.state.lock();
        state.slots.push(Some((topic, partition)));
        state.pending += 1;
        state.slots.len() - 1
    }

    /// Records the error of a partition.
    fn set_error(
        &self,
        at: ResponseIndex,
        error: ErrorCode,
        message: Option<String>,
        records: Vec<RecordError>,
        log_start: Option<i64>,
    ) {
        let mut state = self.state.lock();
        state.fail(at.topic, at.partition, error);
        let Some(response) = state.response_at(at.topic, at.partition) else { return };
        response.log_start_offset = log_start.unwrap_or(-1);
        if self.version >= 8 {
            response.error_message = message.map(StrBytes::from_string);
            response.record_errors = records
                .into_iter()
                .map(|record| {
                    BatchIndexAndErrorMessage::default()
                        .with_batch_index(record.batch_index)
                        .with_batch_index_error_message(Some(StrBytes::from_string(record.message)))
                })
                .collect();
        }
    }

    fn settle(&self, slot: usize, error: ErrorCode) {
        let mut state = self.state.lock();
        let Some((topic, partition)) = state.slots.get_mut(slot).and_then(Option::take) else { return };
        if !error.is_none() {
            state.fail(topic, partition, error);
        }
        state.pending -= 1;
        self.finish_if_settled(state);
    }

    fn finish_if_settled(&self, mut state: parking_lot::MutexGuard<'_, State>) {
        if state.pending > 0 {
            return;
        }
        let Some(responder) = state.responder.take() else { return };
        let topics = std::mem::take(&mut state.topics);
        let ticket = state.ticket.take();
        drop(state);
        if let Some(ticket) = ticket {
            self.replicas.scheduler().purgatory.remove(ticket);
        }
        let failed = topics.iter().flat_map(|topic| &topic.partition_responses).any(|one| one.error_code != 0);
        let mut response =
            ProduceResponse::default().with_responses(topics).with_throttle_time_ms(responder.throttle_ms);
        if failed && self.version >= LEADER_HINTS_FROM {
            replica_choice::add_produce_hints(&mut response, &self.replicas.snapshot().image, &self.listener);
        }
        responder.send(&response);
    }
}

impl State {
    fn response_at(&mut self, topic: usize, partition: usize) -> Option<&mut PartitionProduceResponse> {
        self.topics.get_mut(topic)?.partition_responses.get_mut(partition)
    }

    fn fail(&mut self, topic: usize, partition: usize, error: ErrorCode) {
        if let Some(response) = self.response_at(topic, partition) {
            response.error_code = error.code();
            response.base_offset = -1;
            response.log_append_time_ms = -1;
            response.log_start_offset = -1;
        }
    }
}

impl DelayedOperation for DelayedProduce {
    fn expire(&self, _now: i64) {
        let mut state = self.state.lock();
        let slots: Vec<(usize, usize)> = state.slots.iter_mut().filter_map(Option::take).collect();
        for (topic, partition) in slots {
            state.fail(topic, partition, ErrorCode::RequestTimedOut);
            state.pending -= 1;
        }
        self.finish_if_settled(state);
    }
}

/// One partition's batch, checked and ready to append.
struct PartitionAppend {
    partition: Arc<Partition>,
    header: BatchHeader,
    records: Bytes,
    /// Known if the schema check has walked the records.
    facts: Option<RecordFacts>,
    at: ResponseIndex,
    /// Its slot in the delayed response, if that waits for verification or for the commit.
    slot: Option<usize>,
}

/// The producer of a batch that is part of a transaction.
fn transactional_producer(header: &BatchHeader) -> Option<Producer> {
    let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
    (header.attributes.is_transactional() && header.has_producer_id()).then_some(producer)
}

/// Checks the transactional batches of a request, and returns their producer if there are any.
fn check_transaction(call: &Call<'_>, request: &ProduceRequest) -> Result<Option<Producer>, ErrorCode> {
    let data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let headers = data.filter_map(|partition| BatchHeader::read(partition.records.as_ref()?).ok());
    let mut transactional = headers.filter(|header| header.attributes.is_transactional()).peekable();
    if transactional.peek().is_none() {
        return Ok(None);
    }
    let allowed = request
        .transactional_id
        .as_ref()
        .is_some_and(|id| call.permissions.check(Operation::Write, Resource::TransactionalId(id)).is_ok());
    if !allowed {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    let mut producers = transactional.filter_map(|header| transactional_producer(&header));
    let Some(first) = producers.next() else { return Ok(None) };
    // All batches of a request must have the same producer.
    if producers.all(|producer| producer == first) { Ok(Some(first)) } else { Err(ErrorCode::InvalidProducerIdMapping) }
}

pub(crate) fn handle(call: &Call<'_>, mut request: ProduceRequest, responder: Responder) {
    request.topic_data.retain(|topic| !topic.partition_data.is_empty());
    let acks = request.acks;
    let checked = check_transaction(call, &request);
    let transactional_id = request.transactional_id.clone();
    let delayed = Arc::new(DelayedProduce {
        replicas: Arc::clone(&call.services.replicas),
        version: call.version,
        acks,
        listener: call.session.listener.clone(),
        state: Mutex::new(State {
            topics: request.topic_data.iter().map(|topic| empty_response(topic, call.version)).collect(),
            slots: Vec::new(),
            pending: 1,
            responder: Some(responder),
            ticket: None,
        }),
    });

    let snapshot = call.snapshot();
    let (mut in_transaction, mut replicated) = (Vec::new(), Vec::new());
    for (t, topic) in request.topic_data.into_iter().enumerate() {
        let id = (call.version >= TOPIC_IDS_FROM).then_some(topic.topic_id);
        let found = snapshot.authorized_topic(&topic.name, id, &call.permissions, Operation::Write);
        for (p, data) in topic.partition_data.into_iter().enumerate() {
            let at = ResponseIndex { topic: t, partition: p };
            let prepared = checked.and(found).and_then(|entry| Ok((entry, prepare(call, entry, &data, acks, at)?)));
            match prepared {
                Ok((entry, mut batch)) => {
                    if let Err(refused) = check_schemas(&call.services.coordinators.schemas, entry, &mut batch) {
                        refuse(&delayed, &batch.partition, at, &refused);
                    } else if transactional_producer(&batch.header).is_some() {
                        batch.slot = Some(delayed.add_pending(t, p));
                        in_transaction.push(batch);
                    } else {
                        batch.slot = (acks == ACKS_ALL).then(|| delayed.add_pending(t, p));
                        append(&delayed, call.now, &batch, TransactionProof::None);
                        replicated.extend(batch.partition.is_replicated().then_some(batch.partition));
                    }
                }
                Err(error) => {
                    let corrupt = data.records.filter(|_| error == ErrorCode::CorruptMessage);
                    let message = corrupt.and_then(|records| batch_size(&records).err());
                    delayed.set_error(at, error, message, Vec::new(), None);
                }
            }
        }
    }
    replicated.iter().for_each(|partition| partition.poll_followers(call.now));

    if let (Ok(Some(producer)), false, Some(transactional_id)) = (checked, in_transaction.is_empty(), transactional_id)
    {
        let verification = VerificationRequest {
            transactions: Arc::clone(call.transactions()),
            transactional_id: Arc::from(transactional_id.as_str()),
            producer,
            support: TransactionSupportedOperation::of_produce(call.version),
            now: call.now,
        };
        let waiting = Arc::clone(&delayed);
        let work = move || append_in_transaction(waiting, verification, in_transaction);
        call.transactions().producer_queue.enqueue(producer.id, Box::new(work));
    }
    complete_or_delay(call, &delayed, request.timeout_ms);
}

/// Checks one partition's data, in the order in which Apache Kafka reports errors.
fn prepare(
    call: &Call<'_>,
    entry: &TopicEntry,
    data: &PartitionProduceData,
    acks: i16,
    at: ResponseIndex,
) -> Result<PartitionAppend, ErrorCode> {
    let partition = Arc::clone(entry.served(data.index)?);
    let (header, records) = single_batch(call.version, data.records.as_ref())?;
    if !(ACKS_ALL..=ACKS_LEADER).contains(&acks) {
        return Err(ErrorCode::InvalidRequiredAcks);
    }
    may_write(call, entry)?;
    Ok(PartitionAppend { partition, header, records, facts: None, at, slot: None })
}

/// Verifies that the partitions belong to the transaction, then appends to them.
fn append_in_transaction(delayed: Arc<DelayedProduce>, verification: VerificationRequest, all: Vec<PartitionAppend>) {
    let wanted = all.iter().map(|one| (Arc::clone(&one.partition), one.header.base_sequence)).collect();
    let (transactions, producer, support, now) =
        (Arc::clone(&verification.transactions), verification.producer, verification.support, verification.now);
    verify_partitions(verification, wanted, move |proofs| {
        // Hold the response back until it has the base offsets.
        delayed.state.lock().pending += 1;
        for (one, proof) in all.iter().zip(proofs) {
            match proof {
                Ok(proof) => append(&delayed, now, one, proof),
                Err(error) => {
                    let (error, message) = verification_error(error, support);
                    delayed.set_error(one.at, error, message, Vec::new(), None);
                    if let Some(slot) = one.slot {
                        delayed.settle(slot, ErrorCode::None);
                    }
                }
            }
        }
        all.iter().for_each(|one| one.partition.poll_followers(now));
        let mut state = delayed.state.lock();
        state.pending -= 1;
        delayed.finish_if_settled(state);
        transactions.producer_queue.complete(producer.id);
    });
}

/// The error for a partition that could not be verified. Older producers retry NOT_ENOUGH_REPLICAS, but not a
/// coordinator's errors.
fn verification_error(error: ErrorCode, support: TransactionSupportedOperation) -> (ErrorCode, Option<String>) {
    match error {
        ErrorCode::InvalidTxnState => (error, Some("Partition was not added to the transaction".to_owned())),
        ErrorCode::ConcurrentTransactions if support.epoch_bump() => (error, None),
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => {
            let message = format!(
                "Unable to verify the partition has been added to the transaction. Underlying error: {}",
                error.name()
            );
            (ErrorCode::NotEnoughReplicas, Some(message))
        }
        other => (other, None),
    }
}

/// The position of a partition in the response.
#[derive(Clone, Copy)]
struct ResponseIndex {
    topic: usize,
    partition: usize,
}

fn empty_response(topic: &TopicProduceData, version: i16) -> TopicProduceResponse {
    let partition = |index: i32| {
        PartitionProduceResponse::default()
            .with_index(index)
            .with_base_offset(-1)
            .with_log_append_time_ms(-1)
            .with_log_start_offset(-1)
    };
    let response = TopicProduceResponse::default()
        .with_partition_responses(topic.partition_data.iter().map(|p| partition(p.index)).collect());
    if version >= TOPIC_IDS_FROM {
        response.with_topic_id(topic.topic_id)
    } else {
        response.with_name(topic.name.clone())
    }
}

/// As in Kafka, only the client id `__admin_client` may write to internal topics, and none to that of jobs.
fn may_write(call: &Call<'_>, entry: &TopicEntry) -> Result<(), ErrorCode> {
    if is_internal(&entry.name) && (call.client_id.as_str() != "__admin_client" || *entry.name == *JOBS_TOPIC) {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(())
}

/// Checks that a partition's data is exactly one batch of the current format. A truncated batch after it is ignored, as
/// in Apache Kafka (ProduceRequest.validateRecords).
fn single_batch(version: i16, records: Option<&Bytes>) -> Result<(BatchHeader, Bytes), ErrorCode> {
    let records = records.ok_or(ErrorCode::InvalidRecord)?;
    let size = batch_size(records).map_err(|_| ErrorCode::CorruptMessage)?.ok_or(ErrorCode::InvalidRecord)?;
    if records.get(MAGIC_AT) != Some(&MAGIC) {
        return Err(ErrorCode::InvalidRecord);
    }
    let header = BatchHeader::read(records).map_err(|_| ErrorCode::CorruptMessage)?;
    if version < ZSTD_FROM && matches!(header.attributes.codec(), Ok(Codec::Zstd)) {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    match batch_size(records.get(size..).unwrap_or_default()).map_err(|_| ErrorCode::CorruptMessage)? {
        Some(_) => Err(ErrorCode::InvalidRecord),
        None => Ok((header, records.slice(..size))),
    }
}

/// The size of the first batch, of any format; `None` if it is truncated (ByteBufferLogInputStream).
fn batch_size(bytes: &[u8]) -> Result<Option<usize>, String> {
    let Some(length) = bytes.get(LENGTH_AT..LOG_OVERHEAD_BYTES).and_then(|b| b.try_into().ok()) else {
        return Ok(None);
    };
    let claimed = i32::from_be_bytes(length);
    let length = usize::try_from(claimed).unwrap_or(0);
    if length < OLDEST_BATCH_LENGTH_MIN {
        return Err(format!(
            "Record size {claimed} is less than the minimum record overhead ({OLDEST_BATCH_LENGTH_MIN})"
        ));
    }
    match bytes.get(MAGIC_AT) {
        Some(magic) if *magic > MAGIC => Err(format!("Invalid magic found in record: {}", *magic as i8)),
        Some(_) => Ok(Some(length + LOG_OVERHEAD_BYTES).filter(|size| *size <= bytes.len())),
        None => Ok(None),
    }
}

/// Appends a batch and records the result in the response.
fn append(delayed: &Arc<DelayedProduce>, now: i64, batch: &PartitionAppend, proof: TransactionProof) {
    let PartitionAppend { ref partition, ref records, at, slot, .. } = *batch;
    let token = slot.filter(|_| delayed.acks == ACKS_ALL);
    let token = token.map(|slot| PendingAppend { waiter: Arc::<DelayedProduce>::clone(delayed), slot });
    let records = AppendData { bytes: records, facts: batch.facts };
    match partition.append_in_transaction(now, records, AppendOrigin::Client, proof, token) {
        Ok(appended) => {
            let mut state = delayed.state.lock();
            if let Some(response) = state.response_at(at.topic, at.partition)
                && response.error_code == 0
            {
                response.base_offset = appended.base_offset;
                response.log_append_time_ms = appended.log_append_time;
                response.log_start_offset = appended.log_start_offset;
            }
            drop(state);
            if delayed.acks == ACKS_LEADER && partition.is_flush_due() {
                await_flush(delayed, partition, at);
            }
            if let Some(slot) = slot.filter(|_| delayed.acks != ACKS_ALL) {
                delayed.settle(slot, ErrorCode::None);
            }
        }
        Err(refused) => {
            refuse(delayed, partition, at, &refused);
            if let Some(slot) = slot {
                // The response has the error and its details already.
                delayed.settle(slot, ErrorCode::None);
            }
        }
    }
}

/// Holds the response back until the leader's log is synced.
fn await_flush(delayed: &Arc<DelayedProduce>, partition: &Arc<Partition>, at: ResponseIndex) {
    let slot = delayed.add_pending(at.topic, at.partition);
    let (waiting, partition) = (Arc::clone(delayed), Arc::clone(partition));
    // The append has requested the sync. One that fails takes the log offline.
    delayed.replicas.after_sync_round(move |_, _| {
        waiting.settle(slot, partition.served_bounds().err().unwrap_or(ErrorCode::None));
    });
}

/// Records a refused append in the response.
fn refuse(delayed: &DelayedProduce, partition: &Partition, at: ResponseIndex, refused: &PartitionAppendError) {
    let (error, message, records) = errors::append(refused);
    tracing::debug!(topic = %partition.topic, partition = partition.index, ?refused, "append refused");
    let log_start = errors::tells_log_start(refused).then(|| partition.bounds().map(|bounds| bounds.log_start));
    delayed.set_error(at, error, message, records, log_start.flatten());
}

/// Checks that the records name registered schemas, if their topic asks for that.
fn check_schemas(
    schemas: &Schemas,
    entry: &TopicEntry,
    batch: &mut PartitionAppend,
) -> Result<(), PartitionAppendError> {
    if entry.schemas.is_off() {
        return Ok(());
    }
    let checked = schemas.check(batch.header.crc, |state| entry.schemas.check(state, &batch.records));
    batch.facts = checked.ok_or(PartitionAppendError::Gone)?.map_err(PartitionAppendError::Log)?;
    Ok(())
}

/// Sends the response, unless an append is still pending.
fn complete_or_delay(call: &Call<'_>, delayed: &Arc<DelayedProduce>, timeout_ms: i32) {
    let mut state = delayed.state.lock();
    state.pending -= 1;
    if delayed.acks == ACKS_NONE {
        let refused = state.topics.iter().flat_map(|t| &t.partition_responses).find(|p| p.error_code != 0);
        let response = match refused {
            // Closing the connection is the only way to report an error with acks=0.
            Some(partition) => {
                let error = ErrorCode::from_code(partition.error_code);
                tracing::info!(peer = %call.session.peer, ?error, "closing the connection: a Produce with acks=0 failed");
                ResponseFrame::Close
            }
            None => ResponseFrame::Silent,
        };
        if let Some(responder) = state.responder.take() {
            responder.reply.send(response);
        }
        return;
    }
    if state.pending > 0 {
        let deadline = call.now + i64::from(timeout_ms.max(0));
        let waiting: Arc<dyn DelayedOperation> = Arc::<DelayedProduce>::clone(delayed);
        state.ticket = Some(call.context().scheduler.wait_until(deadline, waiting));
    }
    delayed.finish_if_settled(state);
}
