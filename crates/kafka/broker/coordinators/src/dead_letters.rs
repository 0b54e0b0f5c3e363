//! Writes the records that share groups give up to their dead-letter topics (KIP-1191). Each share partition has one batch of
//! letters on its way at a time, so its letters keep their order.

mod destination;
mod letters;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_coordinator::share_state::ShareKey;
use andiron_metadata::config::Effective;
use andiron_metadata::features::{SHARE_VERSION, SHARE_VERSION_DEAD_LETTERS};
use andiron_protocol::ErrorCode;

use self::destination::{Destination, Failure};
use self::letters::{Extent, Originals, Unready};
use crate::auto_topics::AutoTopics;
use crate::limits::{DEAD_LETTER_ATTEMPTS_MAX, DEAD_LETTER_RANGES_PER_BATCH_MAX, DEAD_LETTER_RETRY};
use crate::registry::Schemas;

pub use letters::{Cause, DeadLetters};

/// What has become of some dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Written,
    /// The settings forbid them, their topic refused them, or the retries have ended. This is logged.
    Dropped,
    /// The node drains or no longer leads their partition. The next leader writes them.
    Interrupted,
}

/// What a node has sent to the dead-letter topic of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The letters that were written.
    pub records: u64,
    /// How often letters were dropped.
    pub failed_requests: u64,
}

/// A node's writer of dead letters.
pub struct DeadLetterWriter {
    me: Weak<DeadLetterWriter>,
    replicas: Arc<ReplicaManager>,
    auto_topics: Arc<AutoTopics>,
    schemas: Arc<Schemas>,
    /// Only share partitions with letters have a queue, and each has one attempt running or scheduled.
    queues: Mutex<BTreeMap<ShareKey, Queue>>,
    counts: Mutex<BTreeMap<Arc<str>, Counts>>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(DeadLetters, Callback)>,
    failures: u32,
    /// The attempts that could not read the record of the first letter.
    failed_reads: u32,
    /// The topic has refused a batch for its contents, so each letter gets a batch of its own until the queue is empty.
    is_split: bool,
}

type Callback = Box<dyn FnOnce(Outcome) + Send>;

impl Component for DeadLetterWriter {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl DeadLetterWriter {
    pub(crate) fn new(replicas: Arc<ReplicaManager>, auto_topics: Arc<AutoTopics>, schemas: Arc<Schemas>) -> Arc<Self> {
        let (queues, counts) = Default::default();
        Arc::new_cyclic(|me| DeadLetterWriter { me: me.clone(), replicas, auto_topics, schemas, queues, counts })
    }

    /// Whether the cluster has dead letters and the group names a topic for them.
    pub fn is_enabled(&self, group: &str) -> bool {
        let image = &self.replicas.snapshot().image;
        image.feature(SHARE_VERSION) >= SHARE_VERSION_DEAD_LETTERS
            && destination::topic_name(&Effective::new(&self.config().settings, image), group).is_some()
    }

    /// Writes a letter for each offset, at least once. `done` is called once, possibly before this returns.
    pub fn write(&self, letters: DeadLetters, done: impl FnOnce(Outcome) + Send + 'static) {
        let (key, mut queues) = (letters.key.clone(), self.queues.lock());
        if self.scheduler().is_draining() {
            drop(queues);
            return done(Outcome::Interrupted);
        }
        let waiting = &mut queues.entry(key.clone()).or_default().waiting;
        waiting.push_back((letters, Box::new(done)));
        let is_first = waiting.len() == 1;
        drop(queues);
        if is_first {
            self.start_attempt(key);
        }
    }

    /// By group.
    pub fn counts(&self) -> BTreeMap<Arc<str>, Counts> {
        self.counts.lock().clone()
    }

    /// Interrupts all letters, when the node drains.
    pub(crate) fn abandon(&self) {
        let queues = std::mem::take(&mut *self.queues.lock());
        queues.into_values().flat_map(|queue| queue.waiting).for_each(|(_, done)| done(Outcome::Interrupted));
    }

    /// An attempt may read the log, so it runs on a thread that can wait for the disk.
    fn start_attempt(&self, key: ShareKey) {
        let me = self.weak();
        self.replicas.spawn_disk_job(move |_, now| me.upgrade().iter().for_each(|me| me.attempt(&key, now)));
    }

