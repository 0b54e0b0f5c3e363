//! The broker's settings that a group coordinator obeys, under Kafka's names and with Kafka's defaults.

pub(crate) mod streams;

use andiron_metadata::image::{Image, Resource, ResourceKind};

use crate::group_kind::GroupKind;
use streams::StreamsConfig;

/// A server-side assignor (`group.consumer.assignors`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Assignor {
    /// As equal as can be, with as few moves as can be.
    Uniform,
    /// Of each topic a range to each member, so that topics with as many partitions are shared out alike.
    Range,
}

impl Assignor {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignor of this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }
}

/// A setting that a group may have of its own, within the broker's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BoundedSetting {
    /// What holds for groups that say nothing.
    pub default: i32,
    /// The least that a group may say.
    pub min: i32,
    /// The most.
    pub max: i32,
}

impl BoundedSetting {
    /// The value for a group, whose setting has this name.
    pub(crate) fn of(self, image: &Image, group: &str, name: &str) -> i32 {
        let said =
            image.config(&Resource::new(ResourceKind::GROUP, group), name).and_then(|said| said.trim().parse().ok());
        // Bounds that cross are the broker's own mistake; then the lower one counts.
        said.map_or(self.default, |said: i32| said.min(self.max).max(self.min))
    }
}

/// The times of one kind of group: `group.KIND.session.timeout.ms` and so on, with their bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub session_timeout: BoundedSetting,
    pub heartbeat_interval: BoundedSetting,
    pub assignment_interval: BoundedSetting,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            session_timeout: BoundedSetting { default: 45_000, min: 45_000, max: 60_000 },
            heartbeat_interval: BoundedSetting { default: 5_000, min: 5_000, max: 15_000 },
            assignment_interval: BoundedSetting { default: 1_000, min: 0, max: 15_000 },
        }
    }
}

/// Which way groups may change their protocol while they have members: `group.consumer.migration.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    /// A classic group may become a consumer group.
    pub upgrade: bool,
    /// A consumer group may become a classic one.
    pub downgrade: bool,
}

impl Migration {
    /// The policy of this name; one that is not known forbids both.
    pub fn from_name(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        Self {
            upgrade: matches!(&*name, "bidirectional" | "upgrade"),
            downgrade: matches!(&*name, "bidirectional" | "downgrade"),
        }
    }

    /// Whether classic members may be in a consumer group at all.
    pub fn is_disabled(self) -> bool {
        !self.upgrade && !self.downgrade
    }
}

/// Settings of one coordinator; a change takes effect with the next request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `node.id`, under which the dynamic settings of this broker are stored.
    pub node_id: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first members of an empty group wait for others.
    pub initial_rebalance_delay_ms: i32,
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.max.size`: members of one group.
    pub max_size: i32,
    /// `offset.metadata.max.bytes`: length of the text that may go with a committed offset.
    pub offset_metadata_max_bytes: i32,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`: how often expired offsets and groups are looked for.
    pub offsets_retention_check_interval_ms: i64,
    /// `group.consumer.max.size`: members of one consumer group.
    pub consumer_max_size: i32,
    pub consumer_timing: Timing,
    pub share_timing: Timing,
    /// `group.share.max.size`.
    pub share_max_size: i32,
    pub streams_timing: Timing,
    pub streams: StreamsConfig,
    /// `group.consumer.assignors`, the default first.
    pub consumer_assignors: Vec<Assignor>,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub consumer_regex_refresh_interval_ms: i32,
    /// `group.consumer.migration.policy`.
    pub consumer_migration: Migration,
}

impl GroupConfig {
    /// The broker's times for a kind of group, and the names of a group's own, in the order of their fields.
    fn timing(&self, kind: GroupKind) -> (&Timing, [&'static str; 3]) {
        match kind {
            GroupKind::Classic | GroupKind::Consumer => (
                &self.consumer_timing,
                ["consumer.session.timeout.ms", "consumer.heartbeat.interval.ms", "consumer.assignment.interval.ms"],
            ),
            GroupKind::Share => (
                &self.share_timing,
                ["share.session.timeout.ms", "share.heartbeat.interval.ms", "share.assignment.interval.ms"],
            ),
            GroupKind::Streams => (
                &self.streams_timing,
                ["streams.session.timeout.ms", "streams.heartbeat.interval.ms", "streams.assignment.interval.ms"],
            ),
        }
    }

    /// How long a member of this group may be silent.
    pub(crate) fn session_timeout_ms(&self, kind: GroupKind, image: &Image, group: &str) -> i32 {
        let (timing, [name, _, _]) = self.timing(kind);
        timing.session_timeout.of(image, group, name)
    }

    /// How often the members of this group are to be heard of.
    pub(crate) fn heartbeat_interval_ms(&self, kind: GroupKind, image: &Image, group: &str) -> i32 {
        let (timing, [_, name, _]) = self.timing(kind);
        timing.heartbeat_interval.of(image, group, name)
    }

    /// The least time between two target assignments of this group.
    pub(crate) fn assignment_interval_ms(&self, kind: GroupKind, image: &Image, group: &str) -> i32 {
        let (timing, [_, _, name]) = self.timing(kind);
        let dynamic = |broker: &str| {
            let broker = Resource::new(ResourceKind::BROKER, broker);
            image.config(&broker, &format!("group.{name}"))?.trim().parse().ok()
        };
        let setting = timing.assignment_interval;
        let default = dynamic(&self.node_id.to_string()).or_else(|| dynamic("")).unwrap_or(setting.default);
        BoundedSetting { default, ..setting }.of(image, group, name)
    }

    /// The assignor of groups whose members ask for none.
    pub(crate) fn default_assignor(&self) -> Assignor {
        self.consumer_assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            node_id: -1,
            initial_rebalance_delay_ms: 3_000,
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            max_size: i32::MAX,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 10_080 * 60_000,
            offsets_retention_check_interval_ms: 600_000,
            consumer_max_size: i32::MAX,
            consumer_timing: Timing::default(),
            share_timing: Timing::default(),
            share_max_size: 200,
            streams_timing: Timing::default(),
            streams: StreamsConfig::default(),
            consumer_assignors: vec![Assignor::Uniform, Assignor::Range],
            consumer_regex_refresh_interval_ms: 600_000,
            consumer_migration: Migration { upgrade: true, downgrade: true },
        }
    }
}

#[cfg(test)]
mod tests {
    use andiron_metadata::records::ConfigRecord;

    use super::*;

    #[test]
    fn the_assignment_interval_follows_dynamic_settings() {
        let (config, mut image) = (GroupConfig { node_id: 1, ..GroupConfig::default() }, Image::new("cluster"));
        for (kind, resource, name, ms) in [
            (ResourceKind::BROKER, "", "group.consumer.assignment.interval.ms", 10),
            (ResourceKind::BROKER, "1", "group.consumer.assignment.interval.ms", 20),
            (ResourceKind::GROUP, "g", "consumer.assignment.interval.ms", 30),
        ] {
            let (resource_name, name, value) = (resource.into(), name.into(), Some(ms.to_string()));
            assert!(
                image
                    .apply(0, &ConfigRecord { resource_type: kind.0, resource_name, name, value, tier_epoch: 0 }.into())
                    .is_ok()
            );
            assert_eq!(config.assignment_interval_ms(GroupKind::Consumer, &image, "g"), ms);
        }
    }
}
