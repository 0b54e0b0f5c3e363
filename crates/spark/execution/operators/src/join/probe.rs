//! Joins the batches of the probe side with a table, in steps of bounded size. The result has the order of the probe
//! side and then that of the build side, except in a nested loop. Rows of the build side alone come last.

use std::ops::Range;
use std::sync::Arc;

use andiron_values::limits::BATCH_BYTES;
use arrow::array::{Array as _, ArrayRef, BooleanArray, BooleanBufferBuilder, RecordBatch, RecordBatchOptions};
use arrow::array::{UInt32Array, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{FieldRef, SchemaRef};
use datafusion_common::cast::as_boolean_array;
use datafusion_common::{JoinSide, JoinType, Result};
use datafusion_execution::SendableRecordBatchStream;
use datafusion_physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use super::definition::tests_existence;
use super::grace::Rows;
use super::key_index::NONE;
use super::table::{Groups, Run, Table};
use crate::batch_size::{rows_for, sample};
use crate::used_bytes;

/// A table that has only a part of the build side.
pub(super) struct Chunk {
    /// Which probe rows have a match in this or an earlier chunk.
    pub(super) matched: Arc<Mutex<BooleanBufferBuilder>>,
    pub(super) is_last: bool,
}

/// The result for one partition of the probe side.
pub(super) async fn probed(
    table: Arc<Table>,
    input: SendableRecordBatchStream,
    chunk: Option<Chunk>,
    batch_rows: usize,
) -> Result<Rows> {
    let (probe_rows, input) = sample(input, BATCH_BYTES).await?;
    let build_rows = table.rows.num_rows();
    if build_rows == 0 && chunk.is_none() && table.join.kind.empty_build_side_produces_empty_result() {
        return Ok(futures::stream::empty().boxed());
    }
    let sampled = table.rows.slice(0, build_rows.min(batch_rows));
    let row_bytes = used_bytes(&sampled) / sampled.num_rows().max(1);
    let limit = rows_for(row_bytes, BATCH_BYTES).min(batch_rows).min(probe_rows);

    let slices = move |batch: RecordBatch| {
        let starts = (0..batch.num_rows()).step_by(limit);
        futures::stream::iter(starts.map(move |start| Ok(batch.slice(start, limit.min(batch.num_rows() - start)))))
    };
    let input = Some(input.map_ok(slices).try_flatten().boxed());
    let partition = Partition { table, input, chunk, limit, probed_rows: 0, probe: None, remaining: 0..0 };
    let rows = futures::stream::try_unfold(partition, |mut partition| async move {
        Ok(partition.next().await?.map(|batch| (batch, partition)))
    });
    Ok(rows.boxed())
}

struct Partition {
    table: Arc<Table>,
    input: Option<Rows>,
    chunk: Option<Chunk>,
    /// The rows of a step.
    limit: usize,
    probed_rows: usize,
    probe: Option<Probe>,
    /// The rows of the build side that remain to be returned or skipped after the input.
    remaining: Range<u32>,
}

impl Partition {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            tokio::task::coop::consume_budget().await;
            let rows = if let Some(mut probe) = self.probe.take() {
                let rows = probe.step(&self.table, self.limit)?;
                if probe.is_done() {
                    self.end_batch(&probe);
                } else {
                    self.probe = Some(probe);
                }
                rows
            } else if let Some(input) = &mut self.input {
                match input.try_next().await? {
                    Some(batch) => self.start_batch(batch)?,
                    None => self.end_input(),
                }
                None
            } else if self.remaining.is_empty() {
                return Ok(None);
            } else {
                let rows = self.remaining.by_ref().take(self.limit);
                Some(alone(
                    &self.table,
                    &self.table.rows,
                    JoinSide::Left,
                    rows.map(|row| (row, self.table.is_matched(row))),
                )?)
            };
            if let Some(rows) = rows.filter(|rows| rows.num_rows() > 0) {
                return Ok(Some(rows));
            }
        }
    }

    fn start_batch(&mut self, batch: RecordBatch) -> Result<()> {
        let mut matched = vec![false; if self.table.join.tracks_probe_rows() { batch.num_rows() } else { 0 }];
        if let Some(chunk) = &self.chunk {
            let earlier = chunk.matched.lock();
            matched.iter_mut().zip(self.probed_rows..earlier.len()).for_each(|(own, row)| *own = earlier.get_bit(row));
        }
        let is_final = self.chunk.as_ref().is_none_or(|chunk| chunk.is_last);
        self.probe = Some(Probe::new(&self.table, batch, matched, is_final)?);
        Ok(())
    }

    fn end_batch(&mut self, probe: &Probe) {
        let Some(chunk) = &self.chunk else { return };
        let (mut all, start) = (chunk.matched.lock(), self.probed_rows);
        self.probed_rows += probe.matched.len();
        if all.len() < self.probed_rows {
            all.resize(self.probed_rows);
        }
        (start..).zip(&probe.matched).for_each(|(row, is_matched)| all.set_bit(row, *is_matched));
    }

    fn end_input(&mut self) {
        self.input = None;
        if self.table.join.tracks_build_rows() && self.table.end_partition() {
            self.remaining = 0..self.table.rows.num_rows() as u32;
        }
    }
}

