//! Reads the settings of a share group from the node's image.

use andiron_broker_context::Component as _;
use andiron_broker_partitions::partition::Isolation;
use andiron_coordinator::share_partition::DeliverySettings;
use andiron_metadata::config::Effective;
use andiron_metadata::image::{Resource, ResourceKind};
use andiron_protocol::iso_duration;

use super::Backend;

/// Where a share partition without a start offset begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record of the last so many milliseconds.
    ByDuration(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct GroupSettings {
    pub(super) delivery: DeliverySettings,
    pub(super) isolation: Isolation,
    pub(super) offset_reset: OffsetReset,
}

impl GroupSettings {
    pub(super) fn read(backend: &Backend, group: &str) -> GroupSettings {
        let snapshot = backend.replicas.snapshot();
        let effective = Effective::new(&backend.replicas.config().settings, &snapshot.image);
        let text = |name: &str| effective.group(group, name).unwrap_or_default().to_ascii_lowercase();
        // A group's own value is kept within the broker's bounds, which may have changed since it was set.
        let number = |name: &str, min: &str, max: &str| {
            let value = text(name).parse::<i64>().unwrap_or(0);
            match snapshot.image.config(&Resource::new(ResourceKind::GROUP, group), name) {
                Some(_) => value.min(effective.broker_long(max)).max(effective.broker_long(min)),
                None => value,
            }
        };
        let reset = text("share.auto.offset.reset");
        GroupSettings {
            delivery: DeliverySettings {
                lock_duration_ms: number(
                    "share.record.lock.duration.ms",
                    "group.share.min.record.lock.duration.ms",
                    "group.share.max.record.lock.duration.ms",
                ),
                delivery_count_limit: number(
                    "share.delivery.count.limit",
                    "group.share.min.delivery.count.limit",
                    "group.share.max.delivery.count.limit",
                ) as i16,
                record_locks_max: number(
                    "share.partition.max.record.locks",
                    "group.share.min.partition.max.record.locks",
                    "group.share.max.partition.max.record.locks",
                ) as usize,
                allows_renewal: text("share.renew.acknowledge.enable") != "false",
                has_dead_letters: backend.dead_letters.is_enabled(group),
            },
            isolation: match text("share.isolation.level").as_str() {
                "read_committed" => Isolation::Committed,
                _ => Isolation::Uncommitted,
            },
            offset_reset: match reset.strip_prefix("by_duration:").and_then(iso_duration::parse) {
                Some(duration) => OffsetReset::ByDuration(duration.as_millis().try_into().unwrap_or(i64::MAX)),
                None if reset == "earliest" => OffsetReset::Earliest,
                None => OffsetReset::Latest,
            },
        }
    }
}
