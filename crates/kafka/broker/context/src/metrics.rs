//! The counters that requests add to, and the text format in which a scrape reports them.

mod exposition;
mod instruments;
mod requests;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::config::BrokerConfig;

pub use exposition::{Exposition, Family, Labels};
pub use instruments::{Counter, Histogram, RecentSum};
pub(crate) use requests::RequestTimer;

/// What a node counts while it runs.
#[derive(Default)]
pub struct Metrics {
    pub requests: requests::RequestTimes,

    pub isr_shrinks: Counter,
    pub isr_expands: Counter,
    pub replication_bytes_in: Counter,
    pub replication_bytes_out: Counter,
    pub listeners: Vec<ListenerCounters>,
    /// By the first digit of the status.
    pub registry_requests: [Histogram; 6],
    shutdown_begun: AtomicBool,
}

/// How a login or its session has ended.
#[derive(Clone, Copy)]
pub enum Authentication {
    Succeeded,
    Failed,
    Renewed,
    RenewalFailed,
    Expired,
}

/// The authentications on one listener.
#[derive(Default)]
pub struct ListenerCounters {
    pub name: String,
    counters: [Counter; 5],
}

impl ListenerCounters {
    pub fn of(&self, outcome: Authentication) -> &Counter {
        &self.counters[outcome as usize]
    }
}

impl Metrics {
    pub(crate) fn new(config: &BrokerConfig) -> Metrics {
        let names = config.listeners.iter().map(|listener| listener.name.clone());
        let listeners = names.map(|name| ListenerCounters { name, ..Default::default() }).collect();
        Metrics { listeners, ..Metrics::default() }
    }

    /// Counts an authentication, by TLS or SASL, on one of the node's Kafka listeners.
    pub fn record_authentication(&self, listener: &str, outcome: Authentication) {
        if let Some(counters) = self.listeners.iter().find(|counters| counters.name == listener) {
            counters.of(outcome).add(1);
        }
    }

    /// Counts a request to the schema registry that was answered with this HTTP status.
    pub fn record_registry_request(&self, status: u16, elapsed: Duration) {
        if let Some(histogram) = self.registry_requests.get(usize::from(status / 100)) {
            histogram.observe(elapsed);
        }
    }

    pub fn has_shutdown_begun(&self) -> bool {
        self.shutdown_begun.load(Ordering::Relaxed)
    }

    pub fn record_shutdown(&self) {
        self.shutdown_begun.store(true, Ordering::Relaxed);
    }
}
