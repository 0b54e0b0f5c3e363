//! Plans the scans of a query ahead of its other operators, to learn which files they read.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use andiron_operators::parquet_scan::{ROW_FILTER_SHARE_MAX, is_flat, parquet_scan};
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_traversal::TraversePlan as _;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::{TableType, provider_as_source, source_as_provider};
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr_rewriter::unnormalize_cols;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use super::estimate::Estimate;
use super::footers;

type Plan = Arc<dyn ExecutionPlan>;

/// Statistics are used if a scan reads parquet files of this size. Smaller queries are quick with any plan.
const SCAN_BYTES_MIN: u64 = 256 << 10;

/// The scans that are planned at the same time.
const SCANS_AT_ONCE: usize = 8;

/// Plans the scans. Returns the plan that uses them, and whether all have an estimate.
pub(super) async fn with_statistics(plan: LogicalPlan, state: &SessionState) -> Result<(LogicalPlan, bool)> {
    let mut tables = Vec::new();
    let replace = |node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(Transformed::no(node)) };
        let table = Arc::new(PlannedTable {
            table: source_as_provider(&scan.source)?,
            scan: scan.clone(),
            plan: Mutex::default(),
            estimate: OnceLock::new(),
        });
        tables.push(Arc::clone(&table));
        Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source: provider_as_source(table), ..scan })))
    };
    let plan = plan.transform_up_into_subqueries(replace).data()?;

    let scans: Vec<_> = tables.iter().map(|table| table.plan_ahead(state)).collect();
    let scans: Vec<Plan> = futures::stream::iter(scans).buffered(SCANS_AT_ONCE).try_collect().await?;
    let has_statistics = scans.iter().filter_map(files_of).any(|files| footers::bytes(files) >= SCAN_BYTES_MIN)
        && scans.iter().all(|scan| files_of(scan).is_some() || reported_rows(scan).is_some());

    for (table, mut scan) in tables.iter().zip(scans) {
        if has_statistics {
            scan = table.estimated(scan).await;
        }
        *table.plan.lock() = Some(scan);
    }
    Ok((plan, has_statistics))
}

/// The estimate of a scan, before its filters.
pub(super) fn estimate_of(node: &LogicalPlan) -> Option<Estimate> {
    let LogicalPlan::TableScan(scan) = node else { return None };
    let table = source_as_provider(&scan.source).ok()?;
    (&*table as &dyn Any).downcast_ref::<PlannedTable>()?.estimate.get().cloned()
}

/// The parquet files from which all rows of a scan come.
fn files_of(mut scan: &Plan) -> Option<&FileScanConfig> {
    while let [input] = scan.children()[..] {
        scan = input;
    }
    Some(parquet_scan(scan)?.0)
}

fn reported_rows(scan: &Plan) -> Option<usize> {
    StatisticsContext::new().compute(scan.as_ref(), &StatisticsArgs::new()).ok()?.num_rows.get_value().copied()
}

/// The table of one scan. It hands the plan of that scan to DataFusion's planner.
#[derive(Debug)]
struct PlannedTable {
    table: Arc<dyn TableProvider>,
    scan: TableScan,
    plan: Mutex<Option<Plan>>,
    estimate: OnceLock<Estimate>,
}

impl PlannedTable {
    fn plan_ahead<'a>(&'a self, state: &'a SessionState) -> Planned<'a> {
        let filters = unnormalize_cols(self.scan.filters.iter().cloned());
        Box::pin(async move { self.table.scan(state, self.scan.projection.as_ref(), &filters, self.scan.fetch).await })
    }

    /// Estimates the scan. A scan of nested columns then evaluates its filters itself only if they remove most rows.
    async fn estimated(&self, scan: Plan) -> Plan {
        let schema = &self.scan.projected_schema;
        let estimate = match files_of(&scan) {
            Some(files) => footers::estimate(files, schema).await,
            None => Estimate::of_rows(schema, reported_rows(&scan).unwrap_or(0) as f64),
        };
        let estimate = self.estimate.get_or_init(|| estimate);

        // The scan of a view has been optimized, and may be the only operator that evaluates its filter.
        let Some((files, source)) = parquet_scan(&scan).filter(|(files, _)| files.file_source.filter().is_none())
        else {
            return scan;
        };
        let share = estimate.clone().filtered(&self.scan.filters).rows / estimate.rows;
        let mut files = files.clone();
        files.file_source =
            Arc::new(source.clone().with_pushdown_filters(is_flat(source) || share <= ROW_FILTER_SHARE_MAX));
        DataSourceExec::from_data_source(files)
    }

    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        match self.plan.lock().take() {
            Some(plan) => Box::pin(std::future::ready(Ok(plan))),
            None => self.table.scan(state, projection, filters, limit),
        }
    }
}

impl TableProvider for PlannedTable {
    fn schema(&self) -> SchemaRef {
        self.table.schema()
    }

    fn table_type(&self) -> TableType {
        self.table.table_type()
    }

    table_scan!(planned);
}
