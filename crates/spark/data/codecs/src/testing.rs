//! Helpers for the Avro and Protobuf tests.

use std::sync::Arc;

use andiron_values::Options;
use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use arrow::array::{Array, ArrayRef, BinaryViewArray};

use crate::json::{JsonWriteOptions, JsonWriter};

/// Formats nested values as `to_json` does, and other values as `show` does.
pub(super) fn shown(values: &ArrayRef) -> Vec<Option<String>> {
    if values.data_type().is_nested() {
        let writer = JsonWriter::new(JsonWriteOptions::parse(&Options::default(), Zone::UTC).unwrap());
        return writer.write(values).unwrap().iter().map(|text| text.map(str::to_owned)).collect();
    }
    let printer = Printer::new(values, Zone::UTC, true).unwrap();
    let text = |row| {
        let mut text = String::new();
        printer.write_or_null(row, &mut text);
        Some(text)
    };
    (0..values.len()).map(text).collect()
}

pub(super) fn records(records: &[&[u8]]) -> ArrayRef {
    Arc::new(BinaryViewArray::from_iter_values(records))
}

pub(super) fn from_hex(digits: &str) -> Vec<u8> {
    let pairs = digits.as_bytes().chunks(2).map(|two| std::str::from_utf8(two).unwrap());
    pairs.map(|two| u8::from_str_radix(two, 16).unwrap()).collect()
}

/// Returns variants of a record in which one byte is changed or removed, or some bytes are inserted.
pub(super) fn mutations(record: &[u8]) -> impl Iterator<Item = Vec<u8>> + '_ {
    (0..record.len()).flat_map(move |at| {
        let changed = [0x00, 0x01, 0x7F, 0x80, 0xFF].map(|byte| {
            let mut changed = record.to_vec();
            changed[at] = byte;
            changed
        });
        let without = [&record[..at], &record[at + 1..]].concat();
        let longer = [&record[..at], &[0xFF; 9], &record[at..]].concat();
        changed.into_iter().chain([without, longer])
    })
}
