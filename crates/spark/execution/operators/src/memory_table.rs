//! A table of in-memory batches. DataFusion's `MemTable` redistributes them by size, which loses the row order.

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion_catalog::{Session, TableProvider};
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result as DataFusionResult, Statistics};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_expr::{Expr, TableType};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::common::compute_record_batch_statistics;
use datafusion_physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, StatisticsArgs,
};

use crate::codec::{Blob, Decoder, Encoder, NodeCodec, Plan, SENT_BYTES_MAX, stays};
use crate::stored::in_schema;
use crate::table_scan::{Planned, table_scan};
use crate::{compact, used_bytes};

/// Batches by partition. Partitions and the rows in them keep their order.
#[derive(Debug)]
pub struct MemoryTable {
    schema: SchemaRef,
    partitions: Arc<[Vec<RecordBatch>]>,
}

impl MemoryTable {
    /// Creates a table. It has at least one partition, which may be empty.
    pub fn new(schema: SchemaRef, mut partitions: Vec<Vec<RecordBatch>>) -> Self {
        if partitions.is_empty() {
            partitions.push(Vec::new());
        }
        Self { schema, partitions: partitions.into() }
    }

    pub fn rows(&self) -> usize {
        self.partitions.iter().flatten().map(RecordBatch::num_rows).sum()
    }

    /// Splits a table of a single batch into as many partitions as Spark makes of local rows on this number of cores.
    pub fn sliced(&self, cores: usize) -> Option<Self> {
        let [partition] = &*self.partitions else { return None };
        let [batch] = partition.as_slice() else { return None };
        let slices = cores.min(batch.num_rows());
        let start = |slice: usize| slice * batch.num_rows() / slices;
        let partitions = (0..slices).map(|slice| vec![batch.slice(start(slice), start(slice + 1) - start(slice))]);
        Some(Self::new(Arc::clone(&self.schema), partitions.collect()))
    }

    /// The plan that scans the projected columns.
    pub fn plan(&self, projection: Option<&Vec<usize>>) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let schema = match projection {
            Some(columns) => Arc::new(self.schema.project(columns)?),
            None => Arc::clone(&self.schema),
        };

        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(self.partitions.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(Arc::new(MemoryScan {
            stored: Arc::clone(&self.schema),
            partitions: Arc::clone(&self.partitions),
            projection: projection.cloned(),
            properties: Arc::new(properties),
        }))
    }
}

impl TableProvider for MemoryTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    table_scan!(planned);
}

impl MemoryTable {
    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move { self.plan(projection) })
    }
}

/// Reads a [`MemoryTable`].
pub(crate) struct MemoryScan {
    /// The schema of the batches before `projection`.
    stored: SchemaRef,
    partitions: Arc<[Vec<RecordBatch>]>,
    projection: Option<Vec<usize>>,
    properties: Arc<PlanProperties>,
}

impl fmt::Debug for MemoryScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryScan").field("projection", &self.projection).finish_non_exhaustive()
    }
}

impl DisplayAs for MemoryScan {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows: usize = self.partitions.iter().flatten().map(RecordBatch::num_rows).sum();
        write!(f, "MemoryScan: partitions={}, rows={rows}", self.partitions.len())
    }
}

impl ExecutionPlan for MemoryScan {
    fn name(&self) -> &str {
        "MemoryScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, partition: usize, _context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let (partitions, projection) = (Arc::clone(&self.partitions), self.projection.clone());
        let count = partitions
            .get(partition)
            .map(Vec::len)
            .ok_or_else(|| DataFusionError::Internal(format!("a scan has no partition {partition}")))?;
        let batches = (0..count).map(move |number| {
            let batch = &partitions[partition][number];
            let batch = projection.as_ref().map_or_else(|| Ok(batch.clone()), |columns| batch.project(columns))?;
            Ok::<_, DataFusionError>(batch)
        });
        let schema = Arc::clone(self.properties.eq_properties.schema());
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::iter(batches))))
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        arguments: &StatisticsArgs,
    ) -> DataFusionResult<Arc<Statistics>> {
        let partitions = match arguments.partition() {
            Some(one) => self.partitions.get(one..=one).unwrap_or_default(),
            None => &self.partitions,
        };
        Ok(Arc::new(compute_record_batch_statistics(partitions, &self.stored, self.projection.clone())))
    }
}

impl NodeCodec for MemoryScan {
    type Node = Self;
    type Spec = (Blob, Vec<Blob>);

    fn encode(node: &Self, encoder: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        if node.partitions.iter().flatten().map(used_bytes).sum::<usize>() > SENT_BYTES_MAX {
            return Err(stays(format!("it has more than {} MiB of rows in memory", SENT_BYTES_MAX >> 20)));
        }
        let (schema, mut partitions) = (node.schema(), Vec::new());
        let columns = node.projection.clone().unwrap_or_else(|| (0..schema.fields().len()).collect());
        for batches in node.partitions.iter() {
            let batches = batches.iter().map(|batch| in_schema(&compact(&batch.project(&columns)?)?, &schema));
            partitions.push(encoder.batches(&schema, &batches.collect::<DataFusionResult<Vec<_>>>()?)?);
        }
        Ok((encoder.schema(&schema)?, partitions))
    }

    fn decode((schema, partitions): Self::Spec, _: Vec<Plan>, decoder: &Decoder<'_>) -> DataFusionResult<Plan> {
        let partitions = partitions.into_iter().map(|batches| decoder.batches(batches));
        MemoryTable::new(decoder.schema(schema)?, partitions.collect::<DataFusionResult<_>>()?).plan(None)
    }
}
