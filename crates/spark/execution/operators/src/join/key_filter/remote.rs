//! Key filters on workers. A stage below that of the join reads the build side too, and fills its own copy of the filter.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_traversal::Traverse as _;
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_plan::ExecutionPlan;
use futures::TryStreamExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use super::{KeyFilter, KeyFilterExec};
use crate::codec::{Blob, Decoder, Encoder, NodeCodec, Plan};
use crate::join::SpillingJoinExec;
use crate::operator::{Exec, Operator, lazy};

/// A build side with more rows filters no other stage.
const ROWS_MAX: usize = 2 << 20;

#[derive(Serialize, Deserialize)]
pub struct FilterSpec {
    /// Its address in the driver.
    id: usize,
    key: usize,
    domain: Option<u64>,
}

impl FilterSpec {
    pub(in crate::join) fn of(filter: &Arc<KeyFilter>) -> Self {
        Self { id: Arc::as_ptr(filter).addr(), key: filter.key, domain: filter.domain }
    }

    pub(in crate::join) fn decode(&self, decoder: &Decoder<'_>) -> Arc<KeyFilter> {
        let filters = decoder.task.get::<Mutex<HashMap<usize, Arc<KeyFilter>>>>();
        Arc::clone(filters.lock().entry(self.id).or_insert_with(|| Arc::new(KeyFilter::new(self.key, self.domain))))
    }
}

impl NodeCodec for KeyFilterExec {
    type Node = Self;
    type Spec = Vec<(usize, FilterSpec)>;

    fn encode(node: &Self, _: &Encoder<'_>) -> Result<Self::Spec> {
        Ok(node.filters.iter().map(|(column, filter)| (*column, FilterSpec::of(filter))).collect())
    }

    fn decode(spec: Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let filters = spec.iter().map(|(column, filter)| (*column, filter.decode(decoder))).collect();
        Ok(Arc::new(Self { input: inputs.swap_remove(0), filters }))
    }
}

/// A filter, and where its values come from.
#[derive(Clone)]
pub struct KeySource {
    filter: Arc<KeyFilter>,
    key: Arc<dyn PhysicalExpr>,
    build: Plan,
}

/// The filters of a join. `build` has the rows of its build side, and can be executed any number of times.
pub fn key_sources(join: &Plan, build: &Plan) -> Vec<KeySource> {
    let Some(SpillingJoinExec { join, key_filters, .. }) = join.downcast_ref() else { return Vec::new() };
    let source = |filter: &Arc<KeyFilter>| KeySource {
        filter: Arc::clone(filter),
        key: Arc::clone(&join.on[filter.key].0),
        build: Arc::clone(build),
    };
    key_filters.iter().map(source).collect()
}

/// Makes a stage fill those of the filters that it applies. `is_input` finds the operators that read other stages.
pub fn with_key_sources(stage: Plan, sources: &[KeySource], is_input: fn(&Plan) -> bool) -> Result<Plan> {
    let mut applied = Vec::new();
    stage.apply(|node| {
        applied.extend(node.downcast_ref::<KeyFilterExec>().into_iter().flat_map(|exec| &exec.filters).cloned());
        Ok(if is_input(node) { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
    })?;
    let is_applied = |source: &&KeySource| applied.iter().any(|(_, filter)| Arc::ptr_eq(filter, &source.filter));
    Ok(sources.iter().filter(is_applied).cloned().fold(stage, FillKeyFilter::above))
}

/// Fills a filter from its first input, and then passes on the rows of its second.
pub(crate) struct FillKeyFilter {
    filter: Arc<KeyFilter>,
    key: Arc<dyn PhysicalExpr>,
    filled: OnceCell<()>,
}

impl FillKeyFilter {
    fn above(input: Plan, KeySource { filter, key, build }: KeySource) -> Plan {
        let properties = Arc::clone(input.properties());
        Self { filter, key, filled: OnceCell::new() }.into_plan(vec![build, input], properties)
    }

    async fn fill(&self, build: &Plan, context: Arc<TaskContext>) -> Result<()> {
        let (mut rows, mut keys, mut count) = (build.execute(0, context)?, Vec::new(), 0);
        while let Some(batch) = rows.try_next().await? {
            count += batch.num_rows();
            if count > ROWS_MAX {
                return Ok(());
            }
            keys.push(RecordBatch::try_from_iter([("key", self.key.evaluate(&batch)?.into_array(batch.num_rows())?)])?);
        }
        self.filter.fill(&(Arc::new(Column::new("key", 0)) as _), Some(&keys))
    }
}

impl Operator for FillKeyFilter {
    const NAME: &'static str = "FillKeyFilterExec";

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (own, inputs) = (Arc::clone(&node.operator), node.inputs.clone());
        Ok(lazy(node.schema(), async move {
            own.filled.get_or_try_init(|| own.fill(&inputs[0], Arc::clone(&context))).await?;
            inputs[1].execute(partition, context)
        }))
    }
}

impl NodeCodec for FillKeyFilter {
    type Node = Exec<Self>;
    type Spec = (FilterSpec, Blob);

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        Ok((FilterSpec::of(&node.filter), encoder.expr(&node.key)?))
    }

    fn decode((filter, key): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let (input, build) = (inputs.swap_remove(1), inputs.swap_remove(0));
        let key = decoder.expr(key, &build.schema())?;
        Ok(Self::above(input, KeySource { filter: filter.decode(decoder), key, build }))
    }
}
