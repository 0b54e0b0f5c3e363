//! MERGE INTO: joins a source with the table, and updates, deletes or inserts rows.

mod evolution;
mod positions;

use std::collections::HashMap;
use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, RowCounts, TargetTable, WriteInput};
use andiron_plan::spec::{DataType, Expr, Literal, MergeIntoTable, StructType};
use andiron_plan::types::sql_string;
use andiron_planner::Resolved;
use andiron_tables::assignments::Action;
use andiron_tables::merge::{
    Analyzer, Queries, When, WhenClause, check_clauses, first_clause, store_source, without_rows,
};
use andiron_tables::relations::number;
use andiron_values::{Exception, Options, SparkError, settings};
use parquet::file::properties::DEFAULT_DATA_PAGE_ROW_COUNT_LIMIT;

use super::clause::{Clause, Clauses};
use super::compaction::Deferred;
use super::data_file::{DataFile, DeletionVector};
use super::dialect::DeltaDialect;
use super::dml::{DmlTransaction, Rewritten, write_deletions};
use super::files::{Written, write_changed};
use super::limits::MERGE_POSITIONS_MAX;
use super::log::Log;
use super::reads::ReadFiles;
use super::scan::{RowColumn, Scan};
use super::{options, replace, schema};

/// Merges a source into a table. None if the session's `txnVersion` is committed already.
pub(super) async fn merge(
    session: &dyn ConnectorSession,
    target_table: &TargetTable,
    merge: &MergeIntoTable,
) -> Result<Option<RowCounts>, SparkError> {
    check_clauses(merge)?;
    merge_rows(session, target_table, merge, session.resolve(&merge.source).await?, None).await
}

/// What the MERGE of a mirror's batch has beyond a statement.
pub(super) struct MirrorBatch<'a> {
    /// Takes the place of the session's.
    pub(super) txn: super::Txn,
    /// The mirror's log, which knows the table that has the earlier batches.
    pub(super) log: &'a Log,
    pub(super) compaction: &'a Deferred,
    /// Those of the table, for which the statement was made.
    pub(super) columns: Option<&'a StructType>,
    /// Whether no row of the table can match two rows of the source.
    pub(super) has_distinct_keys: bool,
}

