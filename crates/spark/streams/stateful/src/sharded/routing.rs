//! Sends each row to the shard of its key. The rows of a key keep their order.

use std::sync::Arc;

use andiron_operators::codec::{Blob, Decoder, Encoder, NodeCodec, Plan};
use andiron_operators::operator::{Exec, Operator, partition_count, partitions_of, properties};
use andiron_operators::stages::by_number;
use andiron_operators::{MemoryTable, execute_in_order, used_bytes};
use andiron_state::{Codec, Shard};
use andiron_values::{SparkError, types};
use arrow::array::{Int32Array, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan as _, collect_partitioned};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::batch_tables::batch_of;
use crate::operator::Keyed;

const SHARD_COLUMN: &str = "shard";

/// The most bytes that the driver routes itself. Every worker gets all of them with its plan.
const DRIVER_BYTES_MAX: usize = 2 << 20;

/// A plan with a partition for each shard.
pub(super) fn to_shards(Keyed { rows, keys }: Keyed, key_types: Vec<DataType>, shards: usize) -> Plan {
    let rows = if partition_count(&rows) == 0 { Arc::new(EmptyExec::new(rows.schema())) } else { rows };
    let number = Arc::new(Column::new(SHARD_COLUMN, rows.schema().fields().len()));
    by_number(Routing { keys, key_types, shards }.over(rows), shards, number)
}

/// Runs [`to_shards`] in the driver, which saves a small batch a stage and its shuffle. None if the rows are too large.
pub(super) async fn in_driver(
    Keyed { rows, keys }: Keyed,
    key_types: Vec<DataType>,
    shards: usize,
    context: &Arc<TaskContext>,
) -> Result<Option<Plan>, SparkError> {
    let (schema, mut batches, mut bytes) = (rows.schema(), Vec::new(), 0);
    let mut stream = execute_in_order(rows, Arc::clone(context))?;
    while let Some(batch) = stream.try_next().await? {
        bytes += used_bytes(&batch);
        if bytes > DRIVER_BYTES_MAX {
            return Ok(None);
        }
        batches.push(batch_of(&schema, batch.columns(), batch.num_rows())?);
    }
    let all = concat_batches(&schema, &batches)?;
    let routed =
        to_shards(Keyed { rows: MemoryTable::new(schema, vec![vec![all]]).plan(None)?, keys }, key_types, shards);
    let partitions = collect_partitioned(Arc::clone(&routed), Arc::clone(context)).await?;
    Ok(Some(MemoryTable::new(routed.schema(), partitions).plan(None)?))
}

/// One partition of [`to_shards`], with the original columns.
pub(super) fn of_shard(routed: &Plan, index: usize) -> Result<Plan> {
    let schema = routed.schema();
    let Keyed { rows, keys } = Keyed::by_columns(partitions_of(routed, vec![index]), 0..schema.fields().len() - 1);
    let names = schema.fields().iter().map(|field| field.name().clone());
    Ok(Arc::new(ProjectionExec::try_new(keys.into_iter().zip(names), rows)?))
}

/// Appends the number of each row's shard.
pub(super) struct Routing {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// As in the state.
    key_types: Vec<DataType>,
    shards: usize,
}

impl Routing {
    fn over(self, rows: Plan) -> Plan {
        let mut fields = rows.schema().fields().to_vec();
        fields.push(Arc::new(Field::new(SHARD_COLUMN, DataType::Int32, false)));
        let properties = properties(Arc::new(Schema::new(fields)), partition_count(&rows));
        self.into_plan(vec![rows], properties)
    }

    fn numbered(&self, batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, SparkError> {
        let (rows, mut keys) = (batch.num_rows(), Vec::new());
        for (key, of) in self.keys.iter().zip(&self.key_types) {
            keys.push(types::conform(&key.evaluate(batch)?.into_array(rows)?, &Field::new("", of.clone(), true))?);
        }
        let keys = Codec::new(self.key_types.clone())?.encode(&keys, rows)?;
        let numbers = (0..rows).map(|row| Shard::of_key(keys.row(row), self.shards).index as i32);

        let mut columns = batch.columns().to_vec();
        columns.push(Arc::new(Int32Array::from_iter_values(numbers)));
        batch_of(schema, &columns, rows)
    }
}

impl Operator for Routing {
    const NAME: &'static str = "ShardNumberExec";

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (routing, schema) = (Arc::clone(&node.operator), node.schema());
        let rows = node.inputs[0].execute(partition, context)?;
        let rows = rows.map(move |batch| routing.numbered(&batch?, &schema).map_err(SparkError::into_datafusion));
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.schema(), rows)))
    }
}

impl NodeCodec for Routing {
    type Node = Exec<Self>;
    type Spec = (Vec<Blob>, Vec<DataType>, usize);

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        Ok((encoder.exprs(&node.keys)?, node.key_types.clone(), node.shards))
    }

    fn decode((keys, key_types, shards): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let rows = inputs.swap_remove(0);
        Ok(Self { keys: decoder.exprs(&keys, &rows.schema())?, key_types, shards }.over(rows))
    }
}
