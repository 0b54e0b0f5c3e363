//! A repartitioning that keeps the order of rows, on workers.

use std::sync::Arc;

use datafusion_common::Result;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::Partitioning;
use datafusion_physical_plan::repartition::RepartitionExec;
use serde::{Deserialize, Serialize};

use super::{ShuffleExec, Target};
use crate::ConcatenateExec;
use crate::codec::{Blob, Decoder, Dependency, Encoder, NodeCodec, Plan};
use crate::operator::partition_count;

/// Moves each row to the partition that an expression of the type INT numbers. The rows keep their order.
pub fn by_number(input: Plan, partitions: usize, number: Arc<dyn PhysicalExpr>) -> Plan {
    Arc::new(ShuffleExec::new(input, partitions, Target::Number(number)))
}

/// Replaces such a repartitioning by one that stores each of its `n` input partitions apart. Partition `i` of the result
/// has the rows that go from `i % n` to `i / n`. None for other operators.
pub fn split_by_input(node: &Plan) -> Option<Plan> {
    let (input, target) = match node.downcast_ref::<ShuffleExec>() {
        // The bounds of ranges depend on all rows.
        Some(ShuffleExec { target: Target::Range(_), .. }) => return None,
        Some(shuffle) => (&shuffle.input, shuffle.target.clone()),
        None => {
            let repartition = node.downcast_ref::<RepartitionExec>()?;
            let (Partitioning::Hash(keys, _), input) = (repartition.partitioning(), repartition.input()) else {
                return None;
            };
            (input.is::<ConcatenateExec>() && partition_count(input) == 1)
                .then(|| (input.children()[0], Target::Hash(keys.clone())))?
        }
    };
    Some(Arc::new(ShuffleExec::in_parts(Arc::clone(input), partition_count(input), partition_count(node), target)))
}

#[derive(Serialize, Deserialize)]
pub enum TargetSpec {
    InTurn,
    Number(Blob),
    Range(Blob),
    Hash(Vec<Blob>),
}

impl NodeCodec for ShuffleExec {
    type Node = Self;
    type Spec = (usize, usize, TargetSpec);

    fn dependency(_: &Self) -> Dependency {
        Dependency::Wide
    }

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let target = match &node.target {
            Target::InTurn => TargetSpec::InTurn,
            Target::Number(number) => TargetSpec::Number(encoder.expr(number)?),
            Target::Range(order) => TargetSpec::Range(encoder.order(order)?),
            Target::Hash(keys) => TargetSpec::Hash(encoder.exprs(keys)?),
        };
        Ok((node.stored.len(), node.partitions(), target))
    }

    fn decode((parts, partitions, target): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let schema = inputs[0].schema();
        let target = match target {
            TargetSpec::InTurn => Target::InTurn,
            TargetSpec::Number(number) => Target::Number(decoder.expr(number, &schema)?),
            TargetSpec::Range(order) => Target::Range(decoder.order(order, &schema)?),
            TargetSpec::Hash(keys) => Target::Hash(decoder.exprs(&keys, &schema)?),
        };
        Ok(Arc::new(Self::in_parts(inputs.swap_remove(0), parts, partitions, target)))
    }
}
