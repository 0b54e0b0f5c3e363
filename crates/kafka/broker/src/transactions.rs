//! The transaction coordinators of this node: one per partition of `__transaction_state`, selected by transactional id.

mod attempts;
pub(crate) mod channel;
mod completion;
pub(crate) mod markers;
pub(crate) mod producer_queue;
pub(crate) mod verify;

use std::sync::Arc;

use andiron_coordinator::StateMachine;
use andiron_coordinator::routing::partition_for;
use andiron_coordinator::transactions::{Call, Request, Response, TransactionCoordinator, TransactionRecord};
use andiron_metadata::features::TRANSACTION_VERSION;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::BatchOptions;
use andiron_protocol::topic::TRANSACTION_STATE_TOPIC;
use andiron_replication::machine::ReplicatedMachine;
use andiron_storage::TransactionProof;

use crate::machine_runtime::{
    MachineLog, MachineRuntime, MachineRuntimes, UnsolicitedHandler, Waiter, batch, read_log,
};
use crate::node::Node;
use completion::TransactionCompletion;

/// The coordinator of one partition.
pub(crate) type Coordinator = Arc<MachineRuntime<TransactionCoordinator>>;

/// The coordinators by partition.
pub(crate) type Coordinators = MachineRuntimes<TransactionCoordinator>;

/// Replays the log of a partition.
pub(crate) fn read(node: &Node, log: &MachineLog) -> Result<(TransactionCoordinator, i64), String> {
    let mut machine =
        TransactionCoordinator::new(node.config().transaction_config(), node.image().feature(TRANSACTION_VERSION));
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

/// Starts a coordinator that has replayed its log up to `end`, and resumes prepared transactions.
pub(crate) fn start(node: &Node, log: MachineLog, mut machine: TransactionCoordinator, end: i64, now: i64) {
    let (index, coordinator_epoch) = (log.partition.index, log.leader_epoch);
    let loaded = machine.loaded(now);
    let weak = node.weak();
    let unsolicited: UnsolicitedHandler<Response> = Box::new(move |response| {
        if let Response::WriteMarkers(markers) = response {
            TransactionCompletion {
                node: weak.clone(),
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
    node.transactions().insert(Arc::clone(&runtime));
    runtime.decide(now, |_| loaded);
}

fn encode(now: i64, records: &[TransactionRecord]) -> Result<bytes::Bytes, String> {
    let records = records.iter().map(|record| record.encode().map(|(key, value)| (Some(key), value)));
    batch(now, BatchOptions::default(), records)
}

/// The coordinator of a transactional id, or the error for a request to it.
pub(crate) fn find(node: &Node, transactional_id: &str) -> Result<Coordinator, ErrorCode> {
    let count = node.partition_count(TRANSACTION_STATE_TOPIC).ok_or(ErrorCode::NotCoordinator)?;
    node.transactions().get(partition_for(transactional_id, count))
}

/// Submits a request to the coordinator of a transactional id.
pub(crate) fn submit(node: &Arc<Node>, transactional_id: &str, now: i64, request: Request, waiter: Waiter<Response>) {
    match find(node, transactional_id) {
        Ok(coordinator) => submit_to(node, &coordinator, now, request, waiter),
        Err(error) => waiter(Err(error)),
    }
}

/// Submits a request to a given coordinator.
pub(crate) fn submit_to(
    node: &Arc<Node>,
    coordinator: &Coordinator,
    now: i64,
    request: Request,
    waiter: Waiter<Response>,
) {
    let transaction_version = node.snapshot().image.feature(TRANSACTION_VERSION);
    let call = Call { transaction_version, replicated: coordinator.is_replicated(), request };
    coordinator.submit(now, call, TransactionProof::None, waiter);
    node.alarm_before(coordinator.next_deadline());
}

/// As `submit`, for a request that may need a producer id: it gets one when the coordinator says so.
pub(crate) fn submit_with_producer_id(
    node: &Arc<Node>,
    transactional_id: Arc<str>,
    now: i64,
    request: impl Fn(Option<i64>) -> Request + Send + 'static,
    waiter: Waiter<Response>,
) {
    let (asked, again) = (Arc::clone(node), transactional_id.clone());
    let first = request(None);
    let answered: Waiter<Response> = Box::new(move |answer| match answer {
        Ok(Response::NeedsProducerId) => {
            let node = Arc::clone(&asked);
            asked.producer_ids().next(
                &asked,
                now,
                Box::new(move |id| match id {
                    Ok(id) => submit(&node, &again, now, request(Some(id)), waiter),
                    Err(error) => waiter(Err(error)),
                }),
            );
        }
        other => waiter(other),
    });
    submit(node, &transactional_id, now, first, answered);
}
