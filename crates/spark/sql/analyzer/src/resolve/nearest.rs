//! `nearestByJoin`, as a cross join whose rows are ranked for each left row.

use andiron_functions::scalar::effects::Effects;
use andiron_plan::spec::SortOrder;
use andiron_planner::Resolved;
use andiron_planner::plans::{column, joined, numbered};
use andiron_values::{SparkError, settings};
use datafusion::logical_expr::{JoinType, LogicalPlanBuilder, lit};

use super::Resolver;
use super::hidden::trimmed;
use crate::rewrites::columns::evaluated_once;

impl Resolver<'_> {
    pub(super) fn nearest_by_join(
        &self,
        left: Resolved,
        right: Resolved,
        ranking: &SortOrder,
        count: i32,
        is_outer: bool,
    ) -> Result<Resolved, SparkError> {
        let refused = |subclass: &str, reason: &str| {
            Err(SparkError::analysis(
                &format!("NEAREST_BY_JOIN.{subclass}"),
                "42604",
                format!("nearestByJoin {reason}."),
            ))
        };
        if left.is_streaming() || right.is_streaming() {
            return refused("STREAMING_NOT_SUPPORTED", "is not supported for streams");
        }
        if !self.session.conf().value(settings::CROSS_JOINS) {
            return refused("CROSS_JOIN_NOT_ENABLED", "needs spark.sql.crossJoin.enabled");
        }

        let (row, rank, right) = (self.ids.column(), self.ids.column(), self.renumbered(right)?);
        let (columns, left) =
            ([left.columns, right.columns].concat(), numbered(left.plan, Vec::new(), Vec::new(), &row)?);
        let both = Resolved { plan: joined(left.clone(), right.plan.clone(), JoinType::Inner, None)?, columns };
        let mut order = self.scope(&both).sort(ranking)?;

        // A pair whose ranking is null is no match.
        let is_match = Effects::of(&order.expr).is_deterministic().then(|| order.expr.clone().is_not_null());
        let pairs = joined(left, right.plan, if is_outer { JoinType::Left } else { JoinType::Inner }, is_match)?;
        let pairs = evaluated_once(&self.ids, pairs, [&mut order.expr])?;
        let ranked = LogicalPlanBuilder::from(numbered(pairs, vec![column(&row)], vec![order], &rank)?);
        let is_near = column(&rank).lt_eq(lit(u64::try_from(count).unwrap_or(0)));
        trimmed(Resolved { plan: ranked.filter(is_near)?.build()?, ..both })
    }
}