/// [`merge`] of `source` instead of the statement's source.
pub(super) async fn merge_rows(
    session: &dyn ConnectorSession,
    target_table: &TargetTable,
    merge: &MergeIntoTable,
    source: Resolved,
    mirror: Option<&MirrorBatch<'_>>,
) -> Result<Option<RowCounts>, SparkError> {
    let now_ms = andiron_values::datetime::now_ms();
    let source = source.at_time(now_ms)?;
    andiron_planner::resolved::refuse_streaming(&source)?;
    let (table, mut plan) = super::dml::open(session, target_table).await?;
    if let Some(batch) = mirror {
        batch.log.check_expected(plan.before.as_ref())?;
    }
    // The metadata of an identity column changes with each batch.
    let shape = |columns: &StructType| sql_string(&DataType::Struct(columns.clone()));
    if mirror.and_then(|batch| batch.columns).is_some_and(|columns| shape(columns) != shape(&plan.schema)) {
        return Err(super::conflicts::concurrent_write());
    }

    let evolves = options::merge_schema(session, &Options::default())? || merge.with_schema_evolution;
    let target = replace::no_rows(session, &table, target_table).await?;
    let columns = without_rows(session, &source)?;
    let incoming = columns.schema()?.without_udts().without_collations();
    let [update_star, insert_star] =
        &[Action::Update, Action::Insert].map(|action| evolution::star(&plan.schema, &incoming, action, evolves));
    let analyzer = Analyzer {
        session,
        dialect: &DeltaDialect,
        target: &target,
        source: &columns,
        update_star,
        insert_star,
        evolves,
    };
    let merge = &super::defaults::replaced_in(merge, &plan.schema, &target_table.alias, &[&target, &columns])?;
    let mut clauses = analyzer.clauses(merge).await?;
    if evolves {
        let evolved = evolution::evolved_schema(session, &plan, &incoming, &clauses)?;
        if evolved != plan.schema {
            schema::check_changed_types(&plan.schema, &evolved)?;
            plan.set_schema(evolved)?;
        }
    }

    let mut writers = Vec::with_capacity(clauses.len());
    for clause in &clauses {
        writers.push(Clause::new(session, &plan, clause.action, &clause.items, evolves).await?);
    }

    let txn = mirror.map(|batch| batch.txn.clone());
    let Some(mut dml) = DmlTransaction::begin(session, target_table, table, plan, txn).await? else { return Ok(None) };
    dml.deferred = mirror.map(|batch| batch.compaction);
    let condition = join_condition(&dml, &target, &merge.condition, &clauses).await;
    let source = store_source(session, &source).await?;
    let queries = Queries { session, source: &source.rows, condition, now_ms };
    let touched = if mirror.is_some_and(|batch| batch.has_distinct_keys) && needs_one_scan(&dml, source.count)? {
        Touched { files: dml.table.files()?.to_vec(), ..Touched::default() }
    } else {
        touched(&dml, &queries, &clauses, source.count).await?
    };
    let marks_rows = !touched.files.is_empty() && dml.marks_rows(settings::DELTA_MERGE_VECTORS);

    let rows = if touched.files.is_empty() {
        let is_insert_only = clauses.iter().all(|clause| clause.when == When::NotMatched);
        clauses.retain(|clause| clause.action == Action::Insert);
        writers.retain(|clause| clause.action == Action::Insert);
        match (clauses.is_empty(), is_insert_only) {
            (true, _) => None,
            (_, true) => Some(queries.inserted(&clauses, Some(dml.rows(Scan::default()).await?)).await?),
            (_, false) => Some(queries.inserted(&clauses, None).await?),
        }
    } else if marks_rows {
        let scan = Scan { rows: touched.rows.clone(), ..Scan::rewritten(&touched.files).with(RowColumn::POSITION) };
        Some(queries.changed(&clauses, dml.rows(scan).await?).await?)
    } else {
        Some(queries.merged(&clauses, dml.rows(Scan::rewritten(&touched.files)).await?).await?)
    };

    let mut writers = Clauses::new(&dml.plan, writers)?;
    writers.marks_rows = marks_rows;
    let written = write(&dml, &queries, &touched, rows, writers).await?;
    let metrics = vec![
        ("numSourceRows", source.count),
        ("numTargetRowsUpdated", written.counts.updated),
        ("numTargetRowsDeleted", written.counts.deleted),
        ("numTargetRowsInserted", written.counts.inserted),
    ];
    dml.record_read(merge.not_matched_by_source.is_empty().then_some(&merge.condition), ReadFiles::Selected);
    let removed = if marks_rows { Vec::new() } else { touched.files };
    dml.commit("MERGE", Some(&merge.condition), Rewritten { removed, written }, metrics).await.map(Some)
}

/// Writes the rows that the clauses make, and their change data.
async fn write(
    dml: &DmlTransaction<'_>,
    queries: &Queries<'_>,
    touched: &Touched,
    rows: Option<Resolved>,
    mut clauses: Clauses,
) -> Result<Written, SparkError> {
    let Some(mut rows) = rows else { return Ok(Written::default()) };
    // Readers of the feed take the new files for inserts, unless there is change data.
    let with_feed = dml.plan.after.has_feed() && !touched.files.is_empty();
    let target = dml.unchecked_target()?;
    clauses.repeats_first = touched.repeated_matches > 0;
    if clauses.marks_rows && !with_feed {
        rows = positions::without_replaced_columns(rows, &clauses)?;
    }
    let rows = dml.optimized(WriteInput::new(dml.session, &rows).await?)?;
    let mut written = write_changed(rows, Some(clauses), target.clone(), with_feed).await?;
    if with_feed && touched.repeated_matches > 0 {
        let matched = queries.matched(dml.rows(Scan::of(&touched.files)).await?).await?;
        written.change_data.extend(write_deletions(dml.session, matched, &target).await?);
    }
    written.counts.deleted = written.counts.deleted.saturating_sub(touched.repeated_matches);
    Ok(written)
}

/// The files in which a MERGE may change rows.
#[derive(Default)]
struct Touched {
    files: Vec<Arc<DataFile>>,
    /// Those rows by the paths of the files, if they are known.
    rows: HashMap<String, DeletionVector>,
    /// Pairs of matching rows beyond one for each row of the table.
    repeated_matches: u64,
}

