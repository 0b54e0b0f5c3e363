//! The rows that the shards of an operator emit, as Arrow IPC streams. A few go to the driver. Many go to temporary files
//! in the checkpoint, from where any worker can read them, as often as the sink wants and whichever worker is lost.

use std::fmt;
use std::sync::Arc;

use andiron_operators::codec::{Blob, Decoder, Encoder, NodeCodec, Plan};
use andiron_operators::compact;
use andiron_operators::operator::{Exec, Operator, properties};
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_store::{Location, Store};
use andiron_values::SparkError;
use andiron_values::limits::BATCH_ROWS;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Result, project_schema};
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use crate::batch_tables::{BatchTables, batch_of};
use crate::stages::Stage;

/// The most that all shards together return to the driver, unless each has less than [`FILE_BYTES_MIN`].
const RETURNED_BYTES_MAX: usize = 1 << 20;
const FILE_BYTES_MIN: usize = 32 << 10;

/// A file ends at this size. It is in memory while it is written or read.
const FILE_BYTES: usize = 16 << 20;

/// The keys and sizes of a shard's files.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct OutputFiles(Vec<(String, usize)>);

/// The rows of a shard: those in files, then those that it has returned.
type ShardOutput = (OutputFiles, Vec<u8>);

pub(super) async fn write(
    batches: Vec<RecordBatch>,
    schema: &SchemaRef,
    shards: usize,
    checkpoint: &Location,
    prefix: String,
) -> Result<ShardOutput, SparkError> {
    let slices = batches.into_iter().flat_map(|batch| {
        let rows = batch.num_rows();
        (0..rows).step_by(BATCH_ROWS).map(move |start| batch.slice(start, BATCH_ROWS.min(rows - start)))
    });
    let (mut slices, mut files) = (slices.peekable(), OutputFiles::default());
    while slices.peek().is_some() {
        let mut writer = StreamWriter::try_new(Vec::new(), schema)?;
        while let Some(batch) = slices.next_if(|_| writer.get_ref().len() < FILE_BYTES) {
            writer.write(&compact(&batch_of(schema, batch.columns(), batch.num_rows())?)?)?;
        }
        let content = writer.into_inner()?;
        if content.len() <= FILE_BYTES_MIN.max(RETURNED_BYTES_MAX / shards) {
            return Ok((files, content));
        }

        let (key, bytes) = (format!("{prefix}.{}.rows", files.0.len()), content.len());
        // The name is unique, so only a repeated request can find the file there.
        Store::new(checkpoint.clone()).put_if_absent(&key, content, &[]).await?;
        files.0.push((key, bytes));
    }
    Ok((files, Vec::new()))
}

fn decoded(content: &[u8], projection: Option<Vec<usize>>) -> Result<Vec<RecordBatch>, SparkError> {
    if content.is_empty() {
        return Ok(Vec::new());
    }
    Ok(StreamReader::try_new(content, projection)?.collect::<Result<_, _>>()?)
}

/// Makes the outputs of all shards the table of their operator.
pub(super) fn add_to_batch(
    shards: Vec<ShardOutput>,
    checkpoint: &Location,
    bytes_min: u64,
    stage: &Stage,
    batch: &mut BatchTables,
) -> Result<(), SparkError> {
    let (keys, sizes): (Vec<String>, Vec<usize>) = shards.iter().flat_map(|(files, _)| files.0.clone()).unzip();
    if keys.is_empty() {
        let batches = shards.iter().map(|(_, rows)| decoded(rows, None)).collect::<Result<Vec<_>, _>>()?;
        return batch.add_output(stage.id, &stage.schema, &batches.concat());
    }

    let bytes = bytes_min.max(sizes.iter().sum::<usize>() as u64);
    let rows = Arc::new(Rows { checkpoint: Store::new(checkpoint.clone()), shards, bytes, owned: keys });
    batch
        .add_large_output(stage.id, Arc::new(OutputScan { rows, schema: Arc::clone(&stage.schema), projection: None }));
    Ok(())
}

struct Rows {
    checkpoint: Store,
    shards: Vec<ShardOutput>,
    /// At least so many that workers read them.
    bytes: u64,
    /// The files that are deleted with the last plan that reads them. A worker owns none.
    owned: Vec<String>,
}

impl Drop for Rows {
    fn drop(&mut self) {
        if !self.owned.is_empty() {
            self.checkpoint.clone().discard_detached(std::mem::take(&mut self.owned));
        }
    }
}

/// The table and its scan, with a partition for each shard.
#[derive(Clone)]
pub(super) struct OutputScan {
    rows: Arc<Rows>,
    /// Before the projection.
    schema: SchemaRef,
    projection: Option<Vec<usize>>,
}

impl OutputScan {
    fn plan(self) -> Result<Plan> {
        let properties = properties(project_schema(&self.schema, self.projection.as_ref())?, self.rows.shards.len());
        Ok(self.into_plan(Vec::new(), properties))
    }

    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move { Self { projection: projection.cloned(), ..self.clone() }.plan() })
    }

    /// Reads a shard's file with this number, or after the last one the returned rows.
    async fn read(self: Arc<Self>, shard: usize, number: usize) -> Result<Vec<RecordBatch>, SparkError> {
        let (checkpoint, (files, returned)) = (&self.rows.checkpoint, &self.rows.shards[shard]);
        let Some((key, bytes)) = files.0.get(number) else { return decoded(returned, self.projection.clone()) };
        let content = checkpoint.get(key).await?.filter(|content| content.len() == *bytes);
        let missing = || SparkError::internal(format!("{} is missing or truncated", checkpoint.root().join(key)));
        decoded(&content.ok_or_else(missing)?, self.projection.clone())
    }
}

impl fmt::Debug for OutputScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAME)
    }
}

impl TableProvider for OutputScan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    table_scan!(planned);
}

impl Operator for OutputScan {
    const NAME: &'static str = "StateOutputScan";

    fn execute(node: &Exec<Self>, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (scan, (files, _)) = (Arc::clone(&node.operator), &node.rows.shards[partition]);
        let pieces = stream::iter(0..=files.0.len()).then(move |number| Arc::clone(&scan).read(partition, number));
        let rows = pieces.map_err(SparkError::into_datafusion).map_ok(|batches| stream::iter(batches).map(Ok));
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.schema(), rows.try_flatten())))
    }
}

impl NodeCodec for OutputScan {
    type Node = Exec<Self>;
    type Spec = (Location, Vec<(OutputFiles, Blob)>, SchemaRef, Option<Vec<usize>>);

    fn input_bytes(node: &Exec<Self>) -> u64 {
        node.rows.bytes
    }

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let Self { rows, schema, projection } = Self::clone(node);
        let shards = rows.shards.iter().map(|(files, returned)| (files.clone(), encoder.bytes(returned.clone())));
        Ok((rows.checkpoint.root().clone(), shards.collect(), schema, projection))
    }

    fn decode(
        (checkpoint, shards, schema, projection): Self::Spec,
        _: Vec<Plan>,
        decoder: &Decoder<'_>,
    ) -> Result<Plan> {
        let shards = shards.into_iter().map(|(files, returned)| Ok((files, decoder.bytes(returned)?.to_vec())));
        let (checkpoint, shards) = (Store::new(checkpoint), shards.collect::<Result<_>>()?);
        Self { rows: Arc::new(Rows { checkpoint, shards, bytes: 0, owned: Vec::new() }), schema, projection }.plan()
    }
}
