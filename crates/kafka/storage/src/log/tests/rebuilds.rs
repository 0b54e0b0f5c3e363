//! Logs that have lost indexes, producer snapshots or the end of a segment.

use super::replicas::{all_bytes, overwrite, recover_replica};
use super::*;
use crate::config::TierConfig;

const FIRST_ABORT: AbortedTransaction =
    AbortedTransaction { producer_id: 1, first_offset: 0, last_offset: 10, last_stable_offset: 11 };

fn abort(log: &mut Log, producer_id: i64) {
    log.append_as_leader(&marker(producer_id, ControlType::Abort), 3, AppendOrigin::Coordinator, NOW).unwrap();
}

fn remove_all(place: &Fixture, suffix: &str) {
    let paths = std::fs::read_dir(place.file("")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().ends_with(suffix)).for_each(|path| std::fs::remove_file(path).unwrap());
}

/// A closed log without indexes, whose first segment has [`FIRST_ABORT`], and its bytes.
fn aborted_without_indexes(place: &Fixture) -> (Log, Bytes) {
    let (mut log, _) = place.open(small(), true, 0);
    append(&mut log, &data(1, 0));
    abort(&mut log, 1);
    fill(&mut log, 1);
    log.roll(NOW).unwrap();
    fill(&mut log, 1);
    let intact = all_bytes(&log);
    log.close_clean().unwrap();
    remove_all(place, "index");
    (log, intact)
}

#[test]
fn a_transaction_index_that_was_rebuilt_over_a_corrupt_batch_is_right_after_the_repair() {
    // The producer id, and the length with the epoch and the magic byte.
    for (position, crashes) in [(43, false), (43, true), (9, false)] {
        let place = Fixture::new();
        let (log, intact) = aborted_without_indexes(&place);
        overwrite(&log, position, &[0xFF; 8]);
        // The second start finds no index missing.
        let mut log = recover_replica(&recover_replica(&log, 31), 31);

        assert!(log.repair(0, Some(&intact)).unwrap());
        if crashes {
            log = recover_replica(&log, 31);
        } else {
            log.reload_repaired(NOW).unwrap();
        }
        assert_eq!(log.aborted_transactions(0, 31).unwrap(), [FIRST_ABORT], "byte {position}");
        assert!(!place.file(reindex::INCOMPLETE_TXN_INDEXES).exists());
    }
}

#[test]
fn a_flipped_bit_does_not_get_into_a_rebuilt_transaction_index() {
    for replicated in [false, true] {
        let place = Fixture::new();
        let (log, intact) = aborted_without_indexes(&place);
        overwrite(&log, 50, &[intact[50] ^ 2]);
        let log = if replicated { recover_replica(&log, 31) } else { place.open(small(), true, 31).0 };
        assert_eq!(log.aborted_transactions(0, 31).unwrap(), [FIRST_ABORT]);
        assert_eq!(all_bytes(&log), intact);
    }
}

#[test]
fn a_tiered_transaction_stays_aborted_after_a_crash_and_the_loss_of_all_snapshots() {
    let tier = TierConfig {
        epoch: 0,
        local_retention_ms: -1,
        local_retention_bytes: 0,
        copies: true,
        copy_lag_ms: 0,
        copy_lag_bytes: 0,
    };
    let config = LogConfig { tier: Some(tier), ..small() };
    let place = Fixture::new();
    let (mut log, _) = place.open(config.clone(), true, 0);
    append(&mut log, &data(1, 0));
    log.roll(NOW).unwrap();
    abort(&mut log, 1);
    log.raise_tiered_end(10);
    log.delete_old_segments(11, NOW).unwrap();
    assert_eq!(log.local_start_offset(), 10);

    for _ in 0..2 {
        remove_all(&place, "snapshot");
        let (log, _) = place.open(config.clone(), false, 10);
        assert_eq!(log.aborted_transactions(0, 10).unwrap(), [FIRST_ABORT]);
        assert_eq!(log.last_stable_offset(11), 11);
    }
}

#[test]
fn a_rebuild_of_indexes_keeps_the_records_after_a_corrupt_batch_of_the_only_replica() {
    // In the length and in the records, of a closed segment and of the active one.
    for (position, batches) in [(8, 22), (70, 22), (8, 5), (70, 5)] {
        let place = Fixture::new();
        let (mut log, _) = place.open(small(), true, 0);
        fill(&mut log, batches);
        let end = log.log_end_offset();
        let intact = all_bytes(&log);
        log.close_clean().unwrap();

        overwrite(&log, position, &[intact[position] ^ 1]);
        remove_all(&place, "index");
        assert_eq!(all_bytes(&place.open(small(), true, end).0), intact);

        overwrite(&log, position, &[0x77; 4]);
        remove_all(&place, "index");
        let (log, _) = place.open(small(), true, end);
        assert_eq!((log.log_end_offset(), log.size()), (end, intact.len() as u64));
        expect_records(&log, 19, end);
    }
}

#[test]
fn a_rebuild_of_indexes_removes_an_incomplete_batch_of_the_only_replica() {
    let place = Fixture::new();
    let (mut log, _) = place.open(small(), true, 0);
    fill(&mut log, 22);
    log.close_clean().unwrap();
    log.segments[0].log().unwrap().set_len(batch(0, 10).len() as u64 + 100).unwrap();
    remove_all(&place, "index");

    let (log, _) = place.open(small(), true, 220);
    let offsets: Vec<i64> = records(&log, 0, 220).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, Vec::from_iter((0..10).chain(log.segments[1].base..220)));
}

#[test]
fn a_closed_segment_that_ends_inside_a_batch_is_missing_from_there() {
    for (offset, kept_bytes, compaction, crashed) in
        [(0, 70, false, true), (30, 5, false, false), (30, 200, true, true), (120, 61, true, false)]
    {
        let place = Fixture::new();
        let (mut log, _) = place.open(small(), true, 0);
        fill(&mut log, 22);
        log.close_clean().unwrap();
        let (position, _) = log.segments[0].find(offset).unwrap().unwrap();
        log.segments[0].log().unwrap().set_len(position + kept_bytes).unwrap();

        let mut log = if crashed { recover_replica(&log, 220) } else { place.open(small(), true, 220).0 };
        let removals = Removals { compaction, tiering: false };
        assert_eq!(log.find_missing_records(removals, &[]).unwrap(), Some(offset));
        assert_eq!(log.corrupt_offset_at_cut(offset).unwrap(), None);
        assert_eq!(u64::from(log.segments[0].size), position);
    }
}

#[test]
fn a_corrupt_length_is_not_taken_for_the_end_of_a_file() {
    let place = Fixture::new();
    let (mut log, _) = place.open(small(), true, 0);
    fill(&mut log, 22);
    let intact = all_bytes(&log);
    log.close_clean().unwrap();
    for before_end in [10, 20] {
        let (position, _) = log.segments[0].find(log.segments[1].base - before_end).unwrap().unwrap();
        for bit in 0..32 {
            let byte = position as usize + 8 + bit / 8;
            overwrite(&log, byte, &[intact[byte] ^ (1 << (bit % 8))]);
            let (mut reopened, _) = place.open(small(), true, 220);
            assert_eq!(reopened.find_missing_records(Removals::default(), &[]).unwrap(), None, "bit {bit}");
            overwrite(&log, byte, &[intact[byte]]);
        }
    }
}
