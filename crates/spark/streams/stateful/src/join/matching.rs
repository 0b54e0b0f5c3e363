//! One micro-batch of a join: matches the new rows with the stored ones, stores them, and evicts.

use std::sync::Arc;

use andiron_functions::scalar::compiled::batch_of;
use andiron_operators::compact;
use andiron_state::NEVER;
use andiron_streaming::progress::StateOperatorProgress;
use andiron_values::SparkError;
use andiron_values::limits::BATCH_ROWS;
use arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray, RecordBatch, UInt32Array, new_null_array};
use arrow::compute::{concat_batches, filter_record_batch, not, take, take_arrays};
use datafusion::common::DFSchema;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, JoinType};
use datafusion::physical_expr::PhysicalExpr;
use futures::StreamExt as _;

use super::bounds::Bound;
use super::rows::{Keys, Rows, Slot, Stored};
use super::{LEFT, RIGHT, StreamJoin};
use crate::operator::{Context, Executor, Input, Output, collect_some, event_times, without_late_rows};

pub(super) type Compiled = Arc<dyn PhysicalExpr>;

/// The condition on pairs of rows, compiled for only the columns that it reads.
struct PairCondition {
    predicate: Compiled,
    /// The side and the position of each column.
    columns: Vec<(usize, usize)>,
}

/// Pairs of rows: the positions of the left rows and of the right rows in their batches.
type Pairs = [Vec<u32>; 2];

/// A batch of new rows of one side.
struct NewRows<'r> {
    side: usize,
    columns: &'r [ArrayRef],
    keys: &'r Keys,
    has_matched: Vec<bool>,
}

