//! Rebuilds the indexes that synced segments have lost. Corrupt batches stay in place: a truncation there would make a gap that
//! no fetch fills, or lose the only copy of the later records.

use std::collections::BTreeSet;
use std::io;

use andiron_protocol::batch::Batch;

use super::append::{apply_batch, control_of};
use super::verify::{Cursor, SegmentView};
use super::{Log, OpenLog};
use crate::disk::replace_small;
use crate::producer_state::{ProducerEntry, ProducerState, snapshot};
use crate::scan::{Scan, ScanError};
use crate::txn_index::{self, AbortedTransaction};
use crate::types::{LogError, RecoveryInfo, unless_gone};

/// Lists the base offsets of the segments whose transaction indexes were rebuilt over a corrupt batch.
pub(super) const INCOMPLETE_TXN_INDEXES: &str = "andiron-incomplete-transactions";

/// Parses [`INCOMPLETE_TXN_INDEXES`].
pub(super) fn parse_bases(bytes: &[u8]) -> BTreeSet<i64> {
    String::from_utf8_lossy(bytes).lines().filter_map(|line| line.parse().ok()).collect()
}

/// What the replay of a segment has found.
struct Replayed {
    base: i64,
    aborts: Vec<AbortedTransaction>,
    /// No batch was corrupt, from the last producer snapshot to the segment's end.
    is_complete: bool,
}

impl Log {
    /// Rebuilds the offset and time indexes of a segment. Without another replica to repair it from, also corrects flipped bits
    /// and removes a last batch of which the file has only a part.
    pub(super) fn rebuild_indexes(
        &mut self,
        at: usize,
        open: &OpenLog,
        recovered: &mut RecoveryInfo,
    ) -> Result<(), LogError> {
        let restarted = self.segments[at].restart(&self.config, false);
        let (_, len) = self.fail("recovering", restarted)?;
        let mut cursor = Cursor { segment: at, position: 0, offset: self.segments[at].base };
        let mut corrected = None;
        loop {
            let indexed = self.index_valid_batches(cursor, len);
            cursor = self.fail("recovering", indexed)?;
            if cursor.position == len {
                break;
            }
            let is_new = corrected.replace(cursor.position) != Some(cursor.position);
            if !open.replicated && is_new && self.correct_unscanned_batch(cursor, len, open.recovery_point)? {
                continue;
            }

            let view = SegmentView { len, ..self.view(at) };
            if !open.replicated && self.io("recovering", view.ends_inside_batch(cursor.position))? {
                recovered.truncated_bytes += len - cursor.position;
                let cut = self.segments[at].cut_at(cursor.position as u32);
                self.fail("recovering", cut)?;
                break;
            }
            cursor.position = self.io("recovering", view.position_after_damage(cursor.position))?;
            self.segments[at].skip_to(cursor.position as u32);
        }
        let trimmed = self.segments[at].deactivate();
        self.fail("recovering", trimmed)
    }

    /// Indexes the batches from `cursor` up to the first invalid one, and returns its place. `len` is the size of the file.
    fn index_valid_batches(&mut self, mut cursor: Cursor, len: u64) -> io::Result<Cursor> {
        let at = cursor.segment;
        let file = self.segments[at].log()?.clone();
        let mut scan = Scan::new(&*file, cursor.position, len);
        while let Some(batch) = next_batch(&mut scan)? {
            let header = batch.header;
            let in_order = header.base_offset == cursor.offset
                || (header.base_offset > cursor.offset
                    && self.is_compaction_gap(at, cursor.offset, &header, self.header_after(at, &header, len)?));
            let fits = header.last_offset_delta >= 0 && self.segments[at].can_index(header.last_offset());
            if !in_order || !fits || batch.check_crc().is_err() {
                break;
            }
            self.segments[at].note(&header, &self.config)?;
            cursor.position += header.size() as u64;
            cursor.offset = header.next_offset();
        }
        Ok(cursor)
    }

    /// Replaces a lost producer snapshot at the first segment of a tiered log by one with the aborted transactions that were
    /// open there. Only the transaction indexes still know where those began, and a recovery rebuilds them.
    pub(super) fn restore_first_snapshot(&mut self, log_start_offset: i64) -> Result<(), LogError> {
        let base = self.segments[0].base;
        if self.config.tier.is_none() || log_start_offset >= base || self.producers_at(base)?.is_some() {
            return Ok(());
        }
        let mut open = Vec::new();
        for segment in &self.segments {
            let aborts = self.io("reading", txn_index::read(&*self.disk, &segment.path("txnindex")))?;
            open.extend(aborts.into_iter().filter(|it| it.first_offset < base && it.last_offset >= base));
        }
        if open.is_empty() {
            return Ok(());
        }

        let producers = open.iter().map(|it| (it.producer_id, ProducerEntry::in_transaction(it.first_offset)));
        let bytes = snapshot::encode(&producers.collect());
        let written = replace_small(&*self.disk, &snapshot::path(&self.dir, base), &bytes);
        self.io("writing a producer snapshot", written)?;
        self.snapshots.insert(base);
        Ok(())
    }

