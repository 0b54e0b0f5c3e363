//! Turns a closed segment into objects. Each batch is verified on its way to the store, and the offset and time indexes are built
//! from the verified batches, so that the only copy that will be left has no damage of the local one.

use std::io;

use andiron_protocol::batch::{Batch, BatchHeader, Batches, HEADER_BYTES};
use andiron_protocol::crc::crc32c;
use andiron_storage::ClosedSegment;
use bytes::Bytes;

use crate::limits::{COPY_PIECE_BYTES, INDEX_INTERVAL_BYTES, TIME_BLOCK_BYTES};
use crate::objects::{self, Object};
use crate::records::Author;
use crate::{RemoteSegment, Summary};

/// Yields the pieces of [`Object::Log`].
pub struct SegmentCopy {
    segment: RemoteSegment,
    local: ClosedSegment,
    position: usize,
    next_offset: i64,
    is_corrupt: bool,
    indexes: Indexes,
}

/// The entries so far, and what the next ones will have.
#[derive(Default)]
struct Indexes {
    offsets: Vec<u8>,
    offsets_position: usize,
    times: Vec<u8>,
    /// The greatest timestamp with its relative offset, and whether `times` has it.
    newest: Option<(i64, u32, bool)>,
    blocks: Vec<(i64, i64)>,
    block_position: usize,
    scratch: Vec<u8>,
}

impl SegmentCopy {
    pub fn new(segment: RemoteSegment, local: ClosedSegment) -> SegmentCopy {
        let next_offset = segment.offsets.start;
        SegmentCopy { segment, local, position: 0, next_offset, is_corrupt: false, indexes: Indexes::default() }
    }

    /// The offset of the corrupt batch that has ended the copy.
    pub fn corrupt_offset(&self) -> Option<i64> {
        self.is_corrupt.then_some(self.next_offset)
    }

    /// The segment with its summary, and the other objects by their keys; `None` unless all pieces were taken.
    pub fn finish(&mut self, chunk_bytes: u32, author: Author) -> Option<(RemoteSegment, Vec<(String, Bytes)>)> {
        if self.position < self.local.log.len {
            return None;
        }
        self.indexes.add_time();
        let (Indexes { offsets, times, blocks, .. }, local) = (&self.indexes, &self.local);
        let indexes: [&[u8]; 5] =
            [offsets, times, &local.producer_snapshot, &local.epoch_checkpoint, &local.transaction_index];
        let timestamps: Vec<u8> = blocks.iter().flat_map(|&(end, min)| [end, min]).flat_map(i64::to_be_bytes).collect();
        let summary = Summary {
            min_timestamp: blocks.iter().map(|(_, min)| *min).min().unwrap_or(i64::MAX),
            checksums: std::array::from_fn(|at| crc32c(indexes.get(at).copied().unwrap_or(&timestamps))),
        };
        let manifest = objects::manifest(&self.segment, indexes.map(<[u8]>::len), chunk_bytes, author);
        let contents =
            [(Object::Indexes, indexes.concat()), (Object::Timestamps, timestamps), (Object::Manifest, manifest)];
        let contents = contents.map(|(object, bytes)| (self.segment.key(object), Bytes::from(bytes)));
        Some((RemoteSegment { summary: Some(summary), ..self.segment.clone() }, contents.into()))
    }

    fn read(&self, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len.min(self.local.log.len - self.position)];
        self.local.log.file.read_exact_at(&mut bytes, self.position as u64)?;
        Ok(bytes)
    }

    fn next_piece(&mut self) -> io::Result<Bytes> {
        let first_bytes = BatchHeader::read(&self.read(HEADER_BYTES)?).map_or(0, |header| header.size());
        let (mut bytes, from) = (self.read(first_bytes.max(COPY_PIECE_BYTES))?, self.position);
        for batch in Batches::new(&bytes).flatten() {
            if !self.segment.is_valid(&batch, self.next_offset) {
                break;
            }
            self.indexes.add(&batch, self.position, self.segment.offsets.start);
            (self.position, self.next_offset) = (self.position + batch.bytes.len(), batch.header.next_offset());
        }
        if self.position == from {
            self.is_corrupt = true;
            return Err(io::Error::other(format!("the local batch at offset {} is corrupt", self.next_offset)));
        }
        bytes.truncate(self.position - from);
        Ok(bytes.into())
    }
}

impl Iterator for SegmentCopy {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        (self.position < self.local.log.len).then(|| self.next_piece())
    }
}

impl Indexes {
    fn add(&mut self, batch: &Batch<'_>, position: usize, base_offset: i64) {
        let header = &batch.header;
        let relative_offset = (header.last_offset() - base_offset) as u32;
        if header.max_timestamp > self.newest.map_or(-1, |(timestamp, ..)| timestamp) {
            self.newest = Some((header.max_timestamp, relative_offset, false));
        }
        if position - self.offsets_position > INDEX_INTERVAL_BYTES {
            self.offsets.extend([relative_offset, position as u32].into_iter().flat_map(u32::to_be_bytes));
            self.offsets_position = position;
            self.add_time();
        }

        let block = (header.next_offset(), min_timestamp(batch, &mut self.scratch));
        match self.blocks.last_mut().filter(|_| position - self.block_position < TIME_BLOCK_BYTES) {
            Some(last) => *last = (block.0, block.1.min(last.1)),
            None => {
                self.blocks.push(block);
                self.block_position = position;
            }
        }
    }

    fn add_time(&mut self) {
        if let Some((timestamp, relative_offset, is_added @ false)) = &mut self.newest {
            self.times.extend(timestamp.to_be_bytes().into_iter().chain(relative_offset.to_be_bytes()));
            *is_added = true;
        }
    }
}

/// Records that cannot be decoded may have any timestamp.
fn min_timestamp(batch: &Batch<'_>, scratch: &mut Vec<u8>) -> i64 {
    if batch.header.attributes.is_control() {
        return i64::MAX;
    }
    let Ok(records) = batch.records(scratch) else { return i64::MIN };
    records.map(|record| record.map_or(i64::MIN, |record| record.timestamp)).min().unwrap_or(i64::MAX)
}
