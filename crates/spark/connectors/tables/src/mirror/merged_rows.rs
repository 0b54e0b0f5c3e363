//! The MERGE of a batch as one query, for a format that has no MERGE of its own.

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{Expr, MergeAction, MergeActionKind, MergeIntoTable};
use andiron_planner::Resolved;
use andiron_values::SparkError;
use andiron_values::datetime::now_ms;

use super::table::TARGET_ALIAS;
use crate::assignments::{Action, SKIP, SetItem};
use crate::merge::{Queries, When, WhenClause};
use crate::relations::{filtered, number, projected};

/// Returns all rows of a table after the MERGE of a batch. `rows` are those before it.
pub async fn merged_rows(
    session: &dyn ConnectorSession,
    mut rows: Resolved,
    statement: &MergeIntoTable,
    source: Resolved,
) -> Result<Resolved, SparkError> {
    rows.columns.iter_mut().for_each(|column| column.qualifiers = vec![TARGET_ALIAS.to_owned()]);
    let mut clauses = Vec::new();
    for when in When::ALL {
        for action in when.clauses(statement) {
            clauses.push(clause(when, action, &rows)?);
        }
    }
    let queries = Queries { session, source: &source, condition: statement.condition.clone(), now_ms: now_ms() };
    let mut joined = queries.merged(&clauses, rows.clone()).await?;

    // The query has the number of the clause, then a row for each clause that writes one, and then the old row.
    for (index, column) in joined.columns.iter_mut().enumerate() {
        column.name = format!("c{index}");
    }
    let value = |row: usize, index: usize| Expr::attribute([format!("c{}", 1 + row * rows.columns.len() + index)]);
    let is_clause = |ordinal: i32| Expr::function("==", vec![Expr::attribute(["c0"]), number(ordinal)]);
    let mut is_dropped = is_clause(SKIP);
    let mut writing = Vec::new();
    for (ordinal, clause) in (1..).zip(&clauses) {
        if clause.action == Action::Delete {
            is_dropped = Expr::function("or", vec![is_dropped, is_clause(ordinal)]);
        } else {
            writing.push(ordinal);
        }
    }

    let mut columns = Vec::new();
    for (index, column) in rows.columns.iter().enumerate() {
        let mut chosen = value(writing.len(), index);
        for (row, ordinal) in writing.iter().enumerate() {
            chosen = Expr::function("if", vec![is_clause(*ordinal), value(row, index), chosen]);
        }
        columns.push(chosen.alias(&column.name));
    }
    let is_kept = Expr::function("not", vec![is_dropped]);
    session.resolved_over(joined, |joined| projected(filtered(joined, is_kept), columns)).await
}

/// A mirror's UPDATE and INSERT assign to all columns, in the table's order and with its types.
fn clause(when: When, clause: &MergeAction, table: &Resolved) -> Result<WhenClause, SparkError> {
    let (action, assignments) = match &clause.kind {
        MergeActionKind::Delete => (Action::Delete, &[][..]),
        MergeActionKind::Update(all) if all.len() == table.columns.len() => (Action::Update, &all[..]),
        MergeActionKind::Insert(all) if all.len() == table.columns.len() => (Action::Insert, &all[..]),
        _ => return Err(SparkError::internal("a clause of a mirror's MERGE does not list the columns of its table")),
    };
    let mut items = Vec::new();
    for (index, (_, value)) in assignments.iter().enumerate() {
        let path = vec![table.columns[index].name.clone()];
        let data_type = table.plan.schema().field(index).data_type().clone();
        items.push(SetItem { path, value: value.clone(), data_type });
    }
    Ok(WhenClause { when, condition: clause.condition.clone(), action, items })
}
