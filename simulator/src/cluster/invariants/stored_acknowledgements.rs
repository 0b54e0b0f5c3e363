//! An acknowledgement that was answered survives every failover: an accepted or rejected record never returns, and a released
//! one returns with a higher delivery count.
//!
//! Acquisitions are not stored, so as in Apache Kafka a leader that has a successor and does not know it yet still hands out
//! records from its own state.

use anyhow::{Result, ensure};

use super::deliveries::{Deliveries, Delivery};

pub(super) fn check(deliveries: &Deliveries, new: &Delivery) -> Result<()> {
    if deliveries.deposed_at.get(&(new.broker, new.partition)).is_some_and(|at| *at >= new.sent_at) {
        return Ok(());
    }
    for attempt in deliveries.of(new.partition, new.offset) {
        if let Some(choice) = attempt.choice.filter(|_| attempt.answered_at.is_some_and(|at| at <= new.sent_at)) {
            let held = &attempt.delivery;
            ensure!(!choice.is_final() && new.count > held.count, "{new} follows the {choice:?} of {held}");
        }
    }
    Ok(())
}