#[derive(Default)]
struct Pairs {
    build: Vec<u32>,
    probe: Vec<u32>,
}

impl Pairs {
    /// Each probe row with the only row that has its key.
    fn of_unique(mut build: Vec<u32>) -> Self {
        let (mut probe, mut count) = (Vec::from_iter(0..build.len() as u32), 0);
        if build.contains(&NONE) {
            for row in 0..build.len() {
                let first = build[row];
                (build[count], probe[count]) = (first, row as u32);
                count += usize::from(first != NONE);
            }
            build.truncate(count);
            probe.truncate(count);
        }
        Self { build, probe }
    }

    fn push(&mut self, build: u32, probe: u32) {
        self.build.push(build);
        self.probe.push(probe);
    }

    fn sides<'a>(self, table: &'a Table, batch: &'a RecordBatch) -> [Source<'a>; 2] {
        [Source::Rows(&table.rows, self.build.into()), Source::of(batch, self.probe)]
    }
}

/// One batch of the probe side.
struct Probe {
    batch: RecordBatch,
    /// The runs that are not exhausted, from the last row to the first.
    runs: Vec<Run>,
    /// Candidates, of which the first `taken` have been joined.
    pairs: Pairs,
    taken: usize,
    /// The condition that candidates must still meet.
    filter: Option<JoinFilter>,
    /// Empty unless the join tracks probe rows.
    matched: Vec<bool>,
    /// False if a later chunk may have further matches.
    is_final: bool,
    /// An outer join has returned the earlier rows that have no match.
    checked_rows: u32,
    /// The next row of the build side, if the join is a nested loop.
    looped_row: Option<u32>,
}

impl Probe {
    fn new(table: &Table, batch: RecordBatch, matched: Vec<bool>, is_final: bool) -> Result<Self> {
        let firsts = table.find(&batch)?;
        let (mut runs, pairs) = match &table.groups {
            Some(groups) => (groups.runs(&firsts), Pairs::default()),
            None => (Vec::new(), Pairs::of_unique(firsts)),
        };
        let is_exact = table.ranges.as_ref().map(|ranges| ranges.narrow(&mut runs, &batch)).transpose()? == Some(true);
        runs.reverse();
        let filter = table.join.filter.clone().filter(|_| !is_exact);
        let is_loop = table.join.build_keys.is_empty() && table.join.inequalities.is_none() && filter.is_some();
        let looped_row = (is_loop || table.join.is_cross()).then_some(0);
        Ok(Self { batch, runs, pairs, taken: 0, filter, matched, is_final, checked_rows: 0, looped_row })
    }

    fn is_done(&self) -> bool {
        self.runs.is_empty() && self.pairs.build.is_empty()
    }

    fn step(&mut self, table: &Table, limit: usize) -> Result<Option<RecordBatch>> {
        let join = &table.join;
        if join.is_cross() && !self.runs.is_empty() && 2 * self.batch.num_rows() > limit {
            return self.with_next_build_row(table).map(Some);
        }
        if let Some(groups) = table.groups.as_ref().filter(|_| self.pairs.build.is_empty()) {
            if tests_existence(join.kind) && join.tracks_probe_rows() {
                self.runs.retain(|run| !self.matched[run.row as usize]);
            }
            match self.looped_row {
                Some(row) => self.looped_row = Some(self.add_by_build_row(table, row, limit)),
                None if !tests_existence(join.kind) => self.add_all(groups, limit),
                None if join.tracks_probe_rows() => self.add_first_few(groups, limit),
                None => self.add_unmatched_build_rows(table, groups, limit),
            }
        }
        let pairs = self.take_pairs(limit);
        let pairs = self.filtered(table, pairs)?;
        if join.tracks_build_rows() {
            pairs.build.iter().for_each(|row| table.set_matched(*row));
        }
        if join.tracks_probe_rows() {
            pairs.probe.iter().for_each(|row| self.matched[*row as usize] = true);
        }

        let returns_probe_rows = join.tracks_probe_rows() && self.is_final;
        if tests_existence(join.kind) {
            let rows = (0..self.matched.len() as u32).zip(self.matched.iter().copied());
            let is_due = returns_probe_rows && self.is_done();
            return is_due.then(|| alone(table, &self.batch, JoinSide::Right, rows)).transpose();
        }
        let pairs = if returns_probe_rows { self.with_unmatched(pairs) } else { pairs };
        let (count, mut sides) = (pairs.build.len(), pairs.sides(table, &self.batch));
        if returns_probe_rows {
            sides[0].make_nulls();
        }
        gathered(&join.schema, &join.columns, count, &sides, None).map(Some)
    }

