//! The group coordinators of this node: one machine for each partition of `__consumer_offsets`, found by the group's name.

pub(crate) mod deferred;

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_coordinator::routing::partition_for;
use andiron_coordinator::{
    Call as GroupCall, EndOfTransaction, GroupCoordinator, Record, Request, RequestContext, Response,
};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchHeader, BatchOptions, ControlType, EndTxnMarker};
use andiron_protocol::topic::OFFSETS_TOPIC;
use andiron_replication::machine::{ReplicatedMachine, StateMachine};
use andiron_storage::TransactionProof;

use crate::handlers::Call;
use crate::machine_runtime::{MachineLog, MachineRuntime, MachineRuntimes, Waiter, batch, read_log};
use crate::node::Node;

/// A coordinator's response, or the error that prevented one.
pub(crate) type CoordinatorResult = Result<Response, ErrorCode>;

/// The coordinators by partition.
pub(crate) type Coordinators = MachineRuntimes<GroupCoordinator>;

/// Adds the request context that the coordinator needs.
pub(crate) fn call(call: &Call<'_>, request: Request) -> GroupCall {
    let context = RequestContext {
        api_version: call.version,
        client_id: Arc::from(call.client_id.as_str()),
        client_host: Arc::from(call.session.client_host.as_str()),
        random: call.node.random().uuid(),
        visible_topics: call.permissions.visible_topics(),
    };
    GroupCall { context, request }
}

/// Replays the log of a partition.
pub(crate) fn read(node: &Node, log: &MachineLog) -> Result<(GroupCoordinator, i64), String> {
    let mut machine = GroupCoordinator::new(node.config().group_config());
    let (partition, index) = (&log.partition, log.partition.index);
    let end = read_log(partition, |header, record| match decode(header, record) {
        Ok(Some(decoded)) => machine.replay(record.offset, &decoded),
        Ok(None) => {}
        Err(error) => {
            let offset = record.offset;
            tracing::warn!(partition = index, offset, %error, "skipped an unreadable record of {OFFSETS_TOPIC}");
        }
    })?;
    Ok((machine, end))
}

/// Starts a coordinator that has replayed its log up to `end`.
pub(crate) fn start(node: &Node, log: MachineLog, mut machine: GroupCoordinator, end: i64, now: i64) {
    machine.set_image(node.image(), &BTreeSet::new(), false);
    let loaded = machine.loaded(now);
    let runtime =
        MachineRuntime::new(log, ReplicatedMachine::with_uncommitted(machine, end, (), 0), encode, None, None);
    runtime.decide(now, |_| loaded);
    loop {
        let before = runtime.end();
        runtime.decide(now, GroupCoordinator::remove_offsets_of_deleted_topics);
        if runtime.end() == before {
            break;
        }
    }
    node.coordinators().insert(runtime);
}

/// Encodes records as one batch. Transactional offsets and markers carry their producer's id and epoch.
fn encode(now: i64, records: &[Record]) -> Result<bytes::Bytes, String> {
    let of = |producer_id, producer_epoch, control| BatchOptions {
        producer_id,
        producer_epoch,
        transactional: true,
        control,
        ..BatchOptions::default()
    };
    let options = match records.first() {
        Some(Record::OffsetInTransaction { producer_id, producer_epoch, .. }) => {
            of(*producer_id, *producer_epoch, false)
        }
        Some(Record::EndOfTransaction(end)) => of(end.producer_id, end.producer_epoch, true),
        _ => BatchOptions::default(),
    };
    batch(now, options, records.iter().map(|record| record.encode().map(|(key, value)| (Some(key), value))))
}

/// A record as it lies in the log; none for a control record that means nothing here.
fn decode(header: &BatchHeader, record: &andiron_protocol::batch::Record<'_>) -> Result<Option<Record>, String> {
    let (producer_id, producer_epoch) = (header.producer_id, header.producer_epoch);
    if header.attributes.is_control() {
        let marker = record.value.and_then(EndTxnMarker::read);
        let end = |committed| {
            let coordinator_epoch = marker.map_or(-1, |marker| marker.coordinator_epoch);
            Record::EndOfTransaction(EndOfTransaction { producer_id, producer_epoch, coordinator_epoch, committed })
        };
        return Ok(match record.key.and_then(ControlType::from_key) {
            Some(ControlType::Commit) => Some(end(true)),
            Some(ControlType::Abort) => Some(end(false)),
            _ => None,
        });
    }
    let decoded = Record::decode(record.key, record.value).map_err(|error| error.to_string())?;
    let transactional = header.attributes.is_transactional();
    Ok(Some(if transactional { decoded.in_transaction(producer_id, producer_epoch) } else { decoded }))
}

/// The partition that keeps a group, if the topic is there.
pub(crate) fn partition_of(node: &Node, group: &str) -> Option<i32> {
    node.partition_count(OFFSETS_TOPIC).map(|count| partition_for(group, count))
}

/// Submits a request to the coordinator of a partition; `proof` shows that its records belong to a transaction, if they do.
pub(crate) fn submit_to(
    node: &Node,
    partition: i32,
    now: i64,
    call: GroupCall,
    proof: TransactionProof,
    waiter: Waiter<Response>,
) {
    match node.coordinators().get(partition) {
        Ok(coordinator) => {
            coordinator.submit(now, call, proof, waiter);
            node.alarm_before(coordinator.next_deadline());
        }
        Err(error) => waiter(Err(error)),
    }
}

/// Submits a request to the coordinator of a group, and waits briefly if that is not loaded yet.
pub(crate) fn submit(of: &Call<'_>, group: &str, request: Request, waiter: Waiter<Response>) {
    let call = call(of, request);
    deferred::when_loaded(of.node, group, of.now, move |node, partition, now| match partition {
        Some(partition) => submit_to(node, partition, now, call, TransactionProof::None, waiter),
        None => waiter(Err(ErrorCode::NotCoordinator)),
    });
}
