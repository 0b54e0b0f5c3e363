//! GROUP BY in SQL text.

use sqlparser::ast::{self, GroupByExpr, GroupByWithModifier};

use super::Lower;
use crate::{
    PlanError,
    spec::{Expr, GroupKind},
};

/// The maximum number of grouping sets in one query.
const SETS_MAX: usize = 4096;

impl Lower<'_> {
    /// Lowers GROUP BY. Returns `None` if the query has none.
    pub(super) fn groups(&mut self, group_by: &GroupByExpr) -> Result<Option<(GroupKind, Vec<Expr>)>, PlanError> {
        let GroupByExpr::Expressions(exprs, modifiers) = group_by else {
            // GROUP BY ALL groups by every select item that is not an aggregate, unless there is a column named `all`.
            return Ok(Some((GroupKind::GroupBy, vec![Expr::attribute(["all"])])));
        };

        let has_sets =
            exprs.iter().any(|e| matches!(e, ast::Expr::Rollup(_) | ast::Expr::Cube(_) | ast::Expr::GroupingSets(_)));
        Ok(Some(match (exprs.as_slice(), modifiers.as_slice()) {
            ([], []) => return Ok(None),
            // GROUP BY () is one group.
            ([ast::Expr::Tuple(none)], []) if none.is_empty() => (GroupKind::GroupBy, Vec::new()),
            ([ast::Expr::Rollup(sets)], []) if sets.iter().all(|set| set.len() == 1) => {
                (GroupKind::Rollup, self.exprs(&sets.concat())?)
            }
            (_, []) if has_sets => self.grouping_sets(&[], exprs)?,
            (_, []) => (GroupKind::GroupBy, self.exprs(exprs)?),
            (_, [GroupByWithModifier::Rollup]) => (GroupKind::Rollup, self.exprs(exprs)?),
            (_, [GroupByWithModifier::Cube]) => (GroupKind::Cube, self.exprs(exprs)?),
            (_, [GroupByWithModifier::GroupingSets(sets)]) => self.grouping_sets(exprs, std::slice::from_ref(sets))?,
            _ => return Err(PlanError::unsupported("this form of GROUP BY")),
        }))
    }

    /// Builds the cross product of the grouping sets of all elements.
    fn grouping_sets(
        &mut self,
        keys: &[ast::Expr],
        elements: &[ast::Expr],
    ) -> Result<(GroupKind, Vec<Expr>), PlanError> {
        let (mut keys, mut all) = (self.exprs(keys)?, vec![Vec::new()]);
        for element in elements {
            let parts: Vec<Vec<Expr>> = match element {
                ast::Expr::Rollup(parts) | ast::Expr::Cube(parts) | ast::Expr::GroupingSets(parts) => {
                    parts.iter().map(|part| self.exprs(part)).collect::<Result<_, _>>()?
                }
                other => vec![vec![self.expr(other)?]],
            };

            for key in parts.iter().flatten() {
                if !keys.contains(key) {
                    keys.push(key.clone());
                }
            }

            all = match element {
                ast::Expr::Cube(_) => {
                    parts.into_iter().try_fold(all, |all, part| product(&all, &[part, Vec::new()]))?
                }
                ast::Expr::Rollup(_) => {
                    product(&all, &(0..=parts.len()).rev().map(|n| parts[..n].concat()).collect::<Vec<_>>())?
                }
                _ => product(&all, &parts)?,
            };
        }
        Ok((GroupKind::GroupingSets(all), keys))
    }
}

fn product(left: &[Vec<Expr>], right: &[Vec<Expr>]) -> Result<Vec<Vec<Expr>>, PlanError> {
    if left.len() * right.len() > SETS_MAX {
        return Err(PlanError::unsupported(format!("more than {SETS_MAX} grouping sets")));
    }
    Ok(left.iter().flat_map(|a| right.iter().map(move |b| [a.as_slice(), b].concat())).collect())
}