    /// A step of a cross join that leaves the probe rows as they are.
    fn with_next_build_row(&mut self, table: &Table) -> Result<RecordBatch> {
        let (row, count) = (self.looped_row.unwrap_or(0), self.batch.num_rows());
        self.looped_row = Some(row + 1);
        if row as usize + 1 == table.rows.num_rows() {
            self.runs.clear();
        }
        let sides = [Source::Rows(&table.rows, vec![row; count].into()), Source::All(&self.batch)];
        gathered(&table.join.schema, &table.join.columns, count, &sides, None)
    }

    fn add_all(&mut self, groups: &Groups, limit: usize) {
        while self.pairs.build.len() < limit
            && let Some(mut run) = self.runs.pop()
        {
            groups.append(&mut run, &mut self.pairs.build);
            self.pairs.probe.resize(self.pairs.build.len(), run.row);
        }
    }

    /// Adds the next few candidates of each row, so that its first match ends the search.
    fn add_first_few(&mut self, groups: &Groups, limit: usize) {
        let rounds = if self.filter.is_some() { limit / self.runs.len().max(1) } else { 1 };
        for _ in 0..rounds {
            self.runs.retain_mut(|run| groups.next(run).map(|(_, row)| self.pairs.push(row, run.row)).is_some());
            if self.runs.is_empty() {
                break;
            }
        }
    }

    fn add_unmatched_build_rows(&mut self, table: &Table, groups: &Groups, limit: usize) {
        while self.pairs.build.len() < limit
            && let Some(run) = self.runs.last_mut()
        {
            match groups.next(run) {
                None => drop(self.runs.pop()),
                Some((position, row)) if table.is_matched(row) => groups.tree.iter().for_each(|it| it.remove(position)),
                Some((_, row)) if self.filter.is_none() => table.set_matched(row),
                Some((_, row)) => self.pairs.push(row, run.row),
            }
        }
    }

    /// Pairs one row of the build side after another with all probe rows, so that a pattern in it is compiled once.
    /// Returns the next row.
    fn add_by_build_row(&mut self, table: &Table, mut row: u32, limit: usize) -> u32 {
        let skips_matched = tests_existence(table.join.kind) && table.join.tracks_build_rows();
        while self.pairs.build.len() < limit && !self.runs.is_empty() {
            if !(skips_matched && table.is_matched(row)) {
                self.pairs.probe.extend(self.runs.iter().rev().map(|run| run.row));
                self.pairs.build.resize(self.pairs.probe.len(), row);
            }
            row += 1;
            if row as usize == table.rows.num_rows() {
                self.runs.clear();
            }
        }
        row
    }

    /// Takes `limit` candidates, or all if few would remain.
    fn take_pairs(&mut self, limit: usize) -> Pairs {
        let start = self.taken;
        if self.pairs.build.len() - start < 2 * limit {
            let mut pairs = std::mem::take(&mut self.pairs);
            pairs.build.drain(..start);
            pairs.probe.drain(..start);
            self.taken = 0;
            return pairs;
        }
        self.taken += limit;
        Pairs { build: self.pairs.build[start..][..limit].to_vec(), probe: self.pairs.probe[start..][..limit].to_vec() }
    }

    fn filtered(&self, table: &Table, pairs: Pairs) -> Result<Pairs> {
        let count = pairs.build.len();
        let Some(filter) = self.filter.as_ref().filter(|_| count > 0) else { return Ok(pairs) };
        let sides = Pairs { build: pairs.build.clone(), probe: pairs.probe.clone() }.sides(table, &self.batch);
        let operands = gathered(filter.schema(), filter.column_indices(), count, &sides, None)?;
        let passed = filter.expression().evaluate(&operands)?.into_array(count)?;
        if passed.logical_null_count() == count {
            return Ok(Pairs::default());
        }
        let passed = as_boolean_array(&passed)?;
        let passed = passed.nulls().map_or_else(|| passed.values().clone(), |valid| valid.inner() & passed.values());
        let (build, probe) = passed.set_indices().map(|at| (pairs.build[at], pairs.probe[at])).unzip();
        Ok(Pairs { build, probe })
    }

