//! Whatever file operation of a roll, a clean, a swap, a truncation, a DeleteRecords or a retention a crash falls on, by kill or by
//! power loss: of each key the last committed value that was promised is there, at its offset, no aborted one is seen, producers
//! are where they were, and what the checkpoint calls clean is clean.

use std::path::Path;
use std::sync::Arc;

use andiron_protocol::compression::Codec;
use andiron_simulator::{Loss, Operation, SimClock, SimDisk};
use andiron_storage::Disk;

use crate::cleaning::{History, MAP_BYTES, Policy, RETENTION, ROOT, compare, compare_producers, open, partition};
use crate::stop::{Stop, summary, tell};

/// The scenario that is cut off at every operation.
fn scenario(disk: &Arc<dyn Disk>, clock: &SimClock, policy: Policy, history: &mut History) -> Result<(), Stop> {
    history.phases.begin("start");
    let mut s = open(disk, clock, policy, false)?;
    history.phases.begin("append and sync");
    if policy == Policy::CompactAndDelete {
        // Retention takes what it likes, and says so only when it is done.
        history.start = i64::MAX;
    }
    for round in 0..3 {
        let number = history.model.transactions.len();
        s.append(history, -1, Codec::ALL[round], None, &["a", "b", "a", "once"])?;
        s.append(history, 1, Codec::Lz4, None, &["b", "c", "-d"])?;
        s.append(history, 7, Codec::None, Some(number), &["a", "t"])?;
        s.append(history, -1, Codec::None, None, &["e", if round == 1 { "-once" } else { "f" }])?;
        s.append(history, 7, Codec::Zstd, Some(number), &["c", "u"])?;
        s.end(history, 7, number, round == 1)?;
        s.append(history, 2, Codec::None, None, &["g"])?;
        history.phases.begin("roll");
        s.log.roll(clock.now())?;
        history.phases.begin("append and sync");
        s.append(history, 1, Codec::None, None, &["a"])?;
        s.sync(history)?;
        if round == 1 {
            s.checkpoint()?;
        }
        s.remove(history)?;
        s.clean(history, MAP_BYTES)?;
        clock.advance(RETENTION);
    }
    // A follower's log that must give way above what is committed.
    s.append(history, 1, Codec::None, None, &["a", "b"])?;
    s.append(history, 1, Codec::None, None, &["z"])?;
    s.log.roll(clock.now())?;
    s.append(history, 1, Codec::None, None, &["z", "y"])?;
    let to = s.log.log_end_offset() - 3;
    s.sync(history)?;
    history.durable = to;
    history.before = Some(history.model.clone());
    history.model = history.model.cut(to);
    history.phases.begin("truncation");
    s.log.truncate_to(to, clock.now())?;
    history.phases.begin("append and sync");
    history.before = None;
    s.checkpoint()?;
    s.append(history, 1, Codec::Gzip, None, &["y", "x", "-g"])?;
    s.sync(history)?;
    s.log.roll(clock.now())?;
    s.sync(history)?;
    // DeleteRecords, and what retention makes of it.
    let to = s.log.log_start_offset().max(12);
    history.start = history.start.max(to);
    history.phases.begin("delete-records");
    s.log.delete_records(to)?;
    s.checkpoint()?;
    s.retain(history)?;
    s.clean(history, MAP_BYTES)?;
    s.remove(history)?;
    s.append(history, 7, Codec::None, Some(history.model.transactions.len()), &["open"])?;
    s.sync(history)?;
    // A clean end and a new begin.
    history.phases.begin("clean stop");
    s.log.close_clean()?;
    s.checkpoint()?;
    s.dir.mark_clean(1)?;
    drop(s);
    history.phases.begin("start");
    let mut s = open(disk, clock, policy, false)?;
    history.phases.begin("append and sync");
    s.append(history, 1, Codec::None, None, &["x", "a"])?;
    let number = history.model.transactions.len() - 1;
    s.end(history, 7, number, true)?;
    s.log.roll(clock.now())?;
    s.sync(history)?;
    s.retain(history)?;
    s.clean(history, MAP_BYTES)?;
    s.remove(history)?;
    s.append(history, 1, Codec::None, None, &["a"])?;
    s.sync(history)
}

