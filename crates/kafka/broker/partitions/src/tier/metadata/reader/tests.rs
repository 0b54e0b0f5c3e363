//! A reader that starts from a snapshot ends as one that reads the whole log.

use andiron_protocol::Uuid;
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_tier::records::{Author, LogStart};
use andiron_tier::{Lineage, RemoteSegment, SegmentState, snapshot};

use super::*;

const SOURCE: PartitionId = (Uuid::from_u128(1), 0);

/// A batch for each offset. Segments get three each, and end in every state. From `diverges_at` on, they are those of another leader.
fn log(end: i64, diverges_at: i64) -> Vec<Vec<u8>> {
    let (author, lineage) = (
        Author { broker_id: 1, timestamp: 0 },
        Lineage { start: 0, local_start: 0, end: 0, epochs: Vec::new(), tier_epoch: 0 },
    );
    let batch = |base_offset: i64| {
        let (number, leader_epoch) = (base_offset / 3, i32::from(base_offset >= diverges_at));
        let id = Uuid::from_u128((2 * number + i64::from(leader_epoch)) as u128);
        let segment =
            RemoteSegment::without_objects(id, "t".into(), (Uuid::max(), number as i32 % 2), &lineage, number + 1);
        let start = Some(LogStart { offset: number, leader_epoch });
        let record = match (base_offset % 3, number % 5) {
            (0, _) | (_, 0) => {
                Record::copy_started(&RemoteSegment { metadata_offset: Some(number), ..segment }, author)
            }
            (2, 1) => Record::ended(&segment, author),
            (2, 2) => Record::update(&segment, SegmentState::DeleteFinished, start, author),
            _ => Record::update(&segment, SegmentState::CopyFinished, None, author),
        };
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset,
            partition_leader_epoch: leader_epoch,
            ..BatchOptions::default()
        });
        builder.append(0, None, Some(&record.encode().unwrap()));
        builder.build().unwrap().to_vec()
    };
    (0..end).map(batch).collect()
}

/// Returns the lowest offset that was read.
fn read(progress: &mut Progress, log: &[Vec<u8>]) -> i64 {
    let (end, mut lowest) = (log.len() as i64, i64::MAX);
    loop {
        let offset = progress.resume_at(0, end);
        if offset == end {
            return lowest;
        }
        lowest = lowest.min(offset);
        progress.replay(0, &log[offset as usize..].concat(), end, &mut BTreeSet::new()).unwrap();
    }
}

fn saved() -> Vec<u8> {
    let mut progress = Progress::default();
    read(&mut progress, &log(90, i64::MAX));
    let (last_batch, partitions) = progress.take_snapshot().unwrap();
    assert!(progress.take_snapshot().is_none());
    snapshot::encode(SOURCE, last_batch, &partitions).unwrap()
}

#[test]
fn a_snapshot_is_used_only_if_the_log_has_its_last_batch() {
    for (end, diverges_at, lowest) in
        [(90, 90, 89), (120, 120, 89), (120, 90, 89), (120, 60, 0), (90, 87, 0), (89, 89, 0), (30, 30, 0)]
    {
        let (last_batch, partitions) = snapshot::decode(SOURCE, &saved()).unwrap();
        let (mut resumed, mut whole, log) =
            (Progress::from_snapshot(last_batch, partitions), Progress::default(), log(end, diverges_at));
        assert_eq!(read(&mut resumed, &log), lowest, "{end}, {diverges_at}");
        read(&mut whole, &log);
        assert_eq!(format!("{:?}", resumed.partitions), format!("{:?}", whole.partitions), "{end}, {diverges_at}");
    }
}

#[test]
fn a_snapshot_that_is_damaged_or_of_another_topic_is_not_used() {
    let bytes = saved();
    assert!(snapshot::decode((Uuid::from_u128(2), 0), &bytes).is_none());
    assert!(snapshot::decode((SOURCE.0, 1), &bytes).is_none());
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        assert!(snapshot::decode(SOURCE, &flipped).is_none() && snapshot::decode(SOURCE, &bytes[..at]).is_none());
    }
}
