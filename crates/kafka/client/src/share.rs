//! The share consumer (KIP-932), with the semantics and defaults of Java's `KafkaShareConsumer`.
//!
//! A background task (`member`) keeps the membership and knows the leaders. Records are acquired only by `poll`, in one
//! `session` for each leader, and are `held` there until the next request has carried their acknowledgements.

mod held;
mod member;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use andiron_protocol::error::ErrorCode;
use futures::future::join_all;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use crate::client::Client;
use crate::cluster::TopicPartition;
use crate::config::{ConfigError, ShareConfig};
use crate::consumer::{ConsumerError, ConsumerRecord};
use member::Member;
use session::{Delivered, Session};

/// What becomes of a delivered record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// It has been processed.
    Accept = 1,
    /// It is to be delivered again, unless it has reached the group's limit of deliveries.
    Release = 2,
    /// It cannot be processed, and is not to be delivered again.
    Reject = 3,
}

/// A record that this consumer holds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The record.
    pub record: ConsumerRecord,
    /// How often it has been delivered, this time included.
    pub delivery_count: i16,
}

/// The partitions whose acknowledgements have failed or may have. Their records may be delivered again.
pub type Unacknowledged = Vec<(TopicPartition, ErrorCode)>;

/// A member of a share group. If it is dropped without [`ShareConsumer::close`], its unsent acknowledgements are lost.
pub struct ShareConsumer {
    member: Arc<Member>,
    heartbeats: AbortHandle,
    /// The sessions without a request in flight, by the node id of their leader. Only these hold records.
    idle: BTreeMap<i32, Session>,
    /// The other sessions, each within its fetch.
    fetches: JoinSet<(Session, Delivered)>,
    fetching: BTreeSet<i32>,
    /// The error of a fetch whose records were returned first.
    error: Option<ConsumerError>,
}

impl std::fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShareConsumer").field("group", &self.member.group()).finish_non_exhaustive()
    }
}

impl Client {
    /// Joins the share group `group.id` as a consumer of these topics. Must be called within a runtime.
    pub fn share_consumer(&self, topics: &[String]) -> Result<ShareConsumer, ConfigError> {
        let config = ShareConfig::of(self.config())?;
        let client_id = &self.config().client_id;
        self.pool().set_log_context(|| format!("[ShareConsumer clientId={client_id}, groupId={}] ", config.group_id));
        let member = Arc::new(Member::new(self, config, topics));
        Ok(ShareConsumer {
            heartbeats: tokio::spawn(member.clone().run()).abort_handle(),
            member,
            idle: BTreeMap::new(),
            fetches: JoinSet::new(),
            fetching: BTreeSet::new(),
            error: None,
        })
    }
}

impl ShareConsumer {
    /// Sends the acknowledgements of the records of the last call, and returns the next records, or none after `timeout`.
    /// Those records count as accepted unless `share.acknowledgement.mode` is `explicit`. Cancelling loses nothing.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ShareRecord>, ConsumerError> {
        self.accept_implicitly();
        if self.idle.values().any(|session| session.held.has_unacknowledged()) {
            let message = "All records must be acknowledged in explicit acknowledgement mode.";
            return Err(ConsumerError::IllegalState(message.to_owned()));
        }

        let began = Instant::now();
        let mut view = self.member.view.subscribe();
        loop {
            self.member.polled.send_replace(Instant::now());
            view.mark_unchanged();
            if let Some(error) = self.error.take().or_else(|| self.member.view.borrow().error.clone()) {
                return Err(error);
            }
            self.start_fetches();

            let wait = timeout.saturating_sub(began.elapsed()).min(self.member.poll_interval_max() / 2);
            tokio::select! {
                biased;
                Some(fetched) = self.fetches.join_next() => {
                    let (session, delivered) = fetched.map_err(|_| ConsumerError::Closed)?;
                    self.fetching.remove(&session.node);
                    self.idle.insert(session.node, session);
                    self.error = delivered.error;
                    if !delivered.records.is_empty() {
                        return Ok(delivered.records);
                    }
                }
                _ = view.changed() => {}
                () = tokio::time::sleep(wait) => {}
            }
            if began.elapsed() >= timeout && self.error.is_none() {
                return Ok(Vec::new());
            }
        }
    }

    /// Lets every idle session fetch from the partitions that its broker leads, or end if there are none.
    fn start_fetches(&mut self) {
        let leaders = self.member.view.borrow().leaders.clone();
        for node in leaders.keys().filter(|node| !self.fetching.contains(node)) {
            self.idle.entry(*node).or_insert_with(|| Session::new(*node, self.member.clone()));
        }
        for (node, mut session) in std::mem::take(&mut self.idle) {
            if !leaders.contains_key(&node) && !session.is_open() {
                continue;
            }
            let leaders = leaders.clone();
            self.fetching.insert(node);
            self.fetches.spawn(async move {
                let delivered = match leaders.get(&node) {
                    Some(led) => session.fetch(led).await,
                    None => session.close().await,
                };
                (session, delivered)
            });
        }
    }

    fn accept_implicitly(&mut self) {
        if !self.member.config.acknowledges_explicitly {
            self.idle.values_mut().for_each(|session| session.held.accept_all());
        }
    }

    /// Acknowledges a record of the last `poll`. The next `poll`, `commit` or `close` tells the broker.
    pub fn acknowledge(&mut self, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), ConsumerError> {
        let ConsumerRecord { partition, offset, .. } = &record.record;
        let message = if !self.member.config.acknowledges_explicitly {
            "Implicit acknowledgement of delivery is being used."
        } else if self.idle.values_mut().any(|session| session.held.acknowledge(partition, *offset, kind)) {
            return Ok(());
        } else {
            "The record cannot be acknowledged."
        };
        Err(ConsumerError::IllegalState(message.to_owned()))
    }

    /// Sends the acknowledgements now, and waits until they are stored.
    pub async fn commit(&mut self) -> Unacknowledged {
        self.accept_implicitly();
        join_all(self.idle.values_mut().map(Session::commit)).await.concat()
    }

    /// Sends the acknowledgements, releases the other records and leaves the group, as far as `timeout` allows.
    pub async fn close(mut self, timeout: Duration) {
        self.heartbeats.abort();
        let closing = async {
            join_all(self.idle.values_mut().map(Session::close)).await;
            // A fetch in flight may carry acknowledgements.
            while let Some(Ok((mut session, _))) = self.fetches.join_next().await {
                session.close().await;
            }
            self.member.leave().await;
        };
        if tokio::time::timeout(timeout, closing).await.is_err() {
            tracing::debug!("a member of share group {} has closed without an answer", self.member.group());
        }
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}