pub(super) struct Matcher<'a> {
    join: &'a StreamJoin,
    executor: &'a Executor<'a>,
    rows: [Rows<'a>; 2],
    late_us: i64,
    /// For each side, the time up to which this batch evicts rows.
    eviction_us: [Option<i64>; 2],
    pair_condition: Option<PairCondition>,
    batches: Vec<RecordBatch>,
    progress: StateOperatorProgress,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(join: &'a StreamJoin, context: Context<'a>) -> Result<Self, SparkError> {
        let eviction_us = |bound: &Bound| {
            let ms = bound.state_watermark_ms(context.eviction_us.div_euclid(1000))?;
            Some(ms.saturating_mul(1000).min(NEVER - 1))
        };
        Ok(Self {
            join,
            executor: context.executor,
            late_us: context.late_us,
            eviction_us: join.bounds.each_ref().map(eviction_us),
            pair_condition: PairCondition::new(join, context.executor)?,
            rows: Rows::of_sides(context.tables, join.bounds.each_ref().map(|bound| matches!(bound, Bound::Key(_))))?,
            batches: Vec::new(),
            progress: StateOperatorProgress::default(),
        })
    }

    /// Matches and stores all new rows of one side.
    pub(super) async fn add_input(&mut self, side: usize, input: &Input<'_>) -> Result<(), SparkError> {
        let condition = &self.join.condition;
        let compile = |expr: &Expr| self.executor.compile(expr, &self.join.schemas[side]);
        let filter = conjunction(condition.one_side[side].iter().cloned()).as_ref().map(compile).transpose()?;
        let keys = self.join.compiled_keys(side, self.executor)?;

        let mut rows = self.executor.stream(input).await?.fuse();
        while let Some(batches) = collect_some(&mut rows).await? {
            let mut batch = concat_batches(batches[0].schema_ref(), &batches)?;
            drop(batches);
            if let Some(column) = self.join.event_times[side].first() {
                let (timely, late) = without_late_rows(&batch, *column, self.late_us)?;
                self.progress.rows_dropped_by_watermark += late;
                batch = timely;
            }
            if let Some(filter) = &filter {
                let passes = is_true(filter, &batch)?;
                if self.join.is_outer(side) {
                    self.emit_unmatched(side, &batch, &not(&passes)?)?;
                }
                batch = filter_record_batch(&batch, &passes)?;
            }
            if batch.num_rows() > 0 {
                self.add_batch(side, &batch, &keys).await?;
            }
        }
        Ok(())
    }

    async fn add_batch(&mut self, side: usize, batch: &RecordBatch, keys: &[Compiled]) -> Result<(), SparkError> {
        let count = batch.num_rows();
        let values = keys.iter().map(|key| key.evaluate(batch)?.into_array(count)).collect::<Result<Vec<_>, _>>()?;
        let keys = self.rows[side].keys(values.clone(), count)?;
        let mut new = NewRows { side, columns: batch.columns(), keys: &keys, has_matched: vec![false; count] };

        let mut slots = Vec::new();
        for (group, stored) in self.rows[1 - side].counts(&keys)?.into_iter().enumerate() {
            if stored == 0 || !self.can_match(&values, keys.rows(group)[0] as usize) {
                continue;
            }
            for index in 0..stored {
                slots.push((group, index));
                if slots.len() == BATCH_ROWS {
                    self.match_slots(&mut new, &std::mem::take(&mut slots)).await?;
                }
            }
        }
        if !slots.is_empty() {
            self.match_slots(&mut new, &slots).await?;
        }

        let times = match &self.join.bounds[side] {
            Bound::None => None,
            Bound::Key(key) => Some(event_times(&values[*key])?),
            Bound::Range { column, .. } => Some(event_times(batch.column(*column))?),
        };
        let expiry = |row: usize| {
            let time = times.as_ref().filter(|times| times.is_valid(row)).map_or(NEVER, |times| times.value(row));
            self.is_stored(side, time, new.has_matched[row]).then_some(time)
        };
        let expiries: Vec<Option<i64>> = (0..count).map(expiry).collect();
        self.progress.rows_updated += self.rows[side].add(&keys, new.columns, &new.has_matched, &expiries)? as i64;
        Ok(())
    }

    /// Whether a row's keys can equal others. Spark compares the stored bytes of keys and relies on its optimizer to
    /// filter out nulls, which it cannot do for a full outer join. There, null keys match each other.
    fn can_match(&self, keys: &[ArrayRef], row: usize) -> bool {
        let is_comparable = |values: &ArrayRef| values.is_valid(row) && !values.data_type().is_null();
        self.join.join_type == JoinType::Full
            || self.join.condition.keys.iter().zip(keys).all(|(key, values)| key.is_null_safe || is_comparable(values))
    }

    /// Whether a new row is stored. A left row has yet to meet the new right rows, even if this batch evicts it.
    fn is_stored(&self, side: usize, expiry: i64, has_matched: bool) -> bool {
        match side {
            LEFT => !(self.is_semi() && has_matched),
            _ => {
                self.eviction_us[side].is_none_or(|up_to| expiry > up_to) || (self.join.is_outer(side) && !has_matched)
            }
        }
    }

    fn is_semi(&self) -> bool {
        self.join.join_type == JoinType::LeftSemi
    }

    /// Matches some stored rows of the other side with the new rows that have their keys.
    async fn match_slots(&mut self, new: &mut NewRows<'_>, slots: &[Slot]) -> Result<(), SparkError> {
        let other = 1 - new.side;
        let addresses = self.rows[other].addresses(new.keys, slots)?;
        let stored = self.rows[other].read(&addresses, slots.len())?;
        let mut has_matched: Vec<bool> = stored.has_matched.values().iter().collect();

        let (keys, mut pairs) = (new.keys, Pairs::default());
        for (position, (group, _)) in slots.iter().enumerate() {
            for row in keys.rows(*group) {
                let left_has_matched =
                    if other == LEFT { has_matched[position] } else { new.has_matched[*row as usize] };
                if self.is_semi() && left_has_matched {
                    continue;
                }
                pairs[new.side].push(*row);
                pairs[other].push(position as u32);
                if pairs[LEFT].len() == BATCH_ROWS {
                    self.match_pairs(new, &stored, &mut has_matched, std::mem::take(&mut pairs))?;
                    // A key with many rows takes long, and the query must remain stoppable.
                    tokio::task::yield_now().await;
                }
            }
        }
        self.match_pairs(new, &stored, &mut has_matched, pairs)?;

        if self.join.is_outer(other) || (self.is_semi() && other == LEFT) {
            let is_changed = |row: &u32| has_matched[*row as usize] && !stored.has_matched.value(*row as usize);
            let changed: Vec<u32> = (0..slots.len() as u32).filter(is_changed).collect();
            self.rows[other].mark_matched(&addresses, &stored, &changed)?;
        }
        Ok(())
    }

    /// Emits the pairs that satisfy the condition, and sets the flags of their rows.
    fn match_pairs(
        &mut self,
        new: &mut NewRows<'_>,
        stored: &Stored,
        stored_has_matched: &mut [bool],
        pairs: Pairs,
    ) -> Result<(), SparkError> {
        if pairs[LEFT].is_empty() {
            return Ok(());
        }
        let mut columns = [new.columns, &stored.columns];
        let mut has_matched = [new.has_matched.as_mut_slice(), stored_has_matched];
        if new.side == RIGHT {
            columns.reverse();
            has_matched.reverse();
        }

        let pairs = pairs.map(UInt32Array::from);
        let passes = self.pair_condition.as_ref().map(|condition| condition.test(columns, &pairs)).transpose()?;
        let mut emitted = Pairs::default();
        for pair in (0..pairs[LEFT].len()).filter(|pair| passes.as_ref().is_none_or(|passes| passes.value(*pair))) {
            if self.is_semi() && has_matched[LEFT][pairs[LEFT].value(pair) as usize] {
                continue;
            }
            for side in [LEFT, RIGHT] {
                let row = pairs[side].value(pair);
                has_matched[side][row as usize] = true;
                emitted[side].push(row);
            }
        }

        let [left, right] = emitted.map(UInt32Array::from);
        let mut output = take_arrays(columns[LEFT], &left, None)?;
        if !self.is_semi() {
            output.extend(take_arrays(columns[RIGHT], &right, None)?);
        }
        self.emit(output, left.len())
    }

    /// Emits the selected rows of one side with nulls for the other.
    fn emit_unmatched(&mut self, side: usize, rows: &RecordBatch, selected: &BooleanArray) -> Result<(), SparkError> {
        let rows = filter_record_batch(rows, selected)?;
        let types = self.join.column_types(1 - side);
        let nulls: Vec<ArrayRef> = types.iter().map(|data_type| new_null_array(data_type, rows.num_rows())).collect();
        let columns = if side == LEFT { [rows.columns(), &nulls] } else { [&nulls, rows.columns()] };
        self.emit(columns.concat(), rows.num_rows())
    }

    fn emit(&mut self, columns: Vec<ArrayRef>, rows: usize) -> Result<(), SparkError> {
        if rows > 0 {
            // A few rows must not keep the strings of all stored rows that were read with them in memory.
            let batch = compact(&batch_of(columns, rows)?)?;
            self.executor.reserve(&batch)?;
            self.batches.push(batch);
        }
        Ok(())
    }

    /// Evicts the rows that have expired, and returns the output.
    pub(super) fn finish(mut self) -> Result<Output, SparkError> {
        for side in [LEFT, RIGHT] {
            let Some(up_to) = self.eviction_us[side] else { continue };
            while let Some(removed) = self.rows[side].evict(up_to, self.join.is_outer(side))? {
                // Spark 3.5 does not count the rows that leave an outer side.
                if !self.join.is_outer(side) {
                    self.progress.rows_removed += removed.len() as i64;
                    continue;
                }
                for rows in Vec::from_iter(removed.rows()).chunks(BATCH_ROWS) {
                    let stored = self.rows[side].decoded(rows.iter().map(|row| row.value))?;
                    self.emit_unmatched(side, &batch_of(stored.columns, rows.len())?, &not(&stored.has_matched)?)?;
                }
            }
        }

        self.progress.rows_total = self.rows.iter().map(Rows::len).sum::<usize>() as i64;
        Ok(Output { batches: self.batches, progress: self.progress, due_ms: None })
    }
}

