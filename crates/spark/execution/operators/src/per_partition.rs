//! Gives `rand`, `monotonically_increasing_id` and similar functions a new state for each partition of a projection or
//! filter. DataFusion does not pass the partition number to a function.

use std::fmt;
use std::sync::Arc;

use andiron_functions::scalar::compiled::{Compiled, effects_of};
use andiron_functions::scalar::udf::{SparkFunction, is_random};
use andiron_traversal::Traverse as _;
use arrow::datatypes::Schema;
use datafusion_common::Result;
use datafusion_common::config::ConfigOptions;
use datafusion_common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion_physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion_physical_plan::projection::ProjectionExec;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};

use crate::codec::{Blob, Decoder, Encoder, NodeCodec};
use crate::steps::execute_unsliced;

type Plan = Arc<dyn ExecutionPlan>;
type Part = Arc<dyn PhysicalExpr>;

fn has_state(expr: &Part) -> bool {
    !effects_of(expr).is_deterministic()
}

/// Resets the stateful functions in an expression for the start of a partition.
fn restarted(expr: &Part, partition: usize, options: &Arc<ConfigOptions>) -> Result<Part> {
    let restart = |part: Part| {
        let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() else { return Ok(Transformed::no(part)) };
        let function = match Compiled::of(call.fun()) {
            Some(compiled) if compiled.effects().is_deterministic() => None,
            Some(compiled) => Some(compiled.with_parts(|part| restarted(part, partition, options))?),
            None if is_random(call.name()) => SparkFunction::for_partition(call.fun(), partition),
            None => None,
        };
        let Some(function) = function else { return Ok(Transformed::no(part)) };

        let (args, returns) = (call.args().to_vec(), call.return_field(&Schema::empty())?);
        let call = ScalarFunctionExpr::new(call.name(), Arc::new(function), args, returns, Arc::clone(options));
        Ok(Transformed::yes(Arc::new(call) as Part))
    };
    Arc::clone(expr).transform_up(restart).data()
}

/// Replaces a projection or filter that has stateful functions.
#[derive(Debug)]
pub struct PerPartitionExec(Plan);

impl PerPartitionExec {
    pub fn replace(step: Plan) -> Result<Transformed<Plan>> {
        let projects =
            step.downcast_ref::<ProjectionExec>().is_some_and(|p| p.expr().iter().any(|e| has_state(&e.expr)));
        let filters = step.downcast_ref::<FilterExec>().is_some_and(|filter| has_state(filter.predicate()));
        Ok(if projects || filters { Transformed::yes(Arc::new(Self(step))) } else { Transformed::no(step) })
    }
}

impl DisplayAs for PerPartitionExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_as(format, f)
    }
}

impl ExecutionPlan for PerPartitionExec {
    fn name(&self) -> &str {
        "PerPartitionExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.0.children()
    }

    // It does maintain the order, but DataFusion would then move a sort below it and give the rows other values.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.0.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self(replace_children_if_necessary(Arc::clone(&self.0), children)?)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (input, options) = (Arc::clone(self.children()[0]), Arc::clone(context.session_config().options()));
        let restarted = |expr: &Part| restarted(expr, partition, &options);

        if let Some(filter) = self.0.downcast_ref::<FilterExec>() {
            let filter = FilterExecBuilder::from(filter).with_predicate(restarted(filter.predicate())?).build()?;
            return execute_unsliced(&filter, partition, context);
        }

        let exprs = self.0.downcast_ref::<ProjectionExec>().into_iter().flat_map(ProjectionExec::expr);
        let exprs = exprs.map(|e| Ok((restarted(&e.expr)?, e.alias.clone()))).collect::<Result<Vec<_>>>()?;
        ProjectionExec::try_new(exprs, input)?.execute(partition, context)
    }
}

impl NodeCodec for PerPartitionExec {
    type Node = Self;
    type Spec = Blob;

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        encoder.built_in(&node.0)
    }

    fn decode(step: Self::Spec, inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        Ok(Arc::new(Self(decoder.built_in(step, &inputs)?)))
    }
}
