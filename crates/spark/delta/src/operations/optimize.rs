//! OPTIMIZE: rewrites the small files of each partition as larger ones, or all its files in Z-order.

use std::sync::Arc;

use andiron_connectors::connector::{ConnectorSession, TargetTable, WriteInput};
use andiron_execution::Resolved;
use andiron_plan::spec::walk::map_children;
use andiron_plan::spec::{Expr, NameParts, RelationNode, SortOrder};
use andiron_plan::sql;
use andiron_values::datetime::now_ms;
use andiron_values::limits::DELTA_FILE_BYTES_TARGET;
use andiron_values::{Exception, Options, SparkError};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use deltalake::kernel::LogicalFileView;
use futures::{StreamExt, TryStreamExt};
use serde_json::{Value, json};

use crate::clause::{extended, projected};
use crate::commit::Operation;
use crate::conflicts::WinningCommit;
use crate::files::{Written, write_files};
use crate::log::Table;
use crate::plan::WritePlan;
use crate::reads::{PartitionMatcher, Predicate, ReadFiles};
use crate::scan::Scan;
use crate::schema::same_name;
use crate::target::Target;
use crate::transaction::{FileChanges, Transaction};
use crate::{clustering, dml, properties, replace};

/// The share of deleted rows from which a file is rewritten; Delta's `optimize.maxDeletedRowsRatio`.
const DELETED_ROWS_PERCENT_MAX: i64 = 5;
/// A Z-value has at most so many bits of each column.
const COLUMN_BITS_MAX: usize = 16;

pub(super) async fn optimize(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    filters: &[String],
    z_order: &[NameParts],
) -> Result<(String, Vec<Value>), SparkError> {
    let start_ms = now_ms();
    let (table, plan) = dml::open(session, target).await?;
    let filters: Vec<Expr> = filters.iter().map(|filter| sql::expression(filter)).collect::<Result<_, _>>()?;
    let cluster_by = clustering_columns(&table, &plan, &filters, z_order).await?;
    let order = if cluster_by.is_empty() { z_order } else { &cluster_by };
    let mut partitions = selected_partitions(session, &table, &plan, &filters).await?;
    z_order.iter().try_for_each(|name| check_z_order(&plan, name))?;

    let considered: usize = partitions.iter().map(Vec::len).sum();
    if !cluster_by.is_empty() && is_just_optimized(&table).await? {
        partitions.clear();
    }
    let (mut bins, mut partitions_optimized) = (Vec::new(), 0);
    for files in partitions {
        let own = if order.is_empty() { bins_of(session, files)? } else { vec![files] };
        partitions_optimized += usize::from(!own.is_empty());
        bins.extend(own);
    }

    let mut transaction = Transaction::begin_plain(session, &table).await?;
    transaction.record_read(Predicate::All, ReadFiles::Removed);
    let files = plan.unchecked_target(transaction.files(), &Options::default())?;
    let rewrites: Vec<_> = bins.iter().map(|bin| rewrite(session, &table, bin, order, Arc::clone(&files))).collect();
    let written: Vec<Written> = futures::stream::iter(rewrites).buffered(session.partitions()).try_collect().await?;

    let (removed, added) = (bins.concat(), written.into_iter().flat_map(|written| written.adds).collect::<Vec<_>>());
    let removed_sizes: Vec<i64> = removed.iter().map(LogicalFileView::size).collect();
    let added_sizes: Vec<i64> = added.iter().map(|file| file.size).collect();
    if !removed.is_empty() {
        let names = |names: &[NameParts]| json!(Vec::from_iter(names.iter().map(|name| name.join(".")))).to_string();
        let predicates = Vec::from_iter(filters.iter().map(|filter| session.expression_text(&unresolved(filter))));
        let parameters = [
            ("predicate", json!(predicates).to_string()),
            ("zOrderBy", names(z_order)),
            ("clusterBy", names(&cluster_by)),
            ("auto", "false".to_owned()),
        ];
        let metrics = [
            ("numRemovedFiles", removed.len() as u64),
            ("numAddedFiles", added.len() as u64),
            ("numRemovedBytes", dml::bytes(&removed)),
            ("numAddedBytes", added_sizes.iter().sum::<i64>().unsigned_abs()),
        ];
        let removed = removed.iter().map(|file| file.remove_action(false)).collect();
        let changes = FileChanges { removed, added, change_data: Vec::new() }.with_same_rows();
        transaction.commit(&plan, &Operation::new("OPTIMIZE", parameters, metrics), &changes).await?;
    }

    let merged = json!({"num": removed_sizes.len(), "size": dml::bytes(&removed)});
    let z_order_stats = json!({
        "strategyName": "all", "inputCubeFiles": {"num": 0, "size": 0}, "inputOtherFiles": merged, "inputNumCubes": 0,
        "mergedFiles": merged, "numOutputCubes": partitions_optimized,
    });
    let columns = plan.schema.fields.len();
    let metrics = json!({
        "numFilesAdded": added_sizes.len(), "numFilesRemoved": removed_sizes.len(),
        "filesAdded": size_stats(&added_sizes), "filesRemoved": size_stats(&removed_sizes),
        "partitionsOptimized": partitions_optimized, "zOrderStats": (!z_order.is_empty()).then_some(z_order_stats),
        "numBatches": bins.len(), "totalConsideredFiles": considered, "totalFilesSkipped": considered - removed_sizes.len(),
        "preserveInsertionOrder": false,
        "numFilesSkippedToReduceWriteAmplification": 0, "numBytesSkippedToReduceWriteAmplification": 0,
        "startTimeMs": start_ms, "endTimeMs": now_ms(),
        "totalClusterParallelism": session.partitions(), "totalScheduledTasks": bins.len(),
        "numTableColumns": columns, "numTableColumnsWithStats": columns.min(crate::stats::COLUMNS_MAX),
    });
    Ok((result_schema(), vec![json!({"path": super::shown(&table.log.root()), "metrics": metrics})]))
}

