//! GROUP BY, with ROLLUP, CUBE and GROUPING SETS.

use super::Parser;
use crate::PlanError;
use crate::limits::GROUPING_SETS_MAX;
use crate::spec::{Expr, GroupKind};
use crate::syntax::{Leniency, Parsed};

/// Grouping sets, as indexes of keys.
type Sets = Vec<Vec<usize>>;

const ANALYTICS: [&str; 3] = ["ROLLUP (", "CUBE (", "GROUPING SETS ("];

impl Parser<'_> {
    /// What follows GROUP BY. ALL is a column here: it has its other meaning only if there is none of that name.
    pub(super) fn groups(&mut self) -> Parsed<(GroupKind, Vec<Expr>)> {
        if self.eat_lenient("( )", Leniency::Parentheses) {
            return Ok((GroupKind::GroupBy, Vec::new()));
        }

        let (size, is_rollup, mut keys) = (self.size(), self.is("ROLLUP ("), Vec::new());
        let mut has_analytics = false;
        let elements = self.list(|parser| match parser.is_any(&ANALYTICS) {
            true => parser.analytics(&mut keys).inspect(|_| has_analytics = true),
            false => Ok(vec![vec![parser.key(&mut keys)?]]),
        })?;

        let sets = if has_analytics {
            let prefixes = || (0..=keys.len()).rev().map(|length| Vec::from_iter(0..length));
            if is_rollup && elements.len() == 1 && elements[0].iter().cloned().eq(prefixes()) {
                return Ok((GroupKind::Rollup, keys));
            }
            elements.iter().try_fold(vec![Vec::new()], |all, sets| product(&all, sets))?
        } else if self.is("GROUPING SETS") {
            self.analytics(&mut keys)?
        } else {
            return Ok(match self.eat_any(&["WITH ROLLUP", "WITH CUBE"]) {
                Some("WITH ROLLUP") => (GroupKind::Rollup, keys),
                Some(_) => (GroupKind::Cube, keys),
                None => (GroupKind::GroupBy, keys),
            });
        };

        let key_size = (self.size() - size).div_ceil(keys.len().max(1));
        self.copy(key_size.saturating_mul(sets.iter().map(Vec::len).sum()))?;
        let sets = sets.iter().map(|set| set.iter().map(|key| keys[*key].clone()).collect()).collect();
        let mut distinct = Vec::new();
        for key in keys {
            // Bounds the comparisons.
            self.copy(distinct.len())?;
            if !distinct.contains(&key) {
                distinct.push(key);
            }
        }
        Ok((GroupKind::GroupingSets(sets), distinct))
    }

    fn key(&mut self, keys: &mut Vec<Expr>) -> Parsed<usize> {
        keys.push(self.expression()?);
        Ok(keys.len() - 1)
    }

    /// One of [`ANALYTICS`].
    fn analytics(&mut self, keys: &mut Vec<Expr>) -> Parsed<Sets> {
        let kind = self.expect_any(&["ROLLUP", "CUBE", "GROUPING SETS"])?;
        let parts = self.enclosed_list(|parser| match kind == "GROUPING SETS" && parser.is_any(&ANALYTICS) {
            true => parser.nested(|parser| parser.analytics(keys)),
            false => Ok(vec![parser.grouping_set(keys)?]),
        })?;
        let parts = limited(parts.iter().map(Vec::len).sum(), || parts.concat())?;
        match kind {
            "ROLLUP" => Ok((0..=parts.len()).rev().map(|length| parts[..length].concat()).collect()),
            "CUBE" => parts.into_iter().try_fold(vec![Vec::new()], |all, part| product(&all, &[part, Vec::new()])),
            _ => Ok(parts),
        }
    }

    fn grouping_set(&mut self, keys: &mut Vec<Expr>) -> Parsed<Vec<usize>> {
        let after = self.after_parentheses(0);
        if self.is("(") && (after.is(",") || after.is(")")) && !self.is_subquery() {
            return self.arguments(|parser| parser.key(keys));
        }
        Ok(vec![self.key(keys)?])
    }
}

fn product(left: &[Vec<usize>], right: &[Vec<usize>]) -> Result<Sets, PlanError> {
    let each = || left.iter().flat_map(|a| right.iter().map(move |b| [a.as_slice(), b].concat())).collect();
    limited(left.len() * right.len(), each)
}

fn limited(count: usize, sets: impl FnOnce() -> Sets) -> Result<Sets, PlanError> {
    let too_many = || PlanError::unsupported(format!("more than {GROUPING_SETS_MAX} grouping sets"));
    (count <= GROUPING_SETS_MAX).then(sets).ok_or_else(too_many)
}
