//! Logs the events that the pure crates return, one line each. docs/reference/log-events.md lists the messages.
//!
//! Strings from clients are logged as string fields, which are escaped, and never as part of the message.

use std::convert::Infallible;
use std::sync::Arc;

use tracing::{info, warn};

use andiron_coordinator::events::{GroupEvent, GroupEventKind, RebalanceReason, RemovalReason, TransactionEvent};
use andiron_jobs::coordinator::{JobEvent, JobEventKind};
use andiron_metadata::image::{BrokerEvent, MetadataEvent, PartitionEvent, ResourceKind};
use andiron_protocol::KafkaUuid as _;

/// The log target of these lines, by which they are filtered.
const TARGET: &str = "andiron_broker::events";

/// The number of partitions that a line names; the rest are only counted.
const NAMED_PARTITIONS_MAX: usize = 3;

/// An event of a state machine or of the metadata.
pub trait LogEvent {
    fn log(&self);
}

impl LogEvent for Infallible {
    fn log(&self) {
        match *self {}
    }
}

impl LogEvent for JobEvent {
    fn log(&self) {
        let (job, node) = (&*self.job, self.node);
        match &self.kind {
            JobEventKind::Submitted { version } => info!(target: TARGET, job, version, "job submitted"),
            JobEventKind::Requested { command, by } => info!(target: TARGET, job, command, by, "job change requested"),
            JobEventKind::Rejected { reason } => warn!(target: TARGET, job, node, reason, "job version rejected"),
            JobEventKind::Assigned { epoch } => info!(target: TARGET, job, node, epoch, "job assigned"),
            JobEventKind::Failed { reason } => warn!(target: TARGET, job, node, reason, "job failed"),
            JobEventKind::SetAside => warn!(target: TARGET, job, node, "job set aside"),
            JobEventKind::Stopped => info!(target: TARGET, job, node, "job stopped"),
            JobEventKind::Done => info!(target: TARGET, job, node, "job done"),
            JobEventKind::Rewound => info!(target: TARGET, job, node, "job rewound"),
            JobEventKind::Removed => info!(target: TARGET, job, "job removed"),
        }
    }
}

impl LogEvent for GroupEvent {
    fn log(&self) {
        let group = &*self.group;
        match &self.kind {
            GroupEventKind::MemberJoined { member, instance_id, client_id, client_host } => {
                let (member, client_id, client_host) = (&**member, &**client_id, &**client_host);
                info!(target: TARGET, group, member, instance_id = instance_id.as_deref(), client_id, client_host, "member joined");
            }
            GroupEventKind::MemberRemoved { member, reason } => {
                let (message, reason) = removal(*reason);
                info!(target: TARGET, group, member = &**member, reason, "{message}");
            }
            GroupEventKind::RebalanceStarted { generation, reason } => {
                let (member, client_reason) = match reason {
                    RebalanceReason::MemberRejoined { member, client_reason } => {
                        (Some(&**member), client_reason.as_deref())
                    }
                    _ => (None, None),
                };
                info!(target: TARGET, group, generation, reason = trigger(reason), member, client_reason, "rebalance started");
            }
            GroupEventKind::RebalanceCompleted { generation, members, assignor } => {
                info!(target: TARGET, group, generation, members, assignor = assignor.as_deref(), "rebalance completed");
            }
            GroupEventKind::Migrated { protocol } => info!(target: TARGET, group, protocol, "group protocol changed"),
            GroupEventKind::OffsetsExpired { partitions } => {
                info!(target: TARGET, group, partitions, "committed offsets expired")
            }
            GroupEventKind::ShareOffsetsAltered { partitions } => {
                info!(target: TARGET, group, partitions, "share offsets altered")
            }
            GroupEventKind::ShareOffsetsDeleted { partitions } => {
                info!(target: TARGET, group, partitions, "share offsets deleted")
            }
            GroupEventKind::ShareStateFailed { partitions, error } => {
                warn!(target: TARGET, group, partitions, error = error.name(), "share state not changed")
            }
            GroupEventKind::Expired => info!(target: TARGET, group, "empty group expired"),
            GroupEventKind::Deleted => info!(target: TARGET, group, "group deleted"),
        }
    }
}

/// Returns the message and the detail for a removed member.
fn removal(reason: RemovalReason) -> (&'static str, Option<&'static str>) {
    match reason {
        RemovalReason::Left => ("member left", None),
        RemovalReason::LeftTemporarily => ("member left", Some("static member; partitions kept until session timeout")),
        RemovalReason::SessionTimeout => ("member expired", Some("no heartbeat within the session timeout")),
        RemovalReason::RebalanceTimeout => ("member fenced", Some("rebalance timeout (max.poll.interval.ms) exceeded")),
        RemovalReason::Replaced => ("member fenced", Some("another member joined with its group.instance.id")),
        RemovalReason::GroupFull => ("member fenced", Some("group.max.size exceeded")),
    }
}

