//! The consumer, with the names, semantics and defaults of Java's `KafkaConsumer`.
//!
//! A background task (`worker`) keeps the group membership and fetches ahead. Everything reaches the application
//! through `poll`, and a rebalance revokes no partition before `poll` has called the listener.

mod assignor;
mod calls;
mod classic;
mod commits;
mod error;
mod membership;
mod modern;
mod positions;
pub(crate) mod protocol;
mod record;
mod shared;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::client::Client;
use crate::cluster::TopicPartition;
pub use crate::config::Assignor;
use crate::config::{ConfigError, GroupProtocol, Isolation, OffsetReset};
use crate::coordinator::{Coordinator, CoordinatorType};
use crate::error::FetchError;
use crate::limits::COMMITS_PENDING_MAX;
pub use calls::{Committing, GroupMetadata};
pub use error::{CommitError, ConsumerError};
use membership::Change;
use positions::Stage;
pub use record::{ConsumerRecord, ConsumerRecords};
use shared::{Shared, State, Subscription};

/// An offset of a commit: that of the next record to be read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OffsetAndMetadata {
    /// The offset of the next record.
    pub offset: i64,
    /// The epoch of the last record read, if known.
    pub leader_epoch: Option<i32>,
    /// Metadata of the application's choice.
    pub metadata: String,
}

impl From<i64> for OffsetAndMetadata {
    fn from(offset: i64) -> Self {
        OffsetAndMetadata { offset, ..OffsetAndMetadata::default() }
    }
}

/// Java's `ConsumerRebalanceListener`. It is called from within `poll`, `close` and `unsubscribe`.
#[async_trait::async_trait]
pub trait RebalanceListener: Send {
    /// Called before partitions are revoked; their offsets can still be committed.
    async fn partitions_revoked(&mut self, consumer: &mut Consumer, partitions: &[TopicPartition]) {
        let _ = (consumer, partitions);
    }

    /// Called with the newly assigned partitions, possibly none after a rebalance that changed nothing. Seeking is
    /// allowed.
    async fn partitions_assigned(&mut self, consumer: &mut Consumer, partitions: &[TopicPartition]) {
        let _ = (consumer, partitions);
    }

    /// Called with partitions that are already reassigned, so their offsets can no longer be committed.
    async fn partitions_lost(&mut self, consumer: &mut Consumer, partitions: &[TopicPartition]) {
        self.partitions_revoked(consumer, partitions).await;
    }
}