    /// Inserts the probe rows whose candidates have all been tested in vain, with [`NONE`] as their partner.
    fn with_unmatched(&mut self, pairs: Pairs) -> Pairs {
        if self.looped_row.is_some() && !self.is_done() {
            return pairs;
        }
        let pending = self.pairs.probe.get(self.taken).or(self.runs.last().map(|run| &run.row));
        let end = pending.copied().unwrap_or(self.batch.num_rows() as u32);
        let start = std::mem::replace(&mut self.checked_rows, end);
        let unmatched = (start..end).filter(|row| !self.matched[*row as usize]);
        if !self.matched[start as usize..end as usize].contains(&false) {
            return pairs;
        }

        let (mut all, mut copied) = (Pairs::default(), 0);
        for row in unmatched {
            while pairs.probe.get(copied).is_some_and(|earlier| *earlier < row) {
                all.push(pairs.build[copied], pairs.probe[copied]);
                copied += 1;
            }
            all.push(NONE, row);
        }
        all.build.extend_from_slice(&pairs.build[copied..]);
        all.probe.extend_from_slice(&pairs.probe[copied..]);
        all
    }
}

/// The values of one side in a result.
enum Source<'a> {
    Nulls,
    All(&'a RecordBatch),
    Rows(&'a RecordBatch, UInt32Array),
}

impl<'a> Source<'a> {
    fn of(batch: &'a RecordBatch, rows: Vec<u32>) -> Self {
        let is_all = rows.len() == batch.num_rows() && (0..).zip(&rows).fold(true, |all, (at, row)| all & (at == *row));
        if is_all { Self::All(batch) } else { Self::Rows(batch, rows.into()) }
    }

    /// Turns [`NONE`] into a row of nulls.
    fn make_nulls(&mut self) {
        let Self::Rows(_, rows) = self else { return };
        let all = rows.values();
        let valid = BooleanBuffer::collect_bool(all.len(), |at| all[at] != NONE);
        match valid.count_set_bits() {
            0 => *self = Self::Nulls,
            count if count == all.len() => {}
            _ => {
                let in_bounds = all.iter().map(|row| if *row == NONE { 0 } else { *row });
                *rows = UInt32Array::new(in_bounds.collect(), Some(valid.into()));
            }
        }
    }
}

/// The result for rows of one side without a partner. `rows` says for each whether it has a match.
fn alone(
    table: &Table,
    batch: &RecordBatch,
    side: JoinSide,
    rows: impl ExactSizeIterator<Item = (u32, bool)>,
) -> Result<RecordBatch> {
    let join = &table.join;
    let (chosen, marks) = if matches!(join.kind, JoinType::LeftMark | JoinType::RightMark) {
        let (chosen, marks): (Vec<_>, Vec<_>) = rows.unzip();
        (chosen, Some(Arc::new(BooleanArray::from(marks)) as ArrayRef))
    } else {
        let wants_match = matches!(join.kind, JoinType::LeftSemi | JoinType::RightSemi);
        let (mut chosen, mut count) = (vec![0; rows.len()], 0);
        for (row, is_matched) in rows {
            chosen[count] = row;
            count += usize::from(is_matched == wants_match);
        }
        chosen.truncate(count);
        (chosen, None)
    };
    let (count, own) = (chosen.len(), Source::of(batch, chosen));
    let sides = if side == JoinSide::Left { [own, Source::Nulls] } else { [Source::Nulls, own] };
    gathered(&join.schema, &join.columns, count, &sides, marks)
}

fn gathered(
    schema: &SchemaRef,
    columns: &[ColumnIndex],
    count: usize,
    [build, probe]: &[Source<'_>; 2],
    marks: Option<ArrayRef>,
) -> Result<RecordBatch> {
    let column = |(source, field): (&ColumnIndex, &FieldRef)| match (
        if source.side == JoinSide::Left { build } else { probe },
        &marks,
    ) {
        (_, Some(marks)) if source.side == JoinSide::None => Ok(Arc::clone(marks)),
        (Source::Nulls, _) => Ok(new_null_array(field.data_type(), count)),
        (Source::All(batch), _) => Ok(Arc::clone(batch.column(source.index))),
        (Source::Rows(batch, rows), _) => take(batch.column(source.index), rows, None),
    };
    let columns = columns.iter().zip(schema.fields()).map(column).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}
