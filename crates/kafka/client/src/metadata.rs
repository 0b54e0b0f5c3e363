//! The metadata cache, refreshed after `metadata.max.age.ms` or when a response shows that it is stale.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use andiron_backoff::{Backoff, random_u32};
use andiron_protocol::error::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::metadata_request::MetadataRequestTopic;
use andiron_protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use andiron_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster::{BrokerInfo, ClusterView, PartitionInfo, TopicInfo, TopicPartition};
use crate::config::ClientConfig;
use crate::error::MetadataError;
use crate::limits::{
    FENCED_CHECK_INTERVAL, METADATA_AGE_MS_MIN, METADATA_LAG_MAX, METADATA_NEXT_BROKER_AFTER, TOPICS_CACHED_MAX,
    UNKNOWN_TOPIC_ATTEMPTS_MAX,
};
use crate::pool::{Pool, Purpose};
use crate::transport::{Address, TransportError};
use crate::wire::{BrokerConnection, CallError, error_code};

/// Where a partition's requests go.
#[derive(Debug, Clone)]
pub(crate) struct Leader {
    pub(crate) node: i32,
    pub(crate) address: Address,
    pub(crate) topic_id: uuid::Uuid,
    /// The leader epoch, -1 if unknown.
    pub(crate) epoch: i32,
}

#[derive(Default)]
struct Cache {
    cluster_id: Option<String>,
    /// The broker that last reported a new topic or partition, and when. The others may not know of it yet.
    most_recent: Option<(Address, Instant)>,
    brokers: HashMap<i32, BrokerInfo>,
    topics: HashMap<Arc<str>, (Arc<TopicInfo>, Instant)>,
}

/// How long cached metadata is used.
pub(crate) fn max_age(config: &ClientConfig) -> Duration {
    Duration::from_millis(config.metadata_max_age_ms.max(METADATA_AGE_MS_MIN).unsigned_abs())
}

/// The cache, and the requests that fill it.
pub(crate) struct Metadata {
    bootstrap: Vec<Address>,
    max_age: Duration,
    backoff: Backoff,
    cache: Mutex<Cache>,
}

impl Metadata {
    pub(crate) fn new(config: &ClientConfig) -> Self {
        Metadata {
            bootstrap: config.bootstrap.clone(),
            max_age: max_age(config),
            backoff: config.retry_backoff(),
            cache: Mutex::default(),
        }
    }

    /// The backoff of all retried requests.
    pub(crate) fn backoff(&self) -> Backoff {
        self.backoff
    }

