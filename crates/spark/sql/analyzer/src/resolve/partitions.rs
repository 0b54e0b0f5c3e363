//! `coalesce` and `repartition`.

use andiron_plan::spec::{Expr, Literal, PARTITION_ID};
use andiron_planner::{Resolved, layout};
use andiron_values::keys::check_partition_key;
use andiron_values::limits::SHUFFLE_PARTITIONS_MAX;
use andiron_values::{SparkError, settings};
use arrow::datatypes::DataType;

use super::coerce::sql_name;
use super::scope::column;
use super::{Resolver, pretty};
use crate::rewrites::columns::evaluated_once;

pub(super) fn bounded(partitions: i32) -> usize {
    usize::try_from(partitions).unwrap_or(1).clamp(1, SHUFFLE_PARTITIONS_MAX)
}

/// `coalesce`.
pub(super) fn coalesced(input: Resolved, partitions: i32) -> Resolved {
    Resolved { plan: layout::coalesced(input.plan, usize::try_from(partitions).unwrap_or(1)), ..input }
}

impl Resolver<'_> {
    /// Gives rows with equal keys the partition that they have in Spark. Streams keep their partitions.
    pub(super) fn repartition(
        &self,
        input: Resolved,
        keys: &[Expr],
        partitions: Option<i32>,
    ) -> Result<Resolved, SparkError> {
        for key in keys {
            check_partition_key(&pretty(key), &self.scope(&input).type_or_null(key))?;
        }
        let setting = || i32::try_from(self.session.conf().value(settings::SHUFFLE_PARTITIONS)).unwrap_or(i32::MAX);
        let count = bounded(partitions.unwrap_or_else(setting));
        if count == 1 {
            return Ok(coalesced(input, 1));
        }
        if input.is_streaming() {
            return Ok(input);
        }

        let order = keys.iter().filter_map(|key| if let Expr::SortOrder(order) = key { Some(order) } else { None });
        let mut order = order.map(|order| self.scope(&input).sort(order)).collect::<Result<Vec<_>, _>>()?;
        let mut rows = input;
        if keys.is_empty() {
            rows.plan = layout::shuffled(rows.plan, count, None);
        } else if order.is_empty() {
            let arguments = vec![self.partition_key(&rows, keys)?, Expr::Literal(Literal::Integer(count as i32))];
            rows = self.with_hidden_column(rows, "partition", &Expr::function("pmod", arguments))?.0;
            rows.plan = layout::shuffled(rows.plan, count, rows.columns.last().map(|last| column(&last.internal)));
        } else {
            let plan = evaluated_once(&self.ids, rows.plan, order.iter_mut().map(|key| &mut key.expr))?;
            rows.plan = layout::in_ranges(plan, count, order);
        }

        // Spark too merges small partitions if the program gives no number.
        if partitions.is_none() {
            rows.plan = layout::coalesced(rows.plan, self.session.runner().partitions());
        }
        Ok(rows)
    }

    /// The hash of the keys, or the id of `repartitionById`.
    fn partition_key(&self, rows: &Resolved, keys: &[Expr]) -> Result<Expr, SparkError> {
        let id = match keys {
            [Expr::Function(call)] if let (PARTITION_ID, [id]) = (call.name.as_str(), &call.arguments[..]) => id,
            _ => return Ok(Expr::function("hash", keys.to_vec())),
        };
        match self.scope(rows).expr(id)?.data_type {
            DataType::Int32 => Ok(Expr::function("coalesce", vec![id.clone(), Expr::Literal(Literal::Integer(0))])),
            other => Err(SparkError::unexpected_input_type(
                &pretty(&keys[0]),
                "first",
                "\"INT\"",
                &pretty(id),
                &sql_name(&other),
            )),
        }
    }
}
