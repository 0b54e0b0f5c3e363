//! `coalesce` and `repartition`.

use andiron_execution::Resolved;
use andiron_execution::physical::layout;
use andiron_plan::spec::{Expr, Literal};
use andiron_values::SparkError;
use andiron_values::limits::SHUFFLE_PARTITIONS_MAX;

use super::Resolver;
use super::scope::column;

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
            let arguments = vec![Expr::function("hash", keys.to_vec()), Expr::Literal(Literal::Integer(count as i32))];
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
}
