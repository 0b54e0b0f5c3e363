//! Overwrites corrupt batches in place, so that no offset or index changes.

use std::io::{self, IoSlice};
use std::ops::Range;

use andiron_protocol::batch::{Batch, BatchError, BatchHeader, Batches, HEADER_BYTES};

use super::Log;
use super::verify::{Cursor, SegmentView};
use crate::disk::OpenMode;
use crate::txn_index::{self, AbortedTransaction};
use crate::types::LogError;

/// An empty file that makes the next replay of the producer state correct the transaction indexes, also after a crash.
pub(super) const STALE_TXN_INDEXES: &str = "andiron-stale-transactions";

/// The position of the checksum in a batch. It covers everything after it.
const CRC: Range<usize> = 17..21;
/// The CRC-32C polynomial, reflected.
const POLYNOMIAL: u32 = 0x82F6_3B78;

impl Log {
    /// Repairs the corruption that a read at `offset` runs into, using another replica's batches from that offset on. Without
    /// `replica` only a single flipped bit can be corrected. Returns false if the corruption remains.
    pub fn repair(&mut self, offset: i64, replica: Option<&[u8]>) -> Result<bool, LogError> {
        self.online()?;
        let read = self.read_verified(offset, 0, self.end, true)?;
        let Some(damage) = read.damage.filter(|_| read.range.is_none()) else { return Ok(true) };
        let unlisted = match replica {
            Some(batches) => self.unlisted_epoch_of_copy(damage, batches),
            None => self.unlisted_epoch(damage),
        };
        if let Some(header) = self.io("reading", unlisted)?
            && self.epochs.correct(header.partition_leader_epoch, header.base_offset..header.next_offset())
        {
            self.write_epochs()?;
            if replica.is_none() {
                return Ok(true);
            }
        }
        let patch = match replica {
            Some(batches) => self.view(damage.segment).matching_batches(damage, batches),
            None => self.view(damage.segment).corrected_batch(damage),
        };
        let Some(patch) = self.io("reading", patch)? else { return Ok(false) };
        if self.replayed_damage.is_some() && !self.has_stale_txn_indexes {
            let created = self.disk.open(&self.dir.join(STALE_TXN_INDEXES), OpenMode::Create).map(drop);
            self.unless_full("repairing", created)?;
            self.sync_names()?;
            self.has_stale_txn_indexes = true;
        }
        self.write_patch(damage, &patch)?;
        Ok(true)
    }

    /// Corrects a single flipped bit in the batch at which the scan of a segment has stopped. The segment's size and the log
    /// end are not known yet, so its file's `len` and the recovery point stand for them.
    pub(super) fn correct_unscanned_batch(
        &mut self,
        damage: Cursor,
        len: u64,
        recovery_point: i64,
    ) -> Result<bool, LogError> {
        let end = self.segments.get(damage.segment + 1).map_or(recovery_point, |next| next.base);
        let patch = SegmentView { len, end, ..self.view(damage.segment) }.corrected_batch(damage);
        let Some(patch) = self.io("reading", patch)? else { return Ok(false) };
        self.write_patch(damage, &patch)?;
        tracing::warn!(partition = %self.partition, offset = damage.offset, "recovery corrected a flipped bit");
        Ok(true)
    }

    fn write_patch(&mut self, damage: Cursor, patch: &[u8]) -> Result<(), LogError> {
        self.segments[damage.segment].version = std::sync::Arc::new(());
        let file = self.io("repairing", self.segments[damage.segment].log())?.clone();
        self.unless_full("repairing", file.write_at(&[IoSlice::new(patch)], damage.position))?;
        self.fail("repairing", file.sync_data())
    }

    /// Replays the producer state again if it was replayed over a corrupt batch; to be called after [`Log::repair`]. Such a
    /// header can leave a transaction that never ends, or hide a producer's last batches and the abort of their transaction.
    /// The same holds for a transaction index that was rebuilt over it.
    pub fn reload_repaired(&mut self, now: i64) -> Result<(), LogError> {
        if self.replayed_damage.is_some() {
            self.reload_producers(now, None, true)?;
        }
        self.complete_txn_indexes()
    }

    /// Replaces the entries from the offset `from` on by those that a replay of intact batches has found.
    pub(super) fn correct_txn_indexes(&mut self, from: i64, replayed: &[AbortedTransaction]) -> Result<(), LogError> {
        for at in self.floor_segment(from)..self.segments.len() {
            let (path, offsets) = (self.segments[at].path("txnindex"), self.segments[at].base..self.segment_end(at));
            let stored = self.io("reading", txn_index::read(&*self.disk, &path))?;
            let earlier = stored.iter().filter(|aborted| aborted.last_offset < from);
            let later = replayed.iter().filter(|aborted| offsets.contains(&aborted.last_offset));
            let correct: Vec<_> = earlier.chain(later).copied().collect();
            if correct != stored {
                let written = txn_index::replace(&*self.disk, &path, &correct);
                self.unless_full("indexing", written)?;
            }
        }
        let removed = self.disk.remove_file(&self.dir.join(STALE_TXN_INDEXES));
        self.fail("indexing", removed)?;
        self.has_stale_txn_indexes = false;
        Ok(())
    }