fn trigger(reason: &RebalanceReason) -> &'static str {
    match reason {
        RebalanceReason::MemberJoined => "member joined",
        RebalanceReason::MemberRejoined { .. } => "member rejoined",
        RebalanceReason::MemberRemoved(reason) => removal(*reason).0,
        RebalanceReason::SubscriptionChanged => "subscription changed",
        RebalanceReason::TopicsChanged => "subscribed topics changed",
        RebalanceReason::PartitionsInitialized => "share state initialized",
        RebalanceReason::InitializationRetried => "initialization of share state retried",
        RebalanceReason::SettingsChanged => "group settings changed",
        RebalanceReason::GroupTooLarge => "group.max.size exceeded",
        RebalanceReason::Migration => "group protocol changed",
        RebalanceReason::AppendFailed => "assignment could not be stored",
    }
}

impl LogEvent for TransactionEvent {
    fn log(&self) {
        match self {
            Self::TimedOut { transactional_id, producer_id, timeout_ms, partitions } => {
                let transactional_id = &**transactional_id;
                info!(target: TARGET, transactional_id, producer_id, timeout_ms, partitions, "transaction timed out; aborting");
            }
            Self::ProducerFenced { transactional_id, producer_id } => {
                let transactional_id = &**transactional_id;
                info!(target: TARGET, transactional_id, producer_id, "producer fenced by a new instance; aborting its transaction");
            }
        }
    }
}

impl LogEvent for MetadataEvent {
    fn log(&self) {
        match self {
            Self::TopicCreated { topic, configs } => {
                let configs =
                    configs.as_ref().map(|configs| join(configs.iter().map(|(key, value)| format!("{key}={value}"))));
                let (id, partitions) = (topic.id.to_kafka(), topic.partitions.len());
                info!(target: TARGET, topic = &*topic.name, id, partitions, configs, "topic created");
            }
            Self::TopicDeleted { topic } => {
                info!(target: TARGET, topic = &*topic.name, id = topic.id.to_kafka(), "topic deleted")
            }
            Self::PartitionsAdded { topic, previous } => {
                info!(target: TARGET, topic = &*topic.name, previous, partitions = topic.partitions.len(), "partitions added");
            }
            Self::ConfigChanged { resource, key, value } => {
                let name = if resource.name.is_empty() { "<default>" } else { &resource.name };
                let name_if = |kind| (resource.kind == kind).then_some(name);
                let (topic, broker) = (name_if(ResourceKind::TOPIC), name_if(ResourceKind::BROKER));
                let (group, client_metrics) = (name_if(ResourceKind::GROUP), name_if(ResourceKind::CLIENT_METRICS));
                let message = if value.is_some() { "config changed" } else { "config removed" };
                info!(target: TARGET, topic, broker, group, client_metrics, key, value, "{message}");
            }
            Self::LeaderOrIsrChanged { previous_leader, leader, isr, partitions } => {
                let first = first_names(partitions);
                let message = if previous_leader == leader { "ISR changed" } else { "leader changed" };
                info!(target: TARGET, previous_leader, leader, ?isr, partitions = partitions.len(), first, "{message}");
            }
            Self::ManyLeadersOrIsrsChanged { partitions, new_leaders, leaderless } => {
                info!(target: TARGET, partitions, new_leaders, leaderless, "leaders and ISRs changed");
            }
            Self::PartitionsChanged { event, partitions } => {
                let (first, partitions) = (first_names(partitions), partitions.len());
                match event {
                    PartitionEvent::UncleanElection => {
                        warn!(target: TARGET, partitions, first, "unclean leader election")
                    }
                    PartitionEvent::ReassignmentStarted => {
                        info!(target: TARGET, partitions, first, "reassignment started")
                    }
                    PartitionEvent::ReassignmentEnded => info!(target: TARGET, partitions, first, "reassignment ended"),
                }
            }
            Self::BrokerChanged { broker, epoch, event } => match event {
                BrokerEvent::Registered => info!(target: TARGET, broker, epoch, "broker registered"),
                BrokerEvent::Unfenced => info!(target: TARGET, broker, epoch, "broker unfenced"),
                BrokerEvent::Fenced => info!(target: TARGET, broker, epoch, "broker fenced"),
                BrokerEvent::ShuttingDown => info!(target: TARGET, broker, epoch, "broker in controlled shutdown"),
                BrokerEvent::DirectoryFailed => warn!(target: TARGET, broker, epoch, "broker lost a log directory"),
                BrokerEvent::Unregistered => info!(target: TARGET, broker, epoch, "broker unregistered"),
            },
        }
    }
}

fn first_names(partitions: &[(Arc<str>, i32)]) -> String {
    join(partitions.iter().take(NAMED_PARTITIONS_MAX).map(|(topic, index)| format!("{topic}-{index}")))
}

fn join(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(",")
}
