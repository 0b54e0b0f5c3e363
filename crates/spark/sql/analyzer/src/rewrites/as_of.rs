//! The operators of an as-of join: for each left row, the matching right row whose time is nearest.

use std::sync::Arc;

use andiron_plan::spec::AsOfDirection;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, joined, numbered};
use andiron_values::SparkError;
use andiron_values::types::is_text;
use datafusion::functions_window::lead_lag::{lag_udwf, lead_udwf};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::utils::{find_valid_equijoin_key_pair, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable as _, JoinType, LogicalPlan, LogicalPlanBuilder, Operator, Window, binary_expr,
    cast, lit,
};

use crate::rewrites::columns::evaluated_once;

pub struct AsOfJoin {
    pub left: LogicalPlan,
    pub right: LogicalPlan,
    pub kind: JoinType,
    /// The join's own condition.
    pub on: Option<Expr>,
    /// The equality of the two times.
    pub same_time: Expr,
    /// Whether the right time lies in the direction, and within the tolerance.
    pub in_range: Expr,
    pub distance: Expr,
    pub direction: AsOfDirection,
    pub allows_exact_matches: bool,
}

impl AsOfJoin {
    /// The left rows stay in order. Of right rows that are equally near, the last one matches. The plan has further columns.
    pub fn plan(self, ids: &ColumnIds) -> Result<LogicalPlan, SparkError> {
        let [left_row, right_row, rank] = std::array::from_fn(|_| ids.column());
        let left = numbered(self.left.clone(), Vec::new(), Vec::new(), &left_row)?;
        let mut right = numbered(self.right.clone(), Vec::new(), Vec::new(), &right_row)?;
        let mut condition = self.on.iter().cloned().fold(self.in_range.clone(), Expr::and);

        // Without this, all pairs of rows with the same keys are ranked.
        let sides = self.equalities()?;
        if let Some(sides) = &sides {
            let is_near;
            (right, is_near) = self.with_intervals(ids, right, &right_row, sides)?;
            condition = condition.and(is_near);
        }

        let mut pairs = LogicalPlanBuilder::from(joined(left, right, self.kind, Some(condition))?);
        if sides.is_none() || self.direction == AsOfDirection::Nearest {
            let mut distance = self.distance;
            let all = evaluated_once(ids, pairs.build()?, [&mut distance])?;
            let order = vec![distance.sort(true, false), column(&right_row).sort(false, false)];
            let ranked = numbered(all, vec![column(&left_row)], order, &rank)?;
            pairs = LogicalPlanBuilder::from(ranked).filter(column(&rank).eq(lit(1u64)))?;
        }
        Ok(pairs.sort([column(&left_row).sort(true, true)])?.build()?)
    }

    /// The left and the right side of the times, and then of each key. `None` if the condition has anything but
    /// equalities, or if the order of the times is not that of their distances.
    fn equalities(&self) -> Result<Option<Vec<(Expr, Expr)>>, SparkError> {
        let (left, right, mut sides) = (self.left.schema(), self.right.schema(), Vec::new());
        for part in [&self.same_time].into_iter().chain(&self.on).flat_map(split_conjunction) {
            let Expr::BinaryExpr(BinaryExpr { left: a, op: Operator::Eq, right: b }) = part else { return Ok(None) };
            let Some((a, b)) = find_valid_equijoin_key_pair(a, b, left, right)? else { return Ok(None) };
            let data_type = a.get_type(left)?;
            if sides.is_empty() && is_text(&data_type) {
                return Ok(None);
            }
            sides.push((a, cast(b, data_type)));
        }
        Ok(Some(sides))
    }

    /// Keeps the last right row of each key and time, and adds the adjacent times of its key. Also returns the condition
    /// that no such time is nearer to the left time from the same side.
    fn with_intervals(
        &self,
        ids: &ColumnIds,
        right: LogicalPlan,
        right_row: &str,
        sides: &[(Expr, Expr)],
    ) -> Result<(LogicalPlan, Expr), SparkError> {
        let (left_time, mut values): (_, Vec<_>) = (&sides[0].0, sides.iter().map(|(_, own)| own.clone()).collect());
        let right = evaluated_once(ids, right, &mut values)?;
        let (time, [next, previous]) = (&values[0], std::array::from_fn(|_| ids.column()));
        let adjacent = |rows: LogicalPlanBuilder, function, name: &str| -> Result<_, SparkError> {
            let mut call = WindowFunction::new(function, vec![time.clone()]);
            call.params.partition_by = values[1..].to_vec();
            call.params.order_by = vec![time.clone().sort(true, true), column(right_row).sort(true, true)];
            let window = Window::try_new(vec![Expr::from(call).alias(name)], Arc::new(rows.build()?))?;
            Ok(LogicalPlanBuilder::from(LogicalPlan::Window(window)))
        };
        let with_time = LogicalPlanBuilder::from(right).filter(time.clone().is_not_null())?;
        let is_last = binary_expr(column(&next), Operator::IsDistinctFrom, time.clone());
        let mut rows = adjacent(with_time, lead_udwf(), &next)?.filter(is_last)?;

        let before = if self.allows_exact_matches { Operator::Lt } else { Operator::LtEq };
        let until_next = column(&next).is_null().or(binary_expr(left_time.clone(), before, column(&next)));
        let from_previous = column(&previous).is_null().or(binary_expr(column(&previous), before, left_time.clone()));
        if self.direction != AsOfDirection::Backward {
            rows = adjacent(rows, lag_udwf(), &previous)?;
        }
        let is_near = match self.direction {
            AsOfDirection::Backward => until_next,
            AsOfDirection::Forward => from_previous,
            AsOfDirection::Nearest => from_previous.and(until_next),
        };
        Ok((rows.build()?, is_near))
    }
}
