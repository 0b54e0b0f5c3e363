//! The calls of a transactional producer and their requests to the coordinators.

use std::collections::BTreeMap;
use std::time::Duration;

use andiron_backoff::Backoff;
use andiron_protocol::error::ErrorCode;
use andiron_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use andiron_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use andiron_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest,
    ProducerId as WireId, TopicName, TransactionalId, TxnOffsetCommitRequest,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::queue::ProducerId;
use super::transaction::{ErrorClass, Transaction, TransactionVersion};
use super::{Producer, Shared};
use crate::client::Client;
use crate::cluster::TopicPartition;
use crate::consumer::{GroupMetadata, OffsetAndMetadata};
use crate::coordinator::{Coordinator, CoordinatorType, text};
use crate::error::TransactionError;
use crate::pool::Purpose;
use crate::wire::error_code;

/// The feature whose level selects the transaction protocol.
const FEATURE: &str = "transaction.version";

/// The newest versions under transaction version 1.
const TV1_END_TXN_VERSION_MAX: i16 = 4;
const TV1_OFFSET_COMMIT_VERSION_MAX: i16 = 4;
/// Later versions are only for requests between brokers.
const ADD_PARTITIONS_VERSION_MAX: i16 = 3;
/// From this version on InitProducerId has the current producer id and epoch (KIP-360, Kafka 2.5).
const INIT_IDENTITY_VERSION: i16 = 3;
/// From this version on TxnOffsetCommit has the group's member and generation.
const OFFSETS_MEMBER_VERSION: i16 = 3;

/// A transactional producer's state machine and coordinator.
pub(crate) struct Transactions {
    pub(crate) id: String,
    pub(crate) machine: Mutex<Transaction>,
    coordinator: Coordinator,
}

impl std::fmt::Debug for Transactions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transactions").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The deadline and backoff of one call.
struct RetryBudget {
    what: &'static str,
    timeout_ms: u64,
    deadline: Instant,
    backoff: Backoff,
    failures: u32,
}

impl RetryBudget {
    fn new(client: &Client, what: &'static str) -> Self {
        let timeout_ms = client.config().max_block_ms.max(0).unsigned_abs();
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);
        RetryBudget { what, timeout_ms, deadline, backoff: client.metadata().backoff(), failures: 0 }
    }

    async fn back_off(&mut self) -> Result<(), TransactionError> {
        self.failures = self.failures.saturating_add(1);
        let wait = self.backoff.jittered(self.failures);
        if Instant::now() + wait >= self.deadline {
            return Err(TransactionError::TimedOut { what: self.what, timeout_ms: self.timeout_ms });
        }
        tokio::time::sleep(wait).await;
        Ok(())
    }
}

