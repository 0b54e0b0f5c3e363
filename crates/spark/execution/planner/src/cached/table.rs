//! The table through which a plan reads cached rows.

use std::fmt;
use std::sync::Arc;

use andiron_operators::MemoryTable;
use andiron_operators::stored::{PendingRows, Rows, StoredRows, filled, in_schema};
use andiron_operators::table_scan::{Planned, table_scan};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result as DataFusionResult, internal_datafusion_err};
use datafusion::datasource::{TableType, provider_as_source};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, TableScanBuilder};
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties as _};
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};

use crate::cluster;
use crate::once::is_deterministic;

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

    pub(super) fn filled(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
    ) -> BoxFuture<'static, DataFusionResult<Arc<StoredRows>>> {
        filled(&self.rows, plan, self.schema(), self.uses_memory, context)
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
                    let plan = physical_plan(input, state).await?;
                    (plan.output_partitioning().partition_count(), self.filled(plan, state.task_ctx()))
                }
            };
            let stored = PendingRows::new(stored);
            let partition =
                |number| Arc::new(Partition { schema: self.schema(), stored: stored.clone(), number, count }) as _;
            let partitions = (0..count).map(partition).collect();
            Ok(Arc::new(StreamingTableExec::try_new(self.schema(), partitions, projection, Vec::new(), false, None)?)
                as _)
        })
    }
}

/// Plans the rows of a cache in the driver. Seeded values and row ids depend on the partitions, so a relation with those
/// is planned where it would run without the cache.
async fn physical_plan(input: &LogicalPlan, session: &dyn Session) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
    match session.as_any().downcast_ref::<SessionState>() {
        Some(state) if !is_deterministic(input)? => cluster::physical_plan(&state.optimize(input)?, state).await,
        _ => session.create_physical_plan(input).await,
    }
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

/// One of the `count` partitions of a scan.
struct Partition {
    schema: SchemaRef,
    stored: PendingRows,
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
        self.stored.read(Arc::clone(&self.schema), self.number, self.count)
    }
}
