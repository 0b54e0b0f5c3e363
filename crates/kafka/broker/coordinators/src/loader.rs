//! Loads and unloads coordinators as this node gains and loses the partitions of their topic.

use std::sync::Arc;

use andiron_broker_context::Component;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_broker_quorum::Quorum;
use andiron_coordinator::routing::partition_for;
use andiron_metadata::image::{Broker, Image};

use crate::machine_runtime::{MachineLog, MachineRuntimes, RunnableMachine};

/// A machine and the end of the log that it has replayed.
pub(crate) type Replayed<M> = Result<(M, i64), String>;

/// The coordinators of one kind: a state machine for each partition of an internal topic that this node leads.
pub(crate) trait CoordinatorService: Component {
    type Machine: RunnableMachine;

    const TOPIC: &str;
    /// The setting that says how long a request waits for the followers.
    const COMMIT_TIMEOUT_KEY: &str = "offsets.commit.timeout.ms";

    fn runtimes(&self) -> &MachineRuntimes<Self::Machine>;

    /// Replays the log of a partition.
    fn read(&self, log: &MachineLog) -> Replayed<Self::Machine>;

    /// Starts a machine that has replayed its log up to `end`, and adds it to the runtimes.
    fn start(&self, log: MachineLog, machine: Self::Machine, end: i64, now: i64);
}

/// The broker that coordinates a group, transactional id or share partition: the leader of its partition of `topic`.
pub fn find_coordinator<'a>(image: &'a Image, topic: &str, key: &str) -> Option<&'a Arc<Broker>> {
    let topic = image.topic(topic)?;
    let count = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    image.broker(topic.partition(partition_for(key, count))?.leader)
}

/// Unloads the coordinators of partitions that this node no longer leads, and begins to load those of the others.
pub(crate) fn reconcile<S: CoordinatorService>(service: &S, quorum: &Quorum, snapshot: &MetadataCache, now: i64) {
    for log in service.runtimes().reconcile(led_logs::<S>(service.config(), snapshot)) {
        // The coordinators of a new topic are ready when its creation is reported.
        if log.is_empty() {
            finish(service, &log, service.read(&log), now);
        } else {
            let (service, replicas) = (service.weak(), Arc::clone(&quorum.replicas));
            let load = move || service.upgrade().iter().for_each(|service| load(&**service, &replicas, &log));
            quorum.load_in_background(Box::new(load));
        }
    }
    set_alarm(service);
}

/// Reads a log while further images are applied.
fn load(service: &impl CoordinatorService, replicas: &ReplicaManager, log: &MachineLog) {
    if service.runtimes().awaited(log).is_none() {
        return;
    }
    let replayed = service.read(log);
    replicas.between_images(|| finish(service, log, replayed, service.now()));
    set_alarm(service);
}

/// Starts the coordinator, unless its partition has had a leader change meanwhile.
fn finish<S: CoordinatorService>(service: &S, log: &MachineLog, replayed: Replayed<S::Machine>, now: i64) {
    let Some(log) = service.runtimes().awaited(log) else { return };
    match replayed {
        Ok((machine, end)) => service.start(log.clone(), machine, end, now),
        Err(error) => {
            let (topic, partition) = (S::TOPIC, log.partition.index);
            tracing::error!(%topic, partition, error, "failed to load coordinator state");
        }
    }
    service.runtimes().end_load(&log);
}

fn set_alarm(service: &impl CoordinatorService) {
    service.runtimes().next_deadline().into_iter().for_each(|deadline| service.scheduler().alarm_before(deadline));
}

/// The partitions of a topic that this node leads.
fn led_logs<S: CoordinatorService>(config: &BrokerConfig, snapshot: &MetadataCache) -> Vec<MachineLog> {
    // A commit without followers waits only for the disk, however long that takes.
    let has_followers = snapshot.image.brokers().nth(1).is_some();
    let commit_timeout_ms = has_followers.then(|| config.settings.long(S::COMMIT_TIMEOUT_KEY));
    let partitions = snapshot.topic(S::TOPIC).into_iter().flat_map(|entry| entry.partitions.iter().flatten());
    partitions.filter_map(MachineLog::if_leader).map(|log| MachineLog { commit_timeout_ms, ..log }).collect()
}
