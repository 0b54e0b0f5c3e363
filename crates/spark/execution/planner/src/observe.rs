//! `DataFrame.observe`: passes all rows on, and also sends them to an aggregation that runs in a task of its own.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use andiron_operators::stream_input::StreamInput;
use andiron_traversal::TraversePlan as _;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, RecordBatch};
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, Result};
use datafusion::datasource::provider_as_source;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, UserDefinedLogicalNode, UserDefinedLogicalNodeCore, lit,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, collect};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::TryStreamExt as _;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::streaming::{extension, only_input, plan_of};

tokio::task_local! {
    static CURRENT: Observations;
}

/// The arguments of one `observe`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct Metrics {
    pub name: String,
    /// The client's id of the relation.
    pub plan_id: Option<i64>,
    /// The calls of aggregate functions over the input, each with an alias.
    pub calls: Vec<Expr>,
    /// The name of each metric, and its expression over these aliases.
    pub values: Vec<(String, Expr)>,
}

impl Metrics {
    /// The input columns that the metrics read.
    fn columns(&self) -> BTreeSet<&Column> {
        self.calls.iter().flat_map(Expr::column_refs).collect()
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.values.iter().map(|(name, _)| name)
    }

    /// The plan that computes the metrics of a stream, as one row.
    fn plan(&self, rows: SendableRecordBatchStream) -> Result<LogicalPlan> {
        // Without a call the aggregation would be invalid if all metrics are constants.
        let calls = self.calls.iter().cloned().chain([count(lit(1i64)).alias("rows")]);
        let values = self.values.iter().enumerate().map(|(index, (_, value))| value.clone().alias(index.to_string()));
        let scan = LogicalPlanBuilder::scan("observed", provider_as_source(StreamInput::table(rows)?), None)?;
        scan.aggregate(Vec::<Expr>::new(), calls)?.project(values)?.build()
    }
}

/// The result of one `observe`.
#[derive(Debug)]
pub struct Observation {
    pub name: String,
    pub plan_id: Option<i64>,
    /// The name of each metric, and an array of its one value.
    pub values: Result<Vec<(String, ArrayRef)>, SparkError>,
}

/// The aggregation of one operator of a physical plan.
struct Observer {
    metrics: Arc<Metrics>,
    /// The only lasting sender, so the aggregation ends when it is dropped.
    batches: mpsc::Sender<RecordBatch>,
    rows: Arc<AtomicUsize>,
    task: SpawnedTask<Result<Vec<RecordBatch>>>,
}

impl Observer {
    async fn finish(self) -> Result<Observation, SparkError> {
        drop(self.batches);
        let batches = self.task.await.map_err(SparkError::unexpected)?;
        let values = batches.map_err(SparkError::from).map(|batches| {
            let row = batches.iter().find(|batch| batch.num_rows() > 0).map_or(&[][..], RecordBatch::columns);
            self.metrics.names().cloned().zip(row.iter().cloned()).collect()
        });
        Ok(Observation { name: self.metrics.name.clone(), plan_id: self.metrics.plan_id, values })
    }
}

/// Collects the metrics of one request or one micro-batch. Clones share them.
#[derive(Clone, Default)]
pub struct Observations(Arc<Mutex<Vec<Observer>>>);

impl Observations {
    /// Collects the metrics of the plans that `work` runs.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        CURRENT.scope(self.clone(), work).await
    }

    /// Collects the metrics of a plan wherever it runs, as in the requests of a `foreachBatch` function.
    pub fn attached_to(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let attached = plan.transform_up_into_subqueries(|node| {
            Ok(match extension::<CollectMetrics>(&node) {
                Some(own) => {
                    Transformed::yes(plan_of(CollectMetrics { observations: Some(self.clone()), ..own.clone() }))
                }
                None => Transformed::no(node),
            })
        });
        Ok(attached?.data)
    }

    /// Returns the metrics of the rows that have passed so far, by name. Of an `observe` that has run several times,
    /// as in a self-join, the run with the most rows counts.
    pub async fn finish(&self) -> Result<Vec<Observation>, SparkError> {
        let mut observers = std::mem::take(&mut *self.0.lock());
        observers.sort_by_cached_key(|one| (one.metrics.name.clone(), std::cmp::Reverse(one.rows.load(Relaxed))));
        observers.dedup_by(|a, b| a.metrics.name == b.metrics.name);
        futures::future::try_join_all(observers.into_iter().map(Observer::finish)).await
    }

    fn add(&self, observer: Observer) -> Result<(), SparkError> {
        let (mut observers, new) = (self.0.lock(), &observer.metrics);
        let mut same_name = observers.iter().map(|known| &known.metrics).filter(|known| known.name == new.name);
        if same_name.any(|known| known.plan_id != new.plan_id || known.names().ne(new.names())) {
            let message = format!("The metric name is not unique: {}.", new.name);
            return Err(SparkError::analysis("DUPLICATED_METRICS_NAME", "42710", message).with("metricName", &new.name));
        }
        observers.push(observer);
        Ok(())
    }
}

