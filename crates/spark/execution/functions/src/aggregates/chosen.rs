//! The accumulator for all groups of the functions that keep one row of each: `first`, `last`, `max_by` and their like.

use std::sync::Arc;

use andiron_function_def::table::cast_if_needed;
use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, AsArray as _, BooleanArray, make_comparator, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{SortOptions, interleave, nullif};
use arrow::datatypes::DataType;
use datafusion_common::Result;
use datafusion_expr::{EmitTo, GroupsAccumulator};

use super::rows::{bytes_with_copy, copied, for_each_row, selected, trimmed};
use crate::scalar::finish::keys::prefixes;

/// Replaced rows are dropped when the chunks have doubled and grown by this many bytes.
const GROWTH_BYTES: usize = 128 << 10;

/// What a chunk counts besides its arrays, which also limits their number.
const CHUNK_BYTES: usize = 1 << 10;

const NONE: u32 = u32::MAX;

#[derive(Debug, Clone, Copy)]
pub(super) enum Choice {
    /// The state has a further column that says whether there is a row.
    Position { is_last: bool, ignores_nulls: bool },
    /// By the last column. The last of equal keys wins, and null keys are ignored.
    Key { is_max: bool },
}

#[derive(Clone, Copy)]
struct Slot {
    chunk: u32,
    row: u32,
    /// The index of the group among the candidates of the current batch.
    candidate: u32,
    /// That of the best key, which decides most comparisons. For a minimum its bits are inverted.
    prefix: i64,
}

/// Groups, each with its best row in the current batch.
type Candidates = Vec<(usize, u32)>;

/// The first chunk is one row of nulls.
const EMPTY: Slot = Slot { chunk: 0, row: 0, candidate: NONE, prefix: i64::MIN };

pub(super) struct Chosen {
    choice: Choice,
    /// For each column, the rows that each batch has contributed.
    chunks: Vec<Vec<ArrayRef>>,
    slots: Vec<Slot>,
    bytes: usize,
    compacted_bytes: usize,
}

/// The order in which the chosen key is the greatest. Nested nulls are least.
pub(super) fn key_order(is_max: bool) -> SortOptions {
    SortOptions { descending: !is_max, nulls_first: is_max }
}

impl Chosen {
    pub fn new(choice: Choice, columns: &[DataType]) -> Self {
        let chunks = columns.iter().map(|column| vec![new_null_array(column, 1)]).collect();
        Self { choice, chunks, slots: Vec::new(), bytes: 0, compacted_bytes: 0 }
    }

    fn eligible(&self, columns: &[ArrayRef], filter: Option<&BooleanArray>) -> Option<NullBuffer> {
        let keeps_nulls = matches!(self.choice, Choice::Position { ignores_nulls: false, .. });
        selected(columns[self.chunks.len() - 1].logical_nulls().filter(|_| !keeps_nulls), filter)
    }

    /// The groups whose row a batch replaces, each with the new row.
    fn by_position(&mut self, is_last: bool, rows: Option<&NullBuffer>, groups: &[usize]) -> Candidates {
        let mut candidates = Vec::new();
        for_each_row(rows, groups.len(), |row| {
            let slot = &mut self.slots[groups[row]];
            if is_last || (slot.chunk == 0 && slot.candidate == NONE) {
                slot.propose(groups[row], row, &mut candidates);
            }
        });
        candidates
    }

    /// Like [`Self::by_position`].
    fn by_key(
        &mut self,
        is_max: bool,
        keys: &ArrayRef,
        rows: Option<&NullBuffer>,
        groups: &[usize],
    ) -> Result<Candidates> {
        let (compare, (prefixes, are_exact)) = (make_comparator(keys, keys, key_order(is_max))?, prefixes(keys));
        let mut candidates = Candidates::new();
        for_each_row(rows, groups.len(), |row| {
            let (slot, prefix) = (&mut self.slots[groups[row]], if is_max { prefixes[row] } else { !prefixes[row] });
            if prefix > slot.prefix || (prefix == slot.prefix && are_exact) {
                // The stored row has lost.
                (slot.prefix, slot.chunk, slot.row) = (prefix, 0, 0);
            } else if prefix < slot.prefix
                || candidates.get(slot.candidate as usize).is_some_and(|(_, best)| compare(row, *best as usize).is_lt())
            {
                return;
            }
            slot.propose(groups[row], row, &mut candidates);
        });
        if are_exact {
            return Ok(candidates);
        }

        let positions = Vec::from_iter(candidates.iter().map(|(group, _)| {
            self.slots[*group].candidate = NONE;
            self.slots[*group].position()
        }));
        let stored = gathered(&self.chunks[self.chunks.len() - 1], &positions)?;
        let (compare, mut stored) = (make_comparator(keys, &stored, key_order(is_max))?, positions.iter().enumerate());
        candidates.retain(|(_, row)| {
            stored.next().is_some_and(|(index, (chunk, _))| *chunk == 0 || compare(*row as usize, index).is_ge())
        });
        Ok(candidates)
    }

