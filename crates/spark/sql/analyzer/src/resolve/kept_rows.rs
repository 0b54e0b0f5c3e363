//! Caches the rows of a `foreachBatch` DataFrame for its next action, up to a limit. A typical function writes valid
//! and invalid rows to different sinks, and would otherwise fetch and parse every record twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use andiron_operators::MemoryTable;
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_planner::resolved::Resolved;
use andiron_values::SparkError;
use andiron_values::types::conformed;
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session as DataFusionSession, TableProvider};
use datafusion::common::Result as DataFusionResult;
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, lit};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties as _, execute_stream_partitioned};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::session::ResolverSession;

enum State {
    /// Not computed in full yet.
    Unread,
    /// All rows, by partition.
    Kept(MemoryTable),
    /// The rows exceed the limit, so every action computes them again, as in Spark.
    TooLarge,
}

pub struct KeptRows {
    pub(super) rows: Resolved,
    schema: SchemaRef,
    limit_bytes: usize,
    state: Mutex<State>,
    too_large: Arc<AtomicBool>,
}

impl std::fmt::Debug for KeptRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeptRows").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl KeptRows {
    /// Wraps `rows` in a relation that caches up to `limit_bytes` of them. Sets `too_large` if there are more.
    pub fn relation(
        session: &ResolverSession,
        rows: &Resolved,
        limit_bytes: usize,
        too_large: Arc<AtomicBool>,
    ) -> Result<Resolved, SparkError> {
        let fields: Vec<_> = rows.plan.schema().fields().iter().cloned().collect();
        let schema = Arc::new(Schema::new(fields));
        let names: Vec<String> = rows.columns.iter().map(|c| c.name.clone()).collect();
        let kept = Self { rows: rows.clone(), schema, limit_bytes, state: Mutex::new(State::Unread), too_large };
        let mut relation = super::table(session, Arc::new(kept), &names)?;
        for (column, original) in relation.columns.iter_mut().zip(&rows.columns) {
            column.metadata = original.metadata.clone();
            column.udt.clone_from(&original.udt);
            column.identity.clone_from(&original.identity);
        }
        Ok(relation)
    }

    /// Computes all rows; none if they exceed the limit.
    async fn collect(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
    ) -> DataFusionResult<Option<MemoryTable>> {
        let bytes = Arc::new(AtomicUsize::new(0));
        let mut tasks = JoinSet::new();
        for (partition, mut stream) in execute_stream_partitioned(plan, context)?.into_iter().enumerate() {
            let bytes = Arc::clone(&bytes);
            let schema = Arc::clone(&self.schema);
            let limit = self.limit_bytes;
            tasks.spawn(async move {
                let mut batches: Vec<RecordBatch> = Vec::new();
                while let Some(batch) = stream.next().await {
                    let batch = conformed(&batch?, &schema).map_err(SparkError::into_datafusion)?;
                    if bytes.fetch_add(batch.get_array_memory_size(), Ordering::Relaxed) > limit {
                        return Ok::<_, datafusion::error::DataFusionError>(None);
                    }
                    batches.push(batch);
                }
                Ok(Some((partition, batches)))
            });
        }

        let mut partitions = Vec::new();
        while let Some(done) = tasks.join_next().await {
            match done.map_err(|e| datafusion::error::DataFusionError::ExecutionJoin(Box::new(e)))?? {
                Some(partition) => partitions.push(partition),
                // Dropping the set aborts the other tasks.
                None => return Ok(None),
            }
        }

        partitions.sort_by_key(|(number, _)| *number);
        let partitions = partitions.into_iter().map(|(_, batches)| batches).collect();
        Ok(Some(MemoryTable::new(Arc::clone(&self.schema), partitions)))
    }

    /// Whether an action reads enough of the columns to make caching worthwhile.
    fn is_wide(&self, projection: Option<&Vec<usize>>) -> bool {
        projection.is_none_or(|projected| projected.len() * 2 >= self.schema.fields().len())
    }
}

impl TableProvider for KeptRows {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    table_scan!(planned);
}

impl KeptRows {
    fn planned<'a>(
        &'a self,
        session: &'a dyn DataFusionSession,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let mut state = self.state.lock().await;
            if matches!(*state, State::Unread) && self.is_wide(projection) && limit.is_none() {
                let plan = session.create_physical_plan(&self.rows.plan).await?;
                *state = match self.collect(plan, session.task_ctx()).await? {
                    Some(table) => State::Kept(table),
                    None => {
                        self.too_large.store(true, Ordering::Relaxed);
                        State::TooLarge
                    }
                };
            }
            if let State::Kept(table) = &*state {
                return table.plan(projection);
            }
            drop(state);

            // Project before planning, so that unused columns are not computed.
            let columns = self.rows.plan.schema().columns();
            let all = Vec::from_iter(0..self.schema.fields().len());
            let projected = projection.unwrap_or(&all);
            let mut exprs = Vec::from_iter(projected.iter().filter_map(|i| columns.get(*i).cloned()).map(Expr::Column));
            if exprs.is_empty() {
                // An empty projection still counts rows. The constant keeps the columns from being computed.
                exprs.push(lit(true));
            }
            let narrowed = LogicalPlanBuilder::from(self.rows.plan.clone()).project(exprs)?.build()?;
            let plan = session.create_physical_plan(&narrowed).await?;

            let schema = Arc::new(self.schema.project(projected)?);
            let partition =
                |number| Arc::new(Partition { plan: Arc::clone(&plan), number, schema: Arc::clone(&schema) }) as _;
            let partitions = (0..plan.output_partitioning().partition_count()).map(partition).collect();
            Ok(Arc::new(StreamingTableExec::try_new(Arc::clone(&schema), partitions, None, Vec::new(), false, limit)?)
                as _)
        })
    }
}

/// A partition of a finished plan. The action's optimizer must not see the plan, whose operators rely on their places.
#[derive(Debug)]
struct Partition {
    plan: Arc<dyn ExecutionPlan>,
    number: usize,
    schema: SchemaRef,
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let schema = Arc::clone(&self.schema);
        let batches = futures::stream::iter([self.plan.execute(self.number, context)]).try_flatten();
        let batches = batches.map(move |batch| conformed(&batch?, &schema).map_err(SparkError::into_datafusion));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