    /// Addresses to request metadata from: the known brokers in random order, then the bootstrap addresses.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        let mut addresses: Vec<Address> = self.cache.lock().brokers.values().map(|b| b.address.clone()).collect();
        if addresses.len() > 1 {
            let first = random_u32() as usize % addresses.len();
            addresses.rotate_left(first);
        }
        for address in &self.bootstrap {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// Fetches the metadata of `topics`, or of all topics.
    pub(crate) async fn fetch(&self, pool: &Pool, topics: Option<&[String]>) -> Result<ClusterView, CallError> {
        self.fetch_or_create(pool, topics, false).await
    }

    /// As [`Metadata::fetch`], and with `auto_create` lets the broker create missing topics. The response to the request
    /// that creates a topic still reports it as unknown, so that request is repeated once without a backoff.
    pub(crate) fn fetch_or_create<'a>(
        &'a self,
        pool: &'a Pool,
        topics: Option<&'a [String]>,
        auto_create: bool,
    ) -> BoxFuture<'a, Result<ClusterView, CallError>> {
        Box::pin(async move {
            let view = self.fetch_once(pool, topics, auto_create).await?;
            if auto_create && view.topics.values().any(|topic| matches!(topic, Err(ErrorCode::UnknownTopicOrPartition)))
            {
                return self.fetch_once(pool, topics, auto_create).await;
            }
            Ok(view)
        })
    }

    /// Requests the metadata of `topics` (`None` for all) from one broker after the other, until one responds. A slow
    /// broker is not awaited before the next is asked.
    async fn fetch_once(
        &self,
        pool: &Pool,
        topics: Option<&[String]>,
        auto_create: bool,
    ) -> Result<ClusterView, CallError> {
        let named = topics.map(|names| {
            let topic = |name: &String| {
                MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_string(name.clone()))))
            };
            names.iter().map(topic).collect()
        });

        let request = MetadataRequest::default().with_topics(named).with_allow_auto_topic_creation(auto_create);
        let mut last_error = CallError::Protocol("no address to ask".to_owned());
        let mut addresses = self.addresses();
        // A query would take a partition that appears and disappears again for lost data.
        let most_recent = self.cache.lock().most_recent.clone().filter(|(_, at)| at.elapsed() < METADATA_LAG_MAX);
        if let Some((first, _)) = most_recent {
            addresses.sort_by_key(|address| *address != first);
        }

        let (mut unasked, mut requests, mut silent) = (addresses.iter(), FuturesUnordered::new(), Vec::new());
        loop {
            if let Some(address) = unasked.next() {
                requests.push(ask(pool, address, &request));
                silent.push(address);
            }
            let (address, response) = tokio::select! {
                biased;
                answered = requests.next() => match answered {
                    Some(answered) => answered,
                    None => return Err(last_error),
                },
                () = tokio::time::sleep(METADATA_NEXT_BROKER_AFTER), if unasked.len() > 0 => continue,
            };

            match response {
                // A broker that has just started knows neither brokers nor topics.
                Ok(response) if response.brokers.is_empty() => {
                    last_error = CallError::Protocol(format!("{address} does not know the cluster yet"));
                }
                Ok(response) => {
                    silent.iter().take_while(|earlier| **earlier != address).for_each(|earlier| pool.abandon(earlier));
                    let view = self.update(address, response);
                    pool.learn(view.brokers.values());
                    return Ok(view);
                }
                // The other brokers have the same credentials.
                Err(error @ CallError::Authentication(_)) => return Err(error),
                // Keep the error about a controller listener, because it names the remedy.
                Err(error) if !matches!(last_error, CallError::Controller(_)) => last_error = error,
                Err(_) => {}
            }
            silent.retain(|other| *other != address);
        }
    }

    /// Returns once the cluster no longer lists a broker whose response is due after `due`. A broker that hangs or is cut off
    /// closes no connection, and its partitions have new leaders long before `request.timeout.ms` is over.
    pub(crate) async fn until_fenced(&self, pool: &Pool, node: i32, address: &Address, due: Duration) -> CallError {
        tokio::time::sleep(due + FENCED_CHECK_INTERVAL).await;
        loop {
            let has_others = self.cache.lock().brokers.keys().any(|other| *other != node);
            if has_others && self.fetch(pool, Some(&[])).await.is_ok_and(|view| !view.brokers.contains_key(&node)) {
                pool.abandon(address);
                return TransportError::lost("the broker does not respond, and has left the cluster").into();
            }
            tokio::time::sleep(FENCED_CHECK_INTERVAL).await;
        }
    }

    /// Warns of topics with errors: a client would otherwise wait silently for a misspelled topic.
    pub(crate) fn warn_of_missing(pool: &Pool, view: &ClusterView) {
        let error =
            |(name, topic): (&Arc<str>, &Result<_, ErrorCode>)| Some(format!("{name}={}", topic.as_ref().err()?));
        let mut errors: Vec<String> = view.topics.iter().filter_map(error).collect();
        if !errors.is_empty() {
            errors.sort();
            let errors = errors.join(", ");
            pool.warn(format_args!(
                "The metadata response from the cluster reported a recoverable issue: {{{errors}}}"
            ));
        }
    }

    /// Returns the controller's address; `None` if there is no controller or no broker is reachable.
    pub(crate) async fn controller(&self, pool: &Pool) -> Option<Address> {
        let mut view = self.fetch(pool, Some(&[])).await.ok()?;
        view.brokers.remove(&view.controller).map(|broker| broker.address)
    }

    fn update(&self, from: &Address, response: MetadataResponse) -> ClusterView {
        let view = ClusterView {
            cluster_id: response.cluster_id.map(|id| id.to_string()),
            controller: response.controller_id.0,
            brokers: response.brokers.into_iter().map(broker_info).map(|broker| (broker.id, broker)).collect(),
            topics: response.topics.into_iter().filter_map(topic_info).collect(),
        };

        let mut cache = self.cache.lock();
        let now = Instant::now();
        if !view.brokers.is_empty() {
            cache.brokers.clone_from(&view.brokers);
            cache.cluster_id.clone_from(&view.cluster_id);
        }

        for (name, topic) in &view.topics {
            match topic {
                Ok(topic) if cache.topics.len() < TOPICS_CACHED_MAX => {
                    let known = cache.topics.insert(name.clone(), (topic.clone(), now));
                    if known.is_none_or(|(known, _)| {
                        known.id != topic.id || known.partitions.len() < topic.partitions.len()
                    }) {
                        cache.most_recent = Some((from.clone(), now));
                    }
                }
                _ => {
                    cache.topics.remove(name);
                }
            }
        }
        view
    }

    pub(crate) fn cluster(&self) -> Option<(String, Vec<BrokerInfo>)> {
        let cache = self.cache.lock();
        Some((cache.cluster_id.clone()?, cache.brokers.values().cloned().collect()))
    }

    /// A cached topic, unless it has expired.
    pub(crate) fn cached(&self, name: &str) -> Option<Arc<TopicInfo>> {
        let cache = self.cache.lock();
        cache.topics.get(name).filter(|(_, at)| at.elapsed() < self.max_age).map(|(topic, _)| topic.clone())
    }

    /// A cached broker, by its node id.
    pub(crate) fn broker(&self, node: i32) -> Option<BrokerInfo> {
        self.cache.lock().brokers.get(&node).cloned()
    }

    /// Drops a topic after a response has shown that its metadata is stale.
    pub(crate) fn invalidate(&self, topic: &str) {
        let mut cache = self.cache.lock();
        cache.topics.remove(topic);
        cache.most_recent = None;
    }

    /// Fetches topics until each is known or certainly absent, or the deadline has passed.
    pub(crate) fn topics<'a>(
        &'a self,
        pool: &'a Pool,
        names: &'a [String],
        auto_create: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<Arc<TopicInfo>>, MetadataError>> {
        Box::pin(async move {
            let mut attempts = 0;
            loop {
                attempts += 1;
                let reason = match self.fetch_or_create(pool, Some(names), auto_create).await {
                    Ok(view) => {
                        match find_topics(&view, names, attempts >= UNKNOWN_TOPIC_ATTEMPTS_MAX && !auto_create)? {
                            Ok(topics) => return Ok(topics),
                            Err(reason) => reason,
                        }
                    }
                    Err(error) if error.is_final() => return Err(error.into()),
                    Err(error) => error.to_string(),
                };
                let wait = self.backoff.jittered(attempts);
                if Instant::now() + wait >= deadline {
                    return Err(MetadataError::TimedOut { last: reason });
                }
                tokio::time::sleep(wait).await;
            }
        })
    }

    /// The leader as cached, if there is one.
    pub(crate) fn leader(&self, partition: &TopicPartition) -> Option<Leader> {
        let topic = self.cached(&partition.topic)?;
        let info = topic.partitions.get(usize::try_from(partition.partition).ok()?)?;
        let cache = self.cache.lock();
        let broker = cache.brokers.get(&info.leader)?;
        Some(Leader { node: broker.id, address: broker.address.clone(), topic_id: topic.id, epoch: info.leader_epoch })
    }
}

