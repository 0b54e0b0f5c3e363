//! Subqueries in expressions. Each is resolved, with the outer columns in scope, before the expression that contains
//! it.

use std::sync::Arc;

use andiron_plan::spec::{self, GroupKind, SubqueryKind, SubqueryRef};
use andiron_planner::Resolved;
use andiron_planner::once::FIXED_TIES_HINT;
use andiron_values::SparkError;

use super::aggregates::has_aggregate;
use super::hidden::qualified_names;
use super::outer::{Outer, ResolvedSubquery};
use super::walk::parts;
use super::{Names, Resolver};
use crate::rewrites::ties;

/// Collects the subqueries of an expression, but not those nested in other subqueries.
pub(super) fn find<'e>(expr: &'e spec::Expr, found: &mut Vec<&'e spec::Expr>) {
    if let spec::Expr::Subquery { .. } = expr {
        found.push(expr);
    }
    parts(expr).into_iter().for_each(|part| find(part, found));
}

/// Whether an expression has a subquery.
pub(super) fn occurs_in(expr: &spec::Expr) -> bool {
    let mut found = Vec::new();
    find(expr, &mut found);
    !found.is_empty()
}

/// The qualified names in the DataFrames that are subqueries of these expressions. Some may be columns of the outer query.
pub(super) fn names_in_frames<'n>(expressions: &[&spec::Expr], names: &'n Names) -> Vec<&'n spec::Expr> {
    let mut found = Vec::new();
    if !names.references.is_empty() {
        expressions.iter().for_each(|expr| find(expr, &mut found));
    }
    let frame = |expr: &spec::Expr| {
        let spec::Expr::Subquery { query: SubqueryRef::PlanId(id), .. } = expr else { return None };
        names.references.iter().find(|frame| frame.plan_id == Some(*id))
    };
    found.into_iter().filter_map(frame).flat_map(qualified_names).collect()
}

/// Applies a hint. Those of users have no effect.
pub(super) fn hinted(rows: Resolved, hint: &str) -> Result<Resolved, SparkError> {
    if hint == FIXED_TIES_HINT { Ok(Resolved { plan: ties::all_fixed(rows.plan)?, ..rows }) } else { Ok(rows) }
}

fn as_aggregate(node: &spec::RelationNode) -> Option<&spec::Aggregate> {
    if let spec::RelationNode::Aggregate(aggregate) = node { Some(aggregate) } else { None }
}

