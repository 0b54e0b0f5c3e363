//! Equal subqueries share one result. Those with random values must not, so each repetition is made unequal to the others.

use std::cell::RefCell;

use andiron_plan::spec::{self, RelationNode as Node, SubqueryRef};
use andiron_values::SparkError;

use super::walk::map_children;
use super::{Resolver, subqueries};

impl Resolver<'_> {
    /// Whether an expression has a subquery with random values. Its subqueries must be resolved.
    pub(super) fn has_random_subquery(&self, expr: &spec::Expr) -> bool {
        !self.random_subqueries(&[expr]).is_empty()
    }

    /// The subqueries with random values. A DataFrame is not among them: as in Spark, it has the same in each use.
    fn random_subqueries<'e>(&self, expressions: &[&'e spec::Expr]) -> Vec<&'e SubqueryRef> {
        let mut found = Vec::new();
        expressions.iter().for_each(|expr| subqueries::find(expr, &mut found));
        let random = |expr: &'e spec::Expr| {
            let spec::Expr::Subquery { query: query @ SubqueryRef::Relation(_), .. } = expr else { return None };
            let known = self.known.lock();
            let resolved = known.iter().rfind(|known| known.query == *query)?;
            (!self.summaries.of(&resolved.rows.plan).ok()?.is_deterministic).then_some(query)
        };
        found.into_iter().filter_map(random).collect()
    }

    fn repeated_random_subqueries<'e>(&self, expressions: &[&'e spec::Expr]) -> Vec<&'e SubqueryRef> {
        let all = self.random_subqueries(expressions);
        (0..all.len()).filter(|at| all[..*at].contains(&all[*at])).map(|at| all[at]).collect()
    }

    /// For the clauses that [`Self::with_separate_draws`] does not change.
    pub(super) fn refuse_shared_draws(&self, expressions: &[&spec::Expr]) -> Result<(), SparkError> {
        if self.repeated_random_subqueries(expressions).is_empty() {
            return Ok(());
        }
        Err(SparkError::unsupported("two equal subqueries with random values in this position"))
    }

    /// The node with its repeated random subqueries made unequal, if it has any. The new ones are not resolved yet.
    pub(super) fn with_separate_draws(&self, node: &Node) -> Result<Option<Box<Node>>, SparkError> {
        let repeated = self.repeated_random_subqueries(&node.expressions());
        if repeated.is_empty() {
            return Ok(None);
        }
        let mut changed = Box::new(node.clone());
        let expressions: Vec<&mut spec::Expr> = match &mut *changed {
            Node::Project { expressions, .. } => expressions.iter_mut().collect(),
            Node::Filter { condition, .. } => vec![condition],
            Node::Sort { order, .. } => order.iter_mut().map(|key| &mut key.child).collect(),
            Node::WithColumns { columns, .. } => columns.iter_mut().map(|column| &mut column.expr).collect(),
            // A key of GROUP BY stays equal to the first use in the select list.
            Node::Aggregate(aggregate) => aggregate.aggregates.iter_mut().chain(&mut aggregate.having).collect(),
            _ => return self.refuse_shared_draws(&node.expressions()).map(|()| None),
        };
        let seen = RefCell::default();
        for expr in expressions {
            *expr = numbered(expr, &repeated, &seen);
        }
        Ok(Some(changed))
    }
}

/// Puts a hint with a unique number above each of the `repeated` subqueries that was `seen` before.
fn numbered(expr: &spec::Expr, repeated: &[&SubqueryRef], seen: &RefCell<Vec<SubqueryRef>>) -> spec::Expr {
    let mut expr = map_children(expr, &|part| numbered(part, repeated, seen));
    if let spec::Expr::Subquery { query, .. } = &mut expr
        && repeated.contains(&&*query)
    {
        let mut seen = seen.borrow_mut();
        let is_first = !seen.contains(query);
        seen.push(query.clone());
        if let (SubqueryRef::Relation(rows), false) = (query, is_first) {
            let name = format!("draw {}", seen.len());
            **rows = Node::Hint { input: rows.clone(), name, parameters: Vec::new() }.into();
        }
    }
    expr
}