async fn ask<'a>(
    pool: &Pool,
    address: &'a Address,
    request: &MetadataRequest,
) -> (&'a Address, Result<MetadataResponse, CallError>) {
    let response = match broker(pool, address).await {
        Ok(connection) => connection.call(request).await.inspect_err(|error| {
            if matches!(error, CallError::Transport { .. }) {
                pool.warn_disconnected(address, error);
            }
        }),
        Err(error) => Err(error),
    };
    (address, response)
}

/// Connects to a broker. A controller listener is an error.
pub(crate) async fn broker(pool: &Pool, address: &Address) -> Result<Arc<BrokerConnection>, CallError> {
    let connection = pool.shared(address, Purpose::Control).await?;
    match connection.version::<MetadataRequest>() {
        Ok(_) => Ok(connection),
        Err(_) => Err(CallError::Controller(address.clone())),
    }
}

/// Returns all named topics, or in the inner error the reason to retry. The outer error is not retriable.
fn find_topics(
    view: &ClusterView,
    names: &[String],
    is_unknown_final: bool,
) -> Result<Result<Vec<Arc<TopicInfo>>, String>, MetadataError> {
    let mut topics = Vec::with_capacity(names.len());
    for name in names {
        match view.topics.get(name.as_str()) {
            Some(Ok(topic)) => topics.push(topic.clone()),
            Some(Err(ErrorCode::UnknownTopicOrPartition)) | None if is_unknown_final => {
                return Err(MetadataError::UnknownTopic { topic: name.clone() });
            }
            Some(Err(ErrorCode::InvalidTopicException)) => {
                return Err(MetadataError::InvalidTopic { topic: name.clone() });
            }
            Some(Err(code)) if !code.is_retriable() => {
                return Err(MetadataError::Refused { topic: name.clone(), code: *code });
            }
            Some(Err(code)) => return Ok(Err(format!("{name}: {code}"))),
            None => return Ok(Err(format!("{name}: not in the answer"))),
        }
    }
    Ok(Ok(topics))
}

