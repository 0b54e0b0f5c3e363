//! Computes rollups, cubes and grouping sets from the groups of all their keys. DataFusion aggregates each input row
//! once for each set.

use std::fmt;
use std::sync::Arc;

use datafusion_common::Result;
use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, Partitioning, PlanProperties,
};

use crate::codec::{Blob, Decoder, Encoder, NodeCodec};
use crate::grouping::expanded;
use crate::operator::{partition_count, properties};
use crate::ordered::is_ordered;

type Plan = Arc<dyn ExecutionPlan>;

/// Repeats the partial state of each group for each grouping set. The final aggregation merges the states.
#[derive(Debug)]
pub struct ExpandExec {
    input: Plan,
    sets: PhysicalGroupBy,
    properties: Arc<PlanProperties>,
}

impl ExpandExec {
    /// Replaces the partial aggregation of grouping sets.
    pub fn replace(plan: Plan) -> Result<Transformed<Plan>> {
        let Some(partial) = plan.downcast_ref::<AggregateExec>() else { return Ok(Transformed::no(plan)) };
        let sets = partial.group_expr();
        let has_sets = *partial.mode() == AggregateMode::Partial && sets.groups().len() > 1 && !sets.is_empty();
        if !has_sets || is_ordered(partial) || plan.output_ordering().is_some() {
            return Ok(Transformed::no(plan));
        }

        let keys = PhysicalGroupBy::new_single(sets.expr().to_vec());
        let columns = keys.as_final().expr().to_vec();
        let sets = PhysicalGroupBy::new(columns, sets.null_expr().to_vec(), sets.groups().to_vec(), true);
        let input = Arc::new(AggregateExec::try_new(
            AggregateMode::Partial,
            keys,
            partial.aggr_expr().to_vec(),
            partial.filter_expr().to_vec(),
            Arc::clone(partial.input()),
            partial.input_schema(),
        )?);
        Ok(Transformed::yes(Arc::new(Self { input, sets, properties: Arc::clone(plan.properties()) })))
    }
}

impl DisplayAs for ExpandExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ExpandExec: sets={}", self.sets.groups().len())
    }
}

impl ExecutionPlan for ExpandExec {
    fn name(&self) -> &str {
        "ExpandExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let input = children.swap_remove(0);
        let partitioning = Partitioning::UnknownPartitioning(input.output_partitioning().partition_count());
        let properties = Arc::new(PlanProperties::clone(&self.properties).with_partitioning(partitioning));
        Ok(Arc::new(Self { input, sets: self.sets.clone(), properties }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = expanded(&self.input, self.sets.clone(), self.schema(), partition, context)?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

impl NodeCodec for ExpandExec {
    type Node = Self;
    type Spec = (Blob, [Vec<Blob>; 2], Vec<Vec<bool>>);

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let [keys, nulls] =
            [node.sets.expr(), node.sets.null_expr()].map(|all| encoder.exprs(all.iter().map(|(key, _)| key)));
        Ok((encoder.schema(&node.schema())?, [keys?, nulls?], node.sets.groups().to_vec()))
    }

    fn decode((schema, exprs, groups): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let (input, schema) = (inputs.swap_remove(0), decoder.schema(schema)?);
        let named =
            |exprs: Vec<_>| exprs.into_iter().zip(schema.fields().iter().map(|field| field.name().clone())).collect();
        let [keys, nulls] = exprs.map(|all| decoder.exprs(&all, &input.schema()).map(named));
        let sets = PhysicalGroupBy::new(keys?, nulls?, groups, true);
        Ok(Arc::new(Self { properties: properties(schema, partition_count(&input)), input, sets }))
    }
}
