//! The reference for the invariants of the share group: what its members have received and acknowledged of each record.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};

use super::{PartitionId, single_holder, stored_acknowledgements};

/// An offset as a member has acquired it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) member: String,
    pub(crate) broker: i32,
    pub(crate) partition: PartitionId,
    pub(crate) offset: i64,
    pub(crate) has_record: bool,
    pub(crate) count: i16,
    /// The broker acquired it between these two times.
    pub(crate) sent_at: i64,
    pub(crate) received_at: i64,
}

impl std::fmt::Display for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Delivery { member, broker, count, received_at, .. } = self;
        write!(f, "delivery {count} by node{broker} to {member} at {received_at} ms")
    }
}

/// The types of acknowledgements, by their codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acknowledge {
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

impl Acknowledge {
    pub(super) fn is_final(self) -> bool {
        !matches!(self, Acknowledge::Release | Acknowledge::Renew)
    }
}

pub(crate) enum ShareEvent {
    Acquired(Delivery),
    /// A ShareFetch for these partitions may have acquired records.
    ResponseLost(Vec<PartitionId>),
    /// A partition of a ShareFetch got UNKNOWN_SERVER_ERROR, which is Kafka's error for one without share state.
    StateMissing {
        sent_at: i64,
    },
    Acknowledging(Delivery, Acknowledge),
    Acknowledged(Delivery, Acknowledge),
    /// A member is about to close or replace its session.
    SessionEnding {
        member: String,
        broker: i32,
    },
}

/// A delivery and what has become of it.
pub(super) struct Attempt {
    pub(super) delivery: Delivery,
    /// The acknowledgement that the member has sent, other than a renewal.
    pub(super) choice: Option<Acknowledge>,
    /// When the member heard that it has succeeded.
    pub(super) answered_at: Option<i64>,
}

#[derive(Default)]
pub(super) struct Deliveries {
    attempts: BTreeMap<(PartitionId, i64), Vec<Attempt>>,
    /// The partition and the time of each lost response.
    pub(super) losses: Vec<(PartitionId, i64)>,
    /// When each member last ended a session, by member and broker.
    pub(super) session_ends: BTreeMap<(String, i32), i64>,
    /// How often each broker has loaded share state since its start, and when it last did.
    pub(super) loads: BTreeMap<i32, (u64, i64)>,
    /// When each broker last acted as the leader of a partition that had a successor.
    pub(super) deposed_at: BTreeMap<(i32, PartitionId), i64>,
    /// When any broker last acted as a share coordinator that had a successor. It may not know an initialization.
    pub(super) coordinator_deposed_at: i64,
}

impl Deliveries {
    pub(super) fn note_deposed(&mut self, broker: i32, partition: PartitionId, now: i64) {
        self.deposed_at.insert((broker, partition), now);
    }

    pub(super) fn note_loads(&mut self, broker: i32, count: u64, now: i64) {
        if self.loads.get(&broker).is_none_or(|(known, _)| *known != count) {
            self.loads.insert(broker, (count, now));
        }
    }

    /// Checks and records an event. Returns the name under which it is counted, if it is.
    pub(super) fn check(&mut self, event: &ShareEvent, now: i64) -> Result<Option<&'static str>> {
        match event {
            ShareEvent::Acquired(delivery) => {
                let place =
                    || format!("offset {} of {}-{}", delivery.offset, delivery.partition.0, delivery.partition.1);
                single_holder::check(self, delivery).with_context(place).context("single_holder")?;
                stored_acknowledgements::check(self, delivery)
                    .with_context(place)
                    .context("stored_acknowledgements")?;
                let attempt = Attempt { delivery: delivery.clone(), choice: None, answered_at: None };
                self.attempts.entry((delivery.partition, delivery.offset)).or_default().push(attempt);
                return Ok(Some("share deliveries"));
            }
            ShareEvent::StateMissing { sent_at } => {
                ensure!(self.coordinator_deposed_at >= *sent_at, "a partition of ShareFetch got UNKNOWN_SERVER_ERROR");
            }
            ShareEvent::Acknowledging(_, Acknowledge::Renew) => {}
            ShareEvent::Acknowledged(_, Acknowledge::Renew) => return Ok(Some("renewals")),
            ShareEvent::Acknowledging(delivery, choice) => self.attempt(delivery)?.choice = Some(*choice),
            ShareEvent::Acknowledged(delivery, _) => {
                self.attempt(delivery)?.answered_at = Some(now);
                return Ok(Some("share acknowledgements"));
            }
            ShareEvent::ResponseLost(partitions) => self.losses.extend(partitions.iter().map(|id| (*id, now))),
            ShareEvent::SessionEnding { member, broker } => {
                _ = self.session_ends.insert((member.clone(), *broker), now)
            }
        }
        Ok(None)
    }

    pub(super) fn of(&self, partition: PartitionId, offset: i64) -> &[Attempt] {
        self.attempts.get(&(partition, offset)).map_or(&[], Vec::as_slice)
    }

    fn attempt(&mut self, delivery: &Delivery) -> Result<&mut Attempt> {
        let mut attempts = self.attempts.get_mut(&(delivery.partition, delivery.offset)).into_iter().flatten();
        attempts.find(|attempt| attempt.delivery == *delivery).context("an acknowledgement without a delivery")
    }
}
