//! Fast failure detection. A broker whose endpoint has answered before and now refuses connections has no process any more, so
//! the active controller fences it without waiting for its session to expire. Standby controllers probe each registration until
//! it answers, to know that when they take over.

use std::collections::BTreeMap;

use andiron_backoff::Backoff;
use andiron_broker_context::Component as _;
use andiron_broker_context::addressee::{IDENTIFY_VERSION, is_identified};
use andiron_broker_context::network::{Endpoint, NetworkError};
use andiron_metadata::controller::Request;
use andiron_metadata::image::Image;

use super::{Driver, NEVER, Quorum};

const TIMEOUT_MS: i64 = 2_000;

/// The first and the longest pause after a probe that showed nothing. A dying process may still accept a connection.
const RETRY: Backoff = Backoff::new(20, 30_000);

/// The other unfenced brokers by id.
#[derive(Default)]
pub(super) struct Probes(BTreeMap<i32, Target>);

struct Target {
    epoch: i64,
    /// The first is probed. They take turns until one answers.
    endpoints: Vec<Endpoint>,
    has_answered: bool,
    due: i64,
    /// The probes that showed nothing since the broker was last suspected.
    failures: u32,
}

impl Probes {
    pub(super) fn track(&mut self, quorum: &Quorum, image: &Image, now: i64) {
        self.0.retain(|id, target| {
            image.broker(*id).is_some_and(|broker| broker.epoch == target.epoch && !broker.fenced)
        });
        for broker in image.live_brokers().filter(|broker| broker.id != quorum.config().node_id) {
            self.0.entry(broker.id).or_insert_with(|| {
                let endpoints = quorum.context().endpoints_to_try(image, broker);
                Target { epoch: broker.epoch, endpoints, has_answered: false, due: now, failures: 0 }
            });
        }
    }

    pub(super) fn suspect(&mut self, broker: i32, now: i64) {
        if let Some(target) = self.0.get_mut(&broker) {
            (target.due, target.failures) = (now, 0);
        }
    }

    pub(super) fn suspect_all(&mut self, now: i64) {
        self.0.values_mut().for_each(|target| (target.due, target.failures) = (now, 0));
    }

    pub(super) fn next_deadline(&self) -> i64 {
        self.0.values().map(|target| target.due).fold(NEVER, i64::min)
    }
}

impl Driver {
    pub(super) fn poll_probes(&mut self, quorum: &Quorum) {
        for (&broker, target) in self.probes.0.iter_mut().filter(|(_, target)| target.due <= self.now) {
            target.due = NEVER;
            let (epoch, Some(endpoint)) = (target.epoch, target.endpoints.first()) else { continue };
            let probed = endpoint.clone();
            quorum.send(
                endpoint,
                IDENTIFY_VERSION,
                &quorum.context().identify(broker),
                TIMEOUT_MS,
                move |quorum, result, _| {
                    let is_there = result.map(|response| is_identified(&response) != Some(false));
                    quorum.post(move |driver, quorum| driver.on_probed(quorum, broker, epoch, &probed, is_there));
                },
            );
        }
    }

    fn on_probed(
        &mut self,
        quorum: &Quorum,
        broker: i32,
        epoch: i64,
        probed: &Endpoint,
        is_there: Result<bool, NetworkError>,
    ) {
        let is_current = |target: &&mut Target| target.epoch == epoch && target.endpoints.first() == Some(probed);
        let Some(target) = self.probes.0.get_mut(&broker).filter(is_current) else { return };
        match is_there {
            Ok(true) => target.has_answered = true,
            Err(NetworkError::Refused) if target.has_answered => {
                self.call_own_controller(quorum, Request::BrokerUnreachable { broker, epoch }, Box::new(drop));
            }
            Ok(false) | Err(_) => {
                if !target.has_answered {
                    target.endpoints.rotate_left(1);
                }
                target.failures = target.failures.saturating_add(1);
                target.due = target.due.min(self.now + RETRY.after_ms(target.failures));
            }
        }
    }
}
