//! The heartbeats of `group.protocol=consumer`.

use std::sync::Arc;
use std::time::Duration;

use andiron_protocol::error::ErrorCode;
use andiron_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use andiron_protocol::messages::consumer_group_heartbeat_response::TopicPartitions as AssignedPartitions;
use andiron_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, TopicName};
use tokio::sync::oneshot;

use super::Worker;
use super::groups::{Event, LEAVE_TIMEOUT};
use crate::consumer::modern::{ById, HeartbeatData, HeartbeatResult, MemberSubscription};
use crate::coordinator::{Coordinator, text};
use crate::pool::Purpose;
use crate::wire::error_code;

/// From this version on the client generates the member id, and a subscription can be a pattern.
const OWN_ID_VERSION: i16 = 1;

impl Worker {
    pub(super) fn modern_heartbeat(
        &mut self,
        coordinator: Arc<Coordinator>,
        member_id: String,
        heartbeat: HeartbeatData,
    ) {
        let config = self.client.config();
        let instance = config.consumer.group_instance_id.clone();
        let rack = Some(config.client_rack.clone()).filter(|rack| !rack.is_empty());
        let assignor = config.consumer.group_remote_assignor.clone();
        let rebalance_timeout = config.consumer.max_poll_interval_ms;
        let purpose = Purpose::Group(self.number);

        self.events.push(Box::pin(async move {
            let number = heartbeat.number;
            let mut too_old_for_patterns = false;
            let request = |version| {
                let mut request = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(GroupId(text(coordinator.key())))
                    .with_member_id(text(&member_id))
                    .with_member_epoch(heartbeat.epoch)
                    .with_instance_id(instance.as_deref().map(text))
                    .with_topic_partitions(heartbeat.owned.as_ref().map(topic_partitions));

                if version < OWN_ID_VERSION && heartbeat.epoch == 0 {
                    request.member_id = text("");
                }
                if heartbeat.full {
                    request.rebalance_timeout_ms = rebalance_timeout;
                    request.rack_id = rack.as_deref().map(text);
                    request.server_assignor = assignor.as_deref().map(text);
                }

                match &heartbeat.subscription {
                    Some(MemberSubscription::Topics(topics)) => {
                        let names = topics.iter().map(|topic| TopicName(text(topic)));
                        request.subscribed_topic_names = Some(names.collect());
                    }
                    Some(MemberSubscription::Pattern(pattern)) if version >= OWN_ID_VERSION => {
                        request.subscribed_topic_regex = Some(text(pattern));
                    }
                    Some(MemberSubscription::Pattern(_)) => too_old_for_patterns = true,
                    None => {}
                }
                request
            };

            let sent = coordinator.call::<ConsumerGroupHeartbeatRequest>(purpose, Duration::ZERO, request).await;
            let (response, member_id) = match sent {
                _ if too_old_for_patterns => (Err(ErrorCode::UnsupportedVersion), None),
                Err(code) => (Err(code), None),
                Ok(response) => match coordinator.check_moved(error_code(response.error_code)) {
                    ErrorCode::None => {
                        let assignment = response.assignment.map(|assignment| {
                            let of_topic = |topic: &AssignedPartitions| {
                                (topic.topic_id, topic.partitions.iter().copied().collect())
                            };
                            assignment.topic_partitions.iter().map(of_topic).collect()
                        });
                        let interval =
                            Duration::from_millis(u64::from(response.heartbeat_interval_ms.max(1).unsigned_abs()));
                        let result = HeartbeatResult { epoch: response.member_epoch, interval, assignment };
                        (Ok(result), response.member_id.map(|id| id.to_string()))
                    }
                    code => {
                        if let Some(message) = response.error_message {
                            tracing::warn!("heartbeat of group {}: {code}: {}", coordinator.key(), message.as_str());
                        }
                        (Err(code), None)
                    }
                },
            };
            super::Event::Group(Event::ModernHeartbeatResponse { number, response, member_id })
        }));
    }

    /// Sends the heartbeat with which a member leaves.
    pub(super) fn leave_by_heartbeat(&mut self, member_id: String, epoch: i32, left: Option<oneshot::Sender<()>>) {
        let Some(coordinator) = self.coordinator.clone() else { return };
        let instance = self.client.config().consumer.group_instance_id.clone();
        // Use the group's connection, so that it follows the earlier heartbeats.
        let purpose = Purpose::Group(self.number);
        self.events.push(Box::pin(async move {
            let request = |_| {
                ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(GroupId(text(coordinator.key())))
                    .with_member_id(text(&member_id))
                    .with_member_epoch(epoch)
                    .with_instance_id(instance.as_deref().map(text))
                    .with_topic_partitions(None)
            };
            let sent = coordinator.call::<ConsumerGroupHeartbeatRequest>(purpose, Duration::ZERO, request);
            if !matches!(tokio::time::timeout(LEAVE_TIMEOUT, sent).await, Ok(Ok(_))) {
                tracing::debug!("member {member_id} has left without an answer");
            }
            if let Some(left) = left {
                // The receiver may have been dropped.
                let _ = left.send(());
            }
            super::Event::Group(Event::Left)
        }));
    }

    /// Fetches the names of topics, because an assignment has only their ids. `None` fetches all topics, for a pattern.
    pub(super) fn resolve_names(&mut self, topics: Option<Vec<String>>) {
        let client = self.client.clone();
        self.events.push(Box::pin(async move {
            let names = match client.metadata().fetch(client.pool(), topics.as_deref()).await {
                Ok(view) => view
                    .topics
                    .into_values()
                    .filter_map(Result::ok)
                    .map(|topic| (topic.id, topic.name.clone()))
                    .collect(),
                Err(error) => {
                    tracing::debug!("the names of topics are not known yet: {error}");
                    Vec::new()
                }
            };
            // The broker may not know a new topic yet, so pause before the next attempt.
            tokio::time::sleep(client.metadata().backoff().jittered(1)).await;
            super::Event::Group(Event::TopicNames(names))
        }));
    }
}

fn topic_partitions(partitions: &ById) -> Vec<TopicPartitions> {
    let of_topic = |(id, partitions): (&uuid::Uuid, &std::collections::BTreeSet<i32>)| {
        TopicPartitions::default().with_topic_id(*id).with_partitions(partitions.iter().copied().collect())
    };
    partitions.iter().map(of_topic).collect()
}
