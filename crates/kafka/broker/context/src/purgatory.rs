//! The deadlines of delayed requests, like Kafka's `DelayedOperationPurgatory`. A request is completed by the event
//! that it waits for or by its deadline. One that completes early is removed at once, so that it holds no memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// A request that waits.
pub trait DelayedOperation: Send + Sync {
    /// Completes the request because its deadline has passed.
    fn expire(&self, now: i64);
}

/// Identifies a delayed request in the purgatory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    deadline: i64,
    number: u64,
}

/// All deadlines of a node.
#[derive(Default)]
pub struct Purgatory {
    waiting: Mutex<Deadlines>,
}

#[derive(Default)]
struct Deadlines {
    next_number: u64,
    by_deadline: BTreeMap<Ticket, Arc<dyn DelayedOperation>>,
}

impl Purgatory {
    /// Keeps `delayed` until `deadline`. Also returns whether this is now the earliest deadline, in which case the
    /// timer thread must be woken.
    pub(crate) fn insert(&self, deadline: i64, delayed: Arc<dyn DelayedOperation>) -> (Ticket, bool) {
        let mut waiting = self.waiting.lock();
        let ticket = Ticket { deadline, number: waiting.next_number };
        waiting.next_number += 1;
        waiting.by_deadline.insert(ticket, delayed);
        let first = waiting.by_deadline.first_key_value().is_some_and(|(first, _)| *first == ticket);
        (ticket, first)
    }

    /// Forgets a request that was completed before its deadline.
    pub fn remove(&self, ticket: Ticket) {
        self.waiting.lock().by_deadline.remove(&ticket);
    }

    /// The first deadline.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.waiting.lock().by_deadline.first_key_value().map(|(ticket, _)| ticket.deadline)
    }

    /// Expires everything whose deadline has come.
    pub fn expire(&self, now: i64) {
        loop {
            let due = {
                let mut waiting = self.waiting.lock();
                match waiting.by_deadline.first_entry() {
                    Some(first) if first.key().deadline <= now => first.remove(),
                    _ => return,
                }
            };
            // Outside the lock: an expiring fetch reads and responds.
            due.expire(now);
        }
    }

    /// Whether nothing waits.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.lock().by_deadline.is_empty()
    }
}

#[cfg(test)]
mod tests;
