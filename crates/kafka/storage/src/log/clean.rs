//! The log's side of compaction: finds the dirty range, creates the job and swaps in cleaned segments.

use std::path::PathBuf;
use std::sync::Arc;

use super::Log;
use crate::cleaner::{CleanError, CleanJob, CleanState, Cleanable, CleanedGroup, LastRecord, Source};
use crate::producer_state::snapshot;
use crate::segment::{DELETED, SWAP, Segment, file_name};
use crate::types::{DeletedFiles, LogError};

impl Log {
    /// Computes the cleanable range from the log's `cleaner-offset-checkpoint` entry and last stable offset. The range excludes
    /// the active segment, offsets at or above `last_stable`, unsynced data and segments newer than `min.compaction.lag.ms`.
    pub fn cleanable(&mut self, checkpoint: Option<i64>, last_stable: i64, now: i64) -> Result<Cleanable, LogError> {
        let (first_dirty, checkpoint_was_invalid) = match checkpoint {
            Some(offset) if offset < self.start || offset > self.end => {
                // With `compact,delete`, it is normal for retention to advance past the checkpoint.
                if offset > self.end || !self.config.delete {
                    tracing::warn!(partition = %self.partition, offset, start = self.start, end = self.end, "cleaner checkpoint is out of range; compacting from the log start");
                }
                (self.start, true)
            }
            Some(offset) => (offset, false),
            None => (self.start, false),
        };
        let active = self.segments.len() - 1;
        let dirty = self.floor_segment(first_dirty).min(active);
        let mut bound = last_stable.min(self.synced).min(self.segments[active].base);
        if self.config.min_compaction_lag_ms > 0 {
            let young = now.saturating_sub(self.config.min_compaction_lag_ms);
            for segment in &self.segments[dirty..active] {
                if self.io("reading", segment.max_timestamp())?.0 > young {
                    bound = bound.min(segment.base);
                    break;
                }
            }
        }
        let bound = self.floor_segment(bound.max(first_dirty)).min(active);
        let bytes = |segments: &[Segment]| segments.iter().map(|s| u64::from(s.size)).sum();
        let clean = self.segments.partition_point(|s| s.base < first_dirty);
        let cleanable = Cleanable {
            first_dirty,
            first_uncleanable: self.segments[bound].base,
            last_stable,
            clean_bytes: bytes(&self.segments[..clean]),
            cleanable_bytes: bytes(&self.segments[dirty.min(bound)..bound]),
            overdue: self.is_overdue(dirty, active, now)?,
            checkpoint_was_invalid,
        };
        Ok(cleanable)
    }

    /// Whether the first batch of any inactive dirty segment is older than `max.compaction.lag.ms`.
    fn is_overdue(&mut self, dirty: usize, active: usize, now: i64) -> Result<bool, LogError> {
        let lag = self.config.max_compaction_lag_ms.max(0);
        if lag == i64::MAX {
            return Ok(false);
        }
        let mut first = i64::MAX;
        for at in dirty..active {
            let loaded = self.segments[at].load_first_timestamp();
            self.io("reading", loaded)?;
            first = self.segments[at].first_timestamp().filter(|t| *t > 0).map_or(first, |t| first.min(t));
        }
        Ok(first < now.saturating_sub(lag))
    }

