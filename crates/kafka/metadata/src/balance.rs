//! What the balancer makes of an image: whether it may move replicas now, and which. The controller carries a plan out
//! (`controller/balancer.rs`), and `andiron cluster` shows it.

pub mod disks;
mod peaks;
pub mod planner;
pub mod settings;

use std::collections::BTreeMap;

pub use self::peaks::Peaks;
use self::planner::{Layout, Plan, Role};
use self::settings::{Run, Settings};
use crate::config::{BrokerConfig, Effective, TOPIC_TIER_ENABLE};
use crate::image::{Broker, Image, NO_LEADER, Partition, Topic};
use crate::internal_topics;
use crate::limits::BALANCER_RESERVED_BYTES_MAX;

/// What the brokers report of their log directories.
#[derive(Debug, Default)]
pub struct Usage {
    /// The local bytes of the largest replica, by topic and partition.
    sizes: BTreeMap<String, BTreeMap<i32, u64>>,
    /// The bytes that may be copied to each broker.
    room: BTreeMap<i32, u64>,
}

impl Usage {
    pub fn add_replica(&mut self, topic: &str, partition: i32, bytes: i64) {
        let size = self.sizes.entry(topic.to_owned()).or_default().entry(partition).or_default();
        *size = u64::try_from(bytes).unwrap_or(0).max(*size);
    }

    /// The broker chooses the directory of a new replica, so the fullest that is not cordoned counts.
    pub fn add_directory(&mut self, broker: i32, total_bytes: i64, usable_bytes: i64) {
        if let Some(room) = room(total_bytes, usable_bytes) {
            let least = self.room.entry(broker).or_insert(room);
            *least = room.min(*least);
        }
    }

    fn size(&self, topic: &str, partition: i32) -> u64 {
        self.sizes.get(topic).and_then(|sizes| sizes.get(&partition)).copied().unwrap_or(0)
    }
}

/// The bytes that may be copied to a disk, of which a twentieth stays free; `None` if its size is unknown.
pub fn room(total_bytes: i64, usable_bytes: i64) -> Option<u64> {
    let reserved = (u64::try_from(total_bytes).ok()? / 20).min(BALANCER_RESERVED_BYTES_MAX);
    Some(u64::try_from(usable_bytes).ok()?.saturating_sub(reserved))
}

/// Why no move may start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("broker {0} is down or shutting down")]
    InactiveBroker(i32),
    #[error("broker {0} has no broker.rack, but others have")]
    NoRack(i32),
    #[error("{0}-{1} has no leader")]
    NoLeader(String, i32),
    #[error("a replica of {0}-{1} is not in sync")]
    UnderReplicated(String, i32),
    #[error("an operator is reassigning {0}-{1}")]
    Reassignment(String, i32),
    #[error("the controller cannot read the log directories of broker {0}: {1}")]
    UnknownUsage(i32, String),
}

/// The input of one decision of the controller.
#[derive(Clone, Debug)]
pub struct Round {
    /// The plan is void if these have changed.
    pub settings: Settings,
    /// `None` unless [`needs_plan`] held.
    pub plan: Option<Result<Plan, Obstacle>>,
}

/// The first obstacle in the metadata to moves between brokers.
pub fn obstacle(image: &Image, settings: &Settings) -> Option<Obstacle> {
    partition_obstacle(image, settings).or_else(|| rack_obstacle(image, settings))
}

/// The first partition that is not healthy. A broker that is leaving may be down.
pub fn partition_obstacle(image: &Image, settings: &Settings) -> Option<Obstacle> {
    let of_partition = |topic: &Topic, index: i32, partition: &Partition| {
        let name = || topic.name.to_string();
        if partition.adding_replicas.iter().any(|id| !settings.adds(&topic.name, index, *id))
            || (partition.is_reassigning() && partition.adding_replicas.is_empty())
        {
            return Some(Obstacle::Reassignment(name(), index));
        }
        for id in partition.replicas.iter().filter(|id| !partition.isr.contains(id)) {
            if settings.is_leaving(image, *id) {
                continue;
            }
            if image.broker(*id).is_some_and(|broker| !broker.is_active()) {
                return Some(Obstacle::InactiveBroker(*id));
            }
            if !partition.adding_replicas.contains(id) {
                return Some(Obstacle::UnderReplicated(name(), index));
            }
        }
        (partition.leader == NO_LEADER).then(|| Obstacle::NoLeader(name(), index))
    };
    image.topics().find_map(|topic| {
        (0..).zip(&topic.partitions).find_map(|(index, partition)| of_partition(topic, index, partition))
    })
}

