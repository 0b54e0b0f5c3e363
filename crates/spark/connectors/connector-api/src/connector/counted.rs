//! A table that counts the rows which its scans have read, for `numInputRows`.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use andiron_operators::codec::{Decoder, Encoder, NodeCodec, Plan, ReportId};
use andiron_operators::parquet_scan::reading_ahead;
use andiron_operators::table_scan::{Planned, table_scan};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::TryStreamExt as _;

#[derive(Debug)]
pub struct CountedTable {
    pub table: Arc<dyn TableProvider>,
    pub(super) count: Arc<AtomicI64>,
}

impl TableProvider for CountedTable {
    fn schema(&self) -> SchemaRef {
        self.table.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    table_scan!(planned);
}

impl CountedTable {
    /// Another scan of the same rows, which adds to the same count.
    pub fn with_table(&self, table: Arc<dyn TableProvider>) -> Arc<dyn TableProvider> {
        Arc::new(Self { table, count: Arc::clone(&self.count) })
    }

    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let scan = reading_ahead(self.table.scan(state, projection, &[], None).await?)?;
            Ok(Arc::new(CountedScan { scan, count: Arc::clone(&self.count), is_leaf: true }) as _)
        })
    }
}

#[derive(Debug)]
pub(super) struct CountedScan {
    scan: Arc<dyn ExecutionPlan>,
    count: Arc<AtomicI64>,
    /// The optimizer sees a leaf, so that no filter is pushed below it and no count is answered from statistics.
    is_leaf: bool,
}

impl CountedScan {
    fn above(scan: Plan, count: &Arc<AtomicI64>) -> Plan {
        Arc::new(Self { scan, count: Arc::clone(count), is_leaf: false })
    }
}

impl DisplayAs for CountedScan {
    fn fmt_as(&self, format: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_leaf { self.scan.fmt_as(format, formatter) } else { formatter.write_str(self.name()) }
    }
}

impl ExecutionPlan for CountedScan {
    fn name(&self) -> &str {
        "CountedScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.scan.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        if self.is_leaf { Vec::new() } else { vec![&self.scan] }
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(children.pop().map(|scan| Self::above(scan, &self.count)).unwrap_or(self))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let count = Arc::clone(&self.count);
        let batches = self.scan.execute(partition, context)?;
        let batches = batches.inspect_ok(move |batch| _ = count.fetch_add(batch.num_rows() as i64, Ordering::Relaxed));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

impl NodeCodec for CountedScan {
    type Node = Self;
    type Spec = ReportId;

    fn expand(node: &Self) -> Result<Option<Plan>> {
        Ok(node.is_leaf.then(|| Self::above(Arc::clone(&node.scan), &node.count)))
    }

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<ReportId> {
        let count = Arc::clone(&node.count);
        Ok(encoder.receive(move |rows| _ = count.fetch_add(rows, Ordering::Relaxed)))
    }

    fn decode(report: ReportId, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let count = Arc::default();
        let plan = Self::above(inputs.swap_remove(0), &count);
        decoder.report(report, move || count.load(Ordering::Relaxed));
        Ok(plan)
    }
}