/// A clustered table is optimized as a whole, by its own columns.
async fn clustering_columns(
    table: &Table,
    plan: &WritePlan,
    filters: &[Expr],
    z_order: &[NameParts],
) -> Result<Vec<NameParts>, SparkError> {
    let refused = |class, state, clause| {
        Err(SparkError::analysis(class, state, format!("OPTIMIZE of a clustered table cannot have {clause}.")))
    };
    match clustering::is_supported(&plan.after) {
        true if !filters.is_empty() => refused("DELTA_CLUSTERING_WITH_PARTITION_PREDICATE", "0A000", "WHERE"),
        true if !z_order.is_empty() => refused("DELTA_CLUSTERING_WITH_ZORDER_BY", "42613", "ZORDER BY"),
        _ => clustering::columns(table, &plan.after).await,
    }
}

/// Whether the latest commit is an OPTIMIZE that has seen all files.
async fn is_just_optimized(table: &Table) -> Result<bool, SparkError> {
    let version = table.version().unwrap_or(0);
    let info = WinningCommit::read(&table.log, version).await?.unwrap_or_default().info;
    Ok(info["operation"] == "OPTIMIZE" && info["readVersion"] == version.saturating_sub(1))
}

/// Delta's history has a quote before each column of a filter.
fn unresolved(expr: &Expr) -> Expr {
    match expr {
        Expr::Attribute { name, .. } => Expr::attribute([format!("'{}", name.join("."))]),
        other => map_children(other, &unresolved),
    }
}

/// The files of each partition for which all filters are true.
async fn selected_partitions(
    session: &dyn ConnectorSession,
    table: &Table,
    plan: &WritePlan,
    filters: &[Expr],
) -> Result<Vec<Vec<LogicalFileView>>, SparkError> {
    let (mut partitions, matcher) =
        (replace::partitions(session, table, plan)?, PartitionMatcher::new(session, plan, now_ms())?);
    for filter in filters {
        let keys: Vec<_> = partitions.keys().cloned().collect();
        let holds = matcher.holds(filter, &keys).await.map_err(|error| {
            let Some(name) = error.parameters().get("objectName") else { return error };
            let (name, columns) = (name.replace('`', ""), plan.partition_by.join(", "));
            let message = format!("Predicate references non-partition column '{name}'. Only the partition columns may be referenced: [{columns}]");
            SparkError::analysis("DELTA_NON_PARTITION_COLUMN_REFERENCE", "42P10", message)
        })?;
        let mut holds = holds.into_iter();
        partitions.retain(|_, _| holds.next() == Some(true));
    }
    Ok(partitions.into_values().collect())
}

fn check_z_order(plan: &WritePlan, name: &NameParts) -> Result<(), SparkError> {
    let text = name.join(".");
    if plan.partition_by.iter().any(|column| same_name(column, &text)) {
        let message = format!("{text} is a partition column. Z-Ordering can only be performed on data columns");
        return Err(SparkError::new(
            Exception::IllegalArgument,
            "DELTA_ZORDERING_ON_PARTITION_COLUMN",
            "42P10",
            message,
        ));
    }
    if !properties::has_field(&plan.schema, name) {
        let message = format!("Z-Ordering column {text} does not exist in data schema.");
        return Err(SparkError::new(
            Exception::IllegalArgument,
            "DELTA_ZORDERING_COLUMN_DOES_NOT_EXIST",
            "42703",
            message,
        ));
    }
    Ok(())
}