    /// Writes the transaction indexes that the first `count` segments have lost together with their offset indexes. This comes
    /// before the rebuild of those, after which a segment looks like one without aborts.
    pub(super) fn restore_txn_indexes(&mut self, count: usize) -> Result<(), LogError> {
        let lacks = |at: usize, suffix: &str| !self.disk.exists(&self.segments[at].path(suffix));
        let lost = (0..count).filter(|at| lacks(*at, "index") && lacks(*at, "txnindex"));
        let replayed = self.replay_segments(&lost.map(|at| self.segments[at].base).collect())?;

        let incomplete = replayed.iter().filter(|it| !it.is_complete).map(|it| it.base);
        self.store_incomplete(incomplete.chain(self.incomplete_txn_indexes.iter().copied()).collect())?;
        replayed.iter().try_for_each(|it| self.store_aborts(it))
    }

    /// Rebuilds once more the transaction indexes whose corrupt batches have been repaired or truncated since.
    pub(super) fn complete_txn_indexes(&mut self) -> Result<(), LogError> {
        let listed = self.incomplete_txn_indexes.clone();
        for base in &listed {
            let at = self.floor_segment(*base);
            self.correct_flipped_bits(self.segments[at].base, self.segment_end(at))?;
        }
        let (complete, incomplete): (Vec<_>, Vec<_>) =
            self.replay_segments(&listed)?.into_iter().partition(|it| it.is_complete);
        let stored = complete.iter().try_for_each(|it| self.store_aborts(it));
        match stored.and_then(|()| self.store_incomplete(incomplete.iter().map(|it| it.base).collect())) {
            // The next repair or start tries again.
            Err(error) if error.is_no_space() => Ok(()),
            other => other,
        }
    }

    fn store_aborts(&self, replayed: &Replayed) -> Result<(), LogError> {
        let path = self.segments[self.floor_segment(replayed.base)].path("txnindex");
        if replayed.aborts.is_empty() && !self.disk.exists(&path) {
            return Ok(());
        }
        self.io("indexing", txn_index::replace(&*self.disk, &path, &replayed.aborts))
    }

    fn store_incomplete(&mut self, bases: BTreeSet<i64>) -> Result<(), LogError> {
        if bases == self.incomplete_txn_indexes {
            return Ok(());
        }
        let path = self.dir.join(INCOMPLETE_TXN_INDEXES);
        let lines: Vec<String> = bases.iter().map(|base| format!("{base}\n")).collect();
        let written = if bases.is_empty() {
            unless_gone(self.disk.remove_file(&path))
        } else {
            replace_small(&*self.disk, &path, lines.concat().as_bytes())
        };
        self.io("indexing", written)?;
        self.incomplete_txn_indexes = bases;
        Ok(())
    }

    /// Replays those of the segments with these base offsets that exist, each from the last producer snapshot before it.
    fn replay_segments(&self, bases: &BTreeSet<i64>) -> Result<Vec<Replayed>, LogError> {
        let Some((&first, &last)) = bases.first().zip(bases.last()) else { return Ok(Vec::new()) };
        let (mut state, from) = self.stored_producers(first)?;
        let mut is_complete = true;
        let mut all = Vec::new();
        for at in self.floor_segment(from)..=self.floor_segment(last) {
            let base = self.segments[at].base;
            if !is_complete && let Some(stored) = self.producers_at(base)? {
                state = stored;
                is_complete = true;
            }
            let mut replayed = self.io("reading", self.replay_segment(at, from, &mut state))?;
            is_complete &= replayed.is_complete;
            replayed.is_complete = is_complete;
            all.extend(bases.contains(&base).then_some(replayed));
        }
        Ok(all)
    }

    /// Replays a segment from the offset `from` on into `state`, without its indexes.
    fn replay_segment(&self, at: usize, from: i64, state: &mut ProducerState) -> io::Result<Replayed> {
        let view = self.view(at);
        let file = view.segment.log()?;
        let end = self.segments.get(at + 1).map_or(i64::MAX, |next| next.base);
        let mut next = view.segment.base;
        let mut replayed = Replayed { base: next, aborts: Vec::new(), is_complete: true };
        let mut scan = Scan::new(&**file, 0, view.len);
        while scan.position() < view.len {
            let position = scan.position();
            let Some(batch) = next_batch(&mut scan)? else {
                replayed.is_complete = false;
                scan = Scan::new(&**file, view.position_after_damage(position)?, view.len);
                continue;
            };
            // The header of a corrupt batch is more likely right than wrong.
            let header = batch.header;
            if header.base_offset >= from {
                replayed.aborts.extend(apply_batch(state, &header, control_of(&batch)));
            }
            replayed.is_complete &=
                header.base_offset >= next && header.last_offset() < end && batch.check_crc().is_ok();
            next = header.next_offset();
        }
        Ok(replayed)
    }
}

impl SegmentView<'_> {
    /// Where a scan goes on after the corrupt batch at `position`: by its length if a header or the end follows there, or else
    /// at the next intact batch.
    fn position_after_damage(&self, position: u64) -> io::Result<u64> {
        if let Some(header) = self.header_at(position)?
            && self.offset_at(position + header.size() as u64)?.is_some()
        {
            return Ok(position + header.size() as u64);
        }
        Ok(self.intact_batch_after(position)?.unwrap_or(self.len))
    }
}

/// `None` at the end, and at a batch that is incomplete or has an invalid header.
fn next_batch<'s>(scan: &'s mut Scan<'_>) -> io::Result<Option<Batch<'s>>> {
    match scan.next() {
        Ok(found) => Ok(found.map(|(_, batch)| batch)),
        Err(ScanError::Torn) => Ok(None),
        Err(ScanError::Io(source)) => Err(source),
    }
}
