//! What metrics and the console show of a share partition.

use super::{SharePartition, State};
use crate::limits::SHARE_DELIVERY_COUNTS_SHOWN;

/// Numbers of records, by what happened to them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeliveryCounters {
    pub delivered: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    /// Their lock ran out.
    pub expired: u64,
    /// They were given up at the delivery limit.
    pub archived: u64,
}

impl std::ops::AddAssign for DeliveryCounters {
    fn add_assign(&mut self, more: DeliveryCounters) {
        self.delivered += more.delivered;
        self.accepted += more.accepted;
        self.released += more.released;
        self.rejected += more.rejected;
        self.renewed += more.renewed;
        self.expired += more.expired;
        self.archived += more.archived;
    }
}

/// The window at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WindowGauges {
    /// The offsets from the start offset to the last one that was handed out.
    pub in_flight: u64,
    /// The records that members hold.
    pub acquired: u64,
    /// Those records and the ones that wait for another delivery, by their deliveries so far, from one on.
    pub by_delivery_count: Vec<u64>,
    /// The sum of all that [`SharePartition::take_counters`] has returned, which the caller keeps.
    pub counters: DeliveryCounters,
}

impl SharePartition {
    /// Returns what was counted since the last call.
    pub fn take_counters(&mut self) -> DeliveryCounters {
        std::mem::take(&mut self.counters)
    }

    pub fn gauges(&self, counters: DeliveryCounters) -> WindowGauges {
        let in_flight = self.window.len() as u64;
        let mut gauges = WindowGauges { in_flight, counters, ..WindowGauges::default() };
        for entry in self.window.iter().filter(|entry| entry.delivery_count > 0) {
            match entry.state {
                State::Acquired { .. } => gauges.acquired += 1,
                State::Available => {}
                State::Acknowledged | State::Archiving { .. } | State::Archived => continue,
            }
            let count = (entry.delivery_count as usize).min(SHARE_DELIVERY_COUNTS_SHOWN);
            if gauges.by_delivery_count.len() < count {
                gauges.by_delivery_count.resize(count, 0);
            }
            gauges.by_delivery_count[count - 1] += 1;
        }
        gauges
    }
}
