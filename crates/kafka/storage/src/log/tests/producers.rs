//! The state of idempotent and transactional producers, also after a restart.

use super::*;

#[test]
fn duplicates_are_answered_and_gaps_refused_also_after_a_restart() {
    let place = Fixture::new();
    let idempotent = |sequence: i32, first: i64| {
        batch_of(
            BatchOptions { producer_id: 9, producer_epoch: 0, base_sequence: sequence, ..BatchOptions::default() },
            first,
            10,
        )
    };
    let (mut log, _) = place.open(small(), true, 0);
    for i in 0..20 {
        assert_eq!(append(&mut log, &idempotent(i * 10, i64::from(i) * 10)), i64::from(i) * 10);
    }
    let check = |log: &mut Log| {
        let again = log.append_as_leader(&idempotent(190, 190), 3, AppendOrigin::Client, NOW).unwrap();
        assert!(again.duplicate && again.base_offset == 190 && again.last_offset == 199);
        let gap = log.append_as_leader(&idempotent(210, 0), 3, AppendOrigin::Client, NOW);
        assert!(matches!(gap, Err(AppendError::OutOfOrderSequence(_))), "{gap:?}");
        assert_eq!(log.log_end_offset(), 200);
    };
    check(&mut log);
    let state = log.producers();
    sync(&mut log);
    drop(log);
    let (mut log, _) = place.open(small(), false, 0);
    assert_eq!(log.producers()[0].1.batches.last(), state[0].1.batches.last());
    check(&mut log);
    log.close_clean().unwrap();
    let (mut log, recovered) = place.open(small(), true, 200);
    assert!(!recovered.scanned);
    check(&mut log);
}

/// A snapshot has the last batch of each producer only, as Apache Kafka's; a producer may have five under way.
#[test]
fn five_batches_under_way_are_duplicates_across_rolls_and_stops() {
    let idempotent = |number: i32| {
        let base_sequence = number * 10;
        let options = BatchOptions { producer_id: 9, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
        batch_of(options, i64::from(base_sequence), 10)
    };
    for (what, rolls_before, clean) in [
        ("a roll between them", &[4][..], false),
        ("two", &[3, 5], false),
        ("a clean stop", &[], true),
        ("all", &[2, 4, 6], true),
    ] {
        let place = Fixture::new();
        let (mut log, _) = place.open(small(), true, 0);
        for number in 0..7 {
            if rolls_before.contains(&number) {
                log.roll(NOW).unwrap();
            }
            append(&mut log, &idempotent(number));
        }
        if clean {
            log.close_clean().unwrap();
        } else {
            sync(&mut log);
        }
        drop(log);
        let (mut log, _) = place.open(small(), clean, 70);
        for number in 2..7 {
            let again = log.append_as_leader(&idempotent(number), 3, AppendOrigin::Client, NOW);
            let again = again.unwrap_or_else(|error| panic!("{what}: batch {number}: {error}"));
            assert!(again.duplicate && again.base_offset == i64::from(number) * 10, "{what}: {again:?}");
        }
        let forgotten = log.append_as_leader(&idempotent(1), 3, AppendOrigin::Client, NOW);
        assert!(matches!(forgotten, Err(AppendError::OutOfOrderSequence(_))), "{what}: {forgotten:?}");
        assert_eq!(append(&mut log, &idempotent(7)), 70);
    }
}

/// As kafkajs writes what is not idempotent: no producer, and yet epoch 0 and sequence 0.
#[test]
fn a_sequence_number_without_a_producer_means_nothing() {
    let place = Fixture::new();
    let (mut log, _) = place.open(small(), true, 0);
    let options = BatchOptions { producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
    for first in [0, 10] {
        assert_eq!(append(&mut log, &batch_of(options.clone(), first, 10)), first);
    }
    expect_records(&log, 0, 20);
    assert!(log.producers().is_empty());
}

#[test]
fn transactions_hold_the_stable_offset_and_aborted_ones_are_indexed() {
    let place = Fixture::new();
    let (mut log, _) = place.open(small(), true, 0);
    append(&mut log, &data(1, 0));
    append(&mut log, &data(2, 0));
    assert_eq!(log.last_stable_offset(20), 0);
    log.append_as_leader(&marker(1, ControlType::Abort), 3, AppendOrigin::Coordinator, NOW).unwrap();
    assert_eq!(log.last_stable_offset(21), 10);
    log.append_as_leader(&marker(2, ControlType::Commit), 3, AppendOrigin::Coordinator, NOW).unwrap();
    assert_eq!((log.last_stable_offset(21), log.last_stable_offset(22)), (10, 22));
    append(&mut log, &data(1, 10));
    let expected =
        vec![AbortedTransaction { producer_id: 1, first_offset: 0, last_offset: 20, last_stable_offset: 10 }];
    assert_eq!(log.aborted_transactions(0, 22).unwrap(), expected);
    let (state, stable) = (log.producers(), log.last_stable_offset(32));
    assert_eq!(stable, 22);
    sync(&mut log);
    drop(log);
    for (clean, point) in [(false, 0), (false, 32), (true, 32)] {
        let (log, _) = place.open(small(), clean, point);
        assert_eq!(log.last_stable_offset(32), stable);
        assert_eq!(log.aborted_transactions(0, 22).unwrap(), expected, "clean {clean} from {point}");
        let now: Vec<_> = log
            .producers()
            .into_iter()
            .map(|(id, e)| (id, e.epoch, e.last_sequence(), e.current_txn_first_offset))
            .collect();
        let then: Vec<_> =
            state.iter().map(|(id, e)| (*id, e.epoch, e.last_sequence(), e.current_txn_first_offset)).collect();
        assert_eq!(now, then);
    }
}

#[test]
fn a_sync_has_each_file_once_after_many_aborts_and_leader_epochs() {
    let files_after = |aborts: i32| {
        let place = Fixture::new();
        let (mut log, _) = place.open(LogConfig { segment_bytes: 1 << 20, ..small() }, true, 0);
        sync(&mut log);
        for epoch in 0..aborts {
            let abort = marker(1, ControlType::Abort);
            log.append_as_leader(&data(1, 10 * epoch), epoch, AppendOrigin::Client, NOW).unwrap();
            log.append_as_leader(&abort, epoch, AppendOrigin::Coordinator, NOW).unwrap();
        }
        log.sync_ticket().unwrap().files.len()
    };
    // The segment, its transaction index and the leader epochs.
    assert_eq!([1, 50].map(files_after), [3, 3]);
}

#[test]
fn a_transaction_deleted_with_its_records_does_not_come_back() {
    let place = Fixture::new();
    let transactional =
        BatchOptions { producer_id: 9, producer_epoch: 0, base_sequence: 0, transactional: true, ..Default::default() };
    let (mut log, _) = place.open(small(), true, 0);
    append(&mut log, &batch_of(transactional, 0, 10));
    for _ in 0..2 {
        log.roll(NOW).unwrap();
        fill(&mut log, 1);
    }
    sync(&mut log);
    log.on_high_watermark(30);
    log.delete_records(10).unwrap();
    log.delete_old_segments(30, NOW).unwrap().unwrap();
    assert_eq!(log.last_stable_offset(30), 10);
    drop(log);
    // Read again from the log's start: no snapshot from before it counts. The one from offset 20 still had the transaction.
    let (log, _) = place.open(small(), false, 10);
    assert_eq!(log.last_stable_offset(30), 30);
    drop(log);
    let (log, _) = place.open(small(), false, 30);
    assert_eq!(log.last_stable_offset(30), 30);
}
