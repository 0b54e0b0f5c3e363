//! MERGE INTO.

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Change, Epoch};
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::ScanFile;
use andiron_plan::spec::{Expr, MergeActionKind, MergeIntoTable, RelationNode, SetOperationKind, walk};
use andiron_planner::Resolved;
use andiron_tables::assignments::Action;
use andiron_tables::merge::{Analyzer, Queries, When, WhenClause, check_clauses, store_source, without_rows};
use andiron_tables::relations::number;
use andiron_tables::same_name;
use andiron_values::{Exception, SparkError};

use super::dialect::V2Dialect;
use super::new_rows::new_rows;
use super::rewrite::{Rewrite, files_at, rerun_after_conflict};
use crate::{files, scan};

pub(crate) async fn merge(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    merge: &MergeIntoTable,
) -> Result<(), SparkError> {
    check_clauses(merge)?;
    if merge.with_schema_evolution {
        return Err(SparkError::unsupported("MERGE WITH SCHEMA EVOLUTION into an Iceberg table"));
    }
    rerun_after_conflict(session, target, "merge", &|rewrite| Box::pin(merge_statement(rewrite, merge))).await
}

async fn merge_statement(rewrite: Rewrite<'_>, merge: &MergeIntoTable) -> Result<Table, SparkError> {
    let (change, _) = merged(&rewrite, merge, rewrite.session.resolve(&merge.source).await?).await?;
    files::commit(&rewrite.table, &change).await
}

/// A MERGE of `source`, instead of the statement's source, into this version of a table. It does not run again after
/// a conflict. Returns the latest version and the number of source rows, which is 0 if the table has the epoch already.
pub(crate) async fn merge_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: &TargetTable,
    merge: &MergeIntoTable,
    source: Resolved,
    epoch: Epoch,
) -> Result<(Table, u64), SparkError> {
    if epoch.is_in(&table.metadata) {
        return Ok((table.clone(), 0));
    }
    let (change, count) = merged(&Rewrite::new(session, table.clone(), target, "merge")?, merge, source).await?;
    Ok((files::commit(table, &Change { epoch: Some(epoch), ..change }).await?, count))
}

/// Writes the files of a MERGE. Also returns the number of source rows.
async fn merged(
    rewrite: &Rewrite<'_>,
    merge: &MergeIntoTable,
    source: Resolved,
) -> Result<(Change<'static>, u64), SparkError> {
    let (session, now_ms) = (rewrite.session, andiron_values::datetime::now_ms());
    let source = source.at_time(now_ms)?;
    andiron_planner::resolved::refuse_streaming(&source)?;
    let (target, columns) = (rewrite.rows(&[])?, without_rows(session, &source)?);
    let mut clauses = analyze(rewrite, merge, &target, &columns).await?;

    // Values of the wrong type are refused before the source is computed, and even if no row needs them.
    let queries = Queries { session, source: &columns, condition: merge.condition.clone(), now_ms };
    changed(rewrite, &clauses, queries.merged(&clauses, target.clone()).await?).await?;

    let mut filter = Predicate::True;
    if merge.not_matched_by_source.is_empty()
        && let Some(condition) = on_target(&merge.condition, &rewrite.target.alias, &columns)
    {
        filter = scan::predicate(session, &rewrite.table, &target, &condition).await?.0;
    }
    let files = rewrite.files(&filter).await?;
    let source = store_source(session, &source).await?;
    let queries = Queries { source: &source.rows, ..queries };

    if clauses.iter().all(|clause| clause.when == When::NotMatched) {
        let rows = queries.inserted(&clauses, Some(rewrite.rows(&files)?)).await?;
        let added = rewrite.write(changed(rewrite, &clauses, rows).await?).await?;
        return Ok((rewrite.append(filter, added), source.count));
    }

    let (matched, has_repeats) = matches(rewrite, &queries, &clauses, &files).await?;
    let removed = if merge.not_matched_by_source.is_empty() { matched } else { files };
    let rows = if removed.is_empty() {
        clauses.retain(|clause| clause.when == When::NotMatched);
        changed(rewrite, &clauses, queries.inserted(&clauses, None).await?).await?
    } else if has_repeats {
        keeping_matched(rewrite, &queries, clauses, &removed).await?
    } else {
        changed(rewrite, &clauses, queries.merged(&clauses, rewrite.rows_to_copy(&removed)?).await?).await?
    };
    let added = rewrite.write(rows).await?;
    Ok((rewrite.change(filter, removed, added), source.count))
}

