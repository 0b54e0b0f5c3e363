//! Keeps a delayed marker from ending the producer's next transaction. Before `transaction.version` 2 both transactions
//! have the same producer epoch, so a coordinator numbers its attempts and a leader refuses those that a retry overtook.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use parking_lot::Mutex;

use andiron_protocol::messages::write_txn_markers_request::WritableTxnMarker;

use crate::limits::RETRIED_PRODUCERS_MAX;

/// The tagged field of a marker that holds its [`Attempt`]. Kafka ignores it.
const ATTEMPT_TAG: i32 = 10_002;

/// Orders the attempts for one producer within a coordinator epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Attempt {
    /// The end of the coordinator's log, which grows with every transaction.
    pub(super) log_end: i64,
    pub(super) retries: i64,
}

impl Attempt {
    pub(super) fn tag(self, marker: WritableTxnMarker) -> WritableTxnMarker {
        marker.with_unknown_tagged_field(
            ATTEMPT_TAG,
            Bytes::from([self.log_end, self.retries].map(i64::to_be_bytes).concat()),
        )
    }

    fn of(marker: &WritableTxnMarker) -> Option<Attempt> {
        let mut field: &[u8] = marker.unknown_tagged_fields.get(&ATTEMPT_TAG)?;
        Some(Attempt { log_end: field.try_get_i64().ok()?, retries: field.try_get_i64().ok()? })
    }
}

/// The latest retry that this node received, by producer id and coordinator epoch.
#[derive(Default)]
pub struct MarkerRetries(Mutex<BTreeMap<(i64, i32), Attempt>>);

impl MarkerRetries {
    /// Returns false if the coordinator has given this attempt up.
    pub fn admit(&self, marker: &WritableTxnMarker) -> bool {
        let Some(attempt) = Attempt::of(marker) else { return true };
        let (mut latest, key) = (self.0.lock(), (marker.producer_id.0, marker.coordinator_epoch));
        if latest.get(&key).is_some_and(|latest| attempt < *latest) {
            return false;
        }
        if attempt.retries > 0 {
            if latest.len() >= RETRIED_PRODUCERS_MAX {
                latest.pop_first();
            }
            latest.insert(key, attempt);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_attempt_that_a_retry_overtook_is_refused() {
        let received = MarkerRetries::default();
        let admit =
            |(log_end, retries)| received.admit(&Attempt { log_end, retries }.tag(WritableTxnMarker::default()));
        assert_eq!([(5, 1), (5, 0), (5, 2), (8, 0), (5, 1)].map(admit), [true, false, true, true, false]);
        assert!(received.admit(&WritableTxnMarker::default()), "an administrator's or Kafka's marker");
    }
}