    fn attempt(&self, key: &ShareKey, now: i64) {
        let first = |queue: &Queue| -> Vec<DeadLetters> {
            queue.waiting.iter().take(DEAD_LETTER_RANGES_PER_BATCH_MAX).map(|(letters, _)| letters.clone()).collect()
        };
        let Some((ranges, failed_reads, is_split)) =
            self.queues.lock().get(key).map(|queue| (first(queue), queue.failed_reads, queue.is_split))
        else {
            return;
        };
        let all = Extent { ranges: ranges.len(), ..Extent::default() };
        let snapshot = self.replicas.snapshot();
        let source = snapshot.partition((key.topic_id, key.partition)).filter(|source| source.bounds().is_some());
        let Some(source) = source else { return self.finish(key, all, Outcome::Interrupted) };

        let settle = |extent| {
            let (me, key) = (self.weak(), key.clone());
            move |result| {
                if let Some(me) = me.upgrade() {
                    me.settle(&key, extent, result);
                }
            }
        };
        let destination =
            match Destination::of(&Effective::new(&self.config().settings, &snapshot.image), &snapshot.image, key) {
                Ok(destination) => destination,
                Err(failure) => return self.settle(key, all, Err(failure)),
            };
        let Some(topic) = snapshot.topic(&destination.topic) else {
            return destination.create(&self.auto_topics, now, settle(all));
        };
        let originals = Originals::new(source, failed_reads >= DEAD_LETTER_ATTEMPTS_MAX);
        match letters::batch(&ranges, originals, &destination, is_split, self.context().wall_clock.at(now)) {
            Ok((batch, extent)) => self.produce(topic, key, batch, now, settle(extent)),
            Err(Unready::Unread) => self.read_again(key),
            Err(Unready::Failed(failure)) => self.settle(key, all, Err(failure)),
        }
    }

    fn read_again(&self, key: &ShareKey) {
        let count_failure = |queue: &mut Queue| {
            queue.failed_reads += 1;
            queue.failed_reads
        };
        let Some(failures) = self.queues.lock().get_mut(key).map(count_failure) else { return };
        self.retry(key.clone(), failures);
    }

    fn retry(&self, key: ShareKey, failures: u32) {
        self.schedule(self.now() + DEAD_LETTER_RETRY.after_ms(failures), |me, _| me.start_attempt(key));
    }

    /// Takes the result of an attempt.
    fn settle(&self, key: &ShareKey, extent: Extent, result: Result<(), Failure>) {
        let Err(Failure { error, reason }) = result else {
            self.count(key, |counts| counts.records += extent.records);
            return self.finish(key, extent, Outcome::Written);
        };
        let is_for_contents = matches!(error, ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge);
        if is_for_contents && extent.records > 1 {
            if let Some(queue) = self.queues.lock().get_mut(key) {
                queue.is_split = true;
            }
            return self.start_attempt(key.clone());
        }
        let count_failure = |queue: &mut Queue| {
            queue.failures += 1;
            queue.failures
        };
        let Some(failures) = self.queues.lock().get_mut(key).map(count_failure) else { return };
        if error.is_retriable() && failures < DEAD_LETTER_ATTEMPTS_MAX {
            return self.retry(key.clone(), failures);
        }
        let ShareKey { group, topic_id, partition } = key;
        let topic = self.replicas.snapshot().topic_by_id(*topic_id).map(|topic| Arc::clone(&topic.name));
        let topic = topic.as_deref();
        tracing::error!(%group, topic, partition, reason, "failed to write dead letters; the records are archived without");
        self.count(key, |counts| counts.failed_requests += 1);
        let rest = if is_for_contents { extent.rest } else { None };
        self.finish(key, Extent { rest, ..extent }, Outcome::Dropped);
    }

    /// Removes letters from the front of their queue, and goes on with the others.
    fn finish(&self, key: &ShareKey, extent: Extent, outcome: Outcome) {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.get_mut(key) else { return };
        let whole = extent.ranges - usize::from(extent.rest.is_some());
        let finished: Vec<_> = queue.waiting.drain(..whole.min(queue.waiting.len())).collect();
        queue.failures = 0;
        queue.failed_reads = 0;
        if let (Some(rest), Some((letters, _))) = (extent.rest, queue.waiting.front_mut()) {
            letters.offsets = rest..=*letters.offsets.end();
        }
        let is_idle = queue.waiting.is_empty();
        if is_idle {
            queues.remove(key);
        }
        drop(queues);

        if !is_idle {
            self.start_attempt(key.clone());
        }
        finished.into_iter().for_each(|(_, done)| done(outcome));
    }

    fn count(&self, key: &ShareKey, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock();
        if !counts.contains_key(&key.group) {
            counts.retain(|group, _| self.is_enabled(group));
        }
        change(counts.entry(Arc::clone(&key.group)).or_default());
    }
}