impl Resolver<'_> {
    /// A resolver for a subquery, which may refer to the columns of `outer`.
    pub(super) fn subquery_resolver(&self, outer: &Resolved) -> Result<Self, SparkError> {
        let columns = outer.columns.iter().cloned().zip(outer.plan.schema().fields().iter().cloned()).collect();
        Ok(Resolver {
            outer: Outer { columns, ..Outer::default() },
            ids: self.ids.clone(),
            summaries: Arc::clone(&self.summaries),
            ..Resolver::new(self.session)?
        })
    }

    /// Renames the columns of a view or cached relation inside a subquery, because they may collide with those of the
    /// outer query.
    pub(super) fn distinct_from_outer(&self, rows: Resolved) -> Result<Resolved, SparkError> {
        if self.outer.columns.is_empty() { Ok(rows) } else { self.renumbered(rows) }
    }

    /// Resolves the subqueries of a unary node. Returns the node to resolve in its place, if it needs a change.
    pub(super) async fn subqueries_of(
        &self,
        node: &spec::RelationNode,
        input: &Resolved,
        names: &Names,
        depth: usize,
    ) -> Result<Option<Box<spec::RelationNode>>, SparkError> {
        self.resolve_subqueries(input, &node.expressions(), as_aggregate(node), names, depth).await?;
        let separated = self.with_separate_draws(node)?;
        if let Some(node) = &separated {
            self.resolve_subqueries(input, &node.expressions(), as_aggregate(node), names, depth).await?;
        }
        Ok(separated)
    }

    /// Resolves the subqueries of expressions over a relation. This must precede resolving the expressions.
    pub(super) async fn subqueries(
        &self,
        over: &Resolved,
        expressions: &[&spec::Expr],
        names: &Names,
        depth: usize,
    ) -> Result<(), SparkError> {
        self.resolve_subqueries(over, expressions, None, names, depth).await?;
        self.refuse_shared_draws(expressions)
    }

    async fn resolve_subqueries(
        &self,
        over: &Resolved,
        expressions: &[&spec::Expr],
        aggregate: Option<&spec::Aggregate>,
        names: &Names,
        depth: usize,
    ) -> Result<(), SparkError> {
        let (mut found, mut in_having) = (Vec::new(), Vec::new());
        expressions.iter().for_each(|e| find(e, &mut found));
        aggregate.into_iter().flat_map(|it| &it.having).for_each(|having| find(having, &mut in_having));
        for expr in found {
            let spec::Expr::Subquery { query, kind } = expr else { continue };
            let (mut inner, aggregates) = (self.subquery_resolver(over)?, Arc::default());
            if let Some(aggregate) = aggregate.filter(|_| in_having.contains(&expr)) {
                inner.outer.aggregates = Some(Arc::clone(&aggregates));
                inner.outer.select_list = aggregate.aggregates.iter().map(|item| per_group(item, aggregate)).collect();
            }
            inner.outer.is_predicate = *kind != SubqueryKind::Scalar;
            let relation = relation_of(query, names)?;
            self.check_nested_with(relation, names)?;
            let rows = inner.relation(relation, &names.in_subquery(), depth + 1).await?;
            if self.reads_stream(&rows.plan)? {
                let message = "Invalid subquery: Streaming query is not allowed in subquery expressions.";
                return Err(SparkError::analysis("INVALID_SUBQUERY_EXPRESSION.STREAMING_QUERY", "42823", message));
            }
            let (aggregates, outer_columns) =
                (aggregates.lock().clone(), inner.outer.noted.lock().iter().map(|(name, _)| name.clone()).collect());
            self.known.lock().push(ResolvedSubquery { query: query.clone(), rows, aggregates, outer_columns });
        }
        Ok(())
    }

    /// Notes the outer columns in an operator's expressions. Spark lists them before those of its inputs, which were
    /// noted from `position` on.
    pub(super) fn note_outer_columns(&self, position: usize, over: &Resolved, expressions: &[&spec::Expr]) {
        let (scope, mut found) = (self.scope(over), Vec::new());
        let mut pending = Vec::from_iter(expressions.iter().rev().copied().filter(|_| !self.outer.columns.is_empty()));
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr).into_iter().rev());
            if let spec::Expr::Attribute { name, .. } = expr
                && let Some((column, _, index)) = scope.outer_column(name).filter(|_| !scope.is_column(name))
            {
                found.push((name[index].clone(), column.internal.clone()));
            }
        }
        self.outer.noted.lock().splice(position..position, found);
    }
}

/// An element of a select list as a subquery gets it. A computed key has no name there, but is equal in a whole group.
fn per_group(item: &spec::Expr, aggregate: &spec::Aggregate) -> spec::Expr {
    match item {
        spec::Expr::Alias { expr, names, .. }
            if aggregate.kind == GroupKind::GroupBy
                && !has_aggregate(expr)
                && !matches!(**expr, spec::Expr::Attribute { .. }) =>
        {
            spec::Expr::function("first", vec![(**expr).clone()]).alias(names.concat())
        }
        other => other.clone(),
    }
}

pub(super) fn relation_of<'r>(query: &'r SubqueryRef, names: &'r Names) -> Result<&'r spec::Relation, SparkError> {
    match query {
        SubqueryRef::Relation(relation) => Ok(relation),
        SubqueryRef::PlanId(id) => {
            let known = names.references.iter().find(|r| r.plan_id == Some(*id));
            known.ok_or_else(|| SparkError::internal(format!("no relation {id} for a subquery")))
        }
    }
}
