//! `coalesce` and `repartition`.

use andiron_execution::Resolved;
use andiron_execution::physical::layout;
use andiron_plan::spec::{Expr, Literal, PARTITION_ID};
use andiron_values::SparkError;
use andiron_values::keys::check_partition_key;
use andiron_values::limits::SHUFFLE_PARTITIONS_MAX;
use arrow::datatypes::DataType;

use super::coerce::sql_name;
use super::scope::column;
use super::{Resolver, pretty};

fn bounded(partitions: i32) -> usize {
    usize::try_from(partitions).unwrap_or(1).clamp(1, SHUFFLE_PARTITIONS_MAX)
}

/// `coalesce`.
pub(super) fn coalesced(input: Resolved, partitions: i32) -> Resolved {
    Resolved { plan: layout::coalesced(input.plan, usize::try_from(partitions).unwrap_or(1)), ..input }
}

impl Resolver<'_> {
    /// Gives rows with equal keys the partition that they have in Spark. Streams and ranges keep their partitions.
    pub(super) fn repartition(
        &self,
        input: Resolved,
        keys: &[Expr],
        partitions: Option<i32>,
    ) -> Result<Resolved, SparkError> {
        for key in keys {
            check_partition_key(&pretty(key), &self.scope(&input).type_or_null(key))?;
        }
        let setting = || self.session.conf().get("spark.sql.shuffle.partitions")?.trim().parse().ok();
        let count = bounded(partitions.or_else(setting).unwrap_or(200));
        if count == 1 {
            return Ok(coalesced(input, 1));
        }
        if input.is_streaming() || keys.iter().any(|key| matches!(key, Expr::SortOrder(_))) {
            return Ok(input);
        }

        let (mut rows, mut target) = (input, None);
        if !keys.is_empty() {
            let arguments = vec![self.partition_key(&rows, keys)?, Expr::Literal(Literal::Integer(count as i32))];
            rows = self.with_hidden_column(rows, "partition", &Expr::function("pmod", arguments))?.0;
            target = rows.columns.last().map(|last| column(&last.internal));
        }
        rows.plan = layout::shuffled(rows.plan, count, target);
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
