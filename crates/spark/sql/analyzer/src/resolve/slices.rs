//! Ranges and local rows have one partition. Where `spark_partition_id` would show that, they get those of a local Spark.

use std::any::Any;

use andiron_functions::scalar::udf::is_random;
use andiron_operators::MemoryTable;
use andiron_plan::spec::{CastMode, DataType, Expr, Literal, RelationNode as Node, SetOperationKind, walk};
use andiron_planner::{Resolved, layout};
use andiron_values::SparkError;
use andiron_values::settings::DEFAULT_PARALLELISM;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::LogicalPlan;

use super::scope::column;
use super::{Names, Resolver, hidden, partitions};
use crate::expressions::built_ins::canonical;

const PARTITION_ID: &str = "spark_partition_id";
/// The functions that are resolved to a call of `rand`.
const CALL_RAND: [&str; 2] = ["random", "uniform"];
/// PySpark divides a list between batches of at most this many rows.
const PICKLED_ROWS_MAX: i64 = 1024;
/// A range of up to this many partitions is a union of ranges, which stores no rows.
const UNITED_RANGES_MAX: i32 = 64;

fn has(expr: &Expr, test: &dyn Fn(&Expr) -> bool) -> bool {
    test(expr) || walk::parts(expr).into_iter().any(|part| has(part, test))
}

fn called(expr: &Expr) -> String {
    if let Expr::Function(call) = expr { canonical(&call.name.to_lowercase()).to_owned() } else { String::new() }
}

/// Whether a node keeps the partitions of its input, and the order of its rows does not depend on them.
fn is_narrow(node: &Node) -> bool {
    matches!(
        node,
        Node::Range { .. }
            | Node::LocalRelation(_)
            | Node::Project { .. }
            | Node::Filter { .. }
            | Node::WithColumns { .. }
            | Node::WithColumnsRenamed { .. }
            | Node::Drop { .. }
            | Node::ToDf { .. }
            | Node::ToSchema { .. }
            | Node::SubqueryAlias { .. }
            | Node::Hint { .. }
            | Node::Transform { .. }
            | Node::FillNa { .. }
            | Node::DropNa { .. }
            | Node::ReplaceNa { .. }
            | Node::Repartition { shuffle: false, .. }
            | Node::SetOperation { kind: SetOperationKind::Union, all: true, .. }
    )
}

/// The number of rows of a resolved local relation.
fn local_rows(plan: &LogicalPlan) -> Option<usize> {
    let LogicalPlan::TableScan(scan) = plan else { return local_rows(plan.inputs().first()?) };
    (&*source_as_provider(&scan.source).ok()? as &dyn Any).downcast_ref().map(MemoryTable::rows)
}

impl Resolver<'_> {
    /// The names for the inputs of a node, if the node changes whether they are divided. A DataFrame has the same rows
    /// with and without the id, so nothing is divided below a node whose values depend on the partitions.
    pub(super) fn with_slices(&self, node: &Node, names: &Names) -> Option<Box<Names>> {
        let any = |test: &dyn Fn(&Expr) -> bool| node.expressions().into_iter().any(|expr| has(expr, test));
        let is_id = |expr: &Expr| matches!(expr, Expr::Function(call) if call.name.eq_ignore_ascii_case(PARTITION_ID));
        let is_positional = |expr: &Expr| {
            let name = called(expr);
            matches!(expr, Expr::Window(_)) || is_random(&name) || CALL_RAND.contains(&name.as_str())
        };
        let slices = if any(&is_id) {
            self.session.conf().value(DEFAULT_PARALLELISM).and_then(|count| count.try_into().ok())
        } else if names.slices.is_some() && is_narrow(node) && !any(&is_positional) {
            names.slices
        } else {
            None
        };
        (slices != names.slices).then(|| Box::new(Names { slices, ..names.clone() }))
    }

    /// Divides local rows as `parallelize` does.
    pub(super) fn sliced_rows(&self, rows: Resolved, slices: Option<i32>) -> Result<Resolved, SparkError> {
        let Some(slices @ 2..) = slices else { return Ok(rows) };
        let Some(count) = local_rows(&rows.plan) else { return Ok(rows) };
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        self.sliced(rows, count, (count / i64::from(slices)).clamp(1, PICKLED_ROWS_MAX), slices)
    }

    /// A range in the partitions that its call names, or else in `slices`.
    pub(super) fn sliced_range(
        &self,
        [start, end, step]: [i64; 3],
        named: Option<i32>,
        slices: Option<i32>,
    ) -> Result<Resolved, SparkError> {
        if step == 0 {
            return self.range(start, end, step);
        }
        match named.or(slices) {
            Some(parts @ 2..=UNITED_RANGES_MAX) => self.partitioned_range(start, end, step, parts),
            Some(parts @ 2..) if slices.is_some() => {
                let count = i64::try_from(start.abs_diff(end).div_ceil(step.unsigned_abs())).unwrap_or(i64::MAX);
                self.sliced(self.range(start, end, step)?, count, 1, parts)
            }
            _ => self.range(start, end, step),
        }
    }

    /// Divides the `count` rows of one partition evenly, in batches of `batch` rows.
    fn sliced(&self, rows: Resolved, count: i64, batch: i64, slices: i32) -> Result<Resolved, SparkError> {
        let slices = partitions::bounded(slices);
        let with = |left, operator, right| Expr::function(operator, vec![left, Expr::Literal(Literal::Long(right))]);
        let index = with(Expr::function("monotonically_increasing_id", Vec::new()), "div", batch);
        let last = with(with(with(index, "+", 1), "*", slices as i64), "-", 1);
        let slice = with(last, "div", (count - 1).max(0) / batch + 1);
        let slice = Expr::Cast { expr: Box::new(slice), data_type: DataType::Integer, mode: CastMode::Legacy };

        let mut rows = self.with_hidden_column(rows, "partition", &slice)?.0;
        rows.plan = layout::shuffled(rows.plan, slices, rows.columns.last().map(|last| column(&last.internal)));
        hidden::trimmed(rows)
    }
}
