//! Replication quotas (KIP-73). All traffic of the listed replicas counts, but only those that have not caught up wait.

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::quotas::{Rate, Windows};
use andiron_metadata::balance::settings::throttled_rate;

use crate::replicas::ReplicaManager;

/// The byte rate of the throttled replicas, or of tiered storage, in one direction.
pub(crate) struct Throttle {
    /// The dynamic broker config that has the limit.
    key: &'static str,
    windows: Windows,
    rate: Mutex<Rate>,
}

impl Throttle {
    pub(crate) fn new(config: &BrokerConfig, key: &'static str) -> Throttle {
        let windows = Windows::of(config, "replication.quota.window.size.seconds", "replication.quota.window.num");
        Throttle { key, windows, rate: Mutex::default() }
    }

    pub(crate) fn record(&self, bytes: usize, now: i64) {
        self.rate.lock().record(f64::MAX, bytes as f64, now, self.windows);
    }

    pub(crate) fn is_exceeded(&self, replicas: &ReplicaManager, now: i64) -> bool {
        let limit = throttled_rate(&replicas.config().settings, &replicas.snapshot().image, self.key);
        let limit = limit.and_then(|limit| limit.parse().ok());
        limit.is_some_and(|limit| self.rate.lock().record(limit, 0.0, now, self.windows) > 0)
    }
}