    /// Corrects single flipped bits in a range of offsets. Returns the offset of the first batch that needs another replica.
    pub fn correct_flipped_bits(&mut self, mut offset: i64, below: i64) -> Result<Option<i64>, LogError> {
        let mut corrected = None;
        loop {
            let read = self.read_verified(offset, usize::MAX, below, true)?;
            if read.range.is_some() {
                offset = read.next_offset;
            } else if read.damage.is_none()
                || corrected.replace(offset) == Some(offset)
                || !self.repair(offset, None)?
            {
                return Ok(read.damage.map(|_| offset));
            }
        }
    }

    /// The header at `damage` if the next batch confirms its leader epoch against an earlier one in the checkpoint. It is then the
    /// checkpoint that is wrong.
    fn unlisted_epoch(&self, damage: Cursor) -> io::Result<Option<BatchHeader>> {
        let view = self.view(damage.segment);
        let Some(header) = view.header_at(damage.position)? else { return Ok(None) };
        let following = view.header_at(damage.position + header.size() as u64)?;
        let following =
            following.map(|next| next.partition_leader_epoch).or(self.epochs.epoch_for(header.next_offset()));
        let listed = self.epochs.epoch_for(header.last_offset().max(damage.offset));
        let in_order = header.base_offset >= damage.offset;
        Ok((in_order && following == Some(header.partition_leader_epoch) && listed.is_some() && listed < following)
            .then_some(header))
    }

    /// The header of another replica's copy of the batch at `damage`, if the checkpoint has another leader epoch for it. A
    /// recovery has then rebuilt the checkpoint from a corrupt header.
    fn unlisted_epoch_of_copy(&self, damage: Cursor, batches: &[u8]) -> io::Result<Option<BatchHeader>> {
        let Ok(copy @ Batch { header, bytes }) = Batch::first(batches) else { return Ok(None) };
        let local = self.view(damage.segment).bytes_at(damage.position, bytes.len())?;
        let is_same =
            header.base_offset >= damage.offset && local.is_some_and(|local| local[CRC.start..] == bytes[CRC.start..]);
        let is_listed = self.epochs.epoch_for(header.last_offset()) == Some(header.partition_leader_epoch);
        Ok((is_same && !is_listed && copy.check_crc().is_ok()).then_some(header))
    }
}

impl SegmentView<'_> {
    /// The shortest prefix of `batches` that exactly fills the space up to a later batch. A replica that was compacted
    /// differently has none.
    fn matching_batches(&self, damage: Cursor, batches: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut cursor = damage;
        for batch in Batches::new(batches).flatten() {
            let Some(local) = self.bytes_at(cursor.position, batch.bytes.len())? else { break };
            if !self.is_valid(&batch, cursor)? {
                break;
            }
            (cursor.position, cursor.offset) = (cursor.position + local.len() as u64, batch.header.next_offset());
            let same_batch = local[CRC] == batch.bytes[CRC] || local[CRC.end..] == batch.bytes[CRC.end..];
            let following = self.offset_at(cursor.position)?;
            if following == Some(cursor.offset) || (same_batch && following > Some(cursor.offset)) {
                return Ok(Some(batches[..(cursor.position - damage.position) as usize].to_vec()));
            }
        }
        Ok(None)
    }

    /// The valid batch that differs from the corrupt one in a single bit.
    fn corrected_batch(&self, damage: Cursor) -> io::Result<Option<Vec<u8>>> {
        let Cursor { position, offset, .. } = damage;
        let Some(stored) = self.bytes_at(position, HEADER_BYTES)? else { return Ok(None) };
        // First a bit that the checksum locates, then each bit before the checksum.
        for header_bit in [None].into_iter().chain((0..CRC.start * 8).map(Some)) {
            let mut candidate = stored.clone();
            header_bit.into_iter().for_each(|bit| flip(&mut candidate, bit));
            let Ok(header) = BatchHeader::read(&candidate) else { continue };
            let Some(following) = self.offset_at(position + header.size() as u64)? else { continue };
            // Next to an offset gap, several base offsets would be valid.
            let moved = header_bit.is_some_and(|bit| bit < 64);
            if moved && (header.base_offset != offset || header.next_offset() != following) {
                continue;
            }
            let Some(mut bytes) = self.bytes_at(position, header.size())? else { continue };
            let Some(bit) = header_bit.or_else(|| flipped_bit(&Batch { header, bytes: &bytes })) else { continue };
            flip(&mut bytes, bit);
            if let Ok(batch) = Batch::first(&bytes)
                && self.is_valid(&batch, damage)?
            {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }
}

fn flip(bytes: &mut [u8], bit: usize) {
    bytes[bit / 8] ^= 1 << (bit % 8);
}

/// The one bit that explains a checksum mismatch. A CRC is linear: the difference between the stored and the computed value
/// depends only on the bit's distance from the end.
fn flipped_bit(batch: &Batch<'_>) -> Option<usize> {
    let Err(BatchError::Crc { stored, computed }) = batch.check_crc() else { return None };
    let syndrome = stored ^ computed;
    if syndrome.is_power_of_two() {
        return Some(CRC.start * 8 + syndrome.swap_bytes().trailing_zeros() as usize);
    }
    let mut remainder = 1u32;
    (CRC.end * 8..batch.bytes.len() * 8).rev().find(|_| {
        remainder = (remainder >> 1) ^ ((remainder & 1) * POLYNOMIAL);
        remainder == syndrome
    })
}