/// A consumer. Its calls are for one task; `poll` must be called at least every `max.poll.interval.ms`.
/// Dropped without [`Consumer::close`], it leaves its group only when its session ends.
pub struct Consumer {
    client: Client,
    shared: Arc<Shared>,
    coordinator: Option<Arc<Coordinator>>,
    commits: Option<mpsc::Sender<commits::Job>>,
    listener: Option<Box<dyn RebalanceListener>>,
    tasks: Vec<AbortHandle>,
    auto_commit_at: Option<Instant>,
    closed: bool,
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("closed", &self.closed).finish_non_exhaustive()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl Consumer {
    pub(crate) fn start(client: &Client) -> Result<Consumer, ConfigError> {
        let config = client.config();
        config.check_consumer()?;
        let shared = Arc::new(Shared::default());
        let group = config.consumer.group_id.as_deref();
        let id = config.originals.get("client.id").cloned();
        client.pool().set_log_context(|| match group {
            Some(group) => {
                format!("[Consumer clientId={}, groupId={group}] ", id.unwrap_or_else(|| format!("consumer-{group}-1")))
            }
            None => {
                format!("[Consumer clientId={}, groupId=null] ", id.unwrap_or_else(|| "consumer-null-1".to_owned()))
            }
        });
        let coordinator = group.map(|group| Arc::new(Coordinator::new(client, CoordinatorType::Group, group)));
        let worker = worker::Worker::new(client, shared.clone(), coordinator.clone());
        let mut tasks = vec![tokio::spawn(worker.run()).abort_handle()];
        let commits = coordinator.clone().map(|coordinator| {
            let (sender, jobs) = mpsc::channel(COMMITS_PENDING_MAX);
            tasks.push(tokio::spawn(commits::run(coordinator, shared.clone(), jobs)).abort_handle());
            sender
        });
        let auto_commit_at = config.consumer.enable_auto_commit.then(|| Instant::now() + auto_commit_interval(client));
        let (client, listener) = (client.clone(), None);
        Ok(Consumer { client, shared, coordinator, commits, listener, tasks, auto_commit_at, closed: false })
    }

    fn check_open(&self) -> Result<(), ConsumerError> {
        if self.closed { Err(ConsumerError::Closed) } else { Ok(()) }
    }

    /// Subscribes to topics, whose partitions the group assigns. Replaces an earlier subscription at the next `poll`.
    /// No topics are the same as [`Consumer::unsubscribe`].
    pub async fn subscribe<T: Into<Arc<str>>>(
        &mut self,
        topics: impl IntoIterator<Item = T>,
    ) -> Result<(), ConsumerError> {
        let names: BTreeSet<Arc<str>> = topics.into_iter().map(Into::into).collect();
        if names.is_empty() {
            return self.unsubscribe().await;
        }
        if names.iter().any(|name| name.trim().is_empty()) {
            let message = "Topic collection to subscribe to cannot contain null or empty topic";
            return Err(ConsumerError::InvalidArgument(message.to_owned()));
        }
        self.subscribe_to(Subscription::Names(names))
    }

    /// Subscribes to every topic whose whole name matches the regular expression, including those created later. The
    /// client matches it, also with `group.protocol=consumer`.
    pub fn subscribe_pattern(&mut self, pattern: &str) -> Result<(), ConsumerError> {
        drop(crate::client::whole_match(pattern)?);
        self.subscribe_to(Subscription::Pattern(pattern.to_owned()))
    }

    /// Subscribes to the topics that match an RE2 pattern, which the coordinator evaluates. Needs
    /// `group.protocol=consumer`.
    pub fn subscribe_coordinator_pattern(&mut self, pattern: &str) -> Result<(), ConsumerError> {
        if self.client.config().consumer.group_protocol == GroupProtocol::Classic {
            let message = "Subscribe to RE2/J pattern is not supported when using the CLASSIC protocol defined in config group.protocol";
            return Err(ConsumerError::IllegalState(message.to_owned()));
        }
        if pattern.is_empty() {
            let message = "Topic pattern to subscribe to cannot be empty";
            return Err(ConsumerError::InvalidArgument(message.to_owned()));
        }
        self.subscribe_to(Subscription::CoordinatorPattern(pattern.to_owned()))
    }

    fn subscribe_to(&mut self, subscription: Subscription) -> Result<(), ConsumerError> {
        self.check_open()?;
        if self.coordinator.is_none() {
            return Err(ConsumerError::NoGroup);
        }
        let mut state = self.shared.state.lock();
        let is_other_kind = state.subscription != Subscription::None
            && std::mem::discriminant(&state.subscription) != std::mem::discriminant(&subscription);
        if is_other_kind {
            let message = "Subscription to topics, partitions and pattern are mutually exclusive";
            return Err(ConsumerError::IllegalState(message.to_owned()));
        }
        state.subscription = subscription;
        state.subscription_changed = true;
        drop(state);
        self.shared.worker.notify_one();
        Ok(())
    }

    /// Sets the listener of the next rebalances; `None` removes it.
    pub fn set_rebalance_listener(&mut self, listener: Option<Box<dyn RebalanceListener>>) {
        self.listener = listener;
    }

    /// Assigns partitions manually, without group management. No partitions are the same as [`Consumer::unsubscribe`].
    pub async fn assign(&mut self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        self.check_open()?;
        if partitions.is_empty() {
            return self.unsubscribe().await;
        }
        if self.shared.state.lock().subscription.is_by_group() {
            let message = "Subscription to topics, partitions and pattern are mutually exclusive";
            return Err(ConsumerError::IllegalState(message.to_owned()));
        }
        self.auto_commit();
        let mut state = self.shared.state.lock();
        state.subscription = Subscription::Assigned;
        state.positions.assign(partitions, true);
        state.subscription_changed = true;
        drop(state);
        self.shared.worker.notify_one();
        Ok(())
    }

    /// Drops the subscription or manual assignment, and leaves the group.
    pub async fn unsubscribe(&mut self) -> Result<(), ConsumerError> {
        self.check_open()?;
        self.leave("the consumer unsubscribed from all topics").await;
        Ok(())
    }

    async fn leave(&mut self, reason: &'static str) {
        let by_group = self.shared.state.lock().subscription.is_by_group();
        if by_group {
            let (owned, lost) = {
                let state = self.shared.state.lock();
                (state.positions.all(), state.identity.generation < 0)
            };
            if !owned.is_empty() {
                self.revoke(&owned, lost).await;
            }
        }
        let (left, waiting) = tokio::sync::oneshot::channel();
        {
            let mut state = self.shared.state.lock();
            state.subscription = Subscription::None;
            state.subscription_changed = true;
            state.positions.assign(&[], true);
            state.buffer.clear();
            state.changes.clear();
            state.leave = Some(shared::Leave { reason, left });
        }
        self.shared.worker.notify_one();
        // The worker always confirms; if it has ended, there is no group to leave.
        let _ = waiting.await;
    }

    /// Returns up to `max.poll.records` records, and waits up to `timeout` for the first. Takes part in rebalances and,
    /// with `enable.auto.commit`, commits what earlier calls returned. Cancelling the call loses nothing.
    pub async fn poll(&mut self, timeout: Duration) -> Result<ConsumerRecords, ConsumerError> {
        self.check_open()?;
        let deadline = Instant::now() + timeout;
        if self.shared.state.lock().subscription == Subscription::None {
            return Err(ConsumerError::NothingToRead);
        }
        {
            let mut state = self.shared.state.lock();
            state.polled = Some(Instant::now());
            if state.subscription.is_by_group() {
                self.shared.worker.notify_one();
            }
        }
        loop {
            while self.apply_change().await {}
            if self.auto_commit_at.is_some_and(|at| at <= Instant::now()) {
                self.auto_commit();
            }
            let records = self.collect_records()?;
            if !records.is_empty() {
                return Ok(records);
            }
            if tokio::time::timeout_at(deadline, self.shared.application.notified()).await.is_err() {
                return Ok(ConsumerRecords::default());
            }
        }
    }

    /// Applies one change of the assignment; false if there is none. The change stays queued until the listener
    /// returns, so that the next `poll` repeats it if this one is cancelled.
    async fn apply_change(&mut self) -> bool {
        let Some(change) = self.shared.state.lock().changes.front().cloned() else { return false };
        let Change { lost, revoked, assigned: assignment, added } = change;
        if !revoked.is_empty() {
            tracing::info!("{} partitions {:?}", if lost { "Lost" } else { "Revoke" }, names(&revoked));
            self.revoke(&revoked, lost).await;
            let mut state = self.shared.state.lock();
            state.positions.remove(&revoked);
            let State { buffer, positions, .. } = &mut *state;
            buffer.retain(|completed| positions.get(&completed.partition).is_some());
        }

        if let Some(assignment) = &assignment {
            tracing::info!("Adding newly assigned partitions: {:?}", names(&added));
            self.shared.state.lock().positions.assign(assignment, false);
            if let Some(mut listener) = self.listener.take() {
                listener.partitions_assigned(self, &added).await;
                self.listener.get_or_insert(listener);
            }
            self.shared.state.lock().positions.announce();
        }

        let mut state = self.shared.state.lock();
        state.changes.pop_front();
        if state.changes.is_empty() {
            state.changed = true;
        }

        drop(state);
        self.shared.worker.notify_one();
        true
    }

    /// Auto-commits and calls the listener, before partitions are revoked or after they are lost.
    fn revoke<'a>(&'a mut self, partitions: &'a [TopicPartition], lost: bool) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if !lost && self.auto_commit_at.is_some() {
                let timeout =
                    Duration::from_millis(u64::from(self.client.config().default_api_timeout_ms.unsigned_abs()));
                let offsets = self.consumed();
                if !offsets.is_empty()
                    && let Err(error) = self.commit_within(offsets, timeout).await
                {
                    tracing::warn!("offsets were not committed before a rebalance: {error}");
                }
            }
            let Some(mut listener) = self.listener.take() else { return };
            // The partitions stay assigned during the callback, but no more of their records are returned.
            if lost {
                listener.partitions_lost(self, partitions).await;
            } else {
                listener.partitions_revoked(self, partitions).await;
            }
            // The listener may have set another listener.
            self.listener.get_or_insert(listener);
        })
    }

    /// Takes the records for one `poll` from the buffer.
    fn collect_records(&mut self) -> Result<ConsumerRecords, ConsumerError> {
        let records_max = self.client.config().consumer.max_poll_records.max(1) as usize;
        let mut records = Vec::new();
        let mut state = self.shared.state.lock();
        while let Some(error) = state.errors.pop_front() {
            // An error about a position is obsolete after a seek.
            let (ConsumerError::OffsetOutOfRange { partition, offset }
            | ConsumerError::LogTruncation { partition, offset, .. }) = &error
            else {
                return Err(error);
            };
            let position = state.positions.get(partition).and_then(|assigned| assigned.position);
            if position.is_some_and(|position| position.offset == *offset) {
                return Err(error);
            }
        }

        let undefined = |(partition, assigned): (&TopicPartition, &positions::PartitionState)| {
            (assigned.stage == Stage::Reset(OffsetReset::None)).then(|| partition.clone())
        };
        let partitions: Vec<TopicPartition> = state.positions.iter().filter_map(undefined).collect();
        if !partitions.is_empty() {
            return Err(ConsumerError::NoOffset { partitions });
        }

        let mut paused_fetches = Vec::new();
        let mut has_freed_buffer = false;
        let mut failed = None;
        let State { positions, buffer, .. } = &mut *state;
        while records.len() < records_max && failed.is_none() {
            let Some(mut completed) = buffer.pop_front() else { break };
            let Some(assigned) = positions.numbered(&completed.partition, completed.number) else { continue };
            if assigned.paused {
                paused_fetches.push(completed);
                continue;
            }

            match completed.take(records_max - records.len(), &mut records) {
                Ok(position) => assigned.position = Some(position),
                Err(error) => {
                    let (partition, offset) = (completed.partition.clone(), assigned.position.map_or(-1, |p| p.offset));
                    failed = Some(FetchError::Corrupt { partition, offset, reason: error.to_string() });
                    assigned.buffered_bytes = assigned.buffered_bytes.saturating_sub(completed.size);
                    assigned.fetch_from = assigned.position.unwrap_or(assigned.fetch_from);
                    continue;
                }
            }

            if completed.is_consumed() {
                assigned.buffered_bytes = assigned.buffered_bytes.saturating_sub(completed.size);
                has_freed_buffer = true;
            } else {
                buffer.push_front(completed);
            }
        }

        // Put the fetches of paused partitions back in their order.
        for completed in paused_fetches.into_iter().rev() {
            buffer.push_front(completed);
        }

        drop(state);
        if has_freed_buffer {
            self.shared.worker.notify_one();
        }

        match failed {
            Some(error) if records.is_empty() => Err(error.into()),
            _ => Ok(ConsumerRecords { records }),
        }
    }

    /// The offsets after the records that `poll` has returned.
    fn consumed(&self) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
        let consumed = self.shared.state.lock().positions.consumed();
        let offset = |(partition, position): (TopicPartition, positions::Position)| {
            let (offset, leader_epoch) = (position.offset, position.offset_epoch);
            (partition, OffsetAndMetadata { offset, leader_epoch, metadata: String::new() })
        };
        consumed.into_iter().map(offset).collect()
    }

    /// Commits the consumed offsets without waiting.
    fn auto_commit(&mut self) {
        let Some(at) = &mut self.auto_commit_at else { return };
        *at = Instant::now() + auto_commit_interval(&self.client);
        let offsets = self.consumed();
        if !offsets.is_empty() {
            drop(self.send_commit(offsets, None));
        }
    }

    /// Commits if `enable.auto.commit` is set, calls the listener, and leaves the group unless the member is static.
    /// Waits up to `timeout` for commits; the error is that of an explicit commit that did not complete in time.
    pub async fn close(mut self, timeout: Duration) -> Result<(), ConsumerError> {
        let deadline = Instant::now() + timeout;
        let commit = if self.auto_commit_at.take().is_some() {
            let offsets = self.consumed();
            if !offsets.is_empty()
                && let Err(error) = self.commit_within(offsets, timeout).await
            {
                // This is an automatic commit, so there is no caller to return the error to.
                tracing::warn!("offsets were not committed at the end: {error}");
            }
            Ok(())
        } else {
            // Wait for the asynchronous commits.
            self.commit_within(BTreeMap::new(), timeout).await
        };
        if tokio::time::timeout_at(
            deadline.max(Instant::now() + CLOSE_GRACE),
            self.leave("the consumer is being closed"),
        )
        .await
        .is_err()
        {
            tracing::debug!("the group was not told of a consumer that closes");
        }
        self.closed = true;
        commit
    }

    fn isolation(&self) -> Isolation {
        self.client.config().isolation
    }
}

/// The least time for the LeaveGroup of a closing consumer, even after its timeout.
const CLOSE_GRACE: Duration = Duration::from_millis(500);

fn names(partitions: &[TopicPartition]) -> Vec<String> {
    partitions.iter().map(TopicPartition::to_string).collect()
}

fn auto_commit_interval(client: &Client) -> Duration {
    Duration::from_millis(u64::from(client.config().consumer.auto_commit_interval_ms.unsigned_abs()))
}

impl Client {
    /// A consumer with this client's metadata and connections of its own. Must be called within a runtime.
    pub fn consumer(&self) -> Result<Consumer, ConfigError> {
        Consumer::start(self)
    }
}
