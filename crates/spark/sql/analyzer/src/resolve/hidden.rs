//! Columns that are not in a relation's output but that an expression above it may still refer to: the keys of both
//! sides of a join with USING and, for a filter or a sort, the columns that a projection below has dropped.

use std::collections::{HashMap, HashSet};

use andiron_plan::spec::{self, RelationNode as Node};
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::identity::Origin;
use andiron_planner::plans::projected;
use andiron_planner::resolved::OutputColumn;
use andiron_values::SparkError;

use super::python_calls::has_part;
use super::scope::{HIDDEN, Scope, column, is_visible};
use super::walk::parts;
use super::{Resolver, subqueries};
use crate::rewrites::columns::{Renaming, pull_up_renamed};

#[derive(Debug, Default, Clone)]
pub(super) struct Hidden {
    pub(super) join_keys: Vec<OutputColumn>,
    /// For the keys on the right side of a later join, by internal name.
    pub(super) renamings: HashMap<String, Vec<Renaming>>,
    /// The plan ids of the relations in which these keys are hidden.
    pub(super) frames: Vec<i64>,
    /// Whether the keys are below a DataFrame's `distinct` or `dropDuplicates`. Unlike DISTINCT, these pass them on.
    pub(super) is_deduplicated: bool,
    /// In the order in which they were dropped.
    pub(super) dropped: Vec<OutputColumn>,
    /// The input of an aggregation directly below, over which a filter or sort can compute more aggregates.
    pub(super) aggregated: Option<Box<(Resolved, Hidden)>>,
}

impl Hidden {
    /// The join keys. They are columns of such a DataFrame for `frame["side.key"]`, but not for `frame["*"]`.
    fn keys_for(&self, expressions: &[&spec::Expr]) -> Vec<OutputColumn> {
        let mut keys = self.join_keys.clone();
        let has = |test: &dyn Fn(&spec::Expr) -> bool| expressions.iter().any(|expr| has_part(expr, test));
        if !keys.is_empty()
            && has(&|part| matches!(part, spec::Expr::Attribute { name, plan_id: Some(_), .. } if name.len() > 1))
            && !has(&|part| matches!(part, spec::Expr::Star { plan_id: Some(_), .. }))
        {
            keys.iter_mut().for_each(|key| key.identity.add_frames(&self.frames));
        }
        keys
    }

    /// Adds the hidden keys of a join's right side, whose columns have just been renumbered.
    pub(super) fn add_right_side(&mut self, mut hidden: Self, right: &Resolved, ids: &ColumnIds) {
        let Some(first) = right.columns.first() else { return };
        for mut key in hidden.join_keys {
            let below = std::mem::replace(&mut key.internal, ids.column());
            let mut renamings = hidden.renamings.remove(&below).unwrap_or_default();
            renamings.push(Renaming { beside: first.internal.clone(), below });
            self.renamings.insert(key.internal.clone(), renamings);
            self.join_keys.push(key);
        }
        self.frames.extend(hidden.frames);
    }

    /// The hidden columns above a node with this input and output.
    pub(super) fn above(mut self, node: &Node, input: Vec<OutputColumn>, output: &[OutputColumn]) -> Self {
        if matches!(node, Node::SubqueryAlias { .. } | Node::Aggregate(_)) {
            return Self::default();
        }
        self.is_deduplicated |= matches!(node, Node::Deduplicate { .. });
        let kept: HashSet<_> = output.iter().map(sameness).collect();
        self.dropped.extend(input.into_iter().filter(|c| !kept.contains(&sameness(c))));
        self
    }
}

/// What is equal for a column below and above a node that passes it on.
fn sameness(column: &OutputColumn) -> (&str, &str, &[String], Option<Origin>) {
    (&column.internal, &column.name, &column.qualifiers, column.identity.origin())
}

/// The qualified names in a relation and its subqueries. Some may be columns of an outer query.
pub(super) fn qualified_names(relation: &spec::Relation) -> Vec<&spec::Expr> {
    let mut found = Vec::new();
    let mut relations = vec![relation];
    while let Some(spec::Relation { node, .. }) = relations.pop() {
        relations.extend(node.inputs());
        let mut pending = match node {
            Node::Join(spec::Join { criteria: spec::JoinCriteria::On(condition), .. }) => vec![condition],
            Node::TableFunction { arguments, .. } => arguments.iter().collect(),
            _ => node.expressions(),
        };
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            match expr {
                spec::Expr::Subquery { query: spec::SubqueryRef::Relation(inner), .. } => relations.push(inner),
                spec::Expr::Attribute { name, .. } if name.len() > 1 => found.push(expr),
                _ => {}
            }
        }
    }
    found
}

