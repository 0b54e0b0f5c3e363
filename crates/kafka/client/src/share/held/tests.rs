//! The records that a share consumer holds, and their acknowledgements.

use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use uuid::Uuid;

use super::*;

const ID: PartitionId = (Uuid::from_u128(7), 0);

/// One batch from offset 0 to 9 that has only the records 1, 2, 3 and 7 left.
fn compacted() -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for offset in [1, 2, 3, 7] {
        builder.append_at(offset, 0, None, Some(b"v"), std::iter::empty());
    }
    builder.set_last_offset_delta(9);
    builder.build().unwrap()
}

fn acquire(held: &mut Held, batches: &Bytes, ranges: &[(i64, i64, i16)]) -> Result<Vec<(i64, i16)>, FetchError> {
    let range = |&(first, last, count): &(i64, i64, i16)| {
        AcquiredRecords::default().with_first_offset(first).with_last_offset(last).with_delivery_count(count)
    };
    let records =
        held.acquire((ID, &TopicPartition::new("t", 0)), batches, ranges.iter().map(range).collect(), true)?;
    Ok(records.iter().map(|each| (each.record.offset, each.delivery_count)).collect())
}

fn sent(held: &mut Held) -> Vec<(i64, i64, i8)> {
    held.take_acknowledgements().remove(&ID).map(|taken| taken.runs).unwrap_or_default()
}

#[test]
fn only_acquired_records_are_delivered_and_only_missing_ones_are_gaps() {
    let mut held = Held::default();
    assert_eq!(acquire(&mut held, &compacted(), &[(2, 4, 1), (6, 11, 3)]).unwrap(), [(2, 1), (3, 1), (7, 3)]);
    held.accept_all();
    assert_eq!(sent(&mut held), [(2, 3, 1), (4, 4, GAP), (6, 6, GAP), (7, 7, 1), (8, 9, GAP), (10, 11, RELEASE)]);
    assert_eq!(sent(&mut held), []);
}

#[test]
fn a_record_stays_held_until_its_acknowledgement_is_taken() {
    let (mut held, partition) = (Held::default(), TopicPartition::new("t", 0));
    acquire(&mut held, &compacted(), &[(1, 3, 1)]).unwrap();
    assert!(held.acknowledge(&partition, 1, AcknowledgeType::Reject));
    assert!(held.acknowledge(&partition, 3, AcknowledgeType::Reject));
    assert!(!held.acknowledge(&partition, 7, AcknowledgeType::Accept));
    assert_eq!(sent(&mut held), [(1, 1, 3), (3, 3, 3)]);

    assert!(held.has_unacknowledged() && !held.acknowledge(&partition, 1, AcknowledgeType::Accept));
    assert!(held.acknowledge(&partition, 2, AcknowledgeType::Release) && !held.has_unacknowledged());
    assert_eq!(sent(&mut held), [(2, 2, RELEASE)]);
}

#[test]
fn the_offsets_of_a_corrupt_batch_are_released() {
    let (mut held, mut corrupt) = (Held::default(), compacted().to_vec());
    *corrupt.last_mut().unwrap() ^= 1;
    assert!(matches!(acquire(&mut held, &corrupt.into(), &[(0, 9, 1)]), Err(FetchError::Corrupt { offset: 0, .. })));
    assert_eq!(sent(&mut held), [(0, 9, RELEASE)]);
}
