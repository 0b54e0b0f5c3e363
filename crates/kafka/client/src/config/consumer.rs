//! The properties that only a consumer has: group, commits and offset reset.

use std::time::Duration;

use super::parse::{Properties, invalid};
use super::{ClientConfig, ConfigError};

/// An assignor of `partition.assignment.strategy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Each member gets a range of the partitions of each topic.
    Range,
    /// The partitions of all topics go to the members in turn.
    RoundRobin,
    /// Balanced, with as few moves as possible. Eager: members revoke all partitions in a rebalance.
    Sticky,
    /// As `Sticky`, but members revoke only the partitions that move.
    CooperativeSticky,
}

impl Assignor {
    pub(crate) const ALL: [Assignor; 4] =
        [Assignor::Range, Assignor::RoundRobin, Assignor::Sticky, Assignor::CooperativeSticky];

    /// The name in the group protocol.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::Sticky => "sticky",
            Assignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// The assignor of a Java class. Its name in the group protocol, which librdkafka uses, is accepted too.
    pub fn from_class(class: &str) -> Option<Assignor> {
        let simple = class.strip_prefix("org.apache.kafka.clients.consumer.").unwrap_or(class);
        match simple {
            "RangeAssignor" => Some(Assignor::Range),
            "RoundRobinAssignor" => Some(Assignor::RoundRobin),
            "StickyAssignor" => Some(Assignor::Sticky),
            "CooperativeStickyAssignor" => Some(Assignor::CooperativeSticky),
            name => Assignor::from_name(name),
        }
    }

    /// The assignor of a name in the group protocol.
    pub fn from_name(name: &str) -> Option<Assignor> {
        Assignor::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    /// Whether it supports cooperative rebalancing.
    pub fn is_cooperative(self) -> bool {
        self == Assignor::CooperativeSticky
    }
}

/// `group.protocol`: where partitions are assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupProtocol {
    /// In the group's leader: JoinGroup, SyncGroup, Heartbeat.
    Classic,
    /// In the coordinator (KIP-848): ConsumerGroupHeartbeat.
    Consumer,
}

/// `auto.offset.reset`: where to start without a committed offset, or if that is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the log's start.
    Earliest,
    /// At its end.
    Latest,
    /// Nowhere: `poll` fails.
    None,
    /// At the first record that is no older than this (KIP-1106).
    ByDuration(Duration),
}

/// The consumer's properties, parsed. Times are in the unit of their names.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ConsumerConfig {
    /// `group.id`.
    pub group_id: Option<String>,
    /// `group.instance.id`, of a static member.
    pub group_instance_id: Option<String>,
    /// `group.protocol`.
    pub group_protocol: GroupProtocol,
    /// `group.remote.assignor`, for the protocol `consumer`.
    pub group_remote_assignor: Option<String>,
    /// `partition.assignment.strategy`, for the protocol `classic`, in order of preference.
    pub assignors: Vec<Assignor>,
    /// `session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `max.poll.interval.ms`.
    pub max_poll_interval_ms: i32,
    /// `max.poll.records`.
    pub max_poll_records: i32,
    /// `enable.auto.commit`, false without a group.
    pub enable_auto_commit: bool,
    /// `auto.commit.interval.ms`.
    pub auto_commit_interval_ms: i32,
    /// `auto.offset.reset`.
    pub auto_offset_reset: OffsetReset,
}

