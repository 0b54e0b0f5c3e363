//! DELETE and UPDATE evaluate their condition several times: to find the files, to rewrite them, and for the change feed.
//! A subquery such as `.. ORDER BY rand() LIMIT 3` must have the same rows each time.

use std::hash::RandomState;

use andiron_analyzer::ResolverSession;
use andiron_plan::spec::walk::{map_children, parts};
use andiron_plan::spec::{Expr, Relation, RelationNode, SubqueryRef};
use andiron_planner::once::is_deterministic;
use andiron_values::SparkError;

/// The session remembers the random subqueries of a condition, with seeds, until this is dropped.
pub(super) struct SeededCondition<'a> {
    session: &'a ResolverSession,
    condition: Option<&'a Expr>,
    /// Each subquery with the id of its seeded plan.
    seeded: Vec<(&'a Relation, String)>,
}

impl<'a> SeededCondition<'a> {
    pub(super) async fn new(session: &'a ResolverSession, condition: Option<&'a Expr>) -> Result<Self, SparkError> {
        let mut result = Self { session, condition, seeded: Vec::new() };
        let mut pending = Vec::from_iter(condition);
        while let Some(part) = pending.pop() {
            pending.extend(parts(part));
            // A correlated subquery does not resolve alone. The statement reports any other error.
            if let Expr::Subquery { query: SubqueryRef::Relation(query), .. } = part
                && let Ok(rows) = session.resolve(query).await
                && !is_deterministic(&rows.plan)?
            {
                let id = uuid::Uuid::new_v4().to_string();
                session.catalog().remember(&id, rows.with_seeds(&RandomState::new())?)?;
                result.seeded.push((query, id));
            }
        }
        Ok(result)
    }

    pub(super) fn expr(&self) -> Option<Expr> {
        self.condition.map(|condition| self.with_seeded_subqueries(condition))
    }

    fn with_seeded_subqueries(&self, expr: &Expr) -> Expr {
        if self.seeded.is_empty() {
            return expr.clone();
        }
        let mut expr = map_children(expr, &|part| self.with_seeded_subqueries(part));
        if let Expr::Subquery { query: SubqueryRef::Relation(query), .. } = &mut expr
            && let Some((_, id)) = self.seeded.iter().find(|(known, _)| *known == &**query)
        {
            **query = Relation::new(RelationNode::CachedRemoteRelation { relation_id: id.clone() });
        }
        expr
    }
}

impl Drop for SeededCondition<'_> {
    fn drop(&mut self) {
        for (_, id) in &self.seeded {
            self.session.catalog().forget(id);
        }
    }
}
