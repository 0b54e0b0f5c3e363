//! The table through which a plan reads cached rows.

use std::fmt;
use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::types::conformed;
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::{DFSchema, DataFusionError, Result as DataFusionResult, internal_datafusion_err};
use datafusion::datasource::{TableType, provider_as_source};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, TableScanBuilder};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties as _};
use futures::future::{BoxFuture, Shared, ready};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use tokio::sync::OnceCell;

use crate::memory::pool_bytes;
use crate::physical::stored::StoredRows;
use crate::physical::{MemoryTable, ahead, compact};
use crate::table_scan::{Planned, table_scan};

/// Empty until a query has computed all rows.
pub(super) type Rows = Arc<OnceCell<Arc<StoredRows>>>;

pub(super) struct CachedTable {
    schema: SchemaRef,
    rows: Rows,
    /// The plan that computes the rows. A checkpoint has none.
    input: Option<LogicalPlan>,
    uses_memory: bool,
}

impl CachedTable {
    pub(super) fn new(columns: &DFSchema, rows: Rows, input: Option<LogicalPlan>, uses_memory: bool) -> Self {
        // Each plan has other names for the same columns.
        let fields =
            columns.fields().iter().enumerate().map(|(at, field)| (**field).clone().with_name(format!("c{at}")));
        Self { schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())), rows, input, uses_memory }
    }

    /// A scan that has these columns.
    pub(super) fn scanned_as(self, columns: &DFSchema) -> DataFusionResult<LogicalPlan> {
        // DataFusion compares scans by their names.
        let name = format!("cached_{:x}", Arc::as_ptr(&self.rows).addr());
        let scan = LogicalPlan::TableScan(TableScanBuilder::new(name, provider_as_source(Arc::new(self))).build()?);
        let pairs = scan.schema().columns().into_iter().zip(columns.columns());
        let renamed = pairs.map(|(own, wanted)| Expr::Column(own).alias_qualified(wanted.relation, wanted.name));
        Ok(LogicalPlan::Projection(Projection::try_new(renamed.collect(), Arc::new(scan))?))
    }

    /// Runs the plan, unless another scan has stored the rows or is storing them.
    pub(super) fn filled(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
    ) -> BoxFuture<'static, DataFusionResult<Arc<StoredRows>>> {
        let (rows, store) = (Arc::clone(&self.rows), store(plan, self.schema(), self.uses_memory, context).boxed());
        let fill = async move { rows.get_or_try_init(|| store).await.cloned() };
        // Other scans wait for the rows, even if this one is no longer polled.
        async { SpawnedTask::spawn(fill).await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))? }
            .boxed()
    }

    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            // Unlike a stream, a table in memory has statistics.
            if let Some(partitions) = self.rows.get().and_then(|stored| stored.in_memory()) {
                let converted = |batches: &Vec<_>| batches.iter().map(|batch| in_schema(batch, &self.schema)).collect();
                let partitions = partitions.iter().map(converted).collect::<DataFusionResult<_>>()?;
                return MemoryTable::new(self.schema(), partitions).plan(projection);
            }

            let (count, stored) = match self.rows.get() {
                Some(stored) => (stored.partitions(), ready(Ok(Arc::clone(stored))).boxed()),
                None => {
                    let input =
                        self.input.as_ref().ok_or_else(|| internal_datafusion_err!("a checkpoint has no rows"))?;
                    let plan = state.create_physical_plan(input).await?;
                    (plan.output_partitioning().partition_count(), self.filled(plan, state.task_ctx()))
                }
            };
            let stored = stored.map_err(Arc::new).boxed().shared();
            let partition =
                |number| Arc::new(Partition { schema: self.schema(), stored: stored.clone(), number, count }) as _;
            let partitions = (0..count).map(partition).collect();
            Ok(Arc::new(StreamingTableExec::try_new(self.schema(), partitions, projection, Vec::new(), false, None)?)
                as _)
        })
    }
}

fn in_schema(batch: &RecordBatch, schema: &SchemaRef) -> DataFusionResult<RecordBatch> {
    conformed(batch, schema).map_err(SparkError::into_datafusion)
}

async fn store(
    plan: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    uses_memory: bool,
    context: Arc<TaskContext>,
) -> DataFusionResult<Arc<StoredRows>> {
    let partitions = plan.output_partitioning().partition_count();
    let parts = stream::select_all((0..partitions).map(|partition| {
        let (plan, schema, context) = (Arc::clone(&plan), Arc::clone(&schema), Arc::clone(&context));
        let batches = ahead(plan.schema(), 1, move || plan.execute(partition, context));
        batches.map(move |batch| Ok(vec![(partition, in_schema(&compact(&batch?)?, &schema)?)]))
    }));

    // Cached rows are never evicted, so all of them together leave most of the pool to queries.
    let pool = context.memory_pool();
    let fits = |_| uses_memory && pool.reserved() <= pool_bytes(pool.as_ref()) / 4;
    StoredRows::collect(schema, partitions, parts.boxed(), fits, &context).await.map(Arc::new)
}

impl fmt::Debug for CachedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CachedTable").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl TableProvider for CachedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    table_scan!(planned);
}

/// One of the `count` partitions of a scan. Another query may have stored the rows in more or fewer.
struct Partition {
    schema: SchemaRef,
    stored: Shared<BoxFuture<'static, Result<Arc<StoredRows>, Arc<DataFusionError>>>>,
    number: usize,
    count: usize,
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cached partition {}", self.number)
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (number, count, schema) = (self.number, self.count, Arc::clone(&self.schema));
        let rows = stream::once(self.stored.clone()).map_err(DataFusionError::Shared).map_ok(move |stored| {
            let own = number * stored.partitions() / count..(number + 1) * stored.partitions() / count;
            stream::iter(own).flat_map(move |partition| stored.read(partition))
        });
        let rows = rows.try_flatten().map(move |batch| in_schema(&batch?, &schema));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), rows))
    }
}
