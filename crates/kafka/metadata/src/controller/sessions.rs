//! The brokers' sessions. They are not in the log: a new active controller starts one for every unfenced broker.

use std::collections::BTreeMap;

use crate::config::BrokerConfig;
use crate::image::Image;
use crate::limits::FENCING_RETRY_MS;

#[derive(Debug)]
pub(super) struct Sessions {
    timeout_ms: i64,
    /// The broker in the controller's own process. It has no session, as it cannot fail on its own.
    local_broker: Option<i32>,
    sessions: BTreeMap<i32, Session>,
    /// For each broker in controlled shutdown, the offset from which it leads nothing.
    shutdown_offsets: BTreeMap<i32, i64>,
}

#[derive(Debug)]
struct Session {
    /// The broker epoch. It is not the image's after a registration that could not be written.
    epoch: i64,
    expires_at: i64,
    /// The metadata offset of the last heartbeat; `None` before the first.
    offset: Option<i64>,
}

impl Sessions {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        Self {
            timeout_ms: config.long("broker.session.timeout.ms"),
            local_broker: config.has_role("broker").then(|| config.node_id()),
            sessions: BTreeMap::new(),
            shutdown_offsets: BTreeMap::new(),
        }
    }

    pub(super) fn activate(&mut self, image: &Image, now: i64) {
        self.sessions.clear();
        self.shutdown_offsets.clear();
        image.live_brokers().for_each(|broker| self.renew(broker.id, broker.epoch, None, now));
    }

    /// Starts or extends a session. `offset` is that of a heartbeat.
    pub(super) fn renew(&mut self, broker: i32, epoch: i64, offset: Option<i64>, now: i64) {
        if self.local_broker != Some(broker) {
            self.sessions.insert(broker, Session { epoch, expires_at: now.saturating_add(self.timeout_ms), offset });
        }
    }

    pub(super) fn end(&mut self, broker: i32) {
        self.sessions.remove(&broker);
        self.shutdown_offsets.remove(&broker);
    }

    pub(super) fn is_valid(&self, broker: i32, epoch: i64, now: i64) -> bool {
        self.sessions.get(&broker).is_some_and(|session| session.epoch == epoch && session.expires_at > now)
    }

    pub(super) fn has_heartbeat(&self, broker: i32) -> bool {
        self.sessions.get(&broker).is_some_and(|session| session.offset.is_some())
    }

    pub(super) fn next_expiry(&self) -> Option<i64> {
        self.sessions.values().map(|session| session.expires_at).min()
    }

    /// Returns the broker whose session expired first. It is returned again later unless the session is ended, because
    /// the record that fences it may not reach the log.
    pub(super) fn next_expired(&mut self, now: i64) -> Option<i32> {
        let expired = self.sessions.iter_mut().filter(|(_, session)| session.expires_at <= now);
        let (broker, session) = expired.min_by_key(|(_, session)| session.expires_at)?;
        session.expires_at = now.saturating_add(FENCING_RETRY_MS);
        Some(*broker)
    }

    pub(super) fn begin_shutdown(&mut self, broker: i32, offset: i64) {
        self.shutdown_offsets.insert(broker, offset);
    }

    /// Whether every active broker knows the leaders that replace a broker in controlled shutdown.
    pub(super) fn may_shut_down(&mut self, image: &Image, broker: i32) -> bool {
        // The shutdown may have begun under another controller.
        let needed = *self.shutdown_offsets.entry(broker).or_insert(image.offset());
        let active = image.brokers().filter(|other| other.is_active());
        active.filter_map(|other| self.sessions.get(&other.id)).all(|session| session.offset >= Some(needed))
    }
}
