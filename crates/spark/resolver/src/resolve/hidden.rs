//! Columns that a relation does not show, but that an expression above it may still name: the two sides' keys of a join with USING,
//! and, for a filter or a sort, what a projection below has dropped.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_execution::Resolved;
use andiron_execution::column_ids::ColumnIds;
use andiron_execution::resolved::OutputColumn;
use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_plan::spec::{self, RelationNode as Node};
use andiron_values::SparkError;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};

use super::Resolver;
use super::scope::{HIDDEN, column, is_shown};
use super::walk::parts;

#[derive(Debug, Default, Clone)]
pub(super) struct Hidden {
    pub(super) join_keys: Vec<OutputColumn>,
    /// The one that was dropped last comes last.
    pub(super) dropped: Vec<OutputColumn>,
    /// Directly above an aggregation: its input, over which a filter or sort can compute more aggregates.
    pub(super) aggregated: Option<Box<(Resolved, Hidden)>>,
}

impl Hidden {
    /// What is hidden above a node with these columns as input and output.
    pub(super) fn above(mut self, node: &Node, input: Vec<OutputColumn>, output: &[OutputColumn]) -> Self {
        if matches!(node, Node::SubqueryAlias { .. } | Node::Aggregate(_)) {
            return Self::default();
        }
        let kept: HashSet<_> = output.iter().map(|c| (&c.internal, &c.name, &c.qualifiers)).collect();
        self.dropped.extend(input.into_iter().filter(|c| !kept.contains(&(&c.internal, &c.name, &c.qualifiers))));
        self
    }
}

impl Resolver<'_> {
    /// The input of a node with the hidden columns that its expressions name. A plain star does not mean them.
    pub(super) fn revealed(
        &self,
        input: Resolved,
        hidden: &Hidden,
        node: &Node,
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        let dropped = hidden.dropped.iter().rev().filter(|_| matches!(node, Node::Filter { .. } | Node::Sort { .. }));
        self.with_named(input, &hidden.join_keys.iter().chain(dropped).collect::<Vec<_>>(), expressions)
    }

    pub(super) fn with_named(
        &self,
        mut input: Resolved,
        hidden: &[&OutputColumn],
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        let mut pending = if hidden.is_empty() { Vec::new() } else { expressions.to_vec() };
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            for wanted in hidden.iter().filter(|c| self.names_column(expr, c)) {
                if input.columns.iter().any(|c| self.same_name(&c.name, &wanted.name) && self.names_column(expr, c)) {
                    continue;
                }
                let Some(plan) = carried(&input.plan, &wanted.internal)? else { continue };
                let mut added = OutputColumn { internal: self.ids.column(), ..(*wanted).clone() };
                added.qualifiers.push(HIDDEN.to_owned());
                let own = input.columns.iter().map(|c| column(&c.internal));
                input.plan = projected(plan, own.chain([column(&wanted.internal).alias(&added.internal)]))?;
                input.columns.push(added);
            }
        }
        Ok(input)
    }

    fn names_column(&self, expr: &spec::Expr, c: &OutputColumn) -> bool {
        let qualifies = |name: &String| c.qualifiers.iter().any(|own| self.same_name(own, name));
        match expr {
            spec::Expr::Attribute { plan_id: Some(id), .. } if !c.plan_ids.contains(id) => false,
            spec::Expr::Attribute { name, .. } => match name.as_slice() {
                [qualifier, name, ..] if qualifies(qualifier) => self.same_name(name, &c.name),
                name => name.first().is_some_and(|name| self.same_name(name, &c.name)),
            },
            spec::Expr::Star { plan_id: Some(id), .. } => c.plan_ids.contains(id),
            spec::Expr::Star { target, .. } => target.last().is_some_and(qualifies),
            _ => false,
        }
    }

    /// The relation with one more hidden column, and the expression that names it.
    pub(super) fn with_hidden_column(
        &self,
        input: Resolved,
        name: &str,
        value: &spec::Expr,
    ) -> Result<(Resolved, spec::Expr), SparkError> {
        let scope = self.scope(&input);
        let mut items = scope.kept_items()?;
        items.push(super::project::Item {
            qualifiers: vec![HIDDEN.to_owned()],
            ..super::project::Item::new(name, scope.expr(value)?)
        });
        Ok((self.projection(input.plan.clone(), items)?, spec::Expr::attribute([HIDDEN, name])))
    }
}

/// The plan with a column from further down, if nothing on the way merges rows.
fn carried(plan: &LogicalPlan, name: &str) -> Result<Option<LogicalPlan>, SparkError> {
    use LogicalPlan as P;
    if plan.schema().has_column_with_unqualified_name(name) {
        return Ok(Some(plan.clone()));
    }
    if matches!(plan, P::Aggregate(_) | P::Distinct(_) | P::Union(_)) {
        return Ok(None);
    }
    let mut inputs: Vec<P> = plan.inputs().into_iter().cloned().collect();
    for at in 0..inputs.len() {
        // The right side of a join was renumbered. A column of this name further down there is another column.
        if at > 0 && !inputs[at].schema().has_column_with_unqualified_name(name) {
            continue;
        }
        let Some(input) = carried(&inputs[at], name)? else { continue };
        inputs[at] = input;
        return passing_on(plan, inputs, name);
    }
    Ok(None)
}

/// A node over new inputs, if it can pass on their additional column.
pub(super) fn passing_on(
    plan: &LogicalPlan,
    inputs: Vec<LogicalPlan>,
    name: &str,
) -> Result<Option<LogicalPlan>, SparkError> {
    let mut exprs = if let LogicalPlan::Unnest(_) = plan { Vec::new() } else { plan.expressions() };
    if let LogicalPlan::Projection(_) = plan {
        exprs.push(column(name));
    }
    Ok(Some(plan.with_new_exprs(exprs, inputs)?).filter(|plan| plan.schema().has_column_with_unqualified_name(name)))
}

pub(super) fn projected(plan: LogicalPlan, exprs: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan, SparkError> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs.into_iter().collect(), Arc::new(plan))?))
}

/// Computes the expressions that are not pure in a projection, and replaces them with its columns. Sorts and windows
/// evaluate their keys and arguments several times, and DataFusion moves sorts below joins.
pub(super) fn evaluated_once<'e>(
    ids: &ColumnIds,
    plan: LogicalPlan,
    exprs: impl IntoIterator<Item = &'e mut Expr>,
) -> Result<LogicalPlan, SparkError> {
    let mut added = Vec::new();
    for expr in exprs {
        let effects = Effects::of(expr);
        let varies = expr.any_column_refs() || !effects.is_deterministic();
        if varies && !effects.is_pure() && !has_subquery(expr) {
            let name = ids.column();
            added.push(std::mem::replace(expr, column(&name)).alias(name));
        }
    }
    if added.is_empty() {
        return Ok(plan);
    }
    let own = plan.schema().columns().into_iter().map(Expr::Column);
    projected(plan, own.chain(added))
}

/// The relation without hidden columns, and without those that only its plan has.
pub(super) fn trimmed(mut rows: Resolved) -> Result<Resolved, SparkError> {
    rows.columns.retain(is_shown);
    if rows.columns.len() != rows.plan.schema().fields().len() {
        rows.plan = projected(rows.plan, rows.columns.iter().map(|c| column(&c.internal)))?;
    }
    Ok(rows)
}
