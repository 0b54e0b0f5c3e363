//! Joins within the memory limit, which visit only the pairs of rows that they need. Each takes the place of one of
//! DataFusion's operators, and keeps it as its description.

mod broadcast;
mod definition;
mod grace;
mod inequalities;
pub(crate) mod key_filter;
mod key_index;
pub(crate) mod keyless;
mod probe;
mod range_index;
pub(crate) mod remote;
mod table;

use std::fmt;
use std::sync::Arc;

use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{NullEquality, Result as DataFusionResult, internal_err};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion_physical_plan::limit::LimitStream;
use datafusion_physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion_physical_plan::projection::{EmbeddedProjection, ProjectionExec, try_embed_projection};
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning, PlanProperties,
};

use crate::codec::{Blob, Decoder, Dependency, Encoder, NodeCodec, Plan};
use broadcast::Broadcast;
use definition::{Join, tests_existence, tracks_build_rows};
use grace::{Side, Work};
use inequalities::Inequalities;
use key_filter::{FilterSpec, KeyFilter};

pub use key_filter::with_key_filters;
pub use keyless::building_right;
pub use remote::JoinSizes;

/// Hash table overhead per build row, in bytes.
pub const TABLE_ROW_BYTES: usize = 40;

/// A partitioned or broadcast hash join that can spill to disk.
#[derive(Debug)]
pub struct SpillingJoinExec {
    join: HashJoinExec,
    key_filters: Vec<Arc<KeyFilter>>,
    /// Replaces the properties of `join`, if the operator is in the plan before DataFusion's rules run.
    properties: Option<Arc<PlanProperties>>,
    broadcast: Broadcast,
    /// Whether other processes run some partitions.
    is_replicated: bool,
    /// Known in the process that has planned the join by cost.
    sizes: Option<JoinSizes>,
    metrics: ExecutionPlanMetricsSet,
}

/// The same join and columns with the other build side.
pub fn swapped(join: &HashJoinExec) -> DataFusionResult<HashJoinExec> {
    let columns = (0..join.schema().fields().len()).collect();
    match join.with_projection(Some(columns))?.swap_inputs(join.mode)?.downcast_ref::<HashJoinExec>() {
        Some(swapped) => swapped.builder().build(),
        None => internal_err!("swapping a join with a projection added an operator"),
    }
}

/// What holds for the rows of a join even if it spills: no order, and for a broadcast join no partitioning.
fn guaranteed_properties(join: &HashJoinExec) -> Arc<PlanProperties> {
    let mut properties = PlanProperties::clone(join.properties());
    properties.set_eq_properties(EquivalenceProperties::new(join.schema()));
    if join.mode == PartitionMode::CollectLeft {
        properties.partitioning = Partitioning::UnknownPartitioning(properties.partitioning.partition_count());
    }
    Arc::new(properties)
}

impl SpillingJoinExec {
    fn new(join: HashJoinExec, key_filters: Vec<Arc<KeyFilter>>, is_planned: bool) -> Self {
        let properties = is_planned.then(|| guaranteed_properties(&join));
        let (broadcast, metrics) = Default::default();
        Self { join, key_filters, properties, broadcast, is_replicated: false, sizes: None, metrics }
    }

    fn with_join(&self, join: HashJoinExec) -> Self {
        Self {
            is_replicated: self.is_replicated,
            sizes: self.sizes,
            ..Self::new(join, self.key_filters.clone(), self.properties.is_some())
        }
    }

    /// A join whose sides and mode were chosen by cost. `probe_domains` has the distinct values of each probe key.
    pub fn planned(join: HashJoinExec, probe_domains: &[Option<u64>], sizes: JoinSizes) -> Self {
        let (_, drops_unmatched) = join.join_type.on_lr_is_preserved();
        let can_filter = |key: &Arc<dyn PhysicalExpr>| {
            drops_unmatched
                && (join.mode, join.null_equality) == (PartitionMode::CollectLeft, NullEquality::NullEqualsNothing)
                && key.data_type(&join.left.schema()).is_ok_and(|key| key_filter::is_supported(&key))
        };

        let keys = join.on.iter().zip(probe_domains).enumerate().filter(|(_, ((key, _), _))| can_filter(key));
        let filters = keys.map(|(key, (_, domain))| Arc::new(KeyFilter::new(key, *domain))).collect();
        Self { sizes: Some(sizes), ..Self::new(join, filters, true) }
    }

