//! Fetches partitions from their leaders, with one request in flight per broker. The group consumer and the range
//! readers share it, so that leader changes, preferred replicas, sessions, fairness and errors are handled in one
//! place.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use andiron_backoff::Backoff;
use andiron_protocol::error::ErrorCode;
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::client::Client;
use crate::cluster::{ClusterView, TopicPartition};
use crate::config::Isolation;
use crate::consume::Fetched;
use crate::error::FetchError;
use crate::fetch::{self, PartitionFetch, PartitionResult, SessionResponse};
use crate::metadata::{self, Metadata};
use crate::session::{FetchSession, SessionRequest};
use crate::transport::Address;
use crate::wire::{BrokerConnection, CallError};

/// What the fetcher remembers of one partition between two requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Route {
    /// The replica that the leader named, and until when it is read from (KIP-392).
    replica: Option<(i32, Instant)>,
    /// When records came last, by the fetcher's count. A broker fills its response in the order of the request, so the
    /// partition that waited longest is named first.
    served: u64,
}

/// What a partition's part of a response means.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Records, or the news that there are none.
    Data(Fetched),
    /// The next request goes to another broker.
    Moved,
    /// Another request may succeed after a pause; the text is the reason.
    Later(String),
    /// The log does not have the offset.
    OutOfRange,
    /// An error that no repetition mends.
    Refused(ErrorCode),
}

/// One partition of a request, with the number by which its owner knows it.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) want: PartitionFetch,
    pub(crate) number: u64,
    served: u64,
}

/// The requests that are being put together.
#[derive(Default)]
pub(crate) struct Plan {
    requests: HashMap<i32, (Address, Vec<Entry>)>,
    /// Topics of partitions whose leader is not known.
    pub(crate) leaderless: BTreeSet<Arc<str>>,
}

/// A partition's part of a response: nothing where the broker left it out, as it does with what is unchanged in a session and
/// with everything while it throttles the client.
pub(crate) type Part = Result<Option<PartitionResult>, String>;

/// A response on its way back.
pub(crate) struct Response {
    node: i32,
    entries: Vec<Entry>,
    connection: Option<(Address, Arc<BrokerConnection>)>,
    answer: Result<SessionResponse, CallError>,
}

/// A response sorted by partition.
pub(crate) struct PartitionResults {
    pub(crate) parts: Vec<(Entry, Part)>,
    /// How long the broker will not take another request.
    pub(crate) throttled: Duration,
}

#[derive(Default)]
struct Node {
    session: FetchSession,
    in_flight: bool,
    connection: Option<(Address, Arc<BrokerConnection>)>,
}

/// The connections, sessions and turns of one owner.
pub(crate) struct Fetcher {
    client: Client,
    isolation: Isolation,
    /// Whether to use fetch sessions (KIP-227), which benefit long-running reads.
    sessions: bool,
    nodes: HashMap<i32, Node>,
    served: u64,
}

impl Fetcher {
    pub(crate) fn new(client: &Client, isolation: Isolation, sessions: bool) -> Self {
        Fetcher { client: client.clone(), isolation, sessions, nodes: HashMap::new(), served: 0 }
    }

    /// Adds a partition to the next request of its broker, unless that one is still answering the last.
    pub(crate) fn want(
        &self,
        plan: &mut Plan,
        partition: &TopicPartition,
        (number, offset): (u64, i64),
        route: &mut Route,
        now: Instant,
    ) {
        let Some(leader) = self.client.metadata().leader(partition) else {
            plan.leaderless.insert(partition.topic.clone());
            return;
        };
        route.replica = route.replica.filter(|(_, until)| *until > now);
        let replica = route.replica.and_then(|(node, _)| self.client.metadata().broker(node));
        let (node, address) = match replica {
            Some(replica) => (replica.id, replica.address),
            None => (leader.node, leader.address.clone()),
        };
        if self.nodes.get(&node).is_some_and(|node| node.in_flight) {
            return;
        }
        let want = PartitionFetch { partition: partition.clone(), offset, leader_epoch: leader.epoch, leader };
        let (_, entries) = plan.requests.entry(node).or_insert_with(|| (address, Vec::new()));
        entries.push(Entry { want, number, served: route.served });
    }

