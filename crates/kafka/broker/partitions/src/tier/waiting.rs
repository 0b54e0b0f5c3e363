//! Repeats a lookup each time that a partition's readers are woken, until tiered storage has given it all that it needs.

use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::purgatory::{DelayedOperation, Purgatory, Ticket};

use crate::partition::{Partition, ReadListener};
use crate::replicas::ReplicaManager;

type Attempt<T> = Box<dyn FnMut(&Partition) -> Option<T> + Send>;

struct Pending<T> {
    attempt: Attempt<T>,
    done: Box<dyn FnOnce(Option<T>) + Send>,
    ticket: Option<Ticket>,
}

struct Lookup<T> {
    purgatory: Arc<Purgatory>,
    pending: Mutex<Option<Pending<T>>>,
}

/// `attempt` returns `None` while it waits. `done` gets its result, or `None` at the deadline, possibly before this returns.
pub fn retry_while_loading<T: 'static>(
    replicas: &ReplicaManager,
    partition: &Partition,
    deadline: i64,
    attempt: impl FnMut(&Partition) -> Option<T> + Send + 'static,
    done: impl FnOnce(Option<T>) + Send + 'static,
) {
    let pending = Mutex::new(Some(Pending { attempt: Box::new(attempt), done: Box::new(done), ticket: None }));
    let lookup = Arc::new(Lookup { purgatory: Arc::clone(&replicas.scheduler().purgatory), pending });
    let ticket = replicas.scheduler().wait_until(deadline, Arc::<Lookup<T>>::clone(&lookup));
    lookup.pending.lock().iter_mut().for_each(|pending| pending.ticket = Some(ticket));
    lookup.readable(partition, replicas.now());
}

impl<T: 'static> ReadListener for Lookup<T> {
    fn readable(self: Arc<Self>, partition: &Partition, _: i64) {
        let mut pending = self.pending.lock();
        let Some(Pending { attempt, .. }) = &mut *pending else { return };
        // Before the attempt, so that no arrival is missed.
        partition.wait(&self);
        let Some(result) = attempt(partition) else { return };
        let Some(Pending { done, ticket, .. }) = pending.take() else { return };
        drop(pending);
        partition.forget(&*self);
        ticket.into_iter().for_each(|ticket| self.purgatory.remove(ticket));
        done(Some(result));
    }
}

impl<T: 'static> DelayedOperation for Lookup<T> {
    fn expire(&self, _: i64) {
        let pending = self.pending.lock().take();
        if let Some(Pending { done, .. }) = pending {
            done(None);
        }
    }
}