fn refers_to(scope: &Scope<'_>, expr: &spec::Expr, c: &OutputColumn) -> bool {
    match expr {
        spec::Expr::Attribute { name, plan_id, .. } => {
            let is_named_at =
                |index: usize| scope.same_name(&name[index], &c.name) && scope.has_qualifier(c, &name[..index]);
            (0..name.len()).any(is_named_at) && plan_id.is_none_or(|frame| scope.is_of_frame(c, frame))
        }
        spec::Expr::Star { plan_id: Some(frame), .. } => scope.is_of_frame(c, *frame),
        spec::Expr::Star { target, .. } => !target.is_empty() && scope.has_qualifier(c, target),
        _ => false,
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
        let input = self.reveal_keys(input, hidden, expressions)?;
        if !matches!(node, Node::Filter { .. } | Node::Sort { .. }) {
            return Ok(input);
        }
        self.add_referenced(input, &Vec::from_iter(hidden.dropped.iter().rev()), hidden, expressions)
    }

    /// Adds the hidden join keys that expressions or their subqueries refer to.
    pub(super) fn reveal_keys(
        &self,
        input: Resolved,
        hidden: &Hidden,
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        if hidden.join_keys.is_empty() {
            return Ok(input);
        }
        let mut found = Vec::new();
        expressions.iter().for_each(|expr| subqueries::find(expr, &mut found));
        let mut references = expressions.to_vec();
        for subquery in found {
            if let spec::Expr::Subquery { query: spec::SubqueryRef::Relation(relation), .. } = subquery {
                references.extend(qualified_names(relation));
            }
        }
        self.add_referenced(input, &Vec::from_iter(&hidden.keys_for(expressions)), hidden, &references)
    }

    fn add_referenced(
        &self,
        mut input: Resolved,
        candidates: &[&OutputColumn],
        hidden: &Hidden,
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        let mut pending = if candidates.is_empty() { Vec::new() } else { expressions.to_vec() };
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            for referenced in candidates {
                let scope = self.scope(&input);
                let is_meant =
                    |c: &OutputColumn| self.same_name(&c.name, &referenced.name) && refers_to(&scope, expr, c);
                if !is_meant(referenced) || input.columns.iter().any(is_meant) {
                    continue;
                }
                if !super::joins::is_reachable(referenced, expr)? {
                    continue;
                }
                let is_of_frame = matches!(expr, spec::Expr::Attribute { plan_id: Some(_), .. });
                let is_key = hidden.join_keys.iter().any(|key| key.internal == referenced.internal);
                let passes_distinct = is_of_frame || (is_key && hidden.is_deduplicated);
                let renamings = hidden.renamings.get(&referenced.internal).map_or(&[][..], Vec::as_slice);
                let Some(plan) = pull_up_renamed(&input.plan, &referenced.internal, renamings, passes_distinct)? else {
                    continue;
                };
                let mut added = OutputColumn { internal: self.ids.column(), ..(*referenced).clone() };
                added.qualifiers.push(HIDDEN.to_owned());
                let existing = input.columns.iter().map(|c| column(&c.internal));
                input.plan = projected(plan, existing.chain([column(&referenced.internal).alias(&added.internal)]))?;
                input.columns.push(added);
            }
        }
        Ok(input)
    }

    /// Appends a hidden column, and returns an expression that refers to it.
    pub(super) fn with_hidden_column(
        &self,
        input: Resolved,
        name: &str,
        value: &spec::Expr,
    ) -> Result<(Resolved, spec::Expr), SparkError> {
        let value = self.scope(&input).expr(value)?;
        self.with_hidden_value(input, name, value)
    }

    /// The same for a value that is resolved.
    pub(super) fn with_hidden_value(
        &self,
        input: Resolved,
        name: &str,
        value: super::scope::Typed,
    ) -> Result<(Resolved, spec::Expr), SparkError> {
        let mut items = self.scope(&input).kept_items()?;
        items.push(super::items::Item { qualifiers: vec![HIDDEN.to_owned()], ..super::items::Item::new(name, value) });
        Ok((self.projection(input.plan.clone(), items)?, spec::Expr::attribute([HIDDEN, name])))
    }
}

/// Removes the hidden columns, and the columns of the plan that are not output columns.
pub(super) fn trimmed(mut rows: Resolved) -> Result<Resolved, SparkError> {
    rows.columns.retain(is_visible);
    if rows.columns.len() != rows.plan.schema().fields().len() {
        rows.plan = projected(rows.plan, rows.columns.iter().map(|c| column(&c.internal)))?;
    }
    Ok(rows)
}