async fn analyze(
    rewrite: &Rewrite<'_>,
    merge: &MergeIntoTable,
    target: &Resolved,
    source: &Resolved,
) -> Result<Vec<WhenClause>, SparkError> {
    let (session, mut merge) = (rewrite.session, merge.clone());
    let dialect = &V2Dialect::new(rewrite.table.metadata.schema())?;
    for clause in merge.matched.iter_mut().chain(&mut merge.not_matched).chain(&mut merge.not_matched_by_source) {
        if let MergeActionKind::Update(list) | MergeActionKind::Insert(list) = &mut clause.kind {
            dialect.prepare(session, list, &[target, source])?;
        }
    }
    let star = &Vec::from_iter(target.columns.iter().map(|column| vec![column.name.clone()]));
    let analyzer = Analyzer { session, dialect, target, source, update_star: star, insert_star: star, evolves: false };
    analyzer.clauses(&merge).await
}

async fn changed(rewrite: &Rewrite<'_>, clauses: &[WhenClause], query: Resolved) -> Result<Resolved, SparkError> {
    let clauses = Vec::from_iter(clauses.iter().map(|clause| (clause.action, clause.items.as_slice())));
    new_rows(rewrite.session, &rewrite.table, &clauses, query).await
}

/// The conjuncts of the ON condition that surely name no column of the source; none if there are none.
fn on_target(condition: &Expr, alias: &str, source: &Resolved) -> Option<Expr> {
    match condition {
        Expr::Function(call) if call.name == "and" => {
            let conjuncts = call.arguments.iter().filter_map(|conjunct| on_target(conjunct, alias, source));
            conjuncts.reduce(|left, right| Expr::function("and", vec![left, right]))
        }
        _ => (!may_use_source(condition, alias, source)).then(|| condition.clone()),
    }
}

fn may_use_source(expr: &Expr, alias: &str, source: &Resolved) -> bool {
    match expr {
        Expr::Attribute { name, .. } => source.columns.iter().any(|column| match name.as_slice() {
            [first, _, ..] if same_name(first, alias) && !column.has_qualifier(&name[..1], same_name) => false,
            _ => name.iter().any(|part| same_name(part, &column.name)),
        }),
        Expr::Star { .. } | Expr::Regex { .. } => true,
        _ => walk::parts(expr).into_iter().any(|part| may_use_source(part, alias, source)),
    }
}

/// The files with a matched row, and whether the join repeats a row that must stay. Several source rows may match one
/// row of the table only if there is no MATCHED clause, or one that deletes all matched rows.
async fn matches(
    rewrite: &Rewrite<'_>,
    queries: &Queries<'_>,
    clauses: &[WhenClause],
    files: &[ScanFile],
) -> Result<(Vec<ScanFile>, bool), SparkError> {
    let matches = queries.matches(rewrite.rows_with_file(files)?, number(1)).await?;
    let matched = files_at(files, &matches.files)?;
    let first = clauses.first().filter(|first| first.when == When::Matched);
    let deletes_all = first.is_some_and(|first| first.action == Action::Delete && first.condition.is_none());
    let has_repeats = !deletes_all && queries.repeated_matches(rewrite.rows(&matched)?, matches.pairs).await? > 0;
    if has_repeats && first.is_some() {
        return Err(SparkError::new(
            Exception::Runtime,
            "MERGE_CARDINALITY_VIOLATION",
            "23K01",
            "The ON search condition of the MERGE statement matched a single row from the target table with multiple \
             rows of the source table. Remove the duplicates from the source first.",
        ));
    }
    Ok((matched, has_repeats))
}

/// The rows of a MERGE without a MATCHED clause. Each matched row is kept once; Spark writes it once for each match.
async fn keeping_matched(
    rewrite: &Rewrite<'_>,
    queries: &Queries<'_>,
    mut clauses: Vec<WhenClause>,
    files: &[ScanFile],
) -> Result<Resolved, SparkError> {
    clauses.insert(0, WhenClause { when: When::Matched, condition: None, action: Action::Delete, items: Vec::new() });
    let others = changed(rewrite, &clauses, queries.merged(&clauses, rewrite.rows_to_copy(files)?).await?).await?;
    let sides = [others, queries.matched(rewrite.rows_to_copy(files)?).await?];
    let both = rewrite.session.resolved_over_all(sides, |sides| {
        let ([left, right], kind) = (sides.map(Box::new), SetOperationKind::Union);
        RelationNode::SetOperation { left, right, kind, all: true, by_name: false, allow_missing_columns: false }.into()
    });
    both.await
}