/// Starts again on what the crash left and holds it against what was told.
fn check(left: &SimDisk, clock: &SimClock, policy: Policy, history: &History, at_crash: &str) {
    let disk: Arc<dyn Disk> = Arc::new(left.clone());
    let mut s = open(&disk, clock, policy, false).unwrap_or_else(|e| panic!("{at_crash}: {e:?}"));
    let (start, end) = (s.log.log_start_offset(), s.log.log_end_offset());
    assert!(end >= history.durable, "{at_crash}: {end} of {} are lost", history.durable);
    assert!(start <= history.start, "{at_crash}: begins at {start}, not at {}", history.start);
    let model = history.before.as_ref().unwrap_or(&history.model).cut(end);
    let clean = s.dir.cleaner_offsets().unwrap().get(&partition()).copied().unwrap_or(0);
    compare(&s.log, &model, clean, at_crash);
    compare_producers(&s.log, &model, at_crash);
    for entry in disk.list(&s.dir.partition_dir(&partition())).unwrap() {
        let name = &entry.name;
        let rest = [".cleaned", ".swap", ".deleted"].iter().any(|stage| name.ends_with(stage));
        assert!(!rest, "{at_crash}: {name} is left");
    }

    // Closed clean and opened again it is the same.
    let mut later = History::default();
    s.sync(&mut later).unwrap();
    s.log.close_clean().unwrap();
    s.checkpoint().unwrap();
    s.dir.mark_clean(1).unwrap();
    drop(s);
    let s = open(&disk, clock, policy, false).unwrap();
    assert_eq!((s.log.log_start_offset(), s.log.log_end_offset()), (start, end), "{at_crash}");
    compare(&s.log, &model, clean, at_crash);
    compare_producers(&s.log, &model, at_crash);
    drop(s);

    // From the log alone too.
    let dir = Path::new(ROOT).join("t-0");
    for entry in disk.list(&dir).unwrap() {
        if entry.name.ends_with("index") || entry.name.ends_with(".snapshot") {
            disk.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
    let mut s = open(&disk, clock, policy, true).unwrap();
    assert_eq!((s.log.log_start_offset(), s.log.log_end_offset()), (start, end), "{at_crash}");
    if start == 0 {
        compare(&s.log, &model, clean, at_crash);
        compare_producers(&s.log, &model, at_crash);
    }

    // And it goes on: what could not be cleaned before is cleaned now.
    s.log.roll(clock.now()).unwrap();
    s.sync(&mut later).unwrap();
    clock.advance(2 * RETENTION);
    let clean = s.clean(&mut later, MAP_BYTES).unwrap();
    if start == 0 {
        assert_eq!(clean, model.last_stable().min(s.log.log_end_offset()).min(clean), "{at_crash}");
        compare(&s.log, &model, clean, at_crash);
    }
    s.remove(&mut later).unwrap();
}

fn run(crash_at: Option<u64>, seed: u64, policy: Policy) -> (SimDisk, SimClock, History) {
    tell(
        crash_at,
        seed,
        |phases| History { phases, ..History::default() },
        |disk, clock, history| scenario(disk, clock, policy, history),
    )
}

fn crash_everywhere(policy: Policy) {
    let (whole, clock, history) = run(None, 1, policy);
    let mut tally = whole.tally();
    // Without the policy `delete` there is nothing for retention to do.
    tally.retain(|(name, _)| policy == Policy::CompactAndDelete || *name != "retention");
    check(&whole.restart(Loss::Power), &clock, policy, &history, "no crash");
    let operations = whole.operations();
    let seeds = 2;
    for at in 1..=operations {
        for seed in 0..seeds {
            let loss = if seed == 0 { Loss::Process } else { Loss::Power };
            let (disk, clock, history) = run(Some(at), at * seeds + seed, policy);
            let at_crash = format!("{policy:?}, crash at operation {at} of {operations}, seed {seed}, {loss:?}");
            check(&disk.restart(loss), &clock, policy, &history, &at_crash);
        }
    }
    let every = [Operation::Create, Operation::Write, Operation::SetLen, Operation::Sync, Operation::Rename];
    summary(&format!("{policy:?}"), &tally, seeds, &[&every[..], &[Operation::Remove, Operation::SyncDir]].concat());
}

#[test]
fn a_crash_at_any_file_operation_of_a_compacted_log() {
    crash_everywhere(Policy::Compact);
}

#[test]
fn a_crash_at_any_file_operation_of_a_log_that_is_compacted_and_deleted() {
    crash_everywhere(Policy::CompactAndDelete);
}
