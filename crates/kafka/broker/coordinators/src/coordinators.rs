//! All coordinators of a node, as the node drives them: by images, by timers and at shutdown.

use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_quorum::Quorum;
use andiron_metadata::image::Image;

use crate::auto_topics::AutoTopics;
use crate::dead_letters::DeadLetterWriter;
use crate::groups::Groups;
use crate::jobs::Jobs;
use crate::loader;
use crate::producer_ids::ProducerIdManager;
use crate::registry::Schemas;
use crate::share_state::{Persister, ShareStates};
use crate::streams_topics::StreamsTopics;
use crate::transactions::Transactions;

/// The services that keep their state in internal topics, and what they share.
pub struct Coordinators {
    quorum: Arc<Quorum>,
    pub auto_topics: Arc<AutoTopics>,
    pub producer_ids: Arc<ProducerIdManager>,
    pub groups: Arc<Groups>,
    pub transactions: Arc<Transactions>,
    pub share_states: Arc<ShareStates>,
    pub persister: Arc<Persister>,
    pub dead_letters: Arc<DeadLetterWriter>,
    pub schemas: Arc<Schemas>,
    pub jobs: Arc<Jobs>,
    pub streams_topics: Arc<StreamsTopics>,
}

impl Coordinators {
    pub fn new(quorum: &Arc<Quorum>) -> Coordinators {
        let auto_topics = AutoTopics::new(Arc::clone(quorum));
        let producer_ids = ProducerIdManager::new(Arc::clone(quorum));
        let share_states = ShareStates::new(Arc::clone(&quorum.replicas));
        let persister = Persister::new(Arc::clone(&share_states), Arc::clone(&auto_topics));
        let groups = Groups::new(quorum, Arc::clone(&persister));
        let transactions = Transactions::new(quorum, Arc::clone(&groups), Arc::clone(&producer_ids));
        let schemas = Schemas::new(quorum, Arc::clone(&auto_topics));
        let jobs = Jobs::new(quorum, Arc::clone(&auto_topics));
        let dead_letters =
            DeadLetterWriter::new(Arc::clone(&quorum.replicas), Arc::clone(&auto_topics), Arc::clone(&schemas));
        Coordinators {
            quorum: Arc::clone(quorum),
            streams_topics: StreamsTopics::new(quorum),
            auto_topics,
            producer_ids,
            groups,
            transactions,
            share_states,
            persister,
            dead_letters,
            schemas,
            jobs,
        }
    }

    /// Brings the coordinators in line with the node's image, which has just replaced `before`.
    pub fn reconcile(&self, before: &Image, now: i64) {
        if self.quorum.scheduler().is_draining() {
            return;
        }
        let snapshot = self.quorum.replicas.snapshot();
        self.auto_topics.observe_brokers(&snapshot.image, now);
        // Before the groups, which may initialize the state of a new topic.
        self.share_states.update_topics(before, &snapshot.image, now);
        loader::reconcile(&*self.share_states, &self.quorum, &snapshot, now);
        self.groups.update_topics(before, &snapshot.image, now);

        // Groups first: a prepared transaction may have to write markers to their logs.
        loader::reconcile(&*self.groups, &self.quorum, &snapshot, now);
        loader::reconcile(&*self.transactions, &self.quorum, &snapshot, now);
        loader::reconcile(&*self.jobs, &self.quorum, &snapshot, now);
    }

    /// Fires the timers that are due.
    pub fn deadline(&self, now: i64) {
        self.groups.runtimes.deadline(now);
        self.transactions.runtimes.deadline(now);
        self.share_states.runtimes.deadline(now);
        self.jobs.runtimes.deadline(now);
    }

    /// When [`Coordinators::deadline`] is to be called next.
    pub fn next_deadline(&self) -> i64 {
        let deadlines = [
            self.groups.runtimes.next_deadline(),
            self.transactions.runtimes.next_deadline(),
            self.share_states.runtimes.next_deadline(),
            self.jobs.runtimes.next_deadline(),
        ];
        deadlines.into_iter().flatten().fold(i64::MAX, i64::min)
    }

    /// Unloads all coordinators and fails their waiting requests, when the node drains.
    pub fn abandon(&self) {
        self.groups.abandon();
        self.transactions.runtimes.abandon();
        self.dead_letters.abandon();
        self.persister.abandon();
        self.share_states.runtimes.abandon();
        self.schemas.abandon();
        self.jobs.runtimes.abandon();
    }

    /// Drops the queued work, which refers to the coordinators, when the node stops.
    pub fn clear(&self) {
        self.transactions.channels.clear();
        self.transactions.producer_queue.clear();
        self.producer_ids.clear();
    }
}
