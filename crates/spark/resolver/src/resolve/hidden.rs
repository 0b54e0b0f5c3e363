//! Columns that are not in a relation's output but that an expression above it may still refer to: the keys of both
//! sides of a join with USING and, for a filter or a sort, the columns that a projection below has dropped.

use std::collections::HashSet;

use andiron_execution::Resolved;
use andiron_execution::column_ids::ColumnIds;
use andiron_execution::plans::projected;
use andiron_execution::resolved::OutputColumn;
use andiron_execution::streaming::aggregate_of;
use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_plan::spec::{self, RelationNode as Node};
use andiron_values::SparkError;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::Resolver;
use super::python::has_part;
use super::scope::{HIDDEN, column, is_visible};
use super::walk::parts;

#[derive(Debug, Default, Clone)]
pub(super) struct Hidden {
    pub(super) join_keys: Vec<OutputColumn>,
    /// The plan ids of the relations in which these keys are hidden.
    pub(super) frames: Vec<i64>,
    /// In the order in which they were dropped.
    pub(super) dropped: Vec<OutputColumn>,
    /// The input of an aggregation directly below, over which a filter or sort can compute more aggregates.
    pub(super) aggregated: Option<Box<(Resolved, Hidden)>>,
}

impl Hidden {
    /// The join keys. They are columns of such a DataFrame for `frame["side.key"]`, but not for `frame["*"]`.
    pub(super) fn keys_for(&self, expressions: &[&spec::Expr]) -> Vec<OutputColumn> {
        let mut keys = self.join_keys.clone();
        let has = |test: &dyn Fn(&spec::Expr) -> bool| expressions.iter().any(|expr| has_part(expr, test));
        if !keys.is_empty()
            && has(&|part| matches!(part, spec::Expr::Attribute { name, plan_id: Some(_), .. } if name.len() > 1))
            && !has(&|part| matches!(part, spec::Expr::Star { plan_id: Some(_), .. }))
        {
            keys.iter_mut().for_each(|key| key.plan_ids.extend(&self.frames));
        }
        keys
    }

    /// The hidden columns above a node with this input and output.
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
    /// Adds to the input of a node the hidden columns that its expressions refer to. An unqualified star excludes them.
    pub(super) fn reveal_hidden(
        &self,
        input: Resolved,
        hidden: &Hidden,
        node: &Node,
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        let dropped = hidden.dropped.iter().rev().filter(|_| matches!(node, Node::Filter { .. } | Node::Sort { .. }));
        self.add_referenced(input, &hidden.keys_for(expressions).iter().chain(dropped).collect::<Vec<_>>(), expressions)
    }

    pub(super) fn add_referenced(
        &self,
        mut input: Resolved,
        hidden: &[&OutputColumn],
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        let mut pending = if hidden.is_empty() { Vec::new() } else { expressions.to_vec() };
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            for referenced in hidden.iter().filter(|c| self.refers_to(expr, c)) {
                if input.columns.iter().any(|c| self.same_name(&c.name, &referenced.name) && self.refers_to(expr, c)) {
                    continue;
                }
                let Some(plan) = pull_up_column(&input.plan, &referenced.internal)? else { continue };
                let mut added = OutputColumn { internal: self.ids.column(), ..(*referenced).clone() };
                added.qualifiers.push(HIDDEN.to_owned());
                let existing = input.columns.iter().map(|c| column(&c.internal));
                input.plan = projected(plan, existing.chain([column(&referenced.internal).alias(&added.internal)]))?;
                input.columns.push(added);
            }
        }
        Ok(input)
    }

    fn refers_to(&self, expr: &spec::Expr, c: &OutputColumn) -> bool {
        let qualifies = |name: &String| c.qualifiers.iter().any(|qualifier| self.same_name(qualifier, name));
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

    /// Appends a hidden column, and returns an expression that refers to it.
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

/// Passes a column from further down up to the plan's output. `None` if a node in between merges rows.
fn pull_up_column(plan: &LogicalPlan, name: &str) -> Result<Option<LogicalPlan>, SparkError> {
    use LogicalPlan as P;
    if plan.schema().has_column_with_unqualified_name(name) {
        return Ok(Some(plan.clone()));
    }
    if aggregate_of(plan).is_some() || matches!(plan, P::Distinct(_) | P::Union(_)) {
        return Ok(None);
    }

    let mut inputs: Vec<P> = plan.inputs().into_iter().cloned().collect();
    for index in 0..inputs.len() {
        // The right side of a join has new internal names, so the same name further down there is a different column.
        if index > 0 && !inputs[index].schema().has_column_with_unqualified_name(name) {
            continue;
        }
        let Some(input) = pull_up_column(&inputs[index], name)? else { continue };
        inputs[index] = input;
        return propagate_column(plan, inputs, name);
    }
    Ok(None)
}

/// Rebuilds a node over new inputs, if it can pass their additional column `name` through.
pub(super) fn propagate_column(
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
    let existing = plan.schema().columns().into_iter().map(Expr::Column);
    projected(plan, existing.chain(added))
}

/// Removes the hidden columns, and the columns of the plan that are not output columns.
pub(super) fn trimmed(mut rows: Resolved) -> Result<Resolved, SparkError> {
    rows.columns.retain(is_visible);
    if rows.columns.len() != rows.plan.schema().fields().len() {
        rows.plan = projected(rows.plan, rows.columns.iter().map(|c| column(&c.internal)))?;
    }
    Ok(rows)
}
