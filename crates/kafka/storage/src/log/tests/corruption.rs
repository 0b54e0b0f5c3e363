//! Reads and searches that do not verify batches still tell a corrupt header from a gap.

use super::replicas::overwrite;
use super::*;

fn corrupt_offset<T: std::fmt::Debug>(read: Result<T, ReadError>) -> i64 {
    match read {
        Err(ReadError::Corrupt { offset, .. }) => offset,
        other => panic!("{other:?}"),
    }
}

/// The first segment has the offsets below 30, in three batches without index entries. Returns the position of the second.
fn two_segments(place: &Fixture) -> (Log, usize) {
    let (mut log, _) = place.open(LogConfig { index_interval_bytes: 4_000, ..small() }, true, 0);
    fill(&mut log, 1);
    let second = log.size() as usize;
    fill(&mut log, 2);
    log.roll(NOW).unwrap();
    fill(&mut log, 1);
    (log, second)
}

#[test]
fn nothing_passes_a_corrupt_header() {
    // A length of zero, a length beyond the segment, and an unknown format.
    for (field, bytes) in [(8, &[0; 4][..]), (8, &[0, 1, 0, 0]), (16, &[9])] {
        let place = Fixture::new();
        let (log, second) = two_segments(&place);
        overwrite(&log, second + field, bytes);

        for offset in [15, 25] {
            assert_eq!(corrupt_offset(log.read(offset, 1_000, 40, true)), 10);
            assert_eq!(corrupt_offset(log.read_batches(offset, 1_000)), 10);
            assert_eq!(corrupt_offset(log.offset_for_timestamp(NOW + offset)), 10);
        }
        for offset in [5, 35] {
            assert_eq!(log.read_batches(offset, 1).unwrap().len(), batch(offset - 5, 10).len());
            assert_eq!(log.offset_for_timestamp(NOW + offset).unwrap().unwrap().offset, offset);
        }
    }
}

#[test]
fn a_search_by_time_does_not_use_corrupt_records() {
    let place = Fixture::new();
    let (log, second) = two_segments(&place);
    overwrite(&log, second + 70, &[0xff; 8]);

    assert_eq!(corrupt_offset(log.offset_for_timestamp(NOW + 15)), 10);
    assert_eq!(log.offset_for_timestamp(NOW + 25).unwrap().unwrap().offset, 25);
}

#[test]
fn an_index_entry_inside_a_batch_hides_no_record() {
    let place = Fixture::new();
    let (mut log, _) = place.open(small(), true, 0);
    fill(&mut log, 20);
    log.close_clean().unwrap();
    let index = place.file("00000000000000000000.index");
    let mut bytes = std::fs::read(&index).unwrap();
    // The second entry. The last one is checked when the log is opened.
    assert!(bytes.len() > 16);
    bytes[15] ^= 0x20;
    std::fs::write(&index, bytes).unwrap();

    let (log, _) = place.open(small(), true, 200);
    for offset in 0..200 {
        let read = log.read_batches(offset, 1).unwrap();
        assert_eq!(Batches::new(&read).flatten().next().unwrap().header.base_offset, offset / 10 * 10);
        assert_eq!(log.offset_for_timestamp(NOW + offset).unwrap().unwrap().offset, offset);
    }
}
