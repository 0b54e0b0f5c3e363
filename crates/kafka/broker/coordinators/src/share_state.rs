//! The share coordinators of this node: one per partition of `__share_group_state`, selected by share partition.

mod persister;

use std::sync::{Arc, Weak};

use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_coordinator::routing::partition_for;
use andiron_coordinator::share_state::{Answer, Call, Reply, ShareCoordinator, ShareCoordinatorConfig, ShareRecord};
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::BatchOptions;
use andiron_protocol::topic::SHARE_STATE_TOPIC;
use andiron_replication::machine::{Decision, ReplicatedMachine, StateMachine as _};
use andiron_storage::TransactionProof;

use crate::loader::{CoordinatorService, Replayed};
use crate::machine_runtime::{MachineLog, MachineRuntime, MachineRuntimes, UnsolicitedHandler, batch, read_log};

pub use persister::Persister;

/// The share coordinators of a node.
pub struct ShareStates {
    me: Weak<ShareStates>,
    replicas: Arc<ReplicaManager>,
    /// The coordinators by partition.
    pub runtimes: MachineRuntimes<ShareCoordinator>,
}

impl ShareStates {
    pub(crate) fn new(replicas: Arc<ReplicaManager>) -> Arc<ShareStates> {
        Arc::new_cyclic(|me| ShareStates { me: me.clone(), replicas, runtimes: MachineRuntimes::default() })
    }

    /// Submits a call to the coordinator of its share partition, which fails unless that is on this node.
    pub fn submit(&self, call: Call, now: i64, done: impl FnOnce(Reply) + Send + 'static) {
        let count = self.replicas.partition_count(SHARE_STATE_TOPIC);
        match count.map(|count| partition_for(&call.key.to_string(), count)) {
            Some(partition) => self.submit_to(partition, call, now, done),
            None => done(Err(call.operation.failure()(ErrorCode::NotCoordinator))),
        }
    }

    fn submit_to(&self, partition: i32, call: Call, now: i64, done: impl FnOnce(Reply) + Send + 'static) {
        let failure = call.operation.failure();
        match self.runtimes.get(partition) {
            Ok(coordinator) => {
                let waiter = move |result: Result<Reply, _>| done(result.map_err(failure).flatten());
                coordinator.submit(now, call, TransactionProof::None, Box::new(waiter));
                self.scheduler().alarm_before(coordinator.next_deadline());
            }
            Err(error) => done(Err(failure(error))),
        }
    }

    /// Gives the coordinators the image that has replaced `before`.
    pub(crate) fn update_topics(&self, before: &Image, image: &Image, now: i64) {
        let coordinators = self.runtimes.all();
        let any_deleted = !coordinators.is_empty() && !image.delta_since(before).deleted_topics.is_empty();
        for coordinator in coordinators.into_values() {
            coordinator.decide(now, |machine| {
                machine.set_image(image.clone(), any_deleted, now);
                Decision::default()
            });
        }
    }
}

impl Component for ShareStates {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl CoordinatorService for ShareStates {
    type Machine = ShareCoordinator;

    const TOPIC: &str = SHARE_STATE_TOPIC;
    const COMMIT_TIMEOUT_KEY: &str = "share.coordinator.write.timeout.ms";

    fn runtimes(&self) -> &MachineRuntimes<ShareCoordinator> {
        &self.runtimes
    }

    fn read(&self, log: &MachineLog) -> Replayed<ShareCoordinator> {
        let settings = &self.config().settings;
        let mut machine = ShareCoordinator::new(ShareCoordinatorConfig {
            updates_per_snapshot: settings.int("share.coordinator.snapshot.update.records.per.snapshot"),
            cold_snapshot_interval_ms: settings.long("share.coordinator.cold.partition.snapshot.interval.ms"),
            prune_interval_ms: settings.long("share.coordinator.state.topic.prune.interval.ms"),
        });
        let end = read_log(&log.partition, |_, record| match ShareRecord::decode(record.key, record.value) {
            Ok(decoded) => machine.replay(record.offset, &decoded),
            Err(error) => {
                let (partition, offset) = (log.partition.index, record.offset);
                tracing::warn!(partition, offset, %error, "skipped an unreadable record of {SHARE_STATE_TOPIC}");
            }
        })?;
        Ok((machine, end))
    }

    fn start(&self, log: MachineLog, mut machine: ShareCoordinator, end: i64, now: i64) {
        machine.loaded(self.replicas.image(), now);
        let (service, partition) = (self.weak(), Arc::clone(&log.partition));
        let trim: UnsolicitedHandler<Reply> = Box::new(move |reply| {
            if let (Ok(Answer::Trim(offset)), Some(service)) = (reply, service.upgrade())
                && partition.bounds().is_some_and(|bounds| bounds.log_start < offset)
                && let Err(error) = partition.delete_records(offset, service.now())
            {
                tracing::warn!(partition = partition.index, offset, %error, "failed to trim {SHARE_STATE_TOPIC}");
            }
        });
        let replicated = ReplicatedMachine::with_uncommitted(machine, end, (), 0);
        self.runtimes.insert(MachineRuntime::new(log, replicated, encode, None, Some(trim)));
    }
}

fn encode(now: i64, records: &[ShareRecord]) -> Result<bytes::Bytes, String> {
    let records = records.iter().map(|record| record.encode().map(|(key, value)| (Some(key), value)));
    batch(now, BatchOptions::default(), records)
}
