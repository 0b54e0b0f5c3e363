//! The nodes whose last request failed. All writes of the process share them, because `foreachBatch` starts a new write
//! for each batch.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;

use crate::limits::{FAILED_NODES_MAX, NODE_CHECK_INTERVAL};

/// When each node last failed or was checked, by host and port.
static FAILED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());

pub(super) fn note(node: &str, has_failed: bool) {
    let mut failed = FAILED.lock();
    failed.remove(node);
    if has_failed {
        if failed.len() >= FAILED_NODES_MAX {
            failed.pop_first();
        }
        failed.insert(node.to_owned(), Instant::now());
    }
}

/// None for a node that has not failed.
pub(super) fn last(node: &str) -> Option<Instant> {
    FAILED.lock().get(node).copied()
}

/// Whether the caller is to find out if a failed node is back. True at most once in an interval.
pub(super) fn take_check(node: &str, now: Instant) -> bool {
    let mut failed = FAILED.lock();
    let due = failed.get_mut(node).filter(|since| now.duration_since(**since) >= NODE_CHECK_INTERVAL);
    due.map(|since| *since = now).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_node_is_checked_once_in_an_interval_until_it_answers() {
        note("a:1", true);
        let after = |intervals| take_check("a:1", Instant::now() + NODE_CHECK_INTERVAL * intervals);
        assert_eq!([0, 1, 1, 2].map(after), [false, true, false, true]);
        note("a:1", false);
        assert_eq!((after(9), last("a:1")), (false, None));
    }
}