pub(crate) fn broker_info(broker: MetadataResponseBroker) -> BrokerInfo {
    BrokerInfo {
        id: broker.node_id.0,
        address: Address { host: broker.host.to_string(), port: u16::try_from(broker.port).unwrap_or(0) },
        rack: broker.rack.map(|rack| rack.to_string()),
    }
}

type TopicResult = (Arc<str>, Result<Arc<TopicInfo>, ErrorCode>);

fn topic_info(topic: MetadataResponseTopic) -> Option<TopicResult> {
    let name: Arc<str> = Arc::from(topic.name.as_ref()?.as_str());
    let code = error_code(topic.error_code);
    if !code.is_none() {
        return Some((name, Err(code)));
    }
    let nodes = |ids: &[andiron_protocol::messages::BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    let mut partitions: Vec<PartitionInfo> = topic
        .partitions
        .iter()
        .map(|p| PartitionInfo {
            partition: p.partition_index,
            leader: if matches!(error_code(p.error_code), ErrorCode::LeaderNotAvailable) { -1 } else { p.leader_id.0 },
            leader_epoch: p.leader_epoch,
            replicas: nodes(&p.replica_nodes),
            in_sync: nodes(&p.isr_nodes),
            offline: nodes(&p.offline_replicas),
        })
        .collect();
    partitions.sort_by_key(|p| p.partition);
    // Partitions are indexed by their number, so a response with a gap cannot be used.
    if partitions.iter().enumerate().any(|(at, p)| usize::try_from(p.partition) != Ok(at)) {
        return Some((name, Err(ErrorCode::LeaderNotAvailable)));
    }
    let info = TopicInfo { name: name.clone(), id: topic.topic_id, internal: topic.is_internal, partitions };
    Some((name, Ok(Arc::new(info))))
}
