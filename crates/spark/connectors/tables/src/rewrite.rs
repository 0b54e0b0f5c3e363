//! Rewrites of files that keep their rows: compaction, and the widening of columns.

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_operators::memory::pool_bytes;
use andiron_plan::spec::{Expr, NameParts, NamedExpr, RelationNode, SortOrder, StructField, StructType};
use andiron_plan::sql;
use andiron_plan::types::quoted_parts;
use andiron_planner::Resolved;
use andiron_values::{SparkError, types};
use arrow::compute::cast;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use futures::TryStreamExt as _;

use crate::debezium::conversion;
use crate::relations::{extended, projected};
use crate::same_name;

/// The stored bytes of concurrent small rewrites are at most this part of the pool, since their rows are far larger.
const REWRITES_POOL_SHARE: usize = 128;
/// A rewrite counts as at least this large.
const REWRITE_BYTES_MIN: u64 = 256 << 10;

/// A Z-value has at most so many bits of each column.
const COLUMN_BITS_MAX: usize = 16;

/// Cuts a list of files into groups within the limits. A file beyond `bytes_max` is a group of its own.
pub fn packed<F>(files: Vec<F>, size: fn(&F) -> i64, bytes_max: i64, files_max: usize) -> Vec<Vec<F>> {
    let (mut bins, mut bytes) = (Vec::<Vec<_>>::new(), 0_i64);
    for file in files {
        bytes = bytes.saturating_add(size(&file));
        match bins.last_mut().filter(|bin| bytes <= bytes_max && bin.len() < files_max) {
            Some(bin) => bin.push(file),
            None => {
                bytes = size(&file);
                bins.push(vec![file]);
            }
        }
    }
    bins
}

/// Gives all rows to one task, which writes fewer files than several would. They are still computed in parallel.
pub fn in_one_task(rows: WriteInput) -> WriteInput {
    WriteInput { plan: Arc::new(CoalescePartitionsExec::new(rows.plan)), ..rows }
}

/// How many groups of files, given as their sizes, are rewritten at a time: one for each of `cores`, or more if all are so
/// small that they mostly wait for their store.
pub fn rewrites_at_once(
    session: &dyn ConnectorSession,
    cores: usize,
    requests_in_flight: usize,
    groups: &[Vec<u64>],
) -> usize {
    let files_max = groups.iter().map(Vec::len).fold(1, usize::max);
    let bytes_max = groups.iter().map(|sizes| sizes.iter().sum()).fold(REWRITE_BYTES_MIN, u64::max);
    let memory = pool_bytes(&*session.context().runtime_env().memory_pool) / REWRITES_POOL_SHARE;
    (requests_in_flight / files_max).min(memory / bytes_max as usize).max(cores)
}

/// Sorts by the interleaved bits of the columns' ranks, so that each file has a narrow range of each column.
pub async fn in_z_order(
    session: &dyn ConnectorSession,
    rows: Resolved,
    columns: &[NameParts],
    count: u64,
) -> Result<Resolved, SparkError> {
    let bits = (62 / columns.len()).min(COLUMN_BITS_MAX);
    let rank = |(index, name): (usize, &NameParts)| {
        format!(
            "(rank() OVER (ORDER BY {}) - 1L) * {} DIV {} AS __andiron_rank_{index}",
            quoted_parts(name),
            1 << bits,
            count.max(1)
        )
    };
    let bit = |bit: usize| {
        format!("shiftleft(shiftright(__andiron_rank_{}, {}) & 1L, {bit})", bit % columns.len(), bit / columns.len())
    };
    let (ranks, key) = match columns {
        [name] => (Vec::new(), quoted_parts(name)),
        _ => (
            columns.iter().enumerate().map(rank).collect(),
            (0..bits * columns.len()).map(bit).collect::<Vec<_>>().join(" + "),
        ),
    };

    let ranks: Vec<Expr> = ranks.iter().map(|rank| sql::expression(rank)).collect::<Result<_, _>>()?;
    let order = vec![SortOrder { child: sql::expression(&key)?, ascending: true, nulls_first: true }];
    let names = rows.columns.iter().map(|column| Expr::attribute([&column.name])).collect();
    let sorted = |rows| RelationNode::Sort { input: Box::new(extended(rows, ranks)), order, is_global: true }.into();
    session.resolved_over(rows, |rows| projected(sorted(rows), names)).await
}

/// Adds a column `_rescued_NAME` with the values of each column of `held` that its type in `wide` would round. Returns the
/// rows, in which the columns of [`crate::debezium::retyped`] are converted, and the added columns.
pub async fn with_rescued(
    session: &dyn ConnectorSession,
    rows: Resolved,
    held: &StructType,
    wide: &StructType,
) -> Result<(Resolved, StructType), SparkError> {
    let mut added = StructType::default();
    let mut copies = Vec::new();
    let mut converted = Vec::new();
    for (old, new) in held.fields.iter().zip(&wide.fields).filter(|(old, new)| old != new) {
        if let Some(value) = conversion(&old.name, &old.data_type, &new.data_type) {
            converted.push(NamedExpr { name: old.name.clone(), expr: sql::expression(&value)?, metadata: None });
        } else if is_rounded(session, &rows, old, new).await? {
            let mut name = old.name.clone();
            while wide.fields.iter().chain(&added.fields).any(|field| same_name(&field.name, &name)) {
                name.insert_str(0, "_rescued_");
            }
            added.fields.push(StructField::new(&name, types::nullable(&old.data_type), true));
            copies.push(Expr::attribute([&old.name]).alias(name));
        }
    }
    let changed =
        |rows| RelationNode::WithColumns { input: Box::new(extended(rows, copies)), columns: converted }.into();
    Ok((session.resolved_over(rows, changed).await?, added))
}

/// Whether a value of the column changes with its type, as a BIGINT beyond 2^53 does in a DOUBLE.
async fn is_rounded(
    session: &dyn ConnectorSession,
    rows: &Resolved,
    old: &StructField,
    new: &StructField,
) -> Result<bool, SparkError> {
    let arrow = |field: &StructField| types::to_arrow(&types::nullable(&field.data_type));
    let (narrow, wide) = (arrow(old)?, arrow(new)?);
    let only = |rows| projected(rows, vec![Expr::attribute([&old.name])]);
    let column = session.resolved_over(rows.clone(), only).await?;
    let mut batches = session.run(&column).await?;
    while let Some(batch) = batches.try_next().await? {
        let values = cast(batch.column(0), &narrow)?;
        if cast(&cast(&values, &wide)?, &narrow).ok().as_ref() != Some(&values) {
            return Ok(true);
        }
    }
    Ok(false)
}
