//! The transaction coordinators of this node: one per partition of `__transaction_state`, selected by transactional id.

mod attempts;
mod channel;
mod completion;
pub mod markers;
mod producer_queue;
pub mod verify;

use std::sync::{Arc, Weak};

use andiron_broker_context::response::Waiter;
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_quorum::Quorum;
use andiron_coordinator::routing::partition_for;
use andiron_coordinator::transactions::{Call, Request, Response, TransactionCoordinator, TransactionRecord};
use andiron_metadata::features::TRANSACTION_VERSION;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::BatchOptions;
use andiron_protocol::topic::TRANSACTION_STATE_TOPIC;
use andiron_replication::machine::{ReplicatedMachine, StateMachine as _};
use andiron_storage::TransactionProof;

use self::channel::Channels;
use self::completion::TransactionCompletion;
use self::producer_queue::ProducerQueue;
use crate::groups::Groups;
use crate::loader::{CoordinatorService, Replayed};
use crate::machine_runtime::{MachineLog, MachineRuntime, MachineRuntimes, UnsolicitedHandler, batch, read_log};
use crate::producer_ids::ProducerIdManager;

/// The coordinator of one partition.
pub(crate) type Coordinator = Arc<MachineRuntime<TransactionCoordinator>>;

/// The transaction coordinators of a node, and the requests that transactions send to other brokers.
pub struct Transactions {
    me: Weak<Transactions>,
    replicas: Arc<ReplicaManager>,
    quorum: Arc<Quorum>,
    groups: Arc<Groups>,
    producer_ids: Arc<ProducerIdManager>,
    /// The coordinators by partition.
    pub runtimes: MachineRuntimes<TransactionCoordinator>,
    pub channels: Arc<Channels>,
    pub producer_queue: ProducerQueue,
}

impl Transactions {
    pub(crate) fn new(quorum: &Arc<Quorum>, groups: Arc<Groups>, producer_ids: Arc<ProducerIdManager>) -> Arc<Self> {
        Arc::new_cyclic(|me| Transactions {
            me: me.clone(),
            replicas: Arc::clone(&quorum.replicas),
            quorum: Arc::clone(quorum),
            groups,
            producer_ids,
            runtimes: MachineRuntimes::default(),
            channels: Channels::new(Arc::clone(&quorum.replicas)),
            producer_queue: ProducerQueue::default(),
        })
    }

    /// The coordinator of a transactional id, or the error for a request to it.
    pub fn find(&self, transactional_id: &str) -> Result<Coordinator, ErrorCode> {
        let count = self.replicas.partition_count(TRANSACTION_STATE_TOPIC).ok_or(ErrorCode::NotCoordinator)?;
        self.runtimes.get(partition_for(transactional_id, count))
    }

    /// Submits a request to the coordinator of a transactional id.
    pub fn submit(&self, transactional_id: &str, now: i64, request: Request, waiter: Waiter<Response>) {
        match self.find(transactional_id) {
            Ok(coordinator) => self.submit_to(&coordinator, now, request, waiter),
            Err(error) => waiter(Err(error)),
        }
    }

    /// Submits a request to a given coordinator.
    pub fn submit_to(&self, coordinator: &Coordinator, now: i64, request: Request, waiter: Waiter<Response>) {
        let transaction_version = self.replicas.snapshot().image.feature(TRANSACTION_VERSION);
        let call = Call { transaction_version, replicated: coordinator.is_replicated(), request };
        coordinator.submit(now, call, TransactionProof::None, waiter);
        self.scheduler().alarm_before(coordinator.next_deadline());
    }

    /// As `submit`, for a request that may need a producer id: it is repeated with one if the coordinator says so.
    pub fn submit_with_producer_id(
        self: &Arc<Self>,
        transactional_id: Arc<str>,
        now: i64,
        request: Box<dyn Fn(Option<i64>) -> Request + Send>,
        waiter: Waiter<Response>,
    ) {
        let (transactions, id, first) = (Arc::clone(self), Arc::clone(&transactional_id), request(None));
        let on_response: Waiter<Response> = Box::new(move |response| {
            let Ok(Response::NeedsProducerId) = response else { return waiter(response) };
            let producer_ids = Arc::clone(&transactions.producer_ids);
            let repeat = move |producer_id| match producer_id {
                Ok(producer_id) => transactions.submit(&id, now, request(Some(producer_id)), waiter),
                Err(error) => waiter(Err(error)),
            };
            producer_ids.next(now, Box::new(repeat));
        });
        self.submit(&transactional_id, now, first, on_response);
    }
}

impl Component for Transactions {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl CoordinatorService for Transactions {
    type Machine = TransactionCoordinator;

    const TOPIC: &str = TRANSACTION_STATE_TOPIC;

    fn runtimes(&self) -> &MachineRuntimes<TransactionCoordinator> {
        &self.runtimes
    }

    fn read(&self, log: &MachineLog) -> Replayed<TransactionCoordinator> {
        let mut machine = TransactionCoordinator::new(
            self.config().transaction_config(),
            self.replicas.image().feature(TRANSACTION_VERSION),
        );
        let (partition, index) = (&log.partition, log.partition.index);
        let end = read_log(partition, |header, record| {
            if header.attributes.is_control() {
                return;
            }
            match TransactionRecord::decode(record.key, record.value) {
                Ok(decoded) => machine.replay(record.offset, &decoded),
                Err(error) => {
                    tracing::warn!(partition = index, offset = record.offset, %error, "skipped an unreadable record of {TRANSACTION_STATE_TOPIC}");
                }
            }
        })?;
        Ok((machine, end))
    }

    fn start(&self, log: MachineLog, mut machine: TransactionCoordinator, end: i64, now: i64) {
        let (index, coordinator_epoch) = (log.partition.index, log.leader_epoch);
        let loaded = machine.loaded(now);
        let weak = self.weak();
        let unsolicited: UnsolicitedHandler<Response> = Box::new(move |response| {
            if let Response::WriteMarkers(markers) = response {
                TransactionCompletion {
                    transactions: weak.clone(),
                    state_partition: index,
                    coordinator_epoch,
                    markers,
                    retries: 0,
                }
                .write_markers();
            }
        });
        let replicated = ReplicatedMachine::with_uncommitted(machine, end, (), 0);
        let runtime = MachineRuntime::new(log, replicated, encode, None, Some(unsolicited));
        // A completion looks its coordinator up, so that is added first.
        self.runtimes.insert(Arc::clone(&runtime));
        runtime.decide(now, |_| loaded);
    }
}

fn encode(now: i64, records: &[TransactionRecord]) -> Result<bytes::Bytes, String> {
    let records = records.iter().map(|record| record.encode().map(|(key, value)| (Some(key), value)));
    batch(now, BatchOptions::default(), records)
}
