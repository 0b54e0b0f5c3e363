//! The join of two streams: Spark's `symmetricHashJoin`.
//!
//! Each side stores its rows under the equality keys. In a batch the new left rows meet the stored right rows. Then the
//! new right rows meet all left rows, the new ones included, so that each pair is seen once. Finally the rows that can
//! match no future row are evicted, and an outer join emits those that never matched.

mod bounds;
mod condition;
mod encoded;
mod inference;
mod matching;
mod rows;

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_operators::codec::Plan;
use andiron_planner::optimizer::with_filters_pushed_down;
use andiron_planner::streaming::{event_time_delay, is_stream};
use andiron_state::{OperatorSpec, ShardKeys};
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::common::DFSchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, ExprSchemable as _, Join, JoinType, LogicalPlan};
use futures::future::BoxFuture;

use crate::operator::{
    Context, Executor, Input, Keyed, Operator, Output, analysis_error, leading_keys, several_event_times,
};
use bounds::Bound;
use condition::Condition;
pub(crate) use encoded::EncodedJoin;
use matching::{Compiled, Matcher};

pub(crate) const NAME: &str = "symmetricHashJoin";

/// The indexes of the sides in arrays of two.
const LEFT: usize = 0;
const RIGHT: usize = 1;

/// The operator for a `Join` whose inputs are both streams.
pub(crate) struct StreamJoin {
    join_type: JoinType,
    schemas: [DFSchemaRef; 2],
    condition: Condition,
    /// The positions of each side's event time columns. A batch fails if a side has several.
    event_times: [Vec<usize>; 2],
    bounds: [Bound; 2],
}

impl StreamJoin {
    pub(crate) fn new(join: &Join) -> Result<Self, SparkError> {
        let condition = Condition::of(join)?;
        let event_times = sides(join).map(event_time_columns);
        let bounds = bounds::of(join, &condition, &event_times);
        let schemas = sides(join).map(|side| Arc::clone(side.schema()));
        Ok(Self { join_type: join.join_type, schemas, condition, event_times, bounds })
    }

    /// Makes the checks that Spark leaves to the first batch.
    fn check_runnable(&self) -> Result<(), SparkError> {
        if self.condition.keys.is_empty() {
            let message = "Stream-stream join without equality predicate is not supported.";
            return Err(SparkError::analysis("_LEGACY_ERROR_TEMP_1181", "42K0E", message));
        }
        if self.event_times.iter().any(|columns| columns.len() > 1) { Err(several_event_times()) } else { Ok(()) }
    }

    fn compiled_keys(&self, side: usize, executor: &Executor<'_>) -> Result<Vec<Compiled>, SparkError> {
        self.condition.keys.iter().map(|key| executor.compile(&key.values[side], &self.schemas[side])).collect()
    }

    /// Whether the rows of a side are emitted even if they match nothing.
    fn is_outer(&self, side: usize) -> bool {
        matches!((self.join_type, side), (JoinType::Full, _) | (JoinType::Left, LEFT) | (JoinType::Right, RIGHT))
    }

    fn column_types(&self, side: usize) -> Vec<DataType> {
        self.schemas[side].fields().iter().map(|field| field.data_type().clone()).collect()
    }
}

impl Operator for StreamJoin {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let keys = self.condition.keys.iter().map(|key| key.values[LEFT].get_type(&self.schemas[LEFT]));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;

