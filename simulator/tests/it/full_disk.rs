//! A file system that is full refuses a batch whole, whatever byte it is full at. What was there can be read, and when there is
//! space the log goes on as if nothing had been.

use std::sync::Arc;

use andiron_protocol::batch::{BatchBuilder, BatchOptions, ControlType, EndTxnMarker, control_key};
use andiron_simulator::{Loss, SimClock, SimDisk};
use andiron_storage::{AppendError, AppendOrigin, Disk, Log, LogConfig, LogDir, LogError, OpenLog, TopicPartition};
use bytes::Bytes;

use crate::storage_crash::{History, check, open, records};

const BATCHES: i64 = 45;

/// The batch that comes `at`th, and the keys of its records. Every fifth ends the transaction of the one before it.
fn batch(at: i64, now: i64) -> (Bytes, Vec<String>, AppendOrigin) {
    let (producer_id, turn) = (1 + at % 5 / 3, at / 5);
    let control = at % 5 == 4;
    let sequence = if at % 5 < 3 { turn * 9 + at % 5 * 3 } else { turn * 3 };
    let mut builder = BatchBuilder::new(BatchOptions {
        producer_id,
        producer_epoch: 0,
        base_sequence: if control { -1 } else { sequence as i32 },
        transactional: at % 5 >= 3,
        control,
        ..BatchOptions::default()
    });
    if control {
        let kind = if turn % 2 == 0 { ControlType::Abort } else { ControlType::Commit };
        let key = control_key(kind);
        builder.append(now, Some(&key), Some(&EndTxnMarker { coordinator_epoch: 1 }.to_bytes()));
        let key = String::from_utf8_lossy(&key).into_owned();
        return (builder.build().unwrap(), vec![key], AppendOrigin::Coordinator);
    }
    let keys: Vec<String> = (0..3).map(|i| format!("{at}-{i}")).collect();
    keys.iter().for_each(|key| builder.append(now, Some(key.as_bytes()), Some(&[b'v'; 30])));
    (builder.build().unwrap(), keys, AppendOrigin::Client)
}

/// Appends all batches to a log whose file system has space for so many more bytes, and gets more when a batch was refused,
/// unless the machine stops then. Says how often one was refused.
fn scenario(space: u64, stop: Option<Loss>) -> u64 {
    let at_stop = format!("{space} bytes, {stop:?}");
    let disk = SimDisk::new(space);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let clock = SimClock::new(1_700_000_000_000);
    let (mut s, _) = open(&shared, &clock, false).unwrap();
    disk.set_capacity(Some(disk.used() + space));
    let mut history = History::default();
    let mut refused = 0;
    for at in 0..BATCHES {
        let now = clock.advance(10);
        let (batch, keys, origin) = batch(at, now);
        let end = s.log.log_end_offset();
        loop {
            match s.log.append_as_leader(&batch, 4, origin, now) {
                Ok(appended) => {
                    assert_eq!((appended.base_offset, appended.duplicate), (end, false), "{at_stop}");
                    break;
                }
                Err(error) => {
                    assert!(matches!(error, AppendError::Log(LogError::NoSpace(_))), "{at_stop}: {error}");
                    assert!(!error.may_have_happened());
                    assert_eq!((records(&s.log, &at_stop).len() as i64, s.log.log_end_offset()), (end, end));
                    refused += 1;
                    if let Some(loss) = stop {
                        let left = disk.restart(loss);
                        // Whether there is space for a start or not, it leaves what it found.
                        let shared: Arc<dyn Disk> = Arc::new(left.clone());
                        if let Err(stop) = open(&shared, &clock, false) {
                            let error = stop.error.to_string();
                            assert!(error.contains("space"), "{at_stop}: {error}");
                        }
                        let left = left.restart(Loss::Process);
                        left.set_capacity(None);
                        check(&left, &clock, &history, &at_stop);
                        return refused;
                    }
                    disk.set_capacity(Some(disk.used() + space));
                }
            }
        }
        for (offset, key) in (end..).zip(keys) {
            history.appended.entry(offset).or_default().push(key);
        }
        if at % 4 == 3 {
            s.sync(&mut history).unwrap();
        }
    }
    disk.set_capacity(None);
    s.sync(&mut history).unwrap();
    assert_eq!(history.durable, s.log.log_end_offset(), "{at_stop}");
    let aborted = s.log.aborted_transactions(0, i64::MAX).unwrap();
    assert_eq!(aborted.len() as i64, (BATCHES / 5 + 1) / 2, "{at_stop}: each is indexed once");
    check(&disk.restart(stop.unwrap_or(Loss::Power)), &clock, &history, &at_stop);
    refused
}

