//! Client quotas (KIP-13, KIP-55, KIP-124, KIP-599) on byte rates, request time and partition mutations. A client over
//! its quota gets a throttle time and its connection is muted meanwhile. Only partition mutations are rejected, and
//! only for clients that can retry.

use std::collections::{BTreeMap, HashMap, VecDeque};

use parking_lot::Mutex;

use andiron_metadata::controller::{CLIENT_ID, USER};
use andiron_metadata::image::{Image, QuotaEntity};

use crate::config::BrokerConfig;
use crate::limits::QUOTA_SENSORS_MAX;

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Flow {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of records in Fetch responses.
    Fetch,
    /// Request handling time, in percent of one thread.
    Time,
    /// Partitions that are created or deleted.
    Partitions,
}

impl Flow {
    fn key(self) -> &'static str {
        match self {
            Flow::Produce => "producer_byte_rate",
            Flow::Fetch => "consumer_byte_rate",
            Flow::Time => "request_percentage",
            Flow::Partitions => "controller_mutation_rate",
        }
    }
}

/// The entity that a rate is tracked for: a user, a client id, or both.
type QuotaKey = (Flow, Option<String>, Option<String>);

/// The length and the number of a rate's samples.
#[derive(Clone, Copy, Debug)]
pub struct Windows {
    ms: i64,
    count: i64,
}

impl Windows {
    /// `count` samples of `seconds` each.
    pub(crate) fn new(seconds: i64, count: i64) -> Windows {
        Windows { ms: seconds.saturating_mul(1_000).max(1), count: count.max(1) }
    }

    /// Reads the settings for the length of a sample in seconds and for the number of samples.
    pub fn of(config: &BrokerConfig, seconds_key: &str, count_key: &str) -> Windows {
        Windows::new(config.settings.long(seconds_key), config.settings.long(count_key))
    }

    /// Those of client quotas and connection rates.
    pub fn of_clients(config: &BrokerConfig) -> Windows {
        Windows::of(config, "quota.window.size.seconds", "quota.window.num")
    }

    /// The maximum throttle time for connection-rate and request-time quotas: one window.
    pub(crate) fn longest_wait_ms(self) -> i64 {
        self.ms
    }

    fn total_ms(self) -> i64 {
        self.ms.saturating_mul(self.count)
    }
}

/// The usage of all clients that have a quota.
#[derive(Debug)]
pub struct Quotas {
    rates: Mutex<HashMap<QuotaKey, Rate>>,
    buckets: Mutex<HashMap<QuotaKey, Bucket>>,
    windows: Windows,
    partition_windows: Windows,
}

impl Quotas {
    /// Creates quotas with no recorded usage. `windows` are those of rates (`quota.window.*`), `partition_windows`
    /// those of changes of partitions (`controller.quota.window.*`).
    pub(crate) fn new(windows: Windows, partition_windows: Windows) -> Quotas {
        Quotas { rates: Mutex::default(), buckets: Mutex::default(), windows, partition_windows }
    }

    /// Records a client's usage and returns its throttle time (ms).
    pub fn record(&self, image: &Image, flow: Flow, user: &str, client: &str, amount: f64, now: i64) -> i64 {
        let Some((quota, key)) = find(image, flow, user, client) else { return 0 };
        let windows = self.windows;
        let mut rates = self.rates.lock();
        if rates.len() >= QUOTA_SENSORS_MAX && !rates.contains_key(&key) {
            rates.retain(|_, rate| rate.is_fresh(now, windows));
        }
        let wait = rates.entry(key).or_default().record(quota, amount, now, windows);
        if flow == Flow::Time { wait.min(windows.longest_wait_ms()) } else { wait }
    }

    /// Whether a request-time quota applies.
    pub fn measures_time(image: &Image, user: &str, client: &str) -> bool {
        find(image, Flow::Time, user, client).is_some()
    }