        Ok(OperatorSpec {
            name: NAME,
            signature: vec![
                ("the join type", type_name(self.join_type).to_owned()),
                ("the eviction of left rows", self.bounds[LEFT].kind().to_owned()),
                ("the eviction of right rows", self.bounds[RIGHT].kind().to_owned()),
            ],
            tables: [LEFT, RIGHT]
                .into_iter()
                .flat_map(|side| rows::specs(side, &keys, self.column_types(side)))
                .collect(),
        })
    }

    fn column_names(&self) -> Vec<Vec<String>> {
        let of_side = |side: &DFSchemaRef| rows::column_names(self.condition.keys.len(), side.fields());
        self.schemas.iter().flat_map(of_side).collect()
    }

    fn keys(&self) -> Vec<Expr> {
        self.condition.keys.iter().map(|key| key.values[LEFT].clone().eq(key.values[RIGHT].clone())).collect()
    }

    fn shard_keys(&self) -> Result<ShardKeys, &'static str> {
        let keys = &self.condition.keys;
        if !keys.iter().flat_map(|key| &key.values).all(|value| Effects::of(value).is_deterministic()) {
            return Err("a key of the join is not deterministic");
        }
        leading_keys(keys.len(), 4)
    }

    fn keyed(&self, side: usize, rows: Plan, executor: &Executor<'_>) -> Result<Keyed, SparkError> {
        Ok(Keyed { rows, keys: self.compiled_keys(side, executor)? })
    }

    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            self.check_runnable()?;
            let mut matcher = Matcher::new(self, context)?;
            for (side, input) in inputs.iter().enumerate() {
                matcher.add_input(side, input).await?;
            }
            matcher.finish()
        })
    }

    fn uses_watermark(&self) -> bool {
        self.bounds.iter().any(|bound| !matches!(bound, Bound::None))
    }

    /// A stored row can still be emitted, so the watermark must not pass it.
    fn output_watermark_ms(&self, input_ms: i64) -> i64 {
        self.bounds.iter().filter_map(|bound| bound.state_watermark_ms(input_ms)).fold(input_ms, i64::min)
    }
}

/// Optimizes the streams that are joined as Spark does, in a plan whose filters are pushed down. That decides
/// which rows are stored, which are late and which advance the watermark.
pub(crate) fn optimized(mut plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan, SparkError> {
    for rule in [inference::without_needless_outer_joins, inference::with_inferred_filters] {
        let Transformed { data, transformed, .. } = rule(plan)?;
        plan = if transformed { with_filters_pushed_down(data, session)? } else { data };
    }
    Ok(plan)
}

/// Checks the joins of two streams in a plan that is not optimized yet.
pub(crate) fn check_all(plan: &LogicalPlan) -> Result<(), SparkError> {
    plan.apply(|node| {
        if let LogicalPlan::Join(join) = node
            && is_of_streams(join)
        {
            check(join).map_err(SparkError::into_datafusion)?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Rejects a join that would have to wait forever before it emits or forgets a row.
fn check(join: &Join) -> Result<(), SparkError> {
    let name = type_name(join.join_type);
    let waiting: &[usize] = match join.join_type {
        JoinType::Inner => return Ok(()),
        JoinType::Left | JoinType::LeftSemi => &[LEFT],
        JoinType::Right => &[RIGHT],
        JoinType::Full => &[LEFT, RIGHT],
        _ => return Err(SparkError::unsupported(format!("a {name} join of two streams"))),
    };

    let condition = Condition::of(join)?;
    let has_range = |side: &usize| !bounds::limits(join, condition.others(), *side).is_empty();
    if bounds::event_time_key(join, &condition).is_some() || waiting.iter().any(has_range) {
        return Ok(());
    }
    let message = format!(
        "Stream-stream {name} join between two streaming DataFrame/Datasets is not supported without a watermark in \
        the join keys, or a watermark on the nullable side and an appropriate range condition"
    );
    Err(analysis_error(&message))
}

fn sides(join: &Join) -> [&LogicalPlan; 2] {
    [&join.left, &join.right]
}

pub(crate) fn is_of_streams(join: &Join) -> bool {
    sides(join).into_iter().all(is_stream)
}

fn event_time_columns(plan: &LogicalPlan) -> Vec<usize> {
    let fields = plan.schema().fields();
    (0..fields.len()).filter(|index| event_time_delay(plan, fields[*index].name()).is_some()).collect()
}

/// Spark's name for a join type.
fn type_name(join_type: JoinType) -> &'static str {
    match join_type {
        JoinType::Inner => "Inner",
        JoinType::Left => "LeftOuter",
        JoinType::Right => "RightOuter",
        JoinType::Full => "FullOuter",
        JoinType::LeftSemi => "LeftSemi",
        JoinType::RightSemi => "RightSemi",
        JoinType::LeftAnti => "LeftAnti",
        JoinType::RightAnti => "RightAnti",
        JoinType::LeftMark | JoinType::RightMark => "Existence",
    }
}
