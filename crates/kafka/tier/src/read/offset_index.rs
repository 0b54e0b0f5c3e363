//! Finds an offset in a segment's offset index. A large index is read by blocks, which its checksum cannot verify; the walk that
//! begins at an entry notices if that is wrong.

use super::{Objects, ReadError, Wanted, manifest, number, wanted_index};
use crate::RemoteSegment;
use crate::limits::{INDEX_BLOCK_BYTES, INDEX_GUESSES};
use crate::objects::Index;

/// The position of a batch that ends before `offset`, or 0.
pub(super) fn position_before(objects: &dyn Objects, segment: &RemoteSegment, offset: i64) -> Result<u64, ReadError> {
    let Some(index) = wanted_index(segment, &objects.get(manifest(segment))?, Index::Offset)? else { return Ok(0) };
    let relative = offset - segment.offsets.start;
    let Some((start, end)) = large_range(&index) else {
        return Ok(last_before(objects.get(index)?.as_chunks().0, relative).map_or(0, |(_, position)| position));
    };

    // The blocks that may have a later entry than the one at `position`, and their relative offsets.
    let mut blocks = 0..(end - start).div_ceil(INDEX_BLOCK_BYTES);
    let mut offsets = 0..segment.offsets.end - segment.offsets.start;
    let mut position = 0;
    let mut steps = 0;
    while !blocks.is_empty() && relative > offsets.start {
        let interpolated = (relative - offsets.start) as f64 / (offsets.end - offsets.start).max(1) as f64;
        let fraction = if steps < INDEX_GUESSES { interpolated } else { 0.5 };
        let count = blocks.end - blocks.start;
        let block = blocks.start + ((fraction * count as f64) as u64).min(count - 1);
        let first = start + block * INDEX_BLOCK_BYTES;
        let range = Some((first, end.min(first + INDEX_BLOCK_BYTES)));
        let bytes = objects.get(Wanted { key: index.key.clone(), range, checksum: None })?;

        let entries = bytes.as_chunks().0;
        match last_before(entries, relative) {
            Some((at, found)) if at + 1 < entries.len() => return Ok(found),
            Some((at, found)) => {
                position = found;
                blocks.start = block + 1;
                offsets.start = number(&entries[at][..4]);
            }
            None => {
                blocks.end = block;
                offsets.end = entries.first().map_or(offsets.end, |entry| number(&entry[..4]));
            }
        }
        steps += 1;
    }
    Ok(position)
}

/// Requests what a read from the start of a segment needs, apart from its batches.
pub(super) fn prefetch(objects: &dyn Objects, segment: &RemoteSegment) {
    let index = objects.prefetch(manifest(segment)).and_then(|it| wanted_index(segment, &it, Index::Offset).ok()?);
    index.filter(|index| large_range(index).is_none()).and_then(|index| objects.prefetch(index));
}

fn large_range(index: &Wanted) -> Option<(u64, u64)> {
    index.range.filter(|(start, end)| end - start > INDEX_BLOCK_BYTES)
}

/// The number and the position of the last entry below a relative offset.
fn last_before(entries: &[[u8; 8]], relative: i64) -> Option<(usize, u64)> {
    let at = entries.partition_point(|entry| number(&entry[..4]) < relative).checked_sub(1)?;
    Some((at, number(&entries[at][4..]).cast_unsigned()))
}
