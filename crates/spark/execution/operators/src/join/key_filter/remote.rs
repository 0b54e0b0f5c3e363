//! Key filters on workers. One task makes the sets of a join's keys, and the stages below the join fill their
//! copies of the filters with them.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_traversal::Traverse as _;
use arrow::array::{AsArray as _, ListArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use datafusion_common::Result;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::{TryStreamExt, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use super::{KeyFilter, KeyFilterExec, KeySet, key_values};
use crate::codec::{Blob, Decoder, Encoder, NodeCodec, Plan};
use crate::join::SpillingJoinExec;
use crate::operator::{Exec, Operator, lazy, properties};

/// A build side with more rows filters no other stage.
pub(in crate::join) const SENT_KEYS_MAX: usize = 8 << 20;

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

/// The filters of a join, and where their values come from.
#[derive(Clone)]
pub struct KeySource {
    filters: Vec<Arc<KeyFilter>>,
    sets: Plan,
}

impl KeySource {
    /// None if the operator has no filters. `build` has the rows of its build side in one partition, and `stored` lets
    /// any number of readers execute a plan.
    pub fn of(join: &Plan, build: &Plan, stored: impl FnOnce(Plan) -> Result<Plan>) -> Result<Option<Self>> {
        let join = join.downcast_ref::<SpillingJoinExec>().filter(|join| !join.key_filters.is_empty());
        let Some(SpillingJoinExec { join, key_filters, .. }) = join else { return Ok(None) };
        let keys = key_filters.iter().map(|filter| (Arc::clone(filter), Arc::clone(&join.on[filter.key].0)));
        Ok(Some(Self { filters: key_filters.clone(), sets: stored(KeySets(keys.collect()).above(Arc::clone(build)))? }))
    }
}

/// Makes a stage fill those of the filters that it applies. `is_input` finds the operators that read other stages.
pub fn with_key_sources(stage: Plan, sources: &[KeySource], is_input: fn(&Plan) -> bool) -> Result<Plan> {
    let mut applied = Vec::new();
    stage.apply(|node| {
        applied.extend(node.downcast_ref::<KeyFilterExec>().into_iter().flat_map(|exec| &exec.filters).cloned());
        Ok(if is_input(node) { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
    })?;
    let is_applied = |own: &Arc<KeyFilter>| applied.iter().any(|(_, filter)| Arc::ptr_eq(filter, own));
    let needed = sources.iter().filter(|source| source.filters.iter().any(is_applied));
    Ok(needed.cloned().fold(stage, FillKeyFilters::above))
}

/// Reads a build side, and returns a row with the encoded set of each key. That is null if the filter is of no use.
pub(crate) struct KeySets(Vec<(Arc<KeyFilter>, Arc<dyn PhysicalExpr>)>);

impl KeySets {
    fn above(self, build: Plan) -> Plan {
        let set = Field::new_list("set", Field::new_list_field(DataType::UInt64, true), true);
        self.into_plan(vec![build], properties(Arc::new(Schema::new(vec![set])), 1))
    }

    async fn sets(&self, mut build: SendableRecordBatchStream, schema: SchemaRef) -> Result<RecordBatch> {
        let mut keys = vec![Vec::new(); self.0.len()];
        let mut count = 0;
        while let Some(batch) = build.try_next().await? {
            count += batch.num_rows();
            if count > SENT_KEYS_MAX {
                return Ok(RecordBatch::new_empty(schema));
            }
            for ((_, key), arrays) in self.0.iter().zip(&mut keys) {
                // A copy, since a column that was received keeps its whole message in memory.
                arrays.push(key_values(key, &batch)?.unary(std::convert::identity));
            }
        }

        let sets = self.0.iter().zip(keys).map(|((filter, _), arrays)| {
            let set = KeySet::of(&arrays);
            filter.share(&set).map(|_| set.encoded().into_iter().map(Some))
        });
        Ok(RecordBatch::try_new(schema, vec![Arc::new(ListArray::from_iter_primitive::<UInt64Type, _, _>(sets))])?)
    }
}

impl Operator for KeySets {
    const NAME: &'static str = "KeySetsExec";

    fn execute(node: &Exec<Self>, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (own, build, schema) = (Arc::clone(&node.operator), node.inputs[0].execute(0, context)?, node.schema());
        let sets = stream::once(async move { own.sets(build, schema).await });
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.schema(), sets)))
    }
}

impl NodeCodec for KeySets {
    type Node = Exec<Self>;
    type Spec = Vec<(FilterSpec, Blob)>;

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        node.0.iter().map(|(filter, key)| Ok((FilterSpec::of(filter), encoder.expr(key)?))).collect()
    }

    fn decode(spec: Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let build = inputs.swap_remove(0);
        let keys =
            spec.into_iter().map(|(filter, key)| Ok((filter.decode(decoder), decoder.expr(key, &build.schema())?)));
        Ok(Self(keys.collect::<Result<_>>()?).above(build))
    }
}

/// Fills filters from the [`KeySets`] of its first input, and then passes on the rows of its second.
pub(crate) struct FillKeyFilters {
    filters: Vec<Arc<KeyFilter>>,
    filled: OnceCell<()>,
}

impl FillKeyFilters {
    fn above(input: Plan, KeySource { filters, sets }: KeySource) -> Plan {
        let properties = Arc::clone(input.properties());
        Self { filters, filled: OnceCell::new() }.into_plan(vec![sets, input], properties)
    }

    async fn fill(&self, sets: &Plan, context: Arc<TaskContext>) -> Result<()> {
        let batches: Vec<RecordBatch> = sets.execute(0, context)?.try_collect().await?;
        let sets = batches.iter().flat_map(|batch| batch.column(0).as_list::<i32>().iter());
        for (filter, set) in self.filters.iter().zip(sets) {
            filter.set(set.and_then(|set| KeySet::decoded(set.as_primitive::<UInt64Type>().values())));
        }
        Ok(())
    }
}

impl Operator for FillKeyFilters {
    const NAME: &'static str = "FillKeyFilterExec";

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (own, inputs) = (Arc::clone(&node.operator), node.inputs.clone());
        Ok(lazy(node.schema(), async move {
            own.filled.get_or_try_init(|| own.fill(&inputs[0], Arc::clone(&context))).await?;
            inputs[1].execute(partition, context)
        }))
    }
}

impl NodeCodec for FillKeyFilters {
    type Node = Exec<Self>;
    type Spec = Vec<FilterSpec>;

    fn encode(node: &Exec<Self>, _: &Encoder<'_>) -> Result<Self::Spec> {
        Ok(node.filters.iter().map(FilterSpec::of).collect())
    }

    fn decode(filters: Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let (input, sets) = (inputs.swap_remove(1), inputs.swap_remove(0));
        let filters = filters.iter().map(|filter| filter.decode(decoder)).collect();
        Ok(Self::above(input, KeySource { filters, sets }))
    }
}
