//! The membership in a share group: heartbeats, and the leaders of the assigned partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use andiron_protocol::KafkaUuid as _;
use andiron_protocol::error::{ErrorCode, exceptions};
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{GroupId, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicName};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use uuid::Uuid;

use crate::client::Client;
use crate::cluster::{ClusterView, TopicPartition};
use crate::config::ShareConfig;
use crate::consumer::ConsumerError;
use crate::coordinator::{Coordinator, CoordinatorType, text};
use crate::error::MetadataError;
use crate::metadata::{self, Metadata};
use crate::pool::Purpose;
use crate::transport::Address;
use crate::wire::error_code;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// A partition by its topic's id and its number.
pub(super) type PartitionId = (Uuid, i32);

/// The assigned partitions that one broker leads.
#[derive(Debug)]
pub(super) struct Led {
    pub(super) address: Address,
    pub(super) partitions: BTreeMap<PartitionId, TopicPartition>,
}

/// What the background task tells `poll`.
#[derive(Debug, Default)]
pub(super) struct View {
    /// By node id.
    pub(super) leaders: Arc<BTreeMap<i32, Led>>,
    /// Why the member has stopped for good.
    pub(super) error: Option<ConsumerError>,
}

pub(super) struct Member {
    pub(super) config: ShareConfig,
    pub(super) id: StrBytes,
    pub(super) view: watch::Sender<View>,
    /// When the application was last within `poll`.
    pub(super) polled: watch::Sender<Instant>,
    /// Makes the task look for the leaders again.
    pub(super) stale: Notify,
    topics: Vec<String>,
    coordinator: Coordinator,
    purpose: Purpose,
    assignment: watch::Sender<Vec<PartitionId>>,
}

impl Member {
    pub(super) fn new(client: &Client, config: ShareConfig, topics: &[String]) -> Member {
        Member {
            id: text(&Uuid::new_v4().to_kafka()),
            view: watch::Sender::default(),
            polled: watch::Sender::new(Instant::now()),
            stale: Notify::new(),
            topics: topics.to_vec(),
            coordinator: Coordinator::new(client, CoordinatorType::Group, &config.group_id),
            purpose: Purpose::Group(client.next_number()),
            assignment: watch::Sender::default(),
            config,
        }
    }

    pub(super) fn client(&self) -> &Client {
        self.coordinator.client()
    }

    pub(super) fn group(&self) -> &str {
        self.coordinator.key()
    }

    pub(super) fn poll_interval_max(&self) -> Duration {
        Duration::from_millis(self.client().config().consumer.max_poll_interval_ms.unsigned_abs().into())
    }

    /// Runs until an error that no retry can mend.
    pub(super) async fn run(self: Arc<Self>) {
        let error = match self.fetch_metadata().await {
            // A topic that the first request creates is there in time for the first assignment.
            Ok(_) => tokio::select! {
                error = self.keep_membership() => error,
                error = self.follow_leaders() => error,
            },
            Err(error) => error,
        };
        self.view.send_modify(|view| view.error = Some(error));
    }

