//! No record is held by two members of a share group: a broker hands it out again only after its holder has acknowledged it
//! or ended its session, or after its lock has expired. Locks are not stored, so they also end when the state is loaded.

use anyhow::{Result, ensure};

use super::deliveries::{Deliveries, Delivery};
use crate::cluster::plan::LOCK_MS;

pub(super) fn check(deliveries: &Deliveries, new: &Delivery) -> Result<()> {
    let loaded_at = deliveries.loads.get(&new.broker).map_or(i64::MAX, |(_, at)| *at);
    for attempt in deliveries.of(new.partition, new.offset) {
        let held = &attempt.delivery;
        let since = held.sent_at.min(new.sent_at);
        let session_end = deliveries.session_ends.get(&(held.member.clone(), held.broker));
        let has_ended = attempt.choice.is_some()
            || session_end.is_some_and(|at| *at >= held.received_at)
            || since + LOCK_MS <= new.received_at
            || since <= loaded_at;
        ensure!(held.broker != new.broker || has_ended, "{new}, while {held} still holds");
    }
    Ok(())
}