#[test]
fn a_file_system_that_is_full_at_any_byte_refuses_a_batch_whole() {
    let mut refused = 0;
    // A batch has about 200 bytes; the free space is reset for each run.
    for space in (400..900).step_by(11) {
        refused += scenario(space, None);
    }
    for space in (1..12_000).step_by(131) {
        for stop in [Loss::Process, Loss::Power] {
            refused += scenario(space, Some(stop));
        }
    }
    println!("a full disk: {refused} batches refused");
    assert!(refused > 500, "{refused}");
}

#[test]
fn what_a_failed_write_has_left_does_not_come_back_with_a_loss_of_power() {
    for seed in 0..40 {
        let disk = SimDisk::new(seed);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let clock = SimClock::new(1_700_000_000_000);
        let (mut s, _) = open(&shared, &clock, false).unwrap();
        let mut history = History::default();
        for at in 0..3 {
            let now = clock.advance(10);
            let (batch, keys, origin) = batch(at, now);
            if at == 2 {
                // The segment is whole on the disk when a write to it fails, and the next one begins.
                disk.set_capacity(Some(disk.used() + 70));
                assert!(s.log.append_as_leader(&batch, 4, origin, now).unwrap_err().is_no_space());
                disk.set_capacity(None);
                s.log.roll(now).unwrap();
            }
            let end = s.log.append_as_leader(&batch, 4, origin, now).unwrap().base_offset;
            for (offset, key) in (end..).zip(keys) {
                history.appended.entry(offset).or_default().push(key);
            }
            s.sync(&mut history).unwrap();
        }
        assert_eq!(history.durable, 9);
        check(&disk.restart(Loss::Power), &clock, &history, &format!("seed {seed}"));
    }
}

#[test]
fn an_empty_log_that_has_space_for_a_segment_restarts_at_another_offset() {
    let mut restarts = 0;
    for space in 0..20 {
        let (disk, partition) = (SimDisk::new(1), TopicPartition::new("orders", 0));
        let options = OpenLog {
            dir: "/data/orders-0".into(),
            config: LogConfig::default(),
            topic_id: None,
            log_start_offset: 0,
            recovery_point: 0,
            clean_shutdown: false,
            replicated: true,
            journal: None,
            now: 0,
        };
        let (mut log, _) = Log::open(Arc::new(disk.clone()), partition, options).unwrap();
        disk.set_capacity(Some(disk.used() + space));
        if log.check_space_for_segment().is_ok() {
            log.truncate_fully_and_start_at(7, 0).unwrap_or_else(|error| panic!("with {space} bytes free: {error}"));
            restarts += 1;
        }
    }
    assert!(restarts > 0);
}

#[test]
fn the_lost_replicas_are_forgotten_on_a_full_disk_too() {
    let disk = SimDisk::new(1);
    let dir = LogDir::open(Arc::new(disk.clone()), "/data".as_ref()).unwrap();
    dir.write_lost_replicas(&[TopicPartition::new("orders", 0)].into()).unwrap();
    disk.set_capacity(Some(disk.used()));
    dir.write_lost_replicas(&[].into()).unwrap();
    assert!(dir.lost_replicas().unwrap().is_empty());
}