    /// Creates a job that compacts the cleanable range. The log stays usable, but only one job may run on it at a time.
    pub fn begin_clean(&mut self, cleanable: &Cleanable, now: i64) -> Result<CleanJob, LogError> {
        self.online()?;
        let count = self.segments.partition_point(|s| s.base < cleanable.first_uncleanable);
        let mut sources = Vec::with_capacity(count);
        for (at, segment) in self.segments[..count].iter().enumerate() {
            let next_base = self.segments.get(at + 1).map_or(self.end, |s| s.base);
            let dirty_position = if segment.base >= cleanable.first_dirty {
                0
            } else if next_base > cleanable.first_dirty {
                self.io("reading", segment.floor_position(cleanable.first_dirty))?
            } else {
                u64::from(segment.size)
            };
            let file = self.io("reading", segment.log())?.clone();
            sources.push(Source { base: segment.base, next_base, size: segment.size, file, dirty_position });
        }
        let producers = self.producers.producers().iter().map(|(id, entry)| {
            let offsets = || entry.batches.iter().map(|batch| batch.last_offset);
            // The sequence of a transaction's first batch is checked by its verification.
            let is_kept = |offset: &i64| *offset < cleanable.last_stable || entry.current_txn_first_offset.is_some();
            let data_from = offsets().rfind(is_kept).or(offsets().next().map(|_| self.start));
            (*id, LastRecord { data_from, epoch: entry.epoch })
        });
        Ok(CleanJob {
            disk: self.disk.clone(),
            partition: self.partition.clone(),
            dir: self.dir.clone(),
            config: self.config.clone(),
            now,
            generation: self.generation,
            first_dirty: cleanable.first_dirty,
            first_uncleanable: cleanable.first_uncleanable,
            sources,
            transaction_indexes: self.segments.iter().map(|s| s.path("txnindex")).collect(),
            producers: producers.collect(),
            work: CleanState::default(),
        })
    }

    /// Replaces the source segments with the cleaned one. The sources are renamed to `.deleted`, and the caller removes them
    /// after the deletion delay ([`super::remove_deleted`]). The renames follow Kafka's order (LocalLog.replaceSegments), so
    /// after a crash recovery either completes the swap or keeps the sources.
    pub fn swap_in(&mut self, group: CleanedGroup, now: i64) -> Result<DeletedFiles, CleanError> {
        self.online()?;
        let Some(at) = self.place_of(&group) else {
            group.discard();
            return Err(CleanError::Superseded);
        };
        let mut segment = group.segment;
        let staged = segment.restage(SWAP);
        self.fail("swapping in a cleaned segment", staged)?;
        let mut paths = Vec::new();
        let range = at..at + group.sources.len();
        for old in range.clone() {
            let marked = self.segments[old].mark_deleted(&mut paths);
            self.fail("deleting a segment", marked)?;
        }
        let staged = segment.restage("");
        self.fail("swapping in a cleaned segment", staged)?;
        let old: Vec<i64> = self.segments.splice(range, [segment]).map(|s| s.base).collect();
        for base in old.iter().skip(1) {
            self.mark_snapshot_deleted(*base, &mut paths)?;
        }
        self.marks.retain(|(_, base, _)| !old.contains(base));
        Ok(DeletedFiles { paths, remove_at: now.saturating_add(self.config.file_delete_delay_ms) })
    }

    /// The index of the group's first source segment, if all sources are still in the log unchanged.
    fn place_of(&self, group: &CleanedGroup) -> Option<usize> {
        // The tier was turned on during the compaction, and may have copied the sources.
        let (base, _) = group.sources.first().filter(|_| self.config.tier.is_none())?;
        let at = self.segments.binary_search_by_key(base, |s| s.base).ok()?;
        let there = self.segments.get(at..at + group.sources.len())?;
        let same = |(segment, (base, file)): (&Segment, &(i64, _))| {
            segment.base == *base && segment.log().is_ok_and(|log| Arc::ptr_eq(log, file))
        };
        (group.generation == self.generation && there.iter().zip(&group.sources).all(same)).then_some(at)
    }

    /// Renames the producer snapshot at `base`, if any, to `.deleted`.
    pub(super) fn mark_snapshot_deleted(&mut self, base: i64, paths: &mut Vec<PathBuf>) -> Result<(), LogError> {
        if !self.snapshots.remove(&base) {
            return Ok(());
        }
        let from = snapshot::path(&self.dir, base);
        let to = self.dir.join(file_name(base, "snapshot") + DELETED);
        let renamed = self.disk.rename(&from, &to);
        self.fail("deleting a snapshot", renamed)?;
        paths.push(to);
        Ok(())
    }
}
