//! Aggregation by session windows.
//!
//! The table `sessions` has the aggregates' states of each session. The table `windows` lists the sessions of each key,
//! so that a batch reads and writes only the sessions that its rows extend or connect.

use std::sync::Arc;

use andiron_operators::codec::Plan;
use andiron_planner::streaming::SessionAggregate;
use andiron_state::{NEVER, OperatorSpec, ShardKeys, Table, TableSpec};
use andiron_streaming::OutputMode;
use andiron_streaming::progress::StateOperatorProgress;
use andiron_values::SparkError;
use arrow::array::{Array as _, ArrayRef, AsArray as _, Int64Array, ListArray, RecordBatch, StructArray, UInt64Array};
use arrow::compute::{cast, take_arrays};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result as DataFusionResult;
use datafusion::common::{HashMap, HashSet};
use datafusion::logical_expr::{Expr, LogicalPlan};
use futures::future::BoxFuture;

use crate::accumulators::appended;
use crate::aggregate::Aggregation;
use crate::operator::{
    Context, Executor, Input, Keyed, Operator, Output, PlannedAggregation, analysis_error, event_times, leading_keys,
    only, stored_values,
};

/// The property of the signature that has the position of the window among the keys, counted from 1.
pub(crate) const WINDOW_PROPERTY: &str = "session window key";

/// Start and end in microseconds.
type Bounds = (i64, i64);

/// The window of a session or of a part of it. `key` is the first row of the batch that has its other keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Window {
    key: usize,
    start: i64,
    end: i64,
}

/// A row of the batch, or a stored session if `row` is none.
#[derive(Debug, Clone, Copy)]
struct Part {
    window: Window,
    row: Option<usize>,
}

struct Session<'a> {
    window: Window,
    /// In the order in which their states are merged.
    parts: &'a [Part],
}

/// Merges the parts that overlap or touch. The sessions are ordered by key and start.
fn sessions_of(parts: &mut [Part]) -> Vec<Session<'_>> {
    parts.sort_by_key(|Part { window, row }| (window.key, window.start, row.is_some(), window.end));

    let (mut sessions, mut rest) = (Vec::new(), &*parts);
    while let Some(&Part { mut window, .. }) = rest.first() {
        let mut count = 1;
        while let Some(next) = rest.get(count).filter(|p| p.window.key == window.key && p.window.start <= window.end) {
            window.end = window.end.max(next.window.end);
            count += 1;
        }

        let (parts, later) = rest.split_at(count);
        sessions.push(Session { window, parts });
        rest = later;
    }
    sessions
}

pub(crate) struct SessionWindows {
    /// The same aggregation without merging; the table `sessions` has the layout of its table.
    pub groups: Aggregation,
    /// The position of the window among the keys.
    pub window: usize,
}

impl SessionWindows {
    pub fn new(node: &SessionAggregate, mode: OutputMode) -> Result<Self, SparkError> {
        Ok(Self { groups: Aggregation::new(&node.aggregate, mode)?, window: node.window })
    }

    fn without_window<T: Clone>(&self, keys: &[T]) -> Vec<T> {
        [&keys[..self.window], &keys[self.window + 1..self.groups.key_count]].concat()
    }

    /// The positions of the keys besides the window.
    fn other_keys(&self) -> Vec<usize> {
        self.without_window(&Vec::from_iter(0..self.groups.key_count))
    }

    fn bounds(&self, keys: &[ArrayRef]) -> Result<Vec<Bounds>, SparkError> {
        let window = keys[self.window].as_struct();
        if window.null_count() > 0 {
            return Err(SparkError::unsupported("grouping a stream by a session window that is null"));
        }
        let (starts, ends) = (event_times(window.column(0))?, event_times(window.column(1))?);
        Ok(starts.values().iter().copied().zip(ends.values().iter().copied()).collect())
    }

    /// The key columns of the table `sessions` for these windows of a batch.
    fn key_columns(&self, rows: &RecordBatch, windows: &[Window]) -> Result<Vec<ArrayRef>, SparkError> {
        let first_rows = UInt64Array::from_iter_values(windows.iter().map(|window| window.key as u64));
        let mut columns = take_arrays(&self.without_window(rows.columns()), &first_rows, None)?;

        let fields = rows.column(self.window).as_struct().fields();
        let starts = Int64Array::from_iter_values(windows.iter().map(|window| window.start));
        let ends = Int64Array::from_iter_values(windows.iter().map(|window| window.end));
        let times = vec![cast(&starts, fields[0].data_type())?, cast(&ends, fields[1].data_type())?];
        columns.insert(self.window, Arc::new(StructArray::try_new(fields.clone(), times, None)?));
        Ok(columns)
    }

