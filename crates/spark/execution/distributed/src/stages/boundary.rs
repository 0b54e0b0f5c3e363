//! The boundary of a stage: one of the library's network operators, between a [`StageInput`] and a [`Stage`].
//!
//! The library numbers partitions within each task, and our operators over all tasks. [`StageInput`] converts the numbers.

use std::collections::HashSet;
use std::marker::PhantomData;
use std::sync::Arc;

use andiron_operators::coalesced;
use andiron_operators::codec::{Blob, Codec, Decoder, Encoder, NodeCodec, Plan};
use andiron_operators::operator::{Exec, Operator, partition_count, properties, properties_with};
use andiron_operators::stored::in_schema;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, internal_datafusion_err, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{AcrossPartitions, ConstExpr, EquivalenceProperties};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_distributed::{
    DistributedCodec, DistributedTaskContext, NetworkBoundary, NetworkBoundaryExt, NetworkCoalesceExec,
    NetworkShuffleExec,
};
use datafusion_proto::physical_plan::{DefaultPhysicalProtoConverter, PhysicalExtensionCodec};
use futures::StreamExt;
use indexmap::IndexSet;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure;
use crate::members::{Member, Usable};
use crate::message::{Output, by_hash};

pub(crate) const CODECS: &[Codec] = &[
    Codec::of::<StageInput>(),
    Codec::of::<Library<NetworkCoalesceExec>>(),
    Codec::of::<Library<NetworkShuffleExec>>(),
];

/// The root of a stage in the driver. Without an input it refers to the stage with its number.
#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) number: usize,
    /// The worker of each task.
    pub(crate) workers: Vec<Arc<Member>>,
    /// The task of each partition.
    pub(crate) tasks: Vec<usize>,
    pub(crate) output: Output,
}

impl Operator for Stage {
    const NAME: &'static str = "StageExec";

    fn execute(_: &Exec<Self>, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("a stage is executed in the driver")
    }
}

impl Stage {
    pub(super) fn new(number: usize, owners: &[usize], all: &[Usable], output: Output) -> Self {
        let mut used = IndexSet::new();
        let tasks = owners.iter().map(|owner| used.insert_full(*owner).0).collect();
        Self { number, workers: used.into_iter().map(|owner| Arc::clone(&all[owner].member)).collect(), tasks, output }
    }

    /// Finds the stage below one of the operators of its boundary.
    pub(crate) fn below(plan: &Plan) -> Result<&Exec<Self>> {
        let mut below = std::iter::successors(Some(plan), |node| node.children().pop());
        below.find_map(|node| node.downcast_ref()).ok_or_else(|| internal_datafusion_err!("a boundary has no stage"))
    }

    /// The operator that reads the rows of `plan` from this stage's workers.
    pub(super) fn reader(self, query: Uuid, plan: Plan, known: &EquivalenceProperties) -> Result<Plan> {
        let input = StageInput { tasks: self.tasks.clone(), output: self.output.clone() };
        let (number, tasks, schema, partitions) =
            (self.number, self.workers.len(), plan.schema(), partition_count(&plan));
        let root = self.into_plan(vec![plan], properties(Arc::clone(&schema), partitions));
        let network: Box<dyn NetworkBoundary> = match &input.output {
            // For the library each reading partition is a task with one partition.
            Output::Shuffled { keys, .. } => {
                let repartition = RepartitionExec::try_new(root, by_hash(keys, &schema, 1))?;
                Box::new(NetworkShuffleExec::try_new(Arc::new(repartition), tasks)?)
            }
            Output::Streamed | Output::Stored => Box::new(NetworkCoalesceExec::try_new(root, tasks, 1)?),
        };
        let mut stage = network.input_stage().clone();
        if let datafusion_distributed::Stage::Local(local) = &mut stage {
            (local.query_id, local.num) = (query, number);
        }
        Ok(input.above(vec![network.with_input_stage(stage)?], known.clone()))
    }
}

/// Leaves the operators of a stage only below its first reader, since the library runs all that it finds.
pub(super) fn each_stage_once(plan: Plan) -> Result<Plan> {
    let mut seen = HashSet::new();
    let without_input = |node: Plan| match node.downcast_ref::<Exec<Stage>>() {
        Some(stage) if !seen.insert(stage.number) => {
            Ok(Transformed::yes(Stage::clone(stage).into_plan(Vec::new(), Arc::clone(node.properties()))))
        }
        _ => Ok(Transformed::no(node)),
    };
    plan.transform_down(without_input).data()
}

pub(super) fn is_stage_input(node: &Plan) -> bool {
    node.is::<Exec<StageInput>>()
}

