//! Requests for a group whose coordinator is not loaded on this node. Another broker may have named this one before it has
//! applied the same metadata, so they wait until its metadata is current and the coordinator is loaded. librdkafka does not
//! retry an OffsetFetch after NOT_COORDINATOR.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;

use andiron_broker_context::Component as _;

use super::Groups;
use crate::limits::{COORDINATOR_WAIT_MS, DEFERRED_GROUPS_MAX};

type Request = Box<dyn FnOnce(&Groups, Option<i32>, i64) + Send>;

/// The waiting requests by group. A group stays in the map until its last request has run, so that none is overtaken.
#[derive(Default)]
pub(super) struct DeferredRequests(Mutex<BTreeMap<String, VecDeque<Request>>>);

/// Calls `request` with the group's partition, if the topic exists, and the time. Calls for one group keep their order.
pub(super) fn when_loaded(
    groups: &Groups,
    group: &str,
    now: i64,
    request: impl FnOnce(&Groups, Option<i32>, i64) + Send + 'static,
) {
    let partition = groups.partition_of(group);
    let is_loaded = partition.is_some_and(|partition| groups.runtimes.get(partition).is_ok());
    let mut waiting = groups.deferred.0.lock();
    if let Some(queue) = waiting.get_mut(group) {
        return queue.push_back(Box::new(request));
    }
    if is_loaded || waiting.len() >= DEFERRED_GROUPS_MAX {
        drop(waiting);
        return request(groups, partition, now);
    }
    waiting.entry(group.to_owned()).or_default().push_back(Box::new(request));
    drop(waiting);

    let (weak, name) = (groups.weak(), group.to_owned());
    let resume = groups.scheduler().with_deadline(now + COORDINATOR_WAIT_MS, move |()| {
        let Some(groups) = weak.upgrade() else { return };
        while let Some(request) = groups.deferred.next(&name) {
            request(&groups, groups.partition_of(&name), groups.now());
        }
    });
    let (weak, name) = (groups.weak(), group.to_owned());
    groups.quorum.with_current_metadata(move |_| {
        let Some(groups) = weak.upgrade() else { return };
        match groups.partition_of(&name) {
            Some(partition) => groups.runtimes.after_load(partition, || resume(())),
            None => resume(()),
        }
    });
}

impl DeferredRequests {
    fn next(&self, group: &str) -> Option<Request> {
        let mut waiting = self.0.lock();
        let next = waiting.get_mut(group)?.pop_front();
        if next.is_none() {
            waiting.remove(group);
        }
        next
    }

    /// Fails all waiting requests at shutdown.
    pub(super) fn abandon(&self, groups: &Groups) {
        let waiting = std::mem::take(&mut *self.0.lock());
        waiting.into_values().flatten().for_each(|request| request(groups, None, groups.now()));
    }
}
