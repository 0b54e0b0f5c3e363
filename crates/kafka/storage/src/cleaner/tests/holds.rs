//! Compaction that waits for a job, against a reader that is often stopped for days.

use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::*;

/// Returns how many records the reader has missed, and how many of them compaction has reported as given up.
fn missed_records(seed: u8, limit: u64) -> (usize, usize) {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let mut below = |bound: u32| random.next_u32() % bound;
    let mut topic =
        Topic::new(LogConfig { retention_jobs_bytes: limit, min_cleanable_dirty_ratio: 0.0, ..compacted() });
    let (mut unread, mut given_up_to, mut missed, mut reported) = (0, 0, 0, 0);
    for step in (0..30).rev() {
        let value = (below(3) > 0).then_some("value");
        topic.append(Writer::Plain, Codec::None, &[(["a", "b", "c"][below(3) as usize], value)]);
        topic.roll();
        topic.now += DAY;

        let mut cleanable = topic.cleanable();
        let held = topic.log.hold_cleanable(&mut cleanable, unread);
        assert!(held.bytes <= limit, "seed {seed}");
        given_up_to = given_up_to.max(held.exceeded_to.unwrap_or(0));
        if cleanable.is_due(topic.log.config()) {
            topic.try_clean_range(&cleanable, &settings()).unwrap();
        }
        assert!(topic.checkpoint.unwrap_or(0) >= unread, "what is read is compacted; seed {seed}");

        if step == 0 || below(10) == 0 {
            let (seen, end) = (topic.seen(), topic.log.log_end_offset());
            for offset in (unread..end).filter(|offset| !seen.contains_key(offset)) {
                missed += 1;
                reported += usize::from(offset < given_up_to);
            }
            unread = end;
        }
    }
    (missed, reported)
}

#[test]
fn compaction_removes_no_unread_record_within_the_limit_and_reports_those_beyond() {
    let mut missed_beyond = 0;
    for seed in 0..4 {
        assert_eq!(missed_records(seed, 1 << 30), (0, 0), "seed {seed}");
        let (missed, reported) = missed_records(seed, 300);
        assert_eq!(missed, reported, "seed {seed}");
        missed_beyond += missed;
    }
    assert!(missed_beyond > 0);
}

#[test]
fn an_unread_tombstone_in_the_clean_part_stays() {
    let mut topic = Topic::new(LogConfig { retention_jobs_bytes: 1 << 30, ..compacted() });
    topic.put(&[("a", "1")]);
    let tombstone = topic.append(Writer::Plain, Codec::None, &[("a", None)]);
    topic.roll();
    topic.clean();
    topic.now += 2 * DAY;
    (0..10).for_each(|_| _ = topic.put(&[("b", "1")]));
    topic.roll();

    let mut cleanable = topic.cleanable();
    assert!(cleanable.is_due(topic.log.config()));
    topic.log.hold_cleanable(&mut cleanable, tombstone);
    assert!(!cleanable.is_due(topic.log.config()));
}