    async fn keep_membership(&self) -> ConsumerError {
        let (mut epoch, mut failures) = (JOIN_EPOCH, 0);
        loop {
            let mut polled = self.polled.subscribe();
            let is_idle = polled.borrow().elapsed() > self.poll_interval_max();
            if is_idle {
                self.leave().await;
                epoch = JOIN_EPOCH;
                let _ = polled.changed().await;
            }

            // A heartbeat with the subscription gets the whole assignment, which a lost response may have had.
            let (code, message) = match self.heartbeat(epoch, epoch == JOIN_EPOCH || failures > 0).await {
                Ok(response) => {
                    (epoch, failures) = (response.member_epoch, 0);
                    if let Some(assignment) = response.assignment {
                        let topics = assignment.topic_partitions.iter();
                        let ids = topics.flat_map(|topic| topic.partitions.iter().map(|p| (topic.topic_id, *p)));
                        self.assignment.send_replace(ids.collect());
                    }
                    let interval_ms = response.heartbeat_interval_ms.max(1).unsigned_abs();
                    tokio::time::sleep(Duration::from_millis(interval_ms.into())).await;
                    continue;
                }
                Err(refusal) => refusal,
            };

            match code {
                ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
                    epoch = JOIN_EPOCH;
                    self.assignment.send_replace(Vec::new());
                }
                code if code.is_retriable() => {}
                code => return self.refused(code, message),
            }
            failures += 1;
            tokio::time::sleep(self.client().metadata().backoff().jittered(failures)).await;
        }
    }

    async fn heartbeat(
        &self,
        epoch: i32,
        is_full: bool,
    ) -> Result<ShareGroupHeartbeatResponse, (ErrorCode, Option<StrBytes>)> {
        let rack = &self.client().config().client_rack;
        let topics = || self.topics.iter().map(|topic| TopicName(text(topic))).collect();
        let request = |_| {
            ShareGroupHeartbeatRequest::default()
                .with_group_id(GroupId(text(self.group())))
                .with_member_id(self.id.clone())
                .with_member_epoch(epoch)
                .with_rack_id((is_full && !rack.is_empty()).then(|| text(rack)))
                .with_subscribed_topic_names(is_full.then(topics))
        };
        let response = self.coordinator.call(self.purpose, Duration::ZERO, request).await;
        let response: ShareGroupHeartbeatResponse = response.map_err(|code| (code, None))?;
        match self.coordinator.check_moved(error_code(response.error_code)) {
            ErrorCode::None => Ok(response),
            code => Err((code, response.error_message)),
        }
    }

    fn refused(&self, code: ErrorCode, message: Option<StrBytes>) -> ConsumerError {
        let message = match (code, message) {
            (ErrorCode::GroupAuthorizationFailed, _) => return ConsumerError::group(code, self.group()),
            (ErrorCode::UnsupportedVersion, _) => {
                "The cluster does not support the share group protocol. To use share groups, the cluster must have the share group protocol enabled.".to_owned()
            }
            (_, Some(message)) => message.to_string(),
            (_, None) => exceptions::message(code).to_owned(),
        };
        ConsumerError::Group { code, message }
    }

    /// Leaves the group, with one attempt: without it the coordinator removes the member after the session timeout.
    pub(super) async fn leave(&self) {
        self.assignment.send_replace(Vec::new());
        if let Err((code, _)) = self.heartbeat(LEAVE_EPOCH, false).await {
            tracing::debug!("leaving share group {} failed: {code}", self.group());
        }
    }

    /// Publishes the leaders whenever the assignment has changed, or the metadata is stale or old.
    async fn follow_leaders(&self) -> ConsumerError {
        let client = self.client();
        let mut assignment = self.assignment.subscribe();
        let mut failures = 0;
        loop {
            let wait = match failures {
                0 => metadata::max_age(client.config()),
                _ => client.metadata().backoff().jittered(failures),
            };
            tokio::select! {
                _ = assignment.changed() => {}
                () = self.stale.notified() => {}
                () = tokio::time::sleep(wait) => {}
            }

            failures += 1;
            match self.fetch_metadata().await {
                Ok(Some(cluster)) => {
                    let assigned = assignment.borrow_and_update();
                    let leaders = leaders(&cluster, &assigned);
                    if leaders.values().map(|led| led.partitions.len()).sum::<usize>() == assigned.len() {
                        failures = 0;
                    }
                    self.view.send_modify(|view| view.leaders = Arc::new(leaders));
                }
                Ok(None) => {}
                Err(error) => return error,
            }
        }
    }

    /// The metadata of the subscribed topics; `None` if no broker has answered.
    async fn fetch_metadata(&self) -> Result<Option<ClusterView>, ConsumerError> {
        let client = self.client();
        let creates = client.config().allow_auto_create_topics;
        let cluster = match client.metadata().fetch_or_create(client.pool(), Some(&self.topics), creates).await {
            Ok(cluster) => cluster,
            Err(error) if error.is_final() => return Err(MetadataError::from(error).into()),
            Err(_) => return Ok(None),
        };
        for topic in self.topics.iter().cloned() {
            match cluster.topics.get(topic.as_str()) {
                Some(Err(ErrorCode::InvalidTopicException)) => Err(MetadataError::InvalidTopic { topic })?,
                Some(Err(code)) if !code.is_retriable() => Err(MetadataError::Refused { topic, code: *code })?,
                _ => {}
            }
        }
        Metadata::warn_of_missing(client.pool(), &cluster);
        Ok(Some(cluster))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.client().pool().forget(self.purpose);
    }
}

/// Groups the partitions by their leaders, and leaves out those that have none.
fn leaders(cluster: &ClusterView, assigned: &[PartitionId]) -> BTreeMap<i32, Led> {
    let topics: BTreeMap<Uuid, _> = cluster.topics.values().flatten().map(|topic| (topic.id, topic)).collect();
    let locate = |&(id, index): &PartitionId| {
        let topic = topics.get(&id)?;
        let broker = cluster.brokers.get(&topic.partitions.get(usize::try_from(index).ok()?)?.leader)?;
        Some((broker, (id, index), TopicPartition::new(topic.name.clone(), index)))
    };
    let mut leaders = BTreeMap::new();
    for (broker, id, partition) in assigned.iter().filter_map(locate) {
        let new = || Led { address: broker.address.clone(), partitions: BTreeMap::new() };
        leaders.entry(broker.id).or_insert_with(new).partitions.insert(id, partition);
    }
    leaders
}
