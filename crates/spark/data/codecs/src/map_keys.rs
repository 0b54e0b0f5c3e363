//! Removes duplicate keys from maps. In Avro and in Protobuf the last value wins.

use std::collections::HashSet;
use std::hash::Hash;

use andiron_values::SparkError;
use arrow::array::{Array, AsArray, BooleanArray, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, filter};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};

/// Up to this many entries, comparing all pairs of keys is faster than hashing them.
const PAIRWISE_ENTRIES_MAX: usize = 16;

/// Keeps only the last entry for each key of each map.
pub(super) fn without_repeated_keys(
    offsets: OffsetBuffer<i32>,
    entries: StructArray,
) -> Result<(OffsetBuffer<i32>, StructArray), SparkError> {
    let keys = entries.column(0);
    let replaced = if keys.is_empty() {
        Vec::new()
    } else if let Some(keys) = keys.as_string_view_opt() {
        // The first half of a view has the length and the first four bytes, which tell most keys apart.
        replaced(&offsets, |entry| (keys.views()[entry] as u64, keys.value(entry)))
    } else if let Some(keys) = keys.as_primitive_opt::<Decimal128Type>() {
        replaced(&offsets, |entry| keys.value(entry))
    } else {
        let keys = cast(keys, &DataType::Int64)?;
        let keys = keys.as_primitive::<Int64Type>();
        replaced(&offsets, |entry| keys.value(entry))
    };
    if replaced.is_empty() {
        return Ok((offsets, entries));
    }

    let mut is_kept = vec![true; entries.len()];
    replaced.into_iter().for_each(|entry| is_kept[entry] = false);
    let lengths = ranges(&offsets).map(|range| is_kept[range].iter().filter(|kept| **kept).count());
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok((offsets, filter(&entries, &BooleanArray::from(is_kept))?.as_struct().clone()))
}

fn ranges(offsets: &[i32]) -> impl Iterator<Item = std::ops::Range<usize>> {
    let index = |offset: i32| usize::try_from(offset).unwrap_or_default();
    offsets.windows(2).map(move |ends| index(ends[0])..index(ends[1]))
}

/// Returns the entries whose key occurs again later in the same map.
fn replaced<K: Hash + Eq>(offsets: &[i32], key: impl Fn(usize) -> K) -> Vec<usize> {
    let (mut replaced, mut few, mut many) = (Vec::new(), Vec::new(), HashSet::new());
    for range in ranges(offsets).filter(|range| range.len() > 1) {
        if range.len() > PAIRWISE_ENTRIES_MAX {
            many.clear();
            replaced.extend(range.rev().filter(|entry| !many.insert(key(*entry))));
            continue;
        }

        few.clear();
        for entry in range.rev() {
            let key = key(entry);
            if few.contains(&key) { replaced.push(entry) } else { few.push(key) }
        }
    }
    replaced
}