impl PairCondition {
    fn new(join: &StreamJoin, executor: &Executor<'_>) -> Result<Option<Self>, SparkError> {
        let Some(predicate) = conjunction(join.condition.pairs.iter().cloned()) else { return Ok(None) };
        let read = predicate.column_refs();

        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        for (side, schema) in join.schemas.iter().enumerate() {
            for (position, (qualifier, field)) in schema.iter().enumerate() {
                if read.iter().any(|column| &column.name == field.name()) {
                    columns.push((side, position));
                    fields.push((qualifier.cloned(), Arc::clone(field)));
                }
            }
        }
        let schema = DFSchema::new_with_metadata(fields, Default::default())?;
        Ok(Some(Self { predicate: executor.compile(&predicate, &schema)?, columns }))
    }

    fn test(&self, columns: [&[ArrayRef]; 2], pairs: &[UInt32Array; 2]) -> Result<BooleanArray, SparkError> {
        let read = self.columns.iter().map(|(side, position)| take(&columns[*side][*position], &pairs[*side], None));
        is_true(&self.predicate, &batch_of(read.collect::<Result<_, _>>()?, pairs[LEFT].len())?)
    }
}

/// Evaluates a condition, with false in place of null.
fn is_true(condition: &Compiled, batch: &RecordBatch) -> Result<BooleanArray, SparkError> {
    let values = condition.evaluate(batch)?.into_array(batch.num_rows())?;
    let values = values.as_boolean_opt().ok_or_else(|| SparkError::internal("a join's condition is not boolean"))?;
    Ok(BooleanArray::new(
        values.nulls().map_or_else(|| values.values().clone(), |valid| values.values() & valid.inner()),
        None,
    ))
}
