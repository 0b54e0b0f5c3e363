//! The balancer's settings and its state. The state is kept in dynamic configs of the cluster, so that the next controller
//! continues a run, and Apache Kafka can read the metadata log.

use std::collections::BTreeSet;

use super::planner::{Limit, Tolerance};
use crate::config::{BrokerConfig, Effective, elements};
use crate::controller::invalid_topic_name;
use crate::image::{Image, Resource, ResourceKind};
use crate::limits::{BALANCER_MOVES_PER_ROUND_MAX, ELECTIONS_PER_ROUND_MAX};

pub const ENABLE: &str = "andiron.balancer.enable";
pub const DEFAULT_FACTOR: &str = "andiron.default.replication.factor";
pub const DRAINED: &str = "andiron.balancer.drained.brokers";
pub const EXCLUDED: &str = "andiron.balancer.excluded.topics";
pub const RUN: &str = "andiron.balancer.state.run";
pub const REQUESTS: &str = "andiron.balancer.state.requests";
pub const STATUS: &str = "andiron.balancer.state.status";
pub const NEW_REPLICAS: &str = "andiron.balancer.state.new.replicas";
pub const OWN_RATE: &str = "andiron.balancer.state.rate";
pub const THROTTLED_RATE: &str = "follower.replication.throttled.rate";

/// The status after a run that has left nothing to do.
pub const DONE: &str = "done";
/// The status while replicas are copied.
pub const MOVING: &str = "moving";

/// What a run does. Each kind includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Run {
    /// The controller has begun it, and ends it if the balancer is turned off.
    Automatic,
    /// Only empties the drained brokers, unless the balancer is on.
    Drain,
    Balance,
    /// Also gives every topic [`DEFAULT_FACTOR`] replicas.
    Replicate,
}

impl Run {
    pub fn name(self) -> &'static str {
        match self {
            Run::Automatic => "automatic",
            Run::Drain => "drain",
            Run::Balance => "balance",
            Run::Replicate => "replicate",
        }
    }

    pub fn parse(name: &str) -> Option<Run> {
        [Run::Automatic, Run::Drain, Run::Balance, Run::Replicate].into_iter().find(|run| run.name() == name)
    }
}

/// A replica that the balancer has added and throttled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewReplica {
    pub topic: String,
    pub index: i32,
    pub broker: i32,
    /// Whether it raises the replication factor.
    pub is_extra: bool,
    /// Whether an operator had throttled it before.
    pub was_throttled: bool,
}

impl NewReplica {
    pub fn parse_list(list: &str) -> Vec<NewReplica> {
        let parse = |text: &str| {
            let mut parts = text.split(':');
            Some(NewReplica {
                topic: parts.next()?.to_owned(),
                index: parts.next()?.parse().ok()?,
                broker: parts.next()?.parse().ok()?,
                is_extra: parts.clone().any(|flag| flag == "extra"),
                was_throttled: parts.any(|flag| flag == "throttled"),
            })
        };
        elements(list).filter_map(parse).collect()
    }

    pub(crate) fn is_adding(&self, image: &Image) -> bool {
        let partition = image.partition(&self.topic, self.index);
        partition.is_some_and(|partition| partition.adding_replicas.contains(&self.broker))
    }
}

impl std::fmt::Display for NewReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let extra = if self.is_extra { ":extra" } else { "" };
        let throttled = if self.was_throttled { ":throttled" } else { "" };
        write!(f, "{}:{}:{}{extra}{throttled}", self.topic, self.index, self.broker)
    }
}

/// The keys `andiron.balancer.*`, which `own.tsv` describes.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub is_enabled: bool,
    pub interval_ms: i64,
    pub bytes_per_second: u64,
    pub concurrent_moves: usize,
    pub tolerance: Tolerance,
    pub excluded_topics: BTreeSet<String>,
    pub drained: BTreeSet<i32>,
    pub run: Option<Run>,
    pub requests: i64,
    pub new_replicas: Vec<NewReplica>,
}

impl Settings {
    pub fn read(effective: &Effective<'_>) -> Settings {
        let text = |key| effective.broker(key).unwrap_or_default();
        let number = |key| effective.broker_long(key).unsigned_abs();
        Settings {
            is_enabled: is_enabled(effective),
            interval_ms: effective.broker_long("andiron.balancer.interval.ms"),
            bytes_per_second: number("andiron.balancer.bytes.per.second").max(1),
            concurrent_moves: number("andiron.balancer.concurrent.moves").max(1) as usize,
            tolerance: Tolerance {
                share: number("andiron.balancer.tolerance.percent") as f64 / 100.0,
                bytes: number("andiron.balancer.tolerance.bytes"),
            },
            excluded_topics: elements(&text(EXCLUDED)).map(str::to_owned).collect(),
            drained: broker_ids(&text(DRAINED)),
            run: Run::parse(&text(RUN)),
            requests: effective.broker_long(REQUESTS),
            new_replicas: NewReplica::parse_list(&text(NEW_REPLICAS)),
        }
    }