    /// Merges the rows of a batch, each with keys and states, into the stored sessions.
    fn update(
        &self,
        rows: &RecordBatch,
        table: &mut Table,
        windows: &mut Table,
        progress: &mut StateOperatorProgress,
    ) -> Result<(), SparkError> {
        let keys = windows.key_codec().encode(&self.without_window(rows.columns()), rows.num_rows())?;
        let (mut first_rows, mut touched, mut parts) = (HashMap::new(), Vec::new(), Vec::new());
        for (row, (start, end)) in self.bounds(rows.columns())?.into_iter().enumerate() {
            let key = *first_rows.entry(keys.row(row)).or_insert(row);
            if key == row {
                touched.push(key);
            }
            parts.push(Part { window: Window { key, start, end }, row: Some(row) });
        }

        let touched_keys: Vec<&[u8]> = touched.iter().map(|key| keys.row(*key)).collect();
        for (key, stored) in touched.into_iter().zip(read_windows(windows, &touched_keys)?) {
            parts.extend(stored.into_iter().map(|(start, end)| Part { window: Window { key, start, end }, row: None }));
        }

        let mut sessions = sessions_of(&mut parts);
        let of_keys = sessions.chunk_by(|a, b| a.window.key == b.window.key);
        let lists: Vec<Vec<Bounds>> =
            of_keys.map(|all| all.iter().map(|s| (s.window.start, s.window.end)).collect()).collect();
        write_windows(windows, &touched_keys, &lists)?;

        // Spark writes all sessions of a key again, and identifies a session by its start.
        progress.rows_updated += sessions.len() as i64;
        for Session { window, parts } in &sessions {
            let absorbed = parts.iter().filter(|part| part.row.is_none() && part.window.start != window.start);
            progress.rows_removed += absorbed.count() as i64;
        }

        sessions.retain(|session| session.parts.iter().any(|part| part.row.is_some()));
        let states = self.take_merged_states(rows, &sessions, table)?;
        self.store(rows, &sessions, &states, table)
    }

    /// Removes the stored parts of the sessions from the table, and returns the merged states of all their parts.
    fn take_merged_states(
        &self,
        rows: &RecordBatch,
        sessions: &[Session<'_>],
        table: &mut Table,
    ) -> Result<Vec<ArrayRef>, SparkError> {
        // The states of the stored parts follow those of the rows.
        let (mut stored, mut positions, mut groups) = (Vec::new(), Vec::new(), Vec::new());
        for (group, session) in sessions.iter().enumerate() {
            for part in session.parts {
                positions.push(part.row.unwrap_or(rows.num_rows() + stored.len()) as u64);
                stored.extend(part.row.is_none().then_some(part.window));
                groups.push(group);
            }
        }

        let keys = table.key_codec().encode(&self.key_columns(rows, &stored)?, stored.len())?;
        let (found, stored_states) = stored_values(table, (0..stored.len()).map(|row| (row, keys.row(row))))?;
        if found.len() < stored.len() {
            return Err(SparkError::internal("a session window has no state"));
        }
        for row in 0..stored.len() {
            table.remove(keys.row(row))?;
        }

        let states = appended(&rows.columns()[self.groups.key_count..], &stored_states)?;
        let states = take_arrays(&states, &UInt64Array::from(positions), None)?;
        self.groups.accumulators.merge(&states, &groups, sessions.len())
    }

    fn store(
        &self,
        rows: &RecordBatch,
        sessions: &[Session<'_>],
        states: &[ArrayRef],
        table: &mut Table,
    ) -> Result<(), SparkError> {
        let columns = self.key_columns(rows, &sessions.iter().map(|session| session.window).collect::<Vec<_>>())?;
        let keys = table.key_codec().encode(&columns, sessions.len())?;
        let values = table.value_codec().encode(states, sessions.len())?;
        let expiries = match self.groups.time_key {
            Some(key) => event_times(&columns[key])?,
            None => Int64Array::new_null(sessions.len()),
        };

        for (row, expiry) in expiries.iter().enumerate() {
            table.put(keys.row(row), values.row(row), expiry.unwrap_or(NEVER))?;
        }
        Ok(())
    }

    /// Removes the sessions that the watermark has passed, and returns their results.
    fn evict(
        &self,
        up_to_us: i64,
        table: &mut Table,
        windows: &mut Table,
        executor: &Executor<'_>,
    ) -> Result<Vec<RecordBatch>, SparkError> {
        let mut results = Vec::new();
        while let Some(removed) = table.take_expired(up_to_us)? {
            results.extend(self.groups.stored_results(&removed, table, executor)?);
        }

        for batch in &results {
            let keys = windows.key_codec().encode(&self.without_window(batch.columns()), batch.num_rows())?;
            let mut ended: HashMap<&[u8], HashSet<Bounds>> = HashMap::new();
            for (row, bounds) in self.bounds(batch.columns())?.into_iter().enumerate() {
                ended.entry(keys.row(row)).or_default().insert(bounds);
            }

            let (keys, ended): (Vec<_>, Vec<_>) = ended.into_iter().unzip();
            let mut lists = read_windows(windows, &keys)?;
            for (list, ended) in lists.iter_mut().zip(ended) {
                list.retain(|bounds| !ended.contains(bounds));
            }
            write_windows(windows, &keys, &lists)?;
        }
        Ok(results)
    }
}

/// The windows of each key's sessions.
fn read_windows(windows: &Table, keys: &[&[u8]]) -> Result<Vec<Vec<Bounds>>, SparkError> {
    let (indices, columns) = stored_values(windows, keys.iter().copied().enumerate())?;

    let stored = columns[0].as_list::<i32>();
    let times = stored.values().as_primitive::<Int64Type>().values();
    let mut lists = vec![Vec::new(); keys.len()];
    for (index, range) in indices.into_iter().zip(stored.value_offsets().windows(2)) {
        let pairs = times[range[0] as usize..range[1] as usize].as_chunks().0;
        lists[index] = pairs.iter().map(|&[start, end]| (start, end)).collect();
    }
    Ok(lists)
}

/// Stores the windows of each key's sessions as one list of starts and ends in turn.
fn write_windows(windows: &mut Table, keys: &[&[u8]], lists: &[Vec<Bounds>]) -> Result<(), SparkError> {
    let times = lists.iter().map(|list| Some(list.iter().flat_map(|&(start, end)| [Some(start), Some(end)])));
    let column: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(times));
    let values = windows.value_codec().encode(&[column], keys.len())?;

    for (row, (key, list)) in keys.iter().zip(lists).enumerate() {
        if list.is_empty() {
            windows.remove(key)?;
        } else {
            windows.put(key, values.row(row), NEVER)?;
        }
    }
    Ok(())
}

impl Operator for SessionWindows {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let accumulators = &self.groups.accumulators;
        let (keys, times) = (accumulators.key_types(), DataType::new_list(DataType::Int64, true));
        let windows = TableSpec { name: "windows", keys: self.without_window(&keys), values: vec![times] };
        let sessions = TableSpec { name: "sessions", keys, values: accumulators.state_types() };