impl fmt::Debug for Observations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Observations")
    }
}

/// The logical plan node of `observe`. No filter or limit moves below it.
#[derive(Debug, Clone)]
pub struct CollectMetrics {
    input: LogicalPlan,
    metrics: Arc<Metrics>,
    /// Set in the plan of a micro-batch.
    observations: Option<Observations>,
}

pub fn observed(input: LogicalPlan, metrics: Metrics) -> LogicalPlan {
    plan_of(CollectMetrics { input, metrics: Arc::new(metrics), observations: None })
}

impl CollectMetrics {
    fn key(&self) -> (&Metrics, &LogicalPlan) {
        (&self.metrics, &self.input)
    }
}

impl PartialEq for CollectMetrics {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for CollectMetrics {}

impl PartialOrd for CollectMetrics {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.key().partial_cmp(&other.key())
    }
}

impl Hash for CollectMetrics {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

impl UserDefinedLogicalNodeCore for CollectMetrics {
    fn name(&self) -> &str {
        "CollectMetrics"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        self.metrics.columns().into_iter().cloned().map(Expr::Column).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CollectMetrics: {}", self.metrics.name)
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self {
            input: only_input(inputs)?,
            metrics: Arc::clone(&self.metrics),
            observations: self.observations.clone(),
        })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }
}

pub(crate) struct MetricsPlanner;

#[async_trait]
impl ExtensionPlanner for MetricsPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(node), [input]) = (node.as_any().downcast_ref::<CollectMetrics>(), physical_inputs) else {
            return Ok(None);
        };
        let Some(observations) = node.observations.clone().or_else(|| CURRENT.try_with(Clone::clone).ok()) else {
            return Ok(Some(Arc::clone(input)));
        };

        let schema = input.schema();
        let columns = node.metrics.columns().into_iter().map(|column| schema.index_of(&column.name));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        let (batches, mut receiver) = mpsc::channel(1);
        let received =
            futures::stream::poll_fn(move |context| receiver.poll_recv(context).map(|batch| batch.map(Result::Ok)));
        let received = Box::pin(RecordBatchStreamAdapter::new(Arc::new(schema.project(&columns)?), received));

        let aggregation = session.create_physical_plan(&node.metrics.plan(received)?).await?;
        let task = SpawnedTask::spawn(collect(aggregation, session.task_ctx()));
        let tap = Tap { columns, batches: batches.downgrade(), rows: Arc::default() };
        let observer = Observer { metrics: Arc::clone(&node.metrics), batches, rows: Arc::clone(&tap.rows), task };
        observations.add(observer).map_err(SparkError::into_datafusion)?;
        Ok(Some(Arc::new(CollectMetricsExec { input: Arc::clone(input), tap: Arc::new(tap) })))
    }
}

/// Sends rows to an [`Observer`].
#[derive(Debug)]
struct Tap {
    columns: Vec<usize>,
    batches: mpsc::WeakSender<RecordBatch>,
    rows: Arc<AtomicUsize>,
}

impl Tap {
    async fn pass(self: Arc<Self>, batch: RecordBatch) -> Result<RecordBatch> {
        self.rows.fetch_add(batch.num_rows(), Relaxed);
        if let Some(batches) = self.batches.upgrade() {
            // An aggregation that has failed reports its error when it is finished.
            let _ = batches.send(batch.project(&self.columns)?).await;
        }
        Ok(batch)
    }
}

#[derive(Debug)]
struct CollectMetricsExec {
    input: Arc<dyn ExecutionPlan>,
    tap: Arc<Tap>,
}

impl DisplayAs for CollectMetricsExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CollectMetricsExec {
    fn name(&self) -> &str {
        "CollectMetricsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0), tap: Arc::clone(&self.tap) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let tap = Arc::clone(&self.tap);
        let passed = self.input.execute(partition, context)?.and_then(move |batch| Arc::clone(&tap).pass(batch));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), passed)))
    }
}