    /// Whether a run or its moves are in progress.
    pub fn is_busy(&self) -> bool {
        self.run.is_some() || !self.new_replicas.is_empty()
    }

    pub fn round_limit(&self) -> Limit {
        Limit {
            large_moves: self.concurrent_moves,
            small_bytes: self.bytes_per_second / BALANCER_MOVES_PER_ROUND_MAX as u64,
            moves: BALANCER_MOVES_PER_ROUND_MAX,
            leaders: ELECTIONS_PER_ROUND_MAX,
        }
    }

    pub(crate) fn may_move(&self) -> bool {
        self.is_enabled || self.run > Some(Run::Automatic)
    }

    /// Whether more is done to a topic than to move it off brokers that are leaving.
    pub(crate) fn balances(&self, topic: &str) -> bool {
        (self.is_enabled || self.run > Some(Run::Drain)) && !self.excluded_topics.contains(topic)
    }

    pub(crate) fn is_leaving(&self, image: &Image, broker: i32) -> bool {
        self.drained.contains(&broker) || image.broker(broker).is_none()
    }

    pub(crate) fn adds(&self, topic: &str, index: i32, broker: i32) -> bool {
        self.new_replicas.iter().any(|new| new.topic == topic && new.index == index && new.broker == broker)
    }
}

/// The resource that has the dynamic configs of all brokers.
pub fn cluster() -> Resource {
    Resource::new(ResourceKind::BROKER, "")
}

pub fn is_enabled(effective: &Effective<'_>) -> bool {
    effective.broker(ENABLE).as_deref() == Some("true")
}

/// The least replication factor of a new topic whose creator names none; 0 if it is not set.
pub fn default_factor(effective: &Effective<'_>) -> i32 {
    i32::try_from(effective.broker_long(DEFAULT_FACTOR)).unwrap_or(0)
}

/// The limit of one of a broker's throttles. A rate in its file holds before the one that the balancer has set for all.
pub fn throttled_rate(config: &BrokerConfig, image: &Image, key: &str) -> Option<String> {
    let effective = Effective::new(config, image);
    let rate = effective.broker(key);
    let is_own = key == THROTTLED_RATE && !effective.is_set_on_this_broker(key) && rate == effective.broker(OWN_RATE);
    config.given(key).filter(|_| is_own).map(str::to_owned).or(rate)
}

/// The brokers that get no new replicas and no jobs.
pub fn drained(image: &Image) -> BTreeSet<i32> {
    broker_ids(image.config(&cluster(), DRAINED).unwrap_or_default())
}

pub fn broker_ids(list: &str) -> BTreeSet<i32> {
    elements(list).filter_map(|id| id.parse().ok()).collect()
}

/// The value of a config that is a list; `None`, which removes the config, if it is empty.
pub fn list_value(items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| items.join(","))
}

/// Whether a key is refused in a node's file, where the cluster could not remove it.
pub fn is_dynamic_only(key: &str) -> bool {
    key == DRAINED || key.starts_with("andiron.balancer.state.")
}

/// The dynamic configs of all brokers, apart from those that every round writes.
pub fn without_state(image: &Image) -> impl Iterator<Item = (&String, &String)> {
    let configs = image.configs(&cluster()).into_iter().flat_map(|configs| configs.iter());
    configs.filter(|(key, _)| !is_dynamic_only(key))
}

/// Checks what the table cannot say of a dynamic config that only Andiron has.
pub(crate) fn check(resource: &Resource, key: &str, value: &str) -> Result<(), String> {
    let invalid = |expected: &str| Err(format!("Invalid value {value} for configuration {key}: Expected {expected}"));
    match key {
        _ if !resource.name.is_empty() => Err(format!("{key} can be set only for all brokers, with --entity-default")),
        DRAINED if elements(value).any(|id| id.parse::<i32>().is_err()) => invalid("the ids of brokers"),
        EXCLUDED if elements(value).any(|name| invalid_topic_name(name).is_some()) => {
            invalid("names of topics, without patterns")
        }
        RUN if Run::parse(value.trim()).is_none() => invalid("automatic, drain, balance or replicate"),
        _ => Ok(()),
    }
}
