//! State shared by the consumer's API and its background task.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::error::ConsumerError;
use super::membership::Change;
use super::positions::Positions;
use super::record::CompletedFetch;
use crate::coordinator::Identity;
use crate::limits::CONSUMER_ERRORS_KEPT_MAX;

/// How a consumer gets its partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Subscription {
    #[default]
    None,
    /// Topics by name, assigned by the group.
    Names(BTreeSet<Arc<str>>),
    /// Topics whose whole name matches a pattern, which the client evaluates; assigned by the group.
    Pattern(String),
    /// Topics whose name matches a RE2 pattern, matched by the coordinator (KIP-848).
    CoordinatorPattern(String),
    /// Partitions that are assigned manually.
    Assigned,
}

impl Subscription {
    /// Whether the group assigns the partitions.
    pub(crate) fn is_by_group(&self) -> bool {
        !matches!(self, Subscription::None | Subscription::Assigned)
    }
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) subscription: Subscription,
    /// The worker has not seen the current subscription yet.
    pub(crate) subscription_changed: bool,
    pub(crate) positions: Positions,
    /// Fetches that `poll` has not returned yet, in the order of their arrival.
    pub(crate) buffer: VecDeque<CompletedFetch>,
    /// Changes of the assignment; each stays here until the application has applied it.
    pub(crate) changes: VecDeque<Change>,
    /// The application has applied all changes, and the worker has not seen that yet.
    pub(crate) changed: bool,
    pub(crate) errors: VecDeque<ConsumerError>,
    /// The current identity for offset commits.
    pub(crate) identity: Identity,
    pub(crate) rebalancing: bool,
    /// The time of the last `poll`, until the worker has seen it.
    pub(crate) polled: Option<Instant>,
    /// The reason of a rebalance that the application has requested.
    pub(crate) enforce: Option<String>,
    /// A pending request to leave the group.
    pub(crate) leave: Option<Leave>,
}

pub(crate) struct Leave {
    pub(crate) reason: &'static str,
    pub(crate) left: oneshot::Sender<()>,
}

#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) state: Mutex<State>,
    /// Wakes `poll` and calls that wait for a position.
    pub(crate) application: Notify,
    /// Wakes the worker.
    pub(crate) worker: Notify,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl State {
    /// Keeps an error for the next `poll`. One beyond the limit is dropped; its cause will report it again.
    pub(crate) fn fail(&mut self, error: ConsumerError) {
        if self.errors.len() < CONSUMER_ERRORS_KEPT_MAX {
            self.errors.push_back(error);
        }
    }
}