impl Transactions {
    pub(crate) fn new(client: &Client, id: &str) -> Self {
        Transactions {
            id: id.to_owned(),
            machine: Mutex::default(),
            coordinator: Coordinator::new(client, CoordinatorType::Transaction, id),
        }
    }

    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(text(&self.id))
    }

    /// Adds partitions to the transaction; one attempt.
    pub(crate) async fn add_partitions(
        &self,
        producer: ProducerId,
        partitions: &[TopicPartition],
    ) -> Result<(), ErrorCode> {
        let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
        for partition in partitions {
            match topics.last_mut() {
                Some(topic) if topic.name.as_str() == &*partition.topic => topic.partitions.push(partition.partition),
                _ => topics.push(
                    AddPartitionsToTxnTopic::default()
                        .with_name(TopicName(text(&partition.topic)))
                        .with_partitions(vec![partition.partition]),
                ),
            }
        }

        let request = |_| {
            AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(self.transactional_id())
                .with_v3_and_below_producer_id(WireId(producer.id))
                .with_v3_and_below_producer_epoch(producer.epoch)
                .with_v3_and_below_topics(topics)
        };

        let coordinator = &self.coordinator;
        let sent = coordinator.call_up_to::<AddPartitionsToTxnRequest>(
            ADD_PARTITIONS_VERSION_MAX,
            Purpose::Control,
            Duration::ZERO,
            request,
        );

        let response = sent.await?;
        let results = response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
        let mut worst = ErrorCode::None;
        for result in results {
            match coordinator.check_moved(error_code(result.partition_error_code)) {
                // OPERATION_NOT_ATTEMPTED only means that another partition has failed, so prefer that partition's
                // error.
                ErrorCode::None => {}
                ErrorCode::OperationNotAttempted if !worst.is_none() => {}
                code if worst.is_none() || worst == ErrorCode::OperationNotAttempted => worst = code,
                _ => {}
            }
        }
        if worst.is_none() { Ok(()) } else { Err(worst) }
    }

    async fn init(
        &self,
        client: &Client,
        current: Option<ProducerId>,
    ) -> Result<(ProducerId, TransactionVersion), ErrorCode> {
        let request = |version| {
            // Without the current id and epoch, an older coordinator also bumps the epoch of this transactional id.
            let current = current.filter(|_| version >= INIT_IDENTITY_VERSION);
            InitProducerIdRequest::default()
                .with_transactional_id(Some(self.transactional_id()))
                .with_transaction_timeout_ms(client.config().transaction_timeout_ms)
                .with_producer_id(WireId(current.map_or(-1, |current| current.id)))
                .with_producer_epoch(current.map_or(-1, |current| current.epoch))
        };
        let sent = self.coordinator.call::<InitProducerIdRequest>(Purpose::Control, Duration::ZERO, request);
        let response = sent.await?;
        match self.coordinator.check_moved(error_code(response.error_code)) {
            ErrorCode::None => {
                let level = self.coordinator.feature(FEATURE).await?;
                let transaction_version = if level >= 2 { TransactionVersion::V2 } else { TransactionVersion::V1 };
                Ok((ProducerId { id: response.producer_id.0, epoch: response.producer_epoch }, transaction_version))
            }
            code => Err(code),
        }
    }

    async fn end(
        &self,
        producer: ProducerId,
        transaction_version: TransactionVersion,
        commit: bool,
    ) -> Result<Option<ProducerId>, ErrorCode> {
        let request = |_| {
            EndTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(WireId(producer.id))
                .with_producer_epoch(producer.epoch)
                .with_committed(commit)
        };
        let newest = if transaction_version == TransactionVersion::V2 { i16::MAX } else { TV1_END_TXN_VERSION_MAX };
        let sent = self.coordinator.call_up_to::<EndTxnRequest>(newest, Purpose::Control, Duration::ZERO, request);
        let response = sent.await?;
        match self.coordinator.check_moved(error_code(response.error_code)) {
            ErrorCode::None if transaction_version == TransactionVersion::V2 && response.producer_id.0 >= 0 => {
                Ok(Some(ProducerId { id: response.producer_id.0, epoch: response.producer_epoch }))
            }
            ErrorCode::None => Ok(None),
            code => Err(code),
        }
    }

    async fn add_offsets(&self, producer: ProducerId, group: &str) -> Result<(), ErrorCode> {
        let request = |_| {
            AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(WireId(producer.id))
                .with_producer_epoch(producer.epoch)
                .with_group_id(GroupId(text(group)))
        };
        let sent = self.coordinator.call::<AddOffsetsToTxnRequest>(Purpose::Control, Duration::ZERO, request);
        match self.coordinator.check_moved(error_code(sent.await?.error_code)) {
            ErrorCode::None => Ok(()),
            code => Err(code),
        }
    }

    /// Commits offsets within the transaction, at the group's coordinator; one attempt.
    async fn commit_offsets(
        &self,
        group_coordinator: &Coordinator,
        producer: ProducerId,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: &GroupMetadata,
        transaction_version: TransactionVersion,
    ) -> Result<(), ErrorCode> {
        let request = |version| {
            let mut topics: Vec<TxnOffsetCommitRequestTopic> = Vec::new();
            for (partition, offset) in offsets {
                let part = TxnOffsetCommitRequestPartition::default()
                    .with_partition_index(partition.partition)
                    .with_committed_offset(offset.offset)
                    .with_committed_leader_epoch(offset.leader_epoch.unwrap_or(-1))
                    .with_committed_metadata(Some(text(&offset.metadata)));
                match topics.last_mut() {
                    Some(topic) if topic.name.as_str() == &*partition.topic => topic.partitions.push(part),
                    _ => topics.push(
                        TxnOffsetCommitRequestTopic::default()
                            .with_name(TopicName(text(&partition.topic)))
                            .with_partitions(vec![part]),
                    ),
                }
            }

            let mut request = TxnOffsetCommitRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_group_id(GroupId(text(&group.group_id)))
                .with_producer_id(WireId(producer.id))
                .with_producer_epoch(producer.epoch)
                .with_topics(topics);

            if version >= OFFSETS_MEMBER_VERSION {
                request.generation_id_or_member_epoch = group.generation_id;
                request.member_id = text(&group.member_id);
                request.group_instance_id = group.group_instance_id.as_deref().map(text);
            }
            request
        };

        let newest =
            if transaction_version == TransactionVersion::V2 { i16::MAX } else { TV1_OFFSET_COMMIT_VERSION_MAX };
        let sent =
            group_coordinator.call_up_to::<TxnOffsetCommitRequest>(newest, Purpose::Control, Duration::ZERO, request);
        let response = sent.await?;
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|part| error_code(part.error_code));
        match codes.into_iter().find(|code| !code.is_none()) {
            None => Ok(()),
            Some(code) => Err(group_coordinator.check_moved(code)),
        }
    }
}

impl Producer {
    fn transactions(&self) -> Result<(&Shared, &Transactions), TransactionError> {
        let shared = &self.handle.shared;
        match &shared.transactions {
            Some(transactions) => Ok((shared, transactions)),
            None => Err(TransactionError::NotTransactional),
        }
    }