        let mut signature = self.groups.spec()?.signature;
        signature.push((WINDOW_PROPERTY, (self.window + 1).to_string()));
        Ok(OperatorSpec { name: "sessionWindowStateStoreSaveExec", signature, tables: vec![sessions, windows] })
    }

    fn column_names(&self) -> Vec<Vec<String>> {
        self.groups.column_names()
    }

    fn aggregation(&self) -> Option<PlannedAggregation<'_>> {
        self.groups.aggregation()
    }

    fn keys(&self) -> Vec<Expr> {
        self.groups.keys()
    }

    fn time_key(&self) -> Option<usize> {
        self.groups.time_key
    }

    fn input(&self, plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
        self.groups.accumulators.input(plan)
    }

    fn shard_keys(&self) -> Result<ShardKeys, &'static str> {
        let of_windows = leading_keys(self.groups.key_count - 1, 1)?;
        Ok([vec![self.other_keys()], of_windows].concat())
    }

    fn keyed(&self, _: usize, rows: Plan, _: &Executor<'_>) -> Result<Keyed, SparkError> {
        Ok(Keyed::by_columns(self.groups.accumulators.partial_plan(rows)?, self.other_keys()))
    }

    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            // Spark refuses this in the first batch, not at the start.
            if self.groups.key_count < 2 {
                return Err(analysis_error(
                    "Global aggregation with session window in streaming query is not supported.",
                ));
            }

            let [table, windows] = context.tables else {
                return Err(SparkError::internal("session windows need two tables"));
            };
            let mut rows = self.groups.accumulators.partial(context.executor, only(inputs)?).await?;
            let mut progress = StateOperatorProgress {
                // Unlike other aggregations, Spark's session windows drop late rows in complete mode too.
                rows_dropped_by_watermark: self.groups.drop_late(&mut rows, table, context.late_us)? as i64,
                ..StateOperatorProgress::default()
            };
            if rows.num_rows() > 0 {
                self.update(&rows, table, windows, &mut progress)?;
            }

            let batches = if self.groups.mode == OutputMode::Complete {
                self.groups.all_results(table, context.executor)?
            } else {
                let ended = self.evict(context.eviction_us, table, windows, context.executor)?;
                progress.rows_removed += ended.iter().map(|batch| batch.num_rows() as i64).sum::<i64>();
                ended
            };

            progress.rows_total = table.len() as i64;
            Ok(Output { batches, progress, due_ms: None })
        })
    }

    fn uses_watermark(&self) -> bool {
        self.groups.uses_watermark()
    }

    fn why_unbounded(&self) -> Option<&'static str> {
        self.groups.why_unbounded()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_of_one_key_merge_if_they_overlap_or_touch() {
        let part = |key, start, end, row| Part { window: Window { key, start, end }, row };
        let mut parts = [
            part(0, 9, 10, Some(0)),
            part(1, 2, 3, Some(1)),
            part(0, 1, 2, Some(2)),
            part(0, 3, 4, Some(3)),
            part(0, 11, 12, Some(4)),
            part(0, 1, 9, None),
        ];

        let sessions = sessions_of(&mut parts);
        let windows: Vec<_> = sessions.iter().map(|s| (s.window.key, s.window.start, s.window.end)).collect();
        assert_eq!(windows, [(0, 1, 10), (0, 11, 12), (1, 2, 3)]);
        let rows: Vec<_> = sessions[0].parts.iter().map(|part| part.row).collect();
        assert_eq!(rows, [None, Some(2), Some(3), Some(0)]);
    }
}
