//! Old messages come out as batches with the same offsets, times, keys and values.

use super::*;
use crate::batch::Batches;

/// A message as a producer before 0.11 wrote it.
fn message(
    offset: i64,
    magic: u8,
    attributes: u8,
    timestamp: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Vec<u8> {
    let mut content = vec![magic, attributes];
    if magic == 1 {
        content.extend(timestamp.to_be_bytes());
    }
    for part in [key, value] {
        content.extend(part.map_or(-1, |part| part.len() as i32).to_be_bytes());
        content.extend(part.unwrap_or_default());
    }
    let crc = crc_fast::crc32_iso_hdlc(&content);
    [&offset.to_be_bytes()[..], &(content.len() as i32 + 4).to_be_bytes(), &crc.to_be_bytes(), &content].concat()
}

type Read = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);

fn read_all(records: &[u8]) -> Vec<Read> {
    let (mut all, mut scratch) = (Vec::new(), Vec::new());
    for batch in Batches::new(records) {
        let batch = batch.unwrap();
        batch.check_crc().unwrap();
        for record in batch.records(&mut scratch).unwrap() {
            let record = record.unwrap();
            let (key, value) = (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
            all.push((record.offset, record.timestamp, key, value));
        }
    }
    all
}

fn read(offset: i64, timestamp: i64, value: &[u8]) -> Read {
    (offset, timestamp, None, Some(value.to_vec()))
}

#[test]
fn old_messages_keep_offsets_times_keys_and_values() {
    let records = [
        message(3, 0, 0, 0, Some(b"k"), None),
        message(5, 1, 0, 70, None, Some(b"b")),
        message(6, 1, LOG_APPEND_TIME, 80, None, Some(b"c")),
        message(7, 1, LOG_APPEND_TIME, 81, None, Some(b"d")),
        message(8, 1, 0, 9, None, Some(b"cut"))[..30].to_vec(),
    ]
    .concat();
    assert!(is_legacy(&records));
    let expected = [(3, -1, Some(b"k".to_vec()), None), read(5, 70, b"b"), read(6, 80, b"c"), read(7, 81, b"d")];
    assert_eq!(read_all(&upgrade(&records, true).unwrap()), expected);
}

#[test]
fn compressed_messages_are_decompressed_with_their_offsets() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4] {
        let wrapped = |inner: &[u8]| {
            let mut compressed = Vec::new();
            codec.compress(None, inner, &mut compressed).unwrap();
            compressed
        };
        let id = codec.id() as u8;
        // Inner offsets of magic 1 are relative; compaction has removed the one between.
        let inner = [message(0, 1, 0, 10, None, Some(b"a")), message(2, 1, 0, 12, None, Some(b"c"))].concat();
        let relative = message(42, 1, id, 12, None, Some(&wrapped(&inner)));
        assert_eq!(read_all(&upgrade(&relative, true).unwrap()), [read(40, 10, b"a"), read(42, 12, b"c")], "{codec}");
        let appended = message(42, 1, id | LOG_APPEND_TIME, 99, None, Some(&wrapped(&inner)));
        assert_eq!(read_all(&upgrade(&appended, true).unwrap()), [read(40, 99, b"a"), read(42, 99, b"c")], "{codec}");
        // Inner offsets of magic 0 are absolute.
        let inner = [message(7, 0, 0, 0, None, Some(b"a")), message(8, 0, 0, 0, None, Some(b"b"))].concat();
        let mut compressed = wrapped(&inner);
        if codec == Codec::Lz4 {
            // Those producers wrote no content size, and a wrong checksum of the header.
            compressed[4] &= !0x08;
            compressed.splice(6..15, [0x5a]);
        }
        let absolute = message(8, 0, id, 0, None, Some(&compressed));
        assert_eq!(read_all(&upgrade(&absolute, true).unwrap()), [read(7, -1, b"a"), read(8, -1, b"b")], "{codec}");
    }
}

#[test]
fn batches_after_old_messages_are_copied() {
    let mut batch = BatchBuilder::new(BatchOptions { base_offset: 2, ..BatchOptions::default() });
    batch.append(5, None, Some(b"new"));
    let batch = batch.build().unwrap();
    assert!(!is_legacy(&batch));
    let records = [&message(1, 1, 0, 4, None, Some(b"old"))[..], &batch].concat();
    assert_eq!(read_all(&upgrade(&records, true).unwrap()), [read(1, 4, b"old"), read(2, 5, b"new")]);
}

#[test]
fn corrupt_messages_are_errors() {
    let good = message(1, 1, 0, 4, None, Some(b"value"));
    let mut flipped = good.clone();
    *flipped.last_mut().unwrap() ^= 1;
    assert!(matches!(upgrade(&flipped, true), Err(BatchError::Crc { .. })));
    assert!(upgrade(&flipped, false).is_ok());
    let mut long_value = good.clone();
    long_value[33] = 200;
    assert!(upgrade(&long_value, false).is_err());
    let mut no_length = good;
    no_length[8..12].copy_from_slice(&3_i32.to_be_bytes());
    assert!(upgrade(&no_length, false).is_err());
}