    /// Replaces a hash join. One that broadcasts few rows stays, for the dynamic filter that DataFusion gives it, unless
    /// it would visit more matches than it needs. Other plans are unchanged.
    pub(crate) fn replace(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Transformed<Arc<dyn ExecutionPlan>>> {
        let Some(join) = plan.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(plan)) };
        let skips_matches = || {
            join.filter().is_some_and(|filter| tests_existence(join.join_type) || Inequalities::of(filter).is_some())
        };
        // A null-aware join (NOT IN) must see a whole input at once.
        if join.null_aware || (join.mode != PartitionMode::Partitioned && !skips_matches()) {
            return Ok(Transformed::no(plan));
        }
        Ok(Transformed::yes(Arc::new(Self::new(join.builder().build()?, Vec::new(), false))))
    }
}

/// Whether the partitions of a join share a build side whose rows are returned by whichever of them ends last.
pub fn returns_shared_build_rows(node: &Plan) -> bool {
    let by_hash = node.downcast_ref::<SpillingJoinExec>().map(|spilling| &spilling.join).or(node.downcast_ref());
    let broadcast = by_hash.filter(|join| join.mode == PartitionMode::CollectLeft).map(HashJoinExec::join_type);
    let kind = broadcast.or(node.downcast_ref().map(NestedLoopJoinExec::join_type));
    kind.is_some_and(|kind| tracks_build_rows(*kind))
}

impl EmbeddedProjection for SpillingJoinExec {
    fn with_projection(&self, projection: Option<Vec<usize>>) -> DataFusionResult<Self> {
        Ok(self.with_join(self.join.with_projection(projection)?))
    }
}

impl DisplayAs for SpillingJoinExec {
    fn fmt_as(&self, kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spilling")?;
        self.join.fmt_as(kind, f)
    }
}

impl ExecutionPlan for SpillingJoinExec {
    fn name(&self) -> &str {
        "SpillingJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.properties.as_ref().unwrap_or_else(|| self.join.properties())
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.join.input_distribution_requirements()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.join.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(self.with_join(self.join.builder().with_new_children(children)?.build()?)))
    }

    fn try_swapping_with_projection(
        &self,
        projection: &ProjectionExec,
    ) -> DataFusionResult<Option<Arc<dyn ExecutionPlan>>> {
        try_embed_projection(projection, self)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let join = Join { ordering: self.properties().output_ordering().cloned(), ..Join::with_keys(&self.join) };
        let work = Work::new(Arc::new(join), Arc::clone(&context), &self.metrics, partition);
        let (left, right) = (&self.join.left, &self.join.right);
        let rows = if self.join.mode == PartitionMode::CollectLeft {
            let keeps_partitions = self.is_replicated || self.properties.is_none();
            self.broadcast.joined(Arc::clone(&work), [left, right], &self.key_filters, partition, keeps_partitions)
        } else {
            let left = Side::Stream(left.execute(partition, Arc::clone(&context))?);
            Arc::clone(&work).joined(left, Side::Stream(right.execute(partition, context)?), 0)
        };

        let limited = BaselineMetrics::new(&self.metrics, partition);
        Ok(Box::pin(LimitStream::new(work.result(rows), 0, self.join.fetch(), limited)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

impl NodeCodec for SpillingJoinExec {
    type Node = Self;
    type Spec = (Blob, Vec<FilterSpec>, bool);

    fn dependency(node: &Self) -> Dependency {
        Dependency::of_join(&node.join)
    }

    fn encode(node: &Self, encoder: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        let join = encoder.built_in(&node.join.builder().build_exec()?)?;
        Ok((join, node.key_filters.iter().map(FilterSpec::of).collect(), node.properties.is_some()))
    }

    fn decode(
        (join, filters, is_planned): Self::Spec,
        inputs: Vec<Plan>,
        decoder: &Decoder<'_>,
    ) -> DataFusionResult<Plan> {
        let join = decoder.built_in(join, &inputs)?;
        let Some(join) = join.downcast_ref::<HashJoinExec>() else {
            return internal_err!("a join was decoded as another operator");
        };
        let filters = filters.iter().map(|filter| filter.decode(decoder)).collect();
        let is_replicated = Dependency::of_join(join) == Dependency::Broadcast;
        Ok(Arc::new(Self { is_replicated, ..Self::new(join.builder().build()?, filters, is_planned) }))
    }
}