    /// The planned requests, to be awaited side by side; each response goes to [`Fetcher::settle`].
    pub(crate) fn send(&mut self, plan: Plan) -> Vec<BoxFuture<'static, Response>> {
        let mut requests: Vec<BoxFuture<'static, Response>> = Vec::with_capacity(plan.requests.len());
        for (node, (address, mut entries)) in plan.requests {
            entries.sort_by_key(|entry| entry.served);
            let wanted: Vec<PartitionFetch> = entries.iter().map(|entry| entry.want.clone()).collect();
            let at = self.nodes.entry(node).or_default();
            at.in_flight = true;
            let turn =
                if self.sessions { at.session.next(&wanted) } else { SessionRequest::without_session(wanted.len()) };
            let kept = at.connection.take().filter(|(of, _)| *of == address);
            let (client, isolation) = (self.client.clone(), self.isolation);
            requests.push(Box::pin(async move {
                let (pool, config) = (client.pool(), client.config());
                let connected = match kept {
                    Some((_, connection)) if pool.usable(&connection) => Ok(connection),
                    _ => pool.lease(&address).await,
                };
                let asked = match &connected {
                    Ok(connection) => {
                        fetch::ask_in_session(connection, config, &wanted, isolation, &turn, &config.client_rack).await
                    }
                    Err(error) => Err(error.clone()),
                };
                let connection = connected.ok().filter(|_| asked.is_ok()).map(|connection| (address, connection));
                Response { node, entries, connection, answer: asked }
            }));
        }
        requests
    }

    /// Takes a response apart. What a partition's part means is told by [`Fetcher::handle_partition`].
    pub(crate) fn settle(&mut self, response: Response) -> PartitionResults {
        let Response { node, entries, connection, answer } = response;
        let at = self.nodes.entry(node).or_default();
        at.in_flight = false;
        at.connection = connection;
        let all = |entries: Vec<Entry>, part: fn(&str) -> Part, text: &str| PartitionResults {
            parts: entries.into_iter().map(|entry| (entry, part(text))).collect(),
            throttled: Duration::ZERO,
        };
        match answer {
            Ok(SessionResponse { code: ErrorCode::None, session_id, parts, throttled }) => {
                at.session.accepted(session_id);
                PartitionResults { parts: entries.into_iter().zip(parts.into_iter().map(Ok)).collect(), throttled }
            }
            Ok(SessionResponse { code, .. }) => {
                tracing::debug!("node {node} refuses a fetch: {code}");
                match code {
                    ErrorCode::FetchSessionIdNotFound => at.session.unknown(),
                    _ => at.session.broken(),
                }
                let of_session = matches!(
                    code,
                    ErrorCode::FetchSessionIdNotFound
                        | ErrorCode::InvalidFetchSessionEpoch
                        | ErrorCode::FetchSessionTopicIdError
                );
                // An error of the session says nothing of the partitions: the next request begins another.
                if of_session && self.sessions {
                    return all(entries, |_| Ok(None), "");
                }
                all(entries, |text| Err(text.to_owned()), &code.to_string())
            }
            Err(error) => {
                tracing::debug!("a fetch from node {node} failed: {error}");
                at.session.broken();
                all(entries, |text| Err(text.to_owned()), &error.to_string())
            }
        }
    }

    /// What came of a partition that was asked for.
    pub(crate) fn handle_partition(
        &mut self,
        want: &PartitionFetch,
        part: Result<PartitionResult, String>,
        route: &mut Route,
        now: Instant,
    ) -> Outcome {
        let metadata = self.client.metadata();
        let topic = &want.partition.topic;
        match part {
            Ok(PartitionResult::Data(fetched)) => {
                if !fetched.records.is_empty() {
                    self.served += 1;
                    route.served = self.served;
                }
                Outcome::Data(fetched)
            }
            Ok(PartitionResult::Elsewhere(replica)) => {
                // The leader goes on being read until the metadata know the replica's broker.
                if metadata.broker(replica).is_none() {
                    metadata.invalidate(topic);
                }
                route.replica = Some((replica, now + metadata::max_age(self.client.config())));
                Outcome::Moved
            }
            // A follower may be behind or ahead of the leader, which has the last word.
            Ok(PartitionResult::Error(ErrorCode::OffsetOutOfRange)) if route.replica.take().is_some() => Outcome::Moved,
            Ok(PartitionResult::Error(ErrorCode::OffsetOutOfRange)) => Outcome::OutOfRange,
            Ok(PartitionResult::Error(code)) if fetch::is_passing(code) => {
                if code == ErrorCode::UnknownServerError {
                    tracing::warn!("Unknown server error while fetching offset {} for {}", want.offset, want.partition);
                }
                metadata.invalidate(topic);
                route.replica = None;
                Outcome::Later(code.to_string())
            }
            Ok(PartitionResult::Error(code)) => Outcome::Refused(code),
            Err(reason) => {
                metadata.invalidate(topic);
                route.replica = None;
                Outcome::Later(reason)
            }
        }
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        for (address, connection) in self.nodes.drain().filter_map(|(_, node)| node.connection) {
            self.client.pool().give_back(&address, connection);
        }
    }
}

