//! Requests for a group whose coordinator is not loaded on this node. Another broker may have named this one before it has
//! applied the same metadata, so they wait until its metadata is current and the coordinator is loaded. librdkafka does not
//! retry an OffsetFetch after NOT_COORDINATOR.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use super::partition_of;
use crate::limits::{COORDINATOR_WAIT_MS, DEFERRED_GROUPS_MAX};
use crate::node::Node;

type Request = Box<dyn FnOnce(&Node, Option<i32>, i64) + Send>;

/// The waiting requests by group. A group stays in the map until its last request has run, so that none is overtaken.
#[derive(Default)]
pub(crate) struct DeferredRequests(Mutex<BTreeMap<String, VecDeque<Request>>>);

/// Calls `request` with the group's partition, if the topic exists, and the time. Calls for one group keep their order.
pub(super) fn when_loaded(
    node: &Arc<Node>,
    group: &str,
    now: i64,
    request: impl FnOnce(&Node, Option<i32>, i64) + Send + 'static,
) {
    let partition = partition_of(node, group);
    let is_loaded = partition.is_some_and(|partition| node.coordinators().get(partition).is_ok());
    let mut groups = node.deferred_group_requests().0.lock();
    if let Some(queue) = groups.get_mut(group) {
        return queue.push_back(Box::new(request));
    }
    if is_loaded || groups.len() >= DEFERRED_GROUPS_MAX {
        drop(groups);
        return request(node, partition, now);
    }
    groups.entry(group.to_owned()).or_default().push_back(Box::new(request));
    drop(groups);

    let (weak, name) = (node.weak(), group.to_owned());
    let resume = node.with_deadline(now + COORDINATOR_WAIT_MS, move |()| {
        let Some(node) = weak.upgrade() else { return };
        while let Some(request) = node.deferred_group_requests().next(&name) {
            request(&node, partition_of(&node, &name), node.now());
        }
    });
    let (weak, name) = (node.weak(), group.to_owned());
    node.with_current_metadata(move |_| {
        let Some(node) = weak.upgrade() else { return };
        match partition_of(&node, &name) {
            Some(partition) => node.coordinators().after_load(partition, || resume(())),
            None => resume(()),
        }
    });
}

impl DeferredRequests {
    fn next(&self, group: &str) -> Option<Request> {
        let mut groups = self.0.lock();
        let next = groups.get_mut(group)?.pop_front();
        if next.is_none() {
            groups.remove(group);
        }
        next
    }

    /// Fails all waiting requests at shutdown.
    pub(crate) fn abandon(&self, node: &Node) {
        let groups = std::mem::take(&mut *self.0.lock());
        groups.into_values().flatten().for_each(|request| request(node, None, node.now()));
    }
}
