//! ORDER BY: by position, by what is selected, and by what is not.

use std::sync::Arc;

use andiron_plan::spec::{self, Literal, RelationNode as Node, SortOrder};
use datafusion::logical_expr::expr::Sort as SortExpr;
use datafusion::logical_expr::{LogicalPlan, Sort};

use super::over_rows::has_aggregate;
use super::project::Item;
use super::scope::column;
use super::{Names, Resolver};
use crate::{Resolved, SparkError};

impl Resolver<'_> {
    pub(super) async fn sort(
        &self,
        input: &spec::Relation,
        order: &[SortOrder],
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let resolved = self.relation(input, names, depth).await?;
        let aggregates = order.iter().any(|o| has_aggregate(&o.child));
        let sorted = if aggregates { None } else { Some(self.sorted(resolved, order)) };
        let error = match sorted {
            Some(Err(error)) if error.class().is_some_and(|class| class.starts_with("UNRESOLVED_COLUMN")) => {
                Some(error)
            }
            Some(sorted) => return sorted,
            None => None,
        };
        // What is not selected may still be sorted by.
        let hidden = match &input.node {
            Node::Project { input: below, expressions } => {
                let below = self.relation(below, names, depth).await?;
                self.sorted_by_hidden(expressions, order, |list| self.project(below.clone(), list))
            }
            Node::Aggregate(aggregate) if aggregate.is_select_list => {
                let below = self.relation(&aggregate.input, names, depth).await?;
                self.sorted_by_hidden(&aggregate.aggregates, order, |list| {
                    let aggregate = spec::Aggregate { aggregates: list.to_vec(), ..(**aggregate).clone() };
                    self.aggregate(below.clone(), &aggregate)
                })
            }
            _ => {
                let resolved = self.relation(input, names, depth).await?;
                self.sorted(resolved, order)
            }
        };
        hidden.map_err(|hidden| error.unwrap_or(hidden))
    }

    /// A whole number is the place of a column.
    fn sorted(&self, mut input: Resolved, order: &[SortOrder]) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut exprs = Vec::with_capacity(order.len());
        for o in order {
            if let (1, spec::Expr::Attribute { name, .. }) = (order.len(), &o.child)
                && matches!(name.as_slice(), [all] if all.eq_ignore_ascii_case("all"))
                && scope.attribute(name, None).is_err()
            {
                let all = input.columns.iter().map(|c| column(&c.internal));
                exprs.extend(all.map(|expr| SortExpr { expr, asc: o.ascending, nulls_first: o.nulls_first }));
                break;
            }
            let expr = match &o.child {
                spec::Expr::Literal(Literal::Integer(position)) => {
                    let at = usize::try_from(*position).ok().and_then(|p| p.checked_sub(1));
                    match at.and_then(|at| input.columns.get(at)) {
                        Some(c) => column(&c.internal),
                        None => return Err(out_of_range(*position, input.columns.len())),
                    }
                }
                child => scope.expr(child)?.expr,
            };
            exprs.push(SortExpr { expr, asc: o.ascending, nulls_first: o.nulls_first });
        }
        input.plan = LogicalPlan::Sort(Sort { expr: exprs, input: Arc::new(input.plan), fetch: None });
        Ok(input)
    }

    /// A select list sorted by what it does not have: that is selected too and dropped afterwards.
    fn sorted_by_hidden(
        &self,
        list: &[spec::Expr],
        order: &[SortOrder],
        select: impl Fn(&[spec::Expr]) -> Result<Resolved, SparkError>,
    ) -> Result<Resolved, SparkError> {
        let mut extended = list.to_vec();
        for (i, o) in order.iter().enumerate() {
            if !matches!(o.child, spec::Expr::Literal(Literal::Integer(_))) {
                let child = super::aggregate::replace_aliases(&o.child, list, &|_| false);
                extended.push(child.alias(format!("sort {i}")));
            }
        }
        let mut carried = select(&extended)?;
        let added = extended.len() - list.len();
        let shown = carried.columns.len() - added;
        let mut hidden = carried.columns[shown..].iter();
        let mut exprs = Vec::with_capacity(order.len());
        for o in order {
            let by = match &o.child {
                spec::Expr::Literal(Literal::Integer(position)) => {
                    let at = usize::try_from(*position).ok().and_then(|p| p.checked_sub(1));
                    at.and_then(|at| carried.columns[..shown].get(at)).ok_or_else(|| out_of_range(*position, shown))?
                }
                _ => hidden.next().ok_or_else(|| SparkError::internal("a sort key that was not selected"))?,
            };
            exprs.push(SortExpr { expr: column(&by.internal), asc: o.ascending, nulls_first: o.nulls_first });
        }
        carried.plan = LogicalPlan::Sort(Sort { expr: exprs, input: Arc::new(carried.plan), fetch: None });
        let scope = self.scope(&carried);
        let items = carried.columns[..shown].iter().map(|c| Ok(Item::kept(c, scope.type_of(c)?)));
        let items = items.collect::<Result<Vec<_>, SparkError>>()?;
        self.projection(carried.plan.clone(), items)
    }
}

fn out_of_range(position: i32, size: usize) -> SparkError {
    SparkError::analysis(
        "ORDER_BY_POS_OUT_OF_RANGE",
        "42805",
        format!("ORDER BY position {position} is not in select list (valid range is [1, {size}])."),
    )
    .with("index", position.to_string())
    .with("size", size.to_string())
}
