//! Merges ranges of offsets with their delivery states.

use std::collections::BinaryHeap;

use super::StateBatch;

/// Sorted, disjoint and maximal batches for the offsets from `start_offset` on. Where batches overlap, the higher delivery
/// count holds, and then the higher state.
pub(super) fn merge<'a>(batches: impl IntoIterator<Item = &'a StateBatch>, start_offset: i64) -> Vec<StateBatch> {
    let mut sorted: Vec<&StateBatch> = batches.into_iter().collect();
    sorted.sort_by_key(|batch| batch.first_offset);
    let mut ahead = sorted.into_iter().peekable();

    // The batches that begin at or before `at`; one that has ended is removed when it comes to the top.
    let mut begun = BinaryHeap::new();
    let (mut merged, mut at) = (Vec::<StateBatch>::new(), start_offset.max(0));
    loop {
        while let Some(batch) = ahead.next_if(|batch| batch.first_offset <= at) {
            begun.push((batch.delivery_count, batch.delivery_state, batch.last_offset));
        }
        while begun.peek().is_some_and(|(.., last)| *last < at) {
            begun.pop();
        }
        let next_begin = ahead.peek().map(|batch| batch.first_offset);
        let Some(&(delivery_count, delivery_state, last)) = begun.peek() else {
            let Some(begin) = next_begin else { return merged };
            at = begin;
            continue;
        };

        let last_offset = next_begin.map_or(last, |begin| last.min(begin - 1));
        let continues = |before: &&mut StateBatch| {
            (before.last_offset, before.delivery_state, before.delivery_count)
                == (at - 1, delivery_state, delivery_count)
        };
        match merged.last_mut().filter(continues) {
            Some(before) => before.last_offset = last_offset,
            None => merged.push(StateBatch { first_offset: at, last_offset, delivery_state, delivery_count }),
        }
        let Some(next) = last_offset.checked_add(1) else { return merged };
        at = next;
    }
}
