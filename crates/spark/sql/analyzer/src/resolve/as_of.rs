//! The as-of join of `merge_asof`.

use andiron_plan::spec::{self, AsOfDirection, JoinCriteria, JoinKind};
use andiron_planner::Resolved;
use andiron_planner::plans::joined;
use andiron_values::SparkError;
use datafusion::logical_expr::{JoinType, lit};

use super::Resolver;
use super::hidden::trimmed;
use super::scope::Typed;
use crate::rewrites::as_of::AsOfJoin;

impl Resolver<'_> {
    pub(super) fn as_of_join(&self, left: Resolved, right: Resolved, of: &spec::AsOf) -> Result<Resolved, SparkError> {
        if left.is_streaming() || right.is_streaming() {
            return Err(SparkError::unsupported("an as-of join of a stream"));
        }
        let right = self.renumbered(right)?;
        let columns = [left.columns.clone(), right.columns.clone()].concat();
        let both = Resolved { plan: joined(left.plan.clone(), right.plan.clone(), JoinType::Inner, None)?, columns };
        let on = if let JoinCriteria::On(condition) = &of.join.criteria { vec![condition] } else { Vec::new() };
        let on = self.join_condition(&both, &self.using(&of.join.criteria, &left, &right)?, &on)?;

        let (scope, l, r) = (self.scope(&both), self.scope(&left).expr(&of.left)?, self.scope(&right).expr(&of.right)?);
        let call = |name: &str, a: &Typed, b: &Typed| scope.call_named(name, vec![a.clone(), b.clone()]);
        let (before, same_time) = (if of.allows_exact_matches { "<=" } else { "<" }, call("==", &l, &r)?.expr);
        let mut in_range = match of.direction {
            AsOfDirection::Backward => call(before, &r, &l)?.expr,
            AsOfDirection::Forward => call(before, &l, &r)?.expr,
            AsOfDirection::Nearest => call(before, &r, &l)?.expr.or(call(before, &l, &r)?.expr),
        };
        if let Some(tolerance) = &of.tolerance {
            let invalid = |class: &str, expected: &str| {
                let message = format!("Invalid as-of join. The input argument `tolerance` must be {expected}.");
                SparkError::analysis(&format!("AS_OF_JOIN.TOLERANCE_IS_{class}"), "42604", message)
            };
            let size = scope.folded(&scope.expr(tolerance)?)?.ok_or_else(|| invalid("UNFOLDABLE", "a constant"))?;
            if scope.folded(&call(">=", &size, &call("-", &size, &size)?)?)?.is_none_or(|it| it.expr != lit(true)) {
                return Err(invalid("NON_NEGATIVE", "non-negative"));
            }
            if of.direction != AsOfDirection::Forward {
                in_range = in_range.and(call(before, &call("-", &l, &size)?, &r)?.expr);
            }
            if of.direction != AsOfDirection::Backward {
                in_range = in_range.and(call(before, &r, &call("+", &l, &size)?)?.expr);
            }
        }

        let distance = scope.call_named("abs", vec![call("-", &l, &r)?])?.expr;
        let kind = if of.join.kind == JoinKind::Inner { JoinType::Inner } else { JoinType::Left };
        let (left, right, &spec::AsOf { direction, allows_exact_matches, .. }) = (left.plan, right.plan, of);
        let join = AsOfJoin { left, right, kind, on, same_time, in_range, distance, direction, allows_exact_matches };
        trimmed(Resolved { plan: join.plan(&self.ids)?, columns: both.columns.clone() })
    }
}
