//! The settings that only streams groups have. A group's own `streams.*` replaces the broker's `group.streams.*`.

use andiron_metadata::image::{Image, Resource, ResourceKind};

use super::BoundedSetting;
use crate::record::streams::StreamsGroupMetadataLastAssignmentConfig as AssignmentConfig;

/// The broker's `group.streams.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsConfig {
    pub max_size: i32,
    pub num_standby_replicas: BoundedSetting,
    pub initial_rebalance_delay_ms: i32,
    pub task_offset_interval: BoundedSetting,
    pub acceptable_recovery_lag: i64,
    pub rack_aware_assignment_tags: Vec<String>,
}

impl Default for StreamsConfig {
    fn default() -> Self {
        Self {
            max_size: i32::MAX,
            num_standby_replicas: BoundedSetting { default: 0, min: 0, max: 2 },
            initial_rebalance_delay_ms: 3_000,
            task_offset_interval: BoundedSetting { default: 60_000, min: 15_000, max: i32::MAX },
            acceptable_recovery_lag: 10_000,
            rack_aware_assignment_tags: Vec::new(),
        }
    }
}

/// The values for one group.
pub(crate) struct Settings {
    pub standby_replicas: i32,
    pub initial_rebalance_delay_ms: i32,
    pub task_offset_interval_ms: i32,
    pub acceptable_recovery_lag: i64,
    /// The client tags that members are asked to have. The sticky assignor does not look at them.
    pub tags: Vec<String>,
}

impl StreamsConfig {
    pub(crate) fn of(&self, image: &Image, group: &str) -> Settings {
        let resource = Resource::new(ResourceKind::GROUP, group);
        let own = |name| image.config(&resource, name).map(str::trim);
        let list = |list: &str| list.split(',').map(str::trim).filter(|tag| !tag.is_empty()).map(Into::into).collect();
        Settings {
            standby_replicas: self.num_standby_replicas.of(image, group, "streams.num.standby.replicas"),
            initial_rebalance_delay_ms: own("streams.initial.rebalance.delay.ms")
                .and_then(|delay| delay.parse().ok())
                .unwrap_or(self.initial_rebalance_delay_ms),
            task_offset_interval_ms: self.task_offset_interval.of(image, group, "streams.task.offset.interval.ms"),
            acceptable_recovery_lag: own("streams.acceptable.recovery.lag")
                .and_then(|lag| lag.parse().ok())
                .unwrap_or(self.acceptable_recovery_lag),
            tags: own("streams.rack.aware.assignment.tags")
                .map_or_else(|| self.rack_aware_assignment_tags.clone(), list),
        }
    }
}

impl Settings {
    /// The settings whose change starts a rebalance, as the group's record has them.
    pub fn assignment_configs(&self) -> Vec<AssignmentConfig> {
        let config = |key: &str, value| AssignmentConfig { key: key.to_owned(), value };
        let tags = (!self.tags.is_empty()).then(|| config("rack.aware.assignment.tags", self.tags.join(",")));
        [config("num.standby.replicas", self.standby_replicas.to_string())].into_iter().chain(tags).collect()
    }
}
