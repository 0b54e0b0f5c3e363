//! Replication quotas (KIP-73). All traffic of the listed replicas counts, but only those that have not caught up wait.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use andiron_metadata::config::Effective;

use crate::config::BrokerConfig;
use crate::node::Node;
use crate::quotas::{Rate, Windows};

/// This node's entries in a topic's `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas`.
pub(crate) enum ThrottledReplicas {
    All,
    Partitions(BTreeSet<i32>),
}

impl ThrottledReplicas {
    /// Parses `*` or a list of `partition:broker`.
    pub(crate) fn parse(list: &str, node: i32) -> ThrottledReplicas {
        if list.trim() == "*" {
            return ThrottledReplicas::All;
        }
        let pairs = list.split(',').filter_map(|pair| pair.trim().split_once(':'));
        let local = pairs.filter(|(_, broker)| broker.parse() == Ok(node));
        ThrottledReplicas::Partitions(local.filter_map(|(partition, _)| partition.parse().ok()).collect())
    }

    pub(super) fn contains(&self, partition: i32) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::Partitions(partitions) => partitions.contains(&partition),
        }
    }
}

/// The byte rate of the throttled replicas in one direction.
pub(super) struct Throttle {
    /// The dynamic broker config that has the limit.
    key: &'static str,
    windows: Windows,
    rate: Mutex<Rate>,
}

impl Throttle {
    pub(super) fn new(config: &BrokerConfig, key: &'static str) -> Throttle {
        let long = |key| config.settings.long(key);
        let windows = Windows::new(long("replication.quota.window.size.seconds"), long("replication.quota.window.num"));
        Throttle { key, windows, rate: Mutex::default() }
    }

    pub(super) fn record(&self, bytes: usize, now: i64) {
        self.rate.lock().record(f64::MAX, bytes as f64, now, self.windows);
    }

    pub(super) fn is_exceeded(&self, node: &Node, now: i64) -> bool {
        let limit = Effective::new(&node.config().settings, &node.snapshot().image).broker(self.key);
        let limit = limit.and_then(|limit| limit.parse().ok());
        limit.is_some_and(|limit| self.rate.lock().record(limit, 0.0, now, self.windows) > 0)
    }
}