    fn add(&mut self, columns: &[ArrayRef], rows: Option<&NullBuffer>, groups: &[usize], total: usize) -> Result<()> {
        self.slots.resize(total, EMPTY);
        let columns = self.conformed(columns)?;
        let winners = match self.choice {
            Choice::Position { is_last, .. } => self.by_position(is_last, rows, groups),
            Choice::Key { is_max } => self.by_key(is_max, &columns[columns.len() - 1], rows, groups)?,
        };
        if winners.is_empty() {
            return Ok(());
        }

        let chunk = self.chunks[0].len() as u32;
        for (row, (group, _)) in (0..).zip(&winners) {
            self.slots[*group] = Slot { chunk, row, candidate: NONE, ..self.slots[*group] };
        }
        for (chunks, column) in self.chunks.iter_mut().zip(columns) {
            let values = copied(&column, winners.iter().map(|(_, row)| *row).collect(), column.data_type())?;
            self.bytes += CHUNK_BYTES + bytes_with_copy(&values);
            chunks.push(values);
        }
        if self.bytes > 2 * self.compacted_bytes + GROWTH_BYTES { self.compact() } else { Ok(()) }
    }

    fn conformed(&self, columns: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        let columns = columns.iter().zip(&self.chunks);
        let columns = columns.map(|(column, chunks)| cast_if_needed(Arc::clone(column), chunks[0].data_type()));
        columns.collect::<Result<_, _>>().map_err(SparkError::into_datafusion)
    }

    /// Leaves one chunk, with a row for each group.
    fn compact(&mut self) -> Result<()> {
        let positions = Vec::from_iter(self.slots.iter().map(Slot::position));
        self.bytes = 0;
        for chunks in &mut self.chunks {
            let values = trimmed(&gathered(chunks, &positions)?)?;
            self.bytes += bytes_with_copy(&values);
            chunks.splice(1.., [values]);
        }
        self.compacted_bytes = self.bytes;
        let with_rows = (0..).zip(&mut self.slots).filter(|(_, slot)| slot.chunk > 0);
        with_rows.for_each(|(row, slot)| (slot.chunk, slot.row) = (1, row));
        Ok(())
    }

    /// The first `width` columns of the state.
    fn emit(&mut self, emit: EmitTo, width: usize) -> Result<Vec<ArrayRef>> {
        let positions = Vec::from_iter(emit.take_needed(&mut self.slots).iter().map(Slot::position));
        let columns = self.chunks.iter().take(width).map(|chunks| trimmed(&gathered(chunks, &positions)?));
        let mut columns = columns.collect::<Result<Vec<_>>>()?;
        if width > columns.len() {
            let has_row = BooleanBuffer::collect_bool(positions.len(), |group| positions[group].0 > 0);
            columns.push(Arc::new(BooleanArray::new(has_row, None)));
        }
        if self.slots.is_empty() {
            self.chunks.iter_mut().for_each(|chunks| chunks.truncate(1));
            (self.bytes, self.compacted_bytes) = (0, 0);
        }
        Ok(columns)
    }
}

impl Slot {
    #[inline]
    fn propose(&mut self, group: usize, row: usize, candidates: &mut Candidates) {
        if let Some((_, best)) = candidates.get_mut(self.candidate as usize) {
            *best = row as u32;
        } else {
            self.candidate = candidates.len() as u32;
            candidates.push((group, row as u32));
        }
    }

    fn position(&self) -> (usize, usize) {
        (self.chunk as usize, self.row as usize)
    }
}

fn gathered(chunks: &[ArrayRef], positions: &[(usize, usize)]) -> Result<ArrayRef> {
    Ok(interleave(&Vec::from_iter(chunks.iter().map(AsRef::as_ref)), positions)?)
}

impl GroupsAccumulator for Chosen {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.add(values, self.eligible(values, filter).as_ref(), groups, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        let rows = match self.choice {
            Choice::Position { .. } => selected(None, Some(states[1].as_boolean())),
            Choice::Key { .. } => self.eligible(states, None),
        };
        self.add(states, rows.as_ref(), groups, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let rows = self.eligible(values, filter).unwrap_or_else(|| NullBuffer::new_valid(values[0].len()));
        let mut states = self.conformed(values)?;
        if let Choice::Position { .. } = self.choice {
            states.push(Arc::new(BooleanArray::new(rows.into_inner(), None)));
        } else if let Some(keys) = states.last_mut().filter(|keys| keys.logical_null_count() < rows.null_count()) {
            *keys = nullif(keys, &BooleanArray::new(!rows.inner(), None))?;
        }
        Ok(states)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        self.emit(emit, self.chunks.len() + usize::from(matches!(self.choice, Choice::Position { .. })))
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        Ok(self.emit(emit, 1)?.swap_remove(0))
    }

    fn size(&self) -> usize {
        self.bytes + self.slots.capacity() * size_of::<Slot>()
    }
}
