//! DELETE and UPDATE evaluate their condition several times: to find the files, to rewrite them, and for the change feed.
//! A subquery such as `.. ORDER BY priority LIMIT 3` must have the same rows each time, also if they are random or have ties.

use std::cell::RefCell;

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::walk::{map_children, parts};
use andiron_plan::spec::{Expr, Relation, RelationNode, SubqueryKind, SubqueryRef};
use andiron_planner::once::{FIXED_TIES_HINT, is_repeatable};
use andiron_values::SparkError;

use crate::merge::{StoredSource, store_source};
use crate::relations::{always, projected};

/// The session remembers the rows of such subqueries until this is dropped.
pub struct StoredCondition<'a> {
    session: &'a dyn ConnectorSession,
    condition: &'a Expr,
    /// Each subquery with the id of its rows.
    stored: Vec<(Relation, String, StoredSource)>,
}

impl<'a> StoredCondition<'a> {
    /// Must be called after the table was opened, and again when the statement runs again.
    pub async fn new(session: &'a dyn ConnectorSession, condition: &'a Expr) -> Result<Self, SparkError> {
        let mut result = Self { session, condition, stored: Vec::new() };
        let mut pending = vec![condition];
        while let Some(part) = pending.pop() {
            pending.extend(parts(part));
            // A correlated subquery does not resolve alone. The statement reports any other error.
            if let Some(query) = needed_rows(part)
                && let Ok(rows) = session.resolve(&query).await
                && !is_repeatable(&rows.plan)?
            {
                let id = uuid::Uuid::new_v4().to_string();
                let source = store_source(session, &rows).await?;
                session.remember(&id, source.rows.clone())?;
                result.stored.push((query, id, source));
            }
        }
        Ok(result)
    }

    pub fn expr(&self) -> Expr {
        let unused = self.stored.iter().map(|(query, id, _)| (query, id.as_str())).collect();
        with_stored_subqueries(self.condition, &RefCell::new(unused))
    }
}

/// Replaces each subquery with rows that it takes from `unused`, so that equal subqueries have their own random values.
fn with_stored_subqueries(expr: &Expr, unused: &RefCell<Vec<(&Relation, &str)>>) -> Expr {
    let mut expr = map_children(expr, &|part| with_stored_subqueries(part, unused));
    if let Some(needed) = needed_rows(&expr)
        && let Expr::Subquery { query: SubqueryRef::Relation(query), .. } = &mut expr
    {
        let mut unused = unused.borrow_mut();
        **query = Relation::new(match unused.iter().position(|(known, _)| **known == needed) {
            Some(at) => RelationNode::CachedRemoteRelation { relation_id: unused.remove(at).1.to_owned() },
            // The rows of a correlated subquery cannot be stored.
            None => {
                RelationNode::Hint { input: query.clone(), name: FIXED_TIES_HINT.to_owned(), parameters: Vec::new() }
            }
        });
    }
    expr
}

/// The rows of a subquery. EXISTS computes none of their columns.
fn needed_rows(expr: &Expr) -> Option<Relation> {
    let Expr::Subquery { kind, query: SubqueryRef::Relation(query) } = expr else { return None };
    let rows = Relation::clone(query);
    Some(if matches!(kind, SubqueryKind::Exists { .. }) { projected(rows, vec![always()]) } else { rows })
}

impl Drop for StoredCondition<'_> {
    fn drop(&mut self) {
        for (_, id, _) in &self.stored {
            self.session.forget(id);
        }
    }
}
