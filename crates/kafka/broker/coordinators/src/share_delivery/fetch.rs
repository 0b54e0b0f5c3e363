//! A member's fetch: acquires records from the partitions of its session in turn, and waits while there are none.

use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::purgatory::{DelayedOperation, Purgatory, Ticket};
use andiron_broker_partitions::partition::{Partition, PartitionId};
use andiron_coordinator::share_partition::AcquireLimits;
use andiron_protocol::ErrorCode;
use andiron_protocol::frame::share_fetch::ShareFetchPartition;
use andiron_storage::DiskFile;

use super::partition::LoadedPartition;
use super::{Member, ShareDelivery, sessions};

pub(super) type FetchedPartition = ShareFetchPartition<Arc<dyn DiskFile>>;

/// The partitions of a fetch that have records or an error, or that could have had records.
pub type FetchedPartitions = Vec<FetchedPartition>;

type FetchCallback = Box<dyn FnOnce(FetchedPartitions, i64) + Send>;

/// What a fetch asks for, over all its partitions.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub acquire: AcquireLimits,
    pub bytes_min: usize,
    pub wait_ms: i64,
}

pub(super) struct DelayedShareFetch {
    /// Waiting fetches are served in the order of their numbers.
    pub(super) number: u64,
    member: Arc<str>,
    limits: FetchLimits,
    partitions: Vec<Arc<LoadedPartition>>,
    /// The partitions that this node does not lead.
    refused: Vec<(PartitionId, ErrorCode)>,
    purgatory: Arc<Purgatory>,
    pending: Mutex<Option<Pending>>,
}

struct Pending {
    done: FetchCallback,
    ticket: Option<Ticket>,
}

/// Why a fetch looks at its partitions.
#[derive(Clone, Copy, PartialEq)]
enum Attempt {
    IfEnough,
    Last,
}

impl ShareDelivery {
    /// Acquires records of these partitions of a member's session. `done` gets them and the time, now or later.
    pub fn fetch(
        &self,
        member: &Member,
        partitions: Vec<(PartitionId, Result<Arc<Partition>, ErrorCode>)>,
        limits: FetchLimits,
        now: i64,
        done: impl FnOnce(FetchedPartitions, i64) + Send + 'static,
    ) {
        let mut groups = self.groups.lock();
        let number = groups.next_number();
        let group = groups.by_name.get_mut(&member.group);
        let Some((session, loaded, settings)) =
            group.and_then(|group| Some((group.sessions.get_mut(&member.id)?, &mut group.partitions, group.settings)))
        else {
            drop(groups);
            return done(Vec::new(), now);
        };

        let (mut served, mut refused) = (Vec::new(), Vec::new());
        let (mut joined, mut outdated) = (Vec::new(), Vec::new());
        for (id, partition) in partitions {
            let led = partition.and_then(|partition| Ok((partition.served_bounds()?.leader_epoch, partition)));
            let Ok((epoch, partition)) = led.map_err(|error| refused.push((id, error))) else { continue };
            let mut is_new = session.partitions.get_mut(&id).is_some_and(|one| std::mem::take(&mut one.is_new));
            if !loaded.get(&id).is_some_and(|one| Arc::ptr_eq(&one.partition, &partition) && one.leader_epoch == epoch)
            {
                outdated
                    .extend(loaded.insert(id, LoadedPartition::new(self, &member.group, partition, epoch, settings)));
                is_new = true;
            }
            served.push(Arc::clone(&loaded[&id]));
            joined.extend(is_new.then(|| Arc::clone(&loaded[&id])));
        }
        let fetch = Arc::new(DelayedShareFetch {
            number,
            member: Arc::clone(&member.id),
            limits,
            partitions: served,
            refused,
            purgatory: Arc::clone(&self.scheduler().purgatory),
            pending: Mutex::new(Some(Pending { done: Box::new(done), ticket: None })),
        });
        let previous = std::mem::replace(&mut session.fetch, Arc::downgrade(&fetch));
        drop(groups);

        sessions::cancel(&previous, now);
        outdated.iter().for_each(|loaded| loaded.close(ErrorCode::NotLeaderOrFollower.into(), now));
        joined.iter().for_each(|loaded| loaded.load_or_check(now));
        fetch.partitions.iter().for_each(|loaded| loaded.check_if_due(now));
        fetch.attempt(if limits.wait_ms > 0 { Attempt::IfEnough } else { Attempt::Last }, now);
        self.delay(&fetch, now);
    }

    /// Lets a fetch wait unless it is complete. It looks again after registering, so that no event in between is missed.
    fn delay(&self, fetch: &Arc<DelayedShareFetch>, now: i64) {
        match &mut *fetch.pending.lock() {
            Some(pending) => {
                let delayed = Arc::<DelayedShareFetch>::clone(fetch);
                pending.ticket = Some(self.scheduler().wait_until(now + fetch.limits.wait_ms, delayed));
                fetch.partitions.iter().for_each(|loaded| loaded.add_waiting(fetch));
            }
            None => return,
        }
        fetch.try_complete(now);
    }
}

impl DelayedShareFetch {
    pub(super) fn try_complete(&self, now: i64) {
        self.attempt(Attempt::IfEnough, now);
    }

    /// Completes the fetch without records.
    pub(super) fn cancel(&self, now: i64) {
        let pending = self.pending.lock().take();
        self.complete(pending, Vec::new(), now);
    }

    fn attempt(&self, attempt: Attempt, now: i64) {
        let mut pending = self.pending.lock();
        if pending.is_none() || (attempt == Attempt::IfEnough && !self.has_enough_bytes()) {
            return;
        }
        let (mut fetched, mut limits) = (Vec::new(), self.limits.acquire);
        let mut is_complete = attempt == Attempt::Last;
        let mut closed = 0;
        for loaded in &self.partitions {
            match loaded.acquire(&self.member, &mut limits, now) {
                Ok(None) => {}
                Ok(Some(one)) => {
                    is_complete |= !one.acquired.is_empty() || !one.error.is_none() || self.limits.bytes_min == 0;
                    fetched.push(one);
                }
                // As in Kafka, it does not end the wait for the others, or the member would ask again without a pause.
                Err(error) => {
                    closed += 1;
                    fetched.push(FetchedPartition::empty(loaded.partition.id(), error));
                }
            }
        }
        if is_complete || closed == self.partitions.len() {
            let taken = pending.take();
            drop(pending);
            fetched.extend(self.refused.iter().map(|(id, error)| FetchedPartition::empty(*id, *error)));
            self.complete(taken, fetched, now);
        }
    }

    fn has_enough_bytes(&self) -> bool {
        let mut missing = self.limits.bytes_min;
        missing <= 1
            || self.partitions.is_empty()
            || self.partitions.iter().any(|loaded| {
                missing = missing.saturating_sub(loaded.available_bytes(missing));
                missing == 0
            })
    }

    fn complete(&self, pending: Option<Pending>, fetched: FetchedPartitions, now: i64) {
        let Some(Pending { done, ticket }) = pending else { return };
        if let Some(ticket) = ticket {
            self.purgatory.remove(ticket);
            self.partitions.iter().for_each(|loaded| loaded.remove_waiting(self));
        }
        done(fetched, now);
    }
}

impl DelayedOperation for DelayedShareFetch {
    fn expire(&self, now: i64) {
        match self.partitions.first() {
            // A node that stops takes no acknowledgement, and its `now` is not a time.
            Some(loaded) if loaded.scheduler().is_draining() => self.cancel(loaded.now()),
            _ => self.attempt(Attempt::Last, now),
        }
    }
}