    /// Takes `count` tokens from the client's partition mutation bucket and returns the throttle time (ms). A `strict`
    /// request is throttled only if the balance was negative before; it then takes none, and the time is the error.
    pub fn change(
        &self,
        image: &Image,
        (user, client): (&str, &str),
        count: usize,
        strict: bool,
        now: i64,
    ) -> Result<i64, i64> {
        let Some((quota, key)) = find(image, Flow::Partitions, user, client) else { return Ok(0) };
        let full = quota * self.partition_windows.total_ms() as f64 / 1_000.0;
        let mut buckets = self.buckets.lock();
        if buckets.len() >= QUOTA_SENSORS_MAX && !buckets.contains_key(&key) {
            let oldest = now - self.partition_windows.total_ms();
            buckets.retain(|_, bucket| bucket.filled > oldest);
        }
        let bucket = buckets.entry(key).or_insert(Bucket { tokens: full, filled: now });
        bucket.fill(quota, full, now);
        if strict && bucket.tokens < 0.0 {
            return Err(bucket.wait(quota));
        }
        bucket.tokens -= count as f64;
        Ok(if strict { 0 } else { bucket.wait(quota) })
    }
}

/// The most specific quota that applies to a user and client id, and the entity whose usage counts against it.
fn find(image: &Image, flow: Flow, user: &str, client: &str) -> Option<(f64, QuotaKey)> {
    image.quotas().next()?;
    let (user, client) = (Some(user.to_owned()), Some(client.to_owned()));
    let users = [Some(user.clone()), Some(None), None];
    let clients = [Some(client.clone()), Some(None), None];
    for of_user in &users {
        for of_client in &clients {
            let mut entity = QuotaEntity::new();
            entity.extend(of_user.clone().map(|name| (USER.to_owned(), name)));
            entity.extend(of_client.clone().map(|name| (CLIENT_ID.to_owned(), name)));
            if entity.is_empty() {
                continue;
            }
            if let Some(quota) = image.quota(&entity).and_then(|quotas: &BTreeMap<String, f64>| quotas.get(flow.key()))
            {
                let shared = (
                    flow,
                    of_user.is_some().then(|| user.clone()).flatten(),
                    of_client.is_some().then(|| client.clone()).flatten(),
                );
                return Some((*quota, shared));
            }
        }
    }
    None
}

/// A sampled rate: the start time and the sum of each sample.
#[derive(Debug, Default)]
pub struct Rate {
    samples: VecDeque<(i64, f64)>,
}

impl Rate {
    /// Whether anything was counted within the windows.
    pub(crate) fn is_fresh(&self, now: i64, windows: Windows) -> bool {
        self.samples.back().is_some_and(|(start, _)| *start > now - windows.total_ms())
    }

    /// Records an amount and returns the milliseconds until the rate is within `quota` per second again.
    pub fn record(&mut self, quota: f64, amount: f64, now: i64, windows: Windows) -> i64 {
        while self.samples.front().is_some_and(|(start, _)| now - start >= windows.total_ms()) {
            self.samples.pop_front();
        }
        match self.samples.back_mut() {
            Some((start, sum)) if now - *start < windows.ms => *sum += amount,
            _ => self.samples.push_back((now, amount)),
        }
        let total: f64 = self.samples.iter().map(|(_, sum)| sum).sum();
        // All but the last window count as if they had passed, so that a first burst is no reason to wait.
        let since = self.samples.front().map_or(0, |(start, _)| now - start);
        let elapsed = since.max(windows.ms * (windows.count - 1)).max(1) as f64;
        let rate = total / elapsed * 1000.0;
        if rate <= quota { 0 } else { ((rate - quota) / quota * elapsed).round() as i64 }
    }
}

/// Tokens that come back at the rate of the quota (KIP-599). The balance may go negative; the client is then throttled
/// until it is back at zero.
#[derive(Debug)]
struct Bucket {
    tokens: f64,
    filled: i64,
}

impl Bucket {
    fn fill(&mut self, quota: f64, full: f64, now: i64) {
        let refilled = quota * (now - self.filled).max(0) as f64 / 1_000.0;
        self.tokens = (self.tokens + refilled).min(full);
        self.filled = self.filled.max(now);
    }

    fn wait(&self, quota: f64) -> i64 {
        if self.tokens >= 0.0 { 0 } else { (-self.tokens / quota * 1_000.0).round() as i64 }
    }
}

#[cfg(test)]
mod tests;