/// The error for a code that no repetition mends.
pub(crate) fn refused(partition: &TopicPartition, offset: i64, code: ErrorCode) -> FetchError {
    let partition = partition.clone();
    match code {
        ErrorCode::CorruptMessage => FetchError::Corrupt { partition, offset, reason: code.to_string() },
        code => FetchError::Refused { partition, code },
    }
}

/// Asks who leads topics whose leaders are not known, not too often.
pub(crate) struct Refresh {
    client: Client,
    backoff: Backoff,
    under_way: bool,
    failures: u32,
    not_before: Option<Instant>,
}

/// What the cluster said of topics without a known leader.
pub(crate) struct RefreshResult {
    pub(crate) view: Result<ClusterView, CallError>,
}

impl Refresh {
    pub(crate) fn new(client: &Client) -> Self {
        let backoff = client.metadata().backoff();
        Refresh { client: client.clone(), backoff, under_way: false, failures: 0, not_before: None }
    }

    /// The request to be awaited; `None` while another is under way or it is too early, which `wake_at` then tells.
    pub(crate) fn start(
        &mut self,
        topics: Vec<String>,
        now: Instant,
        wake_at: &mut Instant,
    ) -> Option<BoxFuture<'static, RefreshResult>> {
        if self.under_way || topics.is_empty() {
            return None;
        }
        if let Some(not_before) = self.not_before.filter(|at| *at > now) {
            *wake_at = not_before.min(*wake_at);
            return None;
        }
        self.under_way = true;
        let client = self.client.clone();
        Some(Box::pin(async move {
            let view = client.metadata().ask(client.pool(), Some(&topics), false).await;
            if let Ok(view) = &view {
                Metadata::warn_of_missing(client.pool(), view);
            }
            RefreshResult { view }
        }))
    }

    pub(crate) fn done(&mut self, refreshed: &RefreshResult, now: Instant) {
        let learned = refreshed.view.as_ref().is_ok_and(|view| {
            let mut topics = view.topics.values();
            topics.all(|topic| topic.as_ref().is_ok_and(|topic| topic.partitions.iter().all(|p| p.leader >= 0)))
        });
        self.under_way = false;
        self.failures = if learned { 0 } else { self.failures.saturating_add(1) };
        self.not_before = Some(now + self.backoff.jittered(self.failures.max(1)));
    }
}