    /// Applies an error. Waits for the next attempt if it is retriable, and otherwise returns it.
    async fn handle_error(
        &self,
        budget: &mut RetryBudget,
        code: ErrorCode,
        from: CoordinatorType,
    ) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        let class = transactions.machine.lock().failed(code, from);
        tracing::debug!("{}: {code}: {class:?}", budget.what);
        match class {
            ErrorClass::Retriable => budget.back_off().await,
            ErrorClass::Abortable => Err(TransactionError::Abortable(code.to_string())),
            ErrorClass::Fatal => {
                let error = transactions.machine.lock().fatal_error();
                let error = error.unwrap_or_else(|| TransactionError::Fatal(code.to_string()));
                shared.fail(error.to_string());
                Err(error)
            }
        }
    }

    /// Fences other producers of this `transactional.id`, and aborts their open transaction. Call it once before all
    /// else, and again after a timeout.
    pub async fn init_transactions(&self) -> Result<(), TransactionError> {
        let (_, transactions) = self.transactions()?;
        transactions.machine.lock().begin_init()?;
        let mut budget = RetryBudget::new(&self.handle.client, "InitProducerId");
        loop {
            match transactions.init(&self.handle.client, None).await {
                Ok((producer, transaction_version)) => {
                    transactions.machine.lock().initialized(producer, transaction_version);
                    return Ok(());
                }
                Err(code) => self.handle_error(&mut budget, code, CoordinatorType::Transaction).await?,
            }
        }
    }

    /// Begins a transaction; everything that is sent until its end is part of it.
    pub fn begin_transaction(&self) -> Result<(), TransactionError> {
        self.transactions()?.1.machine.lock().begin()
    }

    /// Adds a consumer group's offsets to the transaction. They are committed together with it.
    pub async fn send_offsets_to_transaction(
        &self,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        let (_, transactions) = self.transactions()?;
        let (producer, transaction_version) = {
            let machine = transactions.machine.lock();
            machine.check_sending()?;
            (machine.producer().ok_or(TransactionError::NotTransactional)?, machine.version())
        };
        if offsets.is_empty() {
            return Ok(());
        }

        if transaction_version == TransactionVersion::V1 {
            let mut budget = RetryBudget::new(&self.handle.client, "AddOffsetsToTxn");
            while let Err(code) = transactions.add_offsets(producer, &group.group_id).await {
                self.handle_error(&mut budget, code, CoordinatorType::Transaction).await?;
            }
        }

        transactions.machine.lock().sends_offsets();
        let group_coordinator = Coordinator::new(&self.handle.client, CoordinatorType::Group, &group.group_id);
        let mut budget = RetryBudget::new(&self.handle.client, "TxnOffsetCommitHandler");
        while let Err(code) =
            transactions.commit_offsets(&group_coordinator, producer, offsets, group, transaction_version).await
        {
            self.handle_error(&mut budget, code, CoordinatorType::Group).await?;
        }
        Ok(())
    }

    /// Flushes and commits the transaction. Call it again after a timeout, because only the coordinator knows the
    /// outcome.
    pub async fn commit_transaction(&self) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        transactions.machine.lock().begin_commit()?;
        // The state machine has recorded any failure.
        let _ = shared.flush().await;
        transactions.machine.lock().check_committing()?;
        self.end_transaction(true, "EndTxn(true)").await
    }

    /// Fails the unsent records and aborts the transaction.
    pub async fn abort_transaction(&self) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        transactions.machine.lock().begin_abort()?;
        shared.drop_unsent();
        // Wait for the in-flight batches, whatever their outcome.
        let _ = shared.flush().await;
        self.end_transaction(false, "EndTxn(false)").await
    }

    async fn end_transaction(&self, commit: bool, what: &'static str) -> Result<(), TransactionError> {
        let (shared, transactions) = self.transactions()?;
        let client = &self.handle.client;
        let (producer, transaction_version, started) = {
            let machine = transactions.machine.lock();
            let producer = machine.producer().ok_or(TransactionError::NotTransactional)?;
            (producer, machine.version(), machine.is_started())
        };
        let mut next = None;

        if started {
            let mut budget = RetryBudget::new(client, what);
            next = loop {
                match transactions.end(producer, transaction_version, commit).await {
                    Ok(next) => break next,
                    // A transaction that the coordinator no longer knows needs no abort.
                    Err(ErrorCode::InvalidProducerIdMapping | ErrorCode::UnknownProducerId) if !commit => break None,
                    Err(code) => self.handle_error(&mut budget, code, CoordinatorType::Transaction).await?,
                }
            };
        }

        let needs_epoch_bump = {
            let mut machine = transactions.machine.lock();
            machine.ended(next);
            machine.needs_epoch_bump()
        };

        if needs_epoch_bump {
            let mut budget = RetryBudget::new(client, "InitProducerId");
            loop {
                match transactions.init(client, Some(producer)).await {
                    Ok((producer, transaction_version)) => {
                        transactions.machine.lock().initialized(producer, transaction_version);
                        break;
                    }
                    Err(code) => self.handle_error(&mut budget, code, CoordinatorType::Transaction).await?,
                }
            }
        }

        transactions.machine.lock().finish();
        shared.wake.notify_one();
        Ok(())
    }
}