/// A plan would give up racks if all brokers of one are down, or if that of a broker is unknown.
pub fn rack_obstacle(image: &Image, settings: &Settings) -> Option<Obstacle> {
    let open = || image.brokers().filter(|broker| !broker.is_cordoned() && !settings.drained.contains(&broker.id));
    open().find(|broker| broker.rack.is_some())?;
    let is_alone = |down: &Broker| !open().any(|other| other.is_active() && other.rack == down.rack);
    let down = open().find(|broker| !broker.is_active() && broker.rack.is_some() && is_alone(broker));
    let without_rack = || open().find(|broker| broker.is_active() && broker.rack.is_none());
    down.map(|broker| Obstacle::InactiveBroker(broker.id)).or_else(|| Some(Obstacle::NoRack(without_rack()?.id)))
}

/// Whether moves could start now. Those of the last round must have ended, so that the sizes are complete.
pub fn needs_plan(image: &Image, settings: &Settings) -> bool {
    settings.may_move()
        && !settings.new_replicas.iter().any(|replica| replica.is_adding(image))
        && obstacle(image, settings).is_none()
}

/// The moves of the next round. A run begins beyond the tolerance and goes on to half of it, so that sizes which vary a
/// little move nothing.
pub fn next_moves(
    image: &Image,
    config: &BrokerConfig,
    settings: &Settings,
    usage: &Usage,
    peaks: &mut Peaks,
    now: i64,
) -> Plan {
    let mut layout = layout(image, config, settings, usage);
    if settings.is_enabled {
        peaks.apply(&mut layout, &Effective::new(config, image), settings, now);
    }
    let tolerance = settings.tolerance;
    if settings.run.is_none() && !planner::is_uneven(&layout, tolerance) {
        return Plan::default();
    }
    planner::plan(&layout, tolerance, settings.round_limit())
}

/// The planner's view of the cluster. A reassignment in progress counts as complete.
pub fn layout(image: &Image, config: &BrokerConfig, settings: &Settings, usage: &Usage) -> Layout {
    let mut layout = Layout::default();
    for broker in image.brokers() {
        let role = if settings.drained.contains(&broker.id) {
            Role::Leaving
        } else if broker.is_cordoned() || !broker.is_active() {
            Role::Closed
        } else {
            Role::Open
        };
        let room = usage.room.get(&broker.id).copied();
        layout.brokers.push(planner::Broker { id: broker.id, rack: broker.rack.clone(), role, room });
    }

    let effective = Effective::new(config, image);
    for topic in image.topics() {
        let is_balanced = settings.balances(&topic.name);
        let mut replicas_min = internal_topics::replication_factor(&topic.name, &effective).unwrap_or(0);
        if settings.run == Some(Run::Replicate) {
            replicas_min = replicas_min.max(settings::default_factor(&effective));
        }
        let min_isr = effective.topic_long(&topic.name, "min.insync.replicas");
        let is_tiered = effective.topic_bool(&topic.name, TOPIC_TIER_ENABLE);

        for (index, partition) in (0..).zip(&topic.partitions) {
            let mut replicas = partition.replicas.clone();
            replicas.retain(|id| !partition.removing_replicas.contains(id));
            // Such a partition needs all its replicas in sync, so it refuses acks=all while one is added.
            let would_refuse_writes = min_isr > replicas.len() as i64;
            layout.partitions.push(planner::Partition {
                topic: topic.name.clone(),
                index,
                replicas,
                replicas_min: if is_balanced { usize::try_from(replicas_min).unwrap_or(0) } else { 0 },
                bytes: usage.size(&topic.name, index),
                is_tiered,
                is_pinned: !is_balanced || would_refuse_writes,
            });
        }
    }
    layout
}