/// Groups the small files of a partition so that each group makes one file.
fn bins_of(
    session: &dyn ConnectorSession,
    mut files: Vec<LogicalFileView>,
) -> Result<Vec<Vec<LogicalFileView>>, SparkError> {
    let setting = |name: &str| {
        let (key, largest) = (format!("spark.databricks.delta.optimize.{name}"), DELTA_FILE_BYTES_TARGET as i64);
        let Some(text) = session.conf().get(&key) else { return Ok(largest) };
        let bytes = text.trim().parse::<i64>().ok().filter(|bytes| *bytes >= 0).map(|bytes| bytes.min(largest));
        bytes.ok_or_else(|| SparkError::illegal_argument(format!("{key} should be a number of bytes, but was {text}")))
    };
    let (small_bytes, bin_bytes_max) = (setting("minFileSize")?, setting("maxFileSize")?);
    let has_many_deleted = |file: &LogicalFileView| {
        let rows = file.num_records().and_then(|rows| i64::try_from(rows).ok()).unwrap_or(0);
        file.deletion_vector_descriptor()
            .is_some_and(|vector| vector.cardinality * 100 > rows * DELETED_ROWS_PERCENT_MAX)
    };
    files.retain(|file| file.size() < small_bytes || has_many_deleted(file));
    files.sort_by_key(|file| (file.size(), file.modification_time()));

    let (mut bins, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for file in files {
        bytes += file.size();
        match bins.last_mut().filter(|_| bytes <= bin_bytes_max) {
            Some(bin) => bin.push(file),
            None => {
                bytes = file.size();
                bins.push(vec![file]);
            }
        }
    }
    bins.retain(|bin| bin.len() > 1);
    Ok(bins)
}

/// Writes the rows of some files in one task.
async fn rewrite(
    session: &dyn ConnectorSession,
    table: &Table,
    files: &[LogicalFileView],
    z_order: &[NameParts],
    target: Arc<Target>,
) -> Result<Written, SparkError> {
    let mut rows = replace::rows(session, table, None, Scan::of(files)).await?;
    if !z_order.is_empty() {
        rows = in_z_order(session, rows, z_order, replace::count(session, table, files).await?).await?;
    }
    let mut input = WriteInput::new(session, &rows).await?;
    input.plan = Arc::new(CoalescePartitionsExec::new(input.plan));
    write_files(input, target).await
}

/// Sorts by the interleaved bits of the columns' ranks, so that each file has a narrow range of each column.
async fn in_z_order(
    session: &dyn ConnectorSession,
    rows: Resolved,
    columns: &[NameParts],
    count: u64,
) -> Result<Resolved, SparkError> {
    let quoted = |name: &NameParts| {
        name.iter().map(|part| format!("`{}`", part.replace('`', "``"))).collect::<Vec<_>>().join(".")
    };
    let bits = (62 / columns.len()).min(COLUMN_BITS_MAX);
    let rank = |(index, name)| {
        format!(
            "(rank() OVER (ORDER BY {}) - 1L) * {} DIV {} AS __andiron_rank_{index}",
            quoted(name),
            1 << bits,
            count.max(1)
        )
    };
    let bit = |bit: usize| {
        format!("shiftleft(shiftright(__andiron_rank_{}, {}) & 1L, {bit})", bit % columns.len(), bit / columns.len())
    };
    let (ranks, key) = match columns {
        [name] => (Vec::new(), quoted(name)),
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

fn size_stats(sizes: &[i64]) -> Value {
    let total: i64 = sizes.iter().sum();
    let average = total as f64 / sizes.len().max(1) as f64;
    json!({"min": sizes.iter().min(), "max": sizes.iter().max(), "avg": average, "totalFiles": sizes.len(), "totalSize": total})
}

fn result_schema() -> String {
    let sizes = "struct<min: long, max: long, avg: double, totalFiles: long, totalSize: long>";
    let (files, clustered) = ("struct<num: long, size: long>", "struct<numFiles: long, size: long>");
    format!(
        "path string, metrics struct<numFilesAdded: long, numFilesRemoved: long, filesAdded: {sizes}, \
         filesRemoved: {sizes}, partitionsOptimized: long, zOrderStats: struct<strategyName: string, \
         inputCubeFiles: {files}, inputOtherFiles: {files}, inputNumCubes: long, mergedFiles: {files}, \
         numOutputCubes: long, mergedNumCubes: long>, clusteringStats: struct<inputZCubeFiles: {clustered}, \
         inputOtherFiles: {clustered}, inputNumZCubes: long, mergedFiles: {clustered}, numOutputZCubes: long>, \
         numBatches: long, totalConsideredFiles: long, totalFilesSkipped: long, preserveInsertionOrder: boolean, \
         numFilesSkippedToReduceWriteAmplification: long, numBytesSkippedToReduceWriteAmplification: long, \
         startTimeMs: long, endTimeMs: long, totalClusterParallelism: long, totalScheduledTasks: long, \
         autoCompactParallelismStats: struct<maxClusterActiveParallelism: long, minClusterActiveParallelism: long, \
         maxSessionActiveParallelism: long, minSessionActiveParallelism: long>, \
         deletionVectorStats: struct<numDeletionVectorsRemoved: long, numDeletionVectorRowsRemoved: long>, \
         numTableColumns: long, numTableColumnsWithStats: long>"
    )
}