/// Reads a [`Stage`], whose fields it repeats.
#[derive(Clone, Serialize, Deserialize)]
struct StageInput {
    tasks: Vec<usize>,
    output: Output,
}

impl StageInput {
    fn above(self, network: Vec<Plan>, known: EquivalenceProperties) -> Plan {
        let count = if let Output::Shuffled { partitions, .. } = self.output { partitions } else { self.tasks.len() };
        self.into_plan(network, properties_with(known, count))
    }
}

/// A network operator reads each partition once, and its copy does so again.
fn copy_of(network: &Plan) -> Result<Plan> {
    let Some(network) = network.as_network_boundary() else { return internal_err!("a stage has no boundary") };
    Ok(network.with_input_stage(network.input_stage().clone())?)
}

impl Operator for StageInput {
    const NAME: &'static str = "StageInputExec";

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (network, schema) = (&node.inputs[0], node.schema());
        let at_owner = || node.tasks[partition] * node.tasks.len() + partition;
        let rows = match node.output {
            Output::Streamed => network.execute(at_owner(), Arc::clone(&context)),
            Output::Stored => copy_of(network)?.execute(at_owner(), Arc::clone(&context)),
            Output::Shuffled { partitions, .. } => {
                let task = Arc::new(DistributedTaskContext { task_index: partition, task_count: partitions });
                let as_task =
                    TaskContext::default().with_session_config(context.session_config().clone().with_extension(task));
                copy_of(network)?.execute(0, Arc::new(as_task.with_runtime(context.runtime_env())))
            }
        };
        // The schema lacks computed keys. The errors of a task on the same worker have passed no channel.
        let rows = rows?.map(move |batch| match batch {
            Ok(batch) => in_schema(&batch, &schema),
            Err(error) => Err(failure::sent(&error).map_or(error, SparkError::into_datafusion)),
        });
        let rows = Box::pin(RecordBatchStreamAdapter::new(node.schema(), rows));
        Ok(if matches!(node.output, Output::Shuffled { .. }) { coalesced(rows, &context) } else { rows })
    }
}

/// What is known about the rows of each partition. Windows and aggregations derive their algorithm from it.
#[derive(Serialize, Deserialize)]
struct KnownSpec {
    schema: Blob,
    orders: Vec<Blob>,
    /// The expressions of each class are equal.
    classes: Vec<Vec<Blob>>,
    /// Each with whether all partitions have the same value.
    constants: Vec<(Blob, bool)>,
}

impl NodeCodec for StageInput {
    type Node = Exec<Self>;
    type Spec = (Self, KnownSpec);

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let known = &node.properties().eq_properties;
        let constant =
            |it: &ConstExpr| Ok((encoder.expr(&it.expr)?, it.across_partitions != AcrossPartitions::Heterogeneous));
        let known = KnownSpec {
            schema: encoder.schema(known.schema())?,
            orders: known.oeq_class().iter().map(|order| encoder.order(order)).collect::<Result<_>>()?,
            classes: known.eq_group().iter().map(|class| encoder.exprs(class.iter())).collect::<Result<_>>()?,
            constants: known.constants().iter().map(constant).collect::<Result<_>>()?,
        };
        Ok((Self::clone(node), known))
    }

    fn decode((input, spec): Self::Spec, network: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let schema = decoder.schema(spec.schema)?;
        let mut known = EquivalenceProperties::new(Arc::clone(&schema));
        for class in &spec.classes {
            for pair in decoder.exprs(class, &schema)?.windows(2) {
                known.add_equal_conditions(Arc::clone(&pair[0]), Arc::clone(&pair[1]))?;
            }
        }
        for (constant, is_uniform) in spec.constants {
            let across = if is_uniform { AcrossPartitions::Uniform(None) } else { AcrossPartitions::Heterogeneous };
            known.add_constants([ConstExpr::new(decoder.expr(constant, &schema)?, across)])?;
        }
        for order in spec.orders {
            known.add_ordering(decoder.order(order, &schema)?);
        }
        Ok(input.above(network, known))
    }
}

/// The codec of one of the library's operators.
struct Library<T>(PhantomData<T>);

impl<T: ExecutionPlan + Clone> NodeCodec for Library<T> {
    type Node = T;
    type Spec = Blob;

    fn encode(node: &T, encoder: &Encoder<'_>) -> Result<Blob> {
        let mut bytes = Vec::new();
        DistributedCodec.try_encode(Arc::new(node.clone()), &mut bytes, &DefaultPhysicalProtoConverter {})?;
        Ok(encoder.bytes(bytes))
    }

    fn decode(node: Blob, inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        DistributedCodec.try_decode(
            decoder.bytes(node)?,
            &inputs,
            decoder.task_context(),
            &DefaultPhysicalProtoConverter {},
        )
    }
}