impl ConsumerConfig {
    pub(super) fn parse(properties: &mut Properties<'_>) -> Result<ConsumerConfig, ConfigError> {
        let group_id = properties.text("group.id").map(str::to_owned);
        Ok(ConsumerConfig {
            group_instance_id: match properties.text("group.instance.id") {
                Some("") => return Err(invalid("group.instance.id", "", "String must be non-empty")),
                id => id.map(str::to_owned),
            },
            group_protocol: match properties.text("group.protocol") {
                None => GroupProtocol::Classic,
                Some(text) if text.eq_ignore_ascii_case("classic") => GroupProtocol::Classic,
                Some(text) if text.eq_ignore_ascii_case("consumer") => GroupProtocol::Consumer,
                Some(text) => {
                    let reason = "String must be one of (case insensitive): CLASSIC, CONSUMER";
                    return Err(invalid("group.protocol", text, reason));
                }
            },
            group_remote_assignor: properties.text("group.remote.assignor").map(str::to_owned),
            assignors: assignors(properties)?,
            session_timeout_ms: properties.int("session.timeout.ms", 45_000, i32::MIN)?,
            heartbeat_interval_ms: properties.int("heartbeat.interval.ms", 3_000, i32::MIN)?,
            max_poll_interval_ms: properties.int("max.poll.interval.ms", 300_000, 1)?,
            max_poll_records: properties.int("max.poll.records", 500, 1)?,
            enable_auto_commit: properties.boolean("enable.auto.commit", group_id.is_some())?,
            auto_commit_interval_ms: properties.int("auto.commit.interval.ms", 5_000, 0)?,
            auto_offset_reset: offset_reset(properties)?,
            group_id,
        })
    }
}

impl ClientConfig {
    /// Checks the combinations of properties that Java's consumer refuses when it is created.
    pub(crate) fn check_consumer(&self) -> Result<(), ConfigError> {
        let consumer = &self.consumer;
        if consumer.group_id.is_none() && consumer.enable_auto_commit {
            return Err(ConfigError::Conflict(
                "enable.auto.commit cannot be set to true when default group id (null) is used.".to_owned(),
            ));
        }
        let (refused, protocol): (&[&str], _) = match consumer.group_protocol {
            GroupProtocol::Classic => (&["group.remote.assignor"], "CLASSIC"),
            GroupProtocol::Consumer => {
                (&["partition.assignment.strategy", "heartbeat.interval.ms", "session.timeout.ms"], "CONSUMER")
            }
        };
        match refused.iter().find(|name| self.originals.contains_key(**name)) {
            Some(name) => Err(ConfigError::Conflict(format!("{name} cannot be set when group.protocol={protocol}"))),
            None => Ok(()),
        }
    }
}

fn assignors(properties: &mut Properties<'_>) -> Result<Vec<Assignor>, ConfigError> {
    let name = "partition.assignment.strategy";
    let Some(text) = properties.text(name) else { return Ok(vec![Assignor::Range, Assignor::CooperativeSticky]) };
    let assignors: Result<Vec<Assignor>, ConfigError> = text
        .split(',')
        .map(str::trim)
        .filter(|class| !class.is_empty())
        .map(|class| {
            Assignor::from_class(class)
                .ok_or_else(|| invalid(name, class, format!("Class {class} could not be found.")))
        })
        .collect();
    let assignors = assignors?;
    // The group protocol identifies an assignor by its name.
    let duplicate = assignors.iter().enumerate().find(|(at, one)| assignors[..*at].contains(one));
    match duplicate {
        Some((_, duplicate)) => Err(ConfigError::Conflict(format!(
            "The assignor name: '{}' is used in more than one assignor: {text}",
            duplicate.name()
        ))),
        None => Ok(assignors),
    }
}

fn offset_reset(properties: &mut Properties<'_>) -> Result<OffsetReset, ConfigError> {
    let name = "auto.offset.reset";
    let Some(text) = properties.text(name) else { return Ok(OffsetReset::Latest) };
    let lower = text.to_ascii_lowercase();
    match lower.as_str() {
        "earliest" => return Ok(OffsetReset::Earliest),
        "latest" => return Ok(OffsetReset::Latest),
        "none" => return Ok(OffsetReset::None),
        _ => {}
    }
    if let Some(duration) = lower.strip_prefix("by_duration:") {
        return andiron_protocol::iso_duration::parse(duration)
            .map(OffsetReset::ByDuration)
            .ok_or_else(|| invalid(name, text, "Unable to parse duration string in by_duration strategy."));
    }
    let reason = "Invalid value `{text}` for configuration auto.offset.reset. The value must be either 'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'.";
    Err(invalid(name, text, reason.replace("{text}", text)))
}

#[cfg(test)]
mod tests;