/// Whether most pages would be read again after a search for the matches. The join that computes the new rows then finds
/// these itself. A change data feed would make it read all columns.
fn needs_one_scan(dml: &DmlTransaction<'_>, source_rows: u64) -> Result<bool, SparkError> {
    let rows: Option<u64> = dml.table.files()?.iter().map(|file| file.num_records()).sum();
    let is_dense = rows.is_some_and(|rows| rows / DEFAULT_DATA_PAGE_ROW_COUNT_LIMIT as u64 <= source_rows);
    Ok(is_dense && dml.marks_rows(settings::DELTA_MERGE_VECTORS) && !dml.plan.after.has_feed())
}

/// The files whose rows may change. As in Delta, several source rows may match one row of the table only if the MERGE
/// just inserts, or deletes all matched rows; the conditions of the clauses do not matter for that.
async fn touched(
    dml: &DmlTransaction<'_>,
    queries: &Queries<'_>,
    clauses: &[WhenClause],
    source_rows: u64,
) -> Result<Touched, SparkError> {
    let has = |when: When| clauses.iter().any(|clause| clause.when == when);
    if !has(When::Matched) && !has(When::NotMatchedBySource) {
        return Ok(Touched::default());
    }

    // Without INSERT a file whose matched rows meet no condition can stay.
    let is_matched_only = !has(When::NotMatched) && !has(When::NotMatchedBySource);
    let changes = if is_matched_only { first_clause((1..).zip(clauses)) } else { number(1) };
    let uses_positions = dml.marks_rows(settings::DELTA_MERGE_VECTORS)
        && !has(When::NotMatchedBySource)
        && source_rows <= MERGE_POSITIONS_MAX;
    let mut touched = if uses_positions && let Some(touched) = positions::touched(dml, queries, &changes).await? {
        touched
    } else {
        touched_files(dml, queries, changes).await?
    };
    let deletes_all = clauses.first().is_some_and(|first| {
        first.when == When::Matched && first.action == Action::Delete && first.condition.is_none()
    });
    if touched.repeated_matches > 0 && !deletes_all {
        return Err(multiple_matches());
    }

    if has(When::NotMatchedBySource) {
        touched.files = dml.table.files()?.to_vec();
    }
    Ok(touched)
}

/// The files with a matched row for which `changes` is not null.
async fn touched_files(dml: &DmlTransaction<'_>, queries: &Queries<'_>, changes: Expr) -> Result<Touched, SparkError> {
    let matches = queries.matches(dml.rows(Scan { with_file: true, ..Scan::default() }).await?, changes).await?;
    let matched = dml.rows(Scan::of(&replace::files_at(&dml.table, &matches.files)?)).await?;
    let repeated_matches = queries.repeated_matches(matched, matches.pairs).await?;
    Ok(Touched { files: replace::files_at(&dml.table, &matches.changed)?, rows: HashMap::new(), repeated_matches })
}

fn multiple_matches() -> SparkError {
    SparkError::new(
        Exception::Unsupported,
        "DELTA_MULTIPLE_SOURCE_ROW_MATCHING_TARGET_ROW_IN_MERGE",
        "21506",
        "Cannot perform Merge as multiple source rows matched and attempted to modify the same target row in the Delta \
         table in possibly conflicting ways. Remove the duplicates from the source first.",
    )
}

/// The ON condition. A MERGE with MATCHED clauses alone skips the partitions that their conditions exclude, so several
/// matches there are no error.
async fn join_condition(dml: &DmlTransaction<'_>, target: &Resolved, on: &Expr, clauses: &[WhenClause]) -> Expr {
    let partition_by = &dml.plan.partition_by;
    if partition_by.is_empty() || clauses.iter().any(|clause| clause.when != When::Matched) {
        return on.clone();
    }

    let mut selected = Expr::Literal(Literal::Boolean(false));
    for clause in clauses {
        let (mut pending, mut all) = (Vec::from_iter(&clause.condition), None);
        while let Some(conjunct) = pending.pop() {
            if let Expr::Function(call) = conjunct
                && call.name == "and"
            {
                pending.extend(call.arguments.iter().rev());
                continue;
            }
            if dml.selects_partitions(target.clone(), conjunct).await {
                let and = |all| Expr::function("and", vec![all, conjunct.clone()]);
                all = Some(all.map_or_else(|| conjunct.clone(), and));
            }
        }
        let Some(all) = all else { return on.clone() };
        selected = Expr::function("or", vec![selected, all]);
    }
    Expr::function("and", vec![on.clone(), selected])
}
