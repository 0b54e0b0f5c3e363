//! Connection quotas: limits on open connections (`max.connections`, per listener and per address) and on their
//! creation rate (KIP-612). Broker and controller listeners are counted separately, as in Apache Kafka.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, ToSocketAddrs as _};

use parking_lot::Mutex;

use andiron_metadata::config::Effective;
use andiron_metadata::controller::IP;
use andiron_metadata::image::{Image, QuotaEntity};

use crate::limits::QUOTA_SENSORS_MAX;
use crate::quotas::{Rate, Windows};

/// The decision on a new connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// The connection counts until it closes.
    Admitted,
    /// The limit is reached; the connection waits until another closes.
    Full,
    /// The connection is to be closed.
    Refused {
        /// The delay before it is closed.
        after_ms: u64,
        /// For the log.
        reason: String,
    },
}

/// The connections on all listeners of one type.
#[derive(Debug)]
pub struct Connections {
    counts: Mutex<ConnectionCounts>,
    windows: Windows,
    /// The listener to which the broker-wide limits do not apply, so that clients cannot keep followers out.
    protected: Option<String>,
    /// `max.connections.per.ip.overrides`, and its limits by address. Host names are resolved when the text changes.
    overrides: Mutex<(String, HashMap<IpAddr, i64>)>,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    total: i64,
    of_listener: HashMap<String, i64>,
    of_address: HashMap<IpAddr, i64>,
    rate: Rate,
    rate_of_listener: HashMap<String, Rate>,
    rate_of_address: HashMap<IpAddr, Rate>,
}

/// Kafka's value for no limit.
const UNLIMITED: i64 = i32::MAX as i64;

impl Connections {
    pub fn new(windows: Windows, protected: Option<String>) -> Connections {
        Connections { counts: Mutex::default(), windows, protected, overrides: Mutex::default() }
    }

    fn is_protected(&self, listener: &str) -> bool {
        self.protected.as_deref() == Some(listener)
    }

    /// The limit of an address: its entry in `max.connections.per.ip.overrides`, else `max.connections.per.ip`.
    fn max_of_address(&self, settings: &Effective<'_>, ip: IpAddr) -> i64 {
        let text = settings.broker("max.connections.per.ip.overrides").unwrap_or_default();
        let (resolved, limits) = &mut *self.overrides.lock();
        if *resolved != text {
            (*limits, *resolved) = (resolve_overrides(&text), text);
        }
        limits.get(&ip).copied().unwrap_or_else(|| settings.broker_long("max.connections.per.ip"))
    }

    /// Records a new connection and returns how long (ms) to delay accepting it, to stay within
    /// `max.connection.creation.rate`. At most a window.
    pub fn record_arrival(&self, settings: &Effective<'_>, listener: &str, now: i64) -> i64 {
        let mut counts = self.counts.lock();
        let mut wait = 0;
        let rate = settings.broker_long("max.connection.creation.rate");
        if rate < UNLIMITED && !self.is_protected(listener) {
            wait = counts.rate.record(rate as f64, 1.0, now, self.windows);
        }
        let rate = of_listener(settings, listener, "max.connection.creation.rate");
        if rate < UNLIMITED {
            let of_listener = counts.rate_of_listener.entry(listener.to_owned()).or_default();
            wait = wait.max(of_listener.record(rate as f64, 1.0, now, self.windows));
        }
        wait.min(self.windows.longest_wait_ms())
    }

    /// Admits a connection if the connection limits allow it.
    pub fn admit(&self, settings: &Effective<'_>, image: &Image, listener: &str, ip: IpAddr, now: i64) -> Admission {
        let max = self.max_of_address(settings, ip);
        let mut counts = self.counts.lock();
        let of_this = counts.of_listener.get(listener).copied().unwrap_or(0);
        if (counts.total >= settings.broker_long("max.connections") && !self.is_protected(listener))
            || of_this >= of_listener(settings, listener, "max.connections")
        {
            return Admission::Full;
        }

        if let Some(rate) = rate_of(image, ip) {
            if counts.rate_of_address.len() >= QUOTA_SENSORS_MAX {
                counts.rate_of_address.retain(|_, rate| rate.is_fresh(now, self.windows));
            }
            let of_address = counts.rate_of_address.entry(ip).or_default();
            let wait = of_address.record(rate, 1.0, now, self.windows);
            if wait > 0 {
                // A refused connection does not count towards the rate.
                of_address.record(rate, -1.0, now, self.windows);
                let after_ms = wait.min(self.windows.longest_wait_ms()).unsigned_abs();
                let reason =
                    format!("Delaying closing of connection from {ip} for {after_ms} ms: it connects too often.");
                return Admission::Refused { after_ms, reason };
            }
        }
        if counts.of_address.get(&ip).copied().unwrap_or(0) >= max {
            let reason = format!(
                "Rejected connection from /{ip}, address already has the configured maximum of {max} connections."
            );
            return Admission::Refused { after_ms: 0, reason };
        }

        *counts.of_address.entry(ip).or_default() += 1;
        *counts.of_listener.entry(listener.to_owned()).or_default() += 1;
        counts.total += 1;
        Admission::Admitted
    }

    /// The open connections of a listener.
    pub fn count(&self, listener: &str) -> i64 {
        self.counts.lock().of_listener.get(listener).copied().unwrap_or(0)
    }

    /// Records that an admitted connection has closed.
    pub fn record_close(&self, listener: &str, ip: IpAddr) {
        let mut counts = self.counts.lock();
        counts.total -= 1;
        if let Some(of_listener) = counts.of_listener.get_mut(listener) {
            *of_listener -= 1;
        }
        if let Some(of_address) = counts.of_address.get_mut(&ip) {
            *of_address -= 1;
            if *of_address == 0 {
                counts.of_address.remove(&ip);
            }
        }
    }
}

/// Reads the limit `listener.name.<listener>.<key>`; unlimited if unset.
fn of_listener(settings: &Effective<'_>, listener: &str, key: &str) -> i64 {
    settings.of_listener(listener, key).and_then(|value| value.trim().parse().ok()).unwrap_or(UNLIMITED)
}

/// Parses a list of `host:limit`. A name stands for all of its addresses.
fn resolve_overrides(text: &str) -> HashMap<IpAddr, i64> {
    let mut limits = HashMap::new();
    for (host, max) in text.split(',').filter_map(|one| one.rsplit_once(':')) {
        let Ok(max) = max.trim().parse::<i64>() else { continue };
        match (host.trim().trim_matches(['[', ']']), 0).to_socket_addrs() {
            Ok(addresses) => limits.extend(addresses.map(|address| (address.ip().to_canonical(), max))),
            Err(error) => tracing::warn!(host, %error, "cannot resolve a host of max.connections.per.ip.overrides"),
        }
    }
    limits
}

/// The `connection_creation_rate` of an address, or the default for all addresses.
fn rate_of(image: &Image, ip: IpAddr) -> Option<f64> {
    image.quotas().next()?;
    let of = |name: Option<String>| {
        let entity = QuotaEntity::from([(IP.to_owned(), name)]);
        image.quota(&entity).and_then(|quotas: &BTreeMap<String, f64>| quotas.get("connection_creation_rate").copied())
    };
    of(Some(ip.to_string())).or_else(|| of(None))
}

#[cfg(test)]
mod tests;
