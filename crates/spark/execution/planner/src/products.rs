//! The check of `spark.sql.crossJoin.enabled=false`. The analyzer marks each join whose own condition does not relate its
//! sides. It may run only if a filter or a join above it relates them.

use std::collections::{BTreeMap, HashSet};

use andiron_values::{Exception, SparkError};
use datafusion::logical_expr::expr::FieldMetadata;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection};

const MARK: &str = "andiron.implicitProduct";

/// The names of columns that one condition relates, or that are in one relation.
type Link = HashSet<String>;

/// A part of a join's condition that is always true.
pub fn mark() -> Expr {
    let metadata = FieldMetadata::new(BTreeMap::from([(MARK.to_owned(), String::new())]));
    Expr::Literal(true.into(), Some(metadata))
}

fn is_marked(join: &Join) -> bool {
    let is_mark = |part: &Expr| matches!(part, Expr::Literal(_, Some(metadata)) if metadata.inner().contains_key(MARK));
    join.filter.iter().flat_map(split_conjunction).any(is_mark)
}

fn has_marked_join(plan: &LogicalPlan) -> bool {
    let mut pending = vec![plan];
    while let Some(plan) = pending.pop() {
        if matches!(plan, LogicalPlan::Join(join) if is_marked(join)) {
            return true;
        }
        pending.extend(plan.inputs());
    }
    false
}

fn columns_of(plan: &LogicalPlan) -> Link {
    plan.schema().fields().iter().map(|field| field.name().clone()).collect()
}

fn references_of(expr: &Expr) -> Link {
    expr.column_refs().into_iter().map(|column| column.name.clone()).collect()
}

/// Whether a part of a condition reads both sides of a join.
pub fn relates(condition: &Expr, left: &LogicalPlan, right: &LogicalPlan) -> bool {
    let sides = [columns_of(left), columns_of(right)];
    let mut links = split_conjunction(condition).into_iter().map(references_of);
    links.any(|link| sides.iter().all(|side| !link.is_disjoint(side)))
}

/// Whether a chain of links leads from one side to the other. The optimizer reorders joins to follow it.
fn is_linked(join: &Join, links: &[Link]) -> bool {
    let mut reached = columns_of(&join.left);
    while let Some(next) = links.iter().find(|link| !link.is_disjoint(&reached) && !link.is_subset(&reached)) {
        reached.extend(next.iter().cloned());
    }
    !reached.is_disjoint(&columns_of(&join.right))
}

/// Replaces the columns that a projection computes with those that it reads for them.
fn below(projection: &Projection, link: &Link) -> Link {
    let sources = |name: &String| match projection.schema.index_of_column_by_name(None, name) {
        Some(index) => references_of(&projection.expr[index]),
        None => Link::from([name.clone()]),
    };
    link.iter().flat_map(sources).collect()
}

/// Fails if a marked join would pair each row with each other one.
pub fn check(plan: &LogicalPlan) -> Result<(), SparkError> {
    if !has_marked_join(plan) {
        return Ok(());
    }
    let mut pending = vec![(plan, Vec::<Link>::new())];
    while let Some((plan, mut links)) = pending.pop() {
        match plan {
            LogicalPlan::Filter(filter) => {
                links.extend(split_conjunction(&filter.predicate).into_iter().map(references_of));
            }
            LogicalPlan::Projection(projection) => links = links.iter().map(|link| below(projection, link)).collect(),
            LogicalPlan::Join(join) => {
                if is_marked(join) && !is_linked(join, &links) {
                    let message = "Detected implicit cartesian product for a join whose condition is missing or trivial. \
                        Use crossJoin or CROSS JOIN, or set spark.sql.crossJoin.enabled=true.";
                    return Err(SparkError::plain(Exception::Analysis, message));
                }
                links.extend(join.filter.iter().flat_map(split_conjunction).map(references_of));
                links.extend(join.on.iter().map(|(left, right)| &references_of(left) | &references_of(right)));
                for (side, other) in [(&join.left, &join.right), (&join.right, &join.left)] {
                    pending.push((&**side, [&links[..], &[columns_of(other)]].concat()));
                }
                continue;
            }
            _ => {}
        }
        pending.extend(plan.inputs().into_iter().map(|input| (input, links.clone())));
    }
    Ok(())
}
