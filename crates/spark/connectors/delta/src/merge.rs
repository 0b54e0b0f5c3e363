//! MERGE INTO: joins a source with the table, and updates, deletes or inserts rows.

mod analysis;
mod queries;
mod source;

use andiron_connectors::connector::{ConnectorSession, RowCounts, TargetTable, WriteInput};
use andiron_plan::spec::{Expr, Literal, MergeIntoTable};
use andiron_planner::Resolved;
use andiron_values::{Options, SparkError};

use self::analysis::{Analyzer, When, WhenClause, check_clauses};
use self::queries::Queries;
pub(super) use self::source::{StoredSource, store as store_source};
use super::clause::{Action, Clause, Clauses, projected};
use super::dml::{DmlTransaction, Rewritten, write_deletions};
use super::files::{Written, write_changed};
use super::reads::ReadFiles;
use super::schema::same_name;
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

/// [`merge`] of `source` instead of the statement's source. `txn` takes the place of the session's.
pub(super) async fn merge_rows(
    session: &dyn ConnectorSession,
    target_table: &TargetTable,
    merge: &MergeIntoTable,
    source: Resolved,
    txn: Option<super::Txn>,
) -> Result<Option<RowCounts>, SparkError> {
    let now_ms = andiron_values::datetime::now_ms();
    let source = andiron_strings::tables::without_collations(source.at_time(now_ms)?)?;
    andiron_planner::resolved::refuse_streaming(&source)?;
    let (table, mut plan) = super::dml::open(session, target_table).await?;

    let evolves = options::merge_schema(session, &Options::default())? || merge.with_schema_evolution;
    let target = replace::no_rows(session, &table, target_table).await?;
    let columns = source::without_rows(session, &source)?;
    let analyzer = Analyzer { session, table: &plan.schema, target: &target, source: &columns, evolves };
    let mut clauses = analyzer.clauses(merge).await?;
    if evolves {
        let evolved = analyzer.evolved_schema(&clauses)?;
        if evolved != plan.schema {
            schema::check_types(&evolved)?;
            plan.set_schema(evolved)?;
        }
    }

    let mut writers = Vec::with_capacity(clauses.len());
    for clause in &clauses {
        writers.push(Clause::new(session, &plan, clause.action, &clause.items, evolves).await?);
    }

    let Some(mut dml) = DmlTransaction::begin(session, target_table, table, plan, txn).await? else { return Ok(None) };
    let condition = join_condition(&dml, &target, &merge.condition, &clauses).await;
    let source = store_source(session, &source).await?;
    let queries = Queries { session, table: &dml.table, target: target_table, source: &source.rows, condition, now_ms };
    let touched = queries.touched(&clauses).await?;

    let rows = if touched.files.is_empty() {
        let is_insert_only = clauses.iter().all(|clause| clause.when == When::NotMatched);
        clauses.retain(|clause| clause.action == Action::Insert);
        writers.retain(|clause| clause.action == Action::Insert);
        match clauses.is_empty() {
            true => None,
            false => Some(queries.inserted(&clauses, is_insert_only).await?),
        }
    } else {
        Some(queries.merged(&clauses, &touched.files).await?)
    };

    // Readers of the feed take the new files for inserts, unless there is change data.
    let with_feed = dml.plan.after.has_feed() && !touched.files.is_empty();
    let (mut writers, target) = (Clauses::new(&dml.plan, writers)?, dml.unchecked_target()?);
    writers.repeats_first = touched.repeated_matches > 0;
    let mut written = Written::default();
    if let Some(rows) = rows {
        let rows = dml.optimized(WriteInput::new(session, &rows).await?)?;
        written = write_changed(rows, Some(writers), target.clone(), with_feed).await?;
    }
    if with_feed && touched.repeated_matches > 0 {
        written.change_data.extend(write_deletions(session, queries.matched(&touched.files).await?, &target).await?);
    }

    written.counts.deleted = written.counts.deleted.saturating_sub(touched.repeated_matches);
    let metrics = vec![
        ("numSourceRows", source.count),
        ("numTargetRowsUpdated", written.counts.updated),
        ("numTargetRowsDeleted", written.counts.deleted),
        ("numTargetRowsInserted", written.counts.inserted),
    ];
    dml.record_read(Some(&merge.condition).filter(|_| merge.not_matched_by_source.is_empty()), ReadFiles::Selected);
    dml.commit("MERGE", Some(&merge.condition), Rewritten { removed: touched.files, written }, metrics).await.map(Some)
}

/// The ON condition. A MERGE with MATCHED clauses alone skips the partitions that their conditions exclude, so several
/// matches there are no error.
async fn join_condition(dml: &DmlTransaction<'_>, target: &Resolved, on: &Expr, clauses: &[WhenClause]) -> Expr {
    let partition_by = &dml.plan.partition_by;
    if partition_by.is_empty() || clauses.iter().any(|clause| clause.when != When::Matched) {
        return on.clone();
    }

    let mut partition = target.clone();
    for column in partition.columns.iter_mut().filter(|c| !partition_by.iter().any(|name| same_name(name, &c.name))) {
        column.name.clear();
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
            let alone = |rows| projected(rows, vec![conjunct.clone()]);
            if dml.session.resolved_over(partition.clone(), alone).await.is_ok() {
                let and = |all| Expr::function("and", vec![all, conjunct.clone()]);
                all = Some(all.map_or_else(|| conjunct.clone(), and));
            }
        }
        let Some(all) = all else { return on.clone() };
        selected = Expr::function("or", vec![selected, all]);
    }
    Expr::function("and", vec![on.clone(), selected])
}
