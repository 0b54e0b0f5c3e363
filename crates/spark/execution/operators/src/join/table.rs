//! The build side of a join in memory, with its indexes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicUsize};

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat_batches;
use arrow::util::bit_iterator::BitIndexIterator;
use arrow::util::bit_util::set_bit;
use datafusion_common::Result;
use datafusion_execution::memory_pool::MemoryReservation;

use super::definition::{Expression, Join, compared, tests_existence};
use super::key_index::{KeyIndex, NONE};
use super::range_index::{MaxTree, RangeIndex};

/// If no key has more rows, all rows of a key are visited for each probe row.
const VISITED_ROWS_MAX: usize = 16;

pub(super) struct Table {
    pub(super) join: Arc<Join>,
    pub(super) rows: RecordBatch,
    /// Without keys, all rows are in the group of row 0.
    keys: Option<KeyIndex>,
    /// `None` if only the first row of each key is needed.
    pub(super) groups: Option<Groups>,
    pub(super) ranges: Option<RangeIndex>,
    /// Empty unless the join tracks the rows of the build side.
    matched: Vec<AtomicBool>,
    /// The partitions of the probe side that have not ended.
    probing: AtomicUsize,
    _memory: MemoryReservation,
}

/// The rows of each key, at consecutive positions.
pub(super) struct Groups {
    /// The first position of a group, at the index of the first row with its key. The next entry is its end.
    starts: Vec<u32>,
    pub(super) rows: Vec<u32>,
    pub(super) tree: Option<MaxTree>,
}

/// The positions that remain to be visited for a probe row.
pub(super) struct Run {
    pub(super) row: u32,
    pub(super) start: u32,
    pub(super) end: u32,
    /// Positions with a smaller number in the tree are skipped.
    pub(super) floor: i64,
}

impl Run {
    pub(super) fn positions(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

fn key_columns(keys: &[Expression], rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    keys.iter().map(|key| compared(key, rows)).collect()
}

impl Table {
    /// `partitions` is the number of streams that will probe it.
    pub(super) fn new(
        join: Arc<Join>,
        batches: Vec<RecordBatch>,
        memory: MemoryReservation,
        partitions: usize,
    ) -> Result<Self> {
        let rows = concat_batches(&join.build_schema, &batches)?;
        drop(batches);
        let (keys, mut firsts) = if join.build_keys.is_empty() || rows.num_rows() == 0 {
            (None, vec![0; rows.num_rows()])
        } else {
            let (keys, firsts) = KeyIndex::new(&key_columns(&join.build_keys, &rows)?, join.null_equality)?;
            (Some(keys), firsts)
        };

        let needs_one_row = tests_existence(join.kind) && join.tracks_probe_rows() && join.filter.is_none();
        let needs_groups = !needs_one_row && (0..).zip(&firsts).any(|(row, first)| *first < row);
        let (mut groups, mut ranges) = (needs_groups.then(|| Groups::new(&firsts)), None);
        let is_large = |groups: &&mut Groups| groups.positions().any(|group| group.len() > VISITED_ROWS_MAX);
        if let Some(groups) = groups.as_mut().filter(is_large) {
            if let Some(inequalities) = &join.inequalities
                && let Some((index, sorted)) = RangeIndex::new(inequalities, &rows, &mut firsts)?
            {
                (ranges, *groups) = (Some(index), sorted);
            }
            // Such a join removes the rows that have a match from the tree.
            if tests_existence(join.kind) && join.tracks_build_rows() && groups.tree.is_none() {
                groups.tree = Some(MaxTree::new(&vec![0; groups.rows.len()]));
            }
        }

        let tracked = if join.tracks_build_rows() { rows.num_rows() } else { 0 };
        let matched = (0..tracked).map(|_| AtomicBool::new(false)).collect();
        Ok(Self { join, rows, keys, groups, ranges, matched, probing: partitions.into(), _memory: memory })
    }

    /// For each probe row, the first row with its key, or [`NONE`].
    pub(super) fn find(&self, probe: &RecordBatch) -> Result<Vec<u32>> {
        match &self.keys {
            Some(keys) => keys.find(&key_columns(&self.join.probe_keys, probe)?),
            None => Ok(vec![if self.rows.num_rows() == 0 { NONE } else { 0 }; probe.num_rows()]),
        }
    }

    pub(super) fn is_matched(&self, row: u32) -> bool {
        self.matched[row as usize].load(Relaxed)
    }

    pub(super) fn set_matched(&self, row: u32) {
        // A write would take the cache line from the other cores.
        if !self.is_matched(row) {
            self.matched[row as usize].store(true, Relaxed);
        }
    }

    /// Returns whether this was the last partition. It then sees the matches of all.
    pub(super) fn end_partition(&self) -> bool {
        self.probing.fetch_sub(1, AcqRel) == 1
    }
}

impl Groups {
    /// Sorts the rows by the first row with their key, and otherwise keeps their order.
    pub(super) fn new(firsts: &[u32]) -> Self {
        let keyed = || firsts.iter().enumerate().filter(|(_, first)| **first != NONE);
        let mut starts = vec![0; firsts.len() + 1];
        keyed().for_each(|(_, first)| starts[*first as usize] += 1);
        let mut count = 0;
        for start in &mut starts {
            count += *start;
            *start = count;
        }

        let mut rows = vec![0; count as usize];
        for (row, first) in keyed().rev() {
            starts[*first as usize] -= 1;
            rows[starts[*first as usize] as usize] = row as u32;
        }
        Self { starts, rows, tree: None }
    }

    /// The positions of each group.
    pub(super) fn positions(&self) -> impl Iterator<Item = Range<usize>> {
        self.starts.windows(2).map(|ends| ends[0] as usize..ends[1] as usize).filter(|group| !group.is_empty())
    }

    /// The group of each probe row that has one. `firsts` is the result of [`Table::find`].
    pub(super) fn runs(&self, firsts: &[u32]) -> Vec<Run> {
        let mut runs = Vec::with_capacity(firsts.len());
        for (row, &first) in (0..).zip(firsts).filter(|(_, first)| **first != NONE) {
            let (start, end) = (self.starts[first as usize], self.starts[first as usize + 1]);
            runs.push(Run { row, start, end, floor: i64::MIN + 1 });
        }
        runs
    }

    /// Takes the next position of a run, and returns it with its row.
    #[inline]
    pub(super) fn next(&self, run: &mut Run) -> Option<(u32, u32)> {
        let position = match &self.tree {
            Some(tree) => tree.first(run)?,
            None => (run.start < run.end).then_some(run.start)?,
        };
        run.start = position + 1;
        Some((position, self.rows[position as usize]))
    }

    /// Appends the rows of a run in the order of the build side.
    pub(super) fn append(&self, run: &mut Run, rows: &mut Vec<u32>) {
        let known = rows.len();
        rows.extend(std::iter::from_fn(|| Some(self.next(run)?.1)));
        let added = &mut rows[known..];
        if added.is_sorted() {
            return;
        }
        // A bitmap of all rows is cheaper than comparisons if at least every fourth word has a bit.
        if added.len() < VISITED_ROWS_MAX.max(self.starts.len() / 256) {
            return added.sort_unstable();
        }
        let mut bits = vec![0; self.starts.len().div_ceil(8)];
        added.iter().for_each(|row| set_bit(&mut bits, *row as usize));
        let sorted = BitIndexIterator::new(&bits, 0, self.starts.len());
        added.iter_mut().zip(sorted).for_each(|(added, row)| *added = row as u32);
    }
}
