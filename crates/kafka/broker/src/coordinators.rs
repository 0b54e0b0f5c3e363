//! Loads and unloads group and transaction coordinators as this node gains and loses their partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_coordinator::routing::partition_for;
use andiron_coordinator::transactions::TransactionCoordinator;
use andiron_coordinator::{GroupCoordinator, StateMachine};
use andiron_metadata::image::{Broker, Image, Topic};
use andiron_protocol::topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};

use crate::machine_runtime::{MachineLog, MachineRuntimes, RunnableMachine};
use crate::node::Node;
use crate::topics::MetadataCache;
use crate::{groups, transactions};

/// The broker that coordinates a group or transactional id: the leader of its partition of `topic`.
pub(crate) fn find<'a>(image: &'a Image, topic: &str, key: &str) -> Option<&'a Arc<Broker>> {
    let topic = image.topic(topic)?;
    let count = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    image.broker(topic.partition(partition_for(key, count))?.leader)
}

/// Brings the coordinators in line with the node's image, which has just replaced `before`.
pub(crate) fn reconcile(node: &Node, before: &Image, now: i64) {
    if node.is_draining() {
        return;
    }
    let snapshot = node.snapshot();
    let image = &snapshot.image;
    node.auto_topics().observe_brokers(image, now);
    update_topics(node, before, image, now);
    // Groups first: a prepared transaction may have to write markers to their logs.
    GROUPS.reconcile(node, &snapshot, now);
    TRANSACTIONS.reconcile(node, &snapshot, now);
}

/// How one kind of coordinator is loaded.
struct Loader<M: StateMachine> {
    topic: &'static str,
    runtimes: fn(&Node) -> &MachineRuntimes<M>,
    read: fn(&Node, &MachineLog) -> Replayed<M>,
    start: fn(&Node, MachineLog, M, i64, i64),
}

/// A machine and the end of the log that it has replayed.
type Replayed<M> = Result<(M, i64), String>;

static GROUPS: Loader<GroupCoordinator> =
    Loader { topic: OFFSETS_TOPIC, runtimes: Node::coordinators, read: groups::read, start: groups::start };

static TRANSACTIONS: Loader<TransactionCoordinator> = Loader {
    topic: TRANSACTION_STATE_TOPIC,
    runtimes: Node::transactions,
    read: transactions::read,
    start: transactions::start,
};

impl<M: RunnableMachine> Loader<M> {
    fn reconcile(&'static self, node: &Node, snapshot: &MetadataCache, now: i64) {
        let runtimes = (self.runtimes)(node);
        for log in runtimes.reconcile(led_logs(node, snapshot, self.topic)) {
            // The coordinators of a new topic are ready when its creation is reported.
            if log.is_empty() {
                self.finish(node, &log, (self.read)(node, &log), now);
            } else {
                node.load_in_background(move |node| self.load(node, &log));
            }
        }
        runtimes.next_deadline().into_iter().for_each(|deadline| node.alarm_before(deadline));
    }

    /// Reads a log while further images are applied.
    fn load(&self, node: &Node, log: &MachineLog) {
        let runtimes = (self.runtimes)(node);
        if runtimes.awaited(log).is_none() {
            return;
        }
        let replayed = (self.read)(node, log);
        node.between_images(|| self.finish(node, log, replayed, node.now()));
        runtimes.next_deadline().into_iter().for_each(|deadline| node.alarm_before(deadline));
    }

    /// Starts the coordinator, unless its partition has had a leader change meanwhile.
    fn finish(&self, node: &Node, log: &MachineLog, replayed: Replayed<M>, now: i64) {
        let runtimes = (self.runtimes)(node);
        let Some(log) = runtimes.awaited(log) else { return };
        match replayed {
            Ok((machine, end)) => (self.start)(node, log.clone(), machine, end, now),
            Err(error) => {
                let (topic, partition) = (self.topic, log.partition.index);
                tracing::error!(%topic, partition, error, "failed to load coordinator state");
            }
        }
        runtimes.end_load(&log);
    }
}

/// The partitions of a topic that this node leads.
fn led_logs(node: &Node, snapshot: &MetadataCache, topic: &str) -> Vec<MachineLog> {
    // A commit without followers waits only for the disk, however long that takes.
    let has_followers = snapshot.image.brokers().nth(1).is_some();
    let commit_timeout_ms = has_followers.then(|| node.config().settings.long("offsets.commit.timeout.ms"));
    let partitions = snapshot.topic(topic).into_iter().flat_map(|entry| entry.partitions.iter().flatten());
    partitions.filter_map(MachineLog::if_leader).map(|log| MachineLog { commit_timeout_ms, ..log }).collect()
}

/// Tells the group coordinators which topics were created, changed or deleted.
fn update_topics(node: &Node, before: &Image, image: &Image, now: i64) {
    let coordinators = node.coordinators().all();
    if coordinators.is_empty() {
        return;
    }
    let deleted: Vec<&Arc<Topic>> = before.topics().filter(|topic| image.topic_by_id(topic.id).is_none()).collect();
    let mut changed: BTreeSet<&str> = deleted.iter().map(|topic| &*topic.name).collect();
    let mut any_created = false;
    for topic in image.topics() {
        let known = before.topic_by_id(topic.id);
        any_created |= known.is_none();
        if known.is_none_or(|known| !Arc::ptr_eq(known, topic)) {
            changed.insert(&topic.name);
        }
    }
    let partitions =
        deleted.iter().flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (&*topic.name, index)));
    let partitions: Vec<(&str, i32)> = partitions.collect();
    for coordinator in coordinators.into_values() {
        coordinator.decide(now, |machine| {
            machine.set_image(image.clone(), &changed, any_created);
            machine.partitions_deleted(&partitions)
        });
    }
}
