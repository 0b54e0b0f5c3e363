//! Requests for a group whose coordinator is not loaded on this node. Another broker may have named this one before it has
//! applied the same metadata, so they wait until its metadata is current. librdkafka does not retry an OffsetFetch after
//! NOT_COORDINATOR.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Coordinator, partition_of};
use crate::limits::{COORDINATOR_WAIT_MS, DEFERRED_GROUPS_MAX};
use crate::node::Node;

type Request = Box<dyn FnOnce(&Node, Option<Coordinator>, i64) + Send>;

/// The waiting requests by group. A group stays in the map until its last request has run, so that none is overtaken.
#[derive(Default)]
pub(crate) struct DeferredRequests(Mutex<BTreeMap<String, VecDeque<Request>>>);

fn find(node: &Arc<Node>, group: &str) -> Option<Coordinator> {
    node.coordinators().get(partition_of(node, group)?)
}

/// Calls `request` with the group's coordinator, if this node is it, and the time. Calls for one group keep their order.
pub(super) fn with_coordinator(
    node: &Arc<Node>,
    group: &str,
    now: i64,
    request: impl FnOnce(&Node, Option<Coordinator>, i64) + Send + 'static,
) {
    let coordinator = find(node, group);
    let mut groups = node.deferred_group_requests().0.lock();
    if let Some(queue) = groups.get_mut(group) {
        return queue.push_back(Box::new(request));
    }
    if coordinator.is_some() || groups.len() >= DEFERRED_GROUPS_MAX {
        drop(groups);
        return request(node, coordinator, now);
    }
    groups.entry(group.to_owned()).or_default().push_back(Box::new(request));
    drop(groups);
    let (weak, group) = (node.weak(), group.to_owned());
    node.with_current_metadata(node.with_deadline(now + COORDINATOR_WAIT_MS, move |_| {
        let Some(node) = weak.upgrade() else { return };
        while let Some(request) = node.deferred_group_requests().next(&group) {
            request(&node, find(&node, &group), node.now());
        }
    }));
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
