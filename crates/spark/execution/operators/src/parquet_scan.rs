//! Recognises DataFusion's scan of parquet files, which also reads Delta tables, and runs it if no column is nested.
//!
//! DataFusion decodes every value of a column before it filters, or else skips values one run at a time. Here a column
//! stays in the form of keys into its dictionary. A condition on one column is evaluated once for each value of the
//! dictionary, and values are looked up only for the rows that pass.

mod chunk;
mod conditions;
mod content;
mod file;
mod pages;
mod pruning;
mod remote;
mod rows;

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use andiron_functions::scalar::compiled::effects_of;
use andiron_traversal::Traverse as _;
use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{Result, Statistics};
use datafusion_datasource::PartitionedFile;
use datafusion_datasource::file::FileSource as _;
use datafusion_datasource::file_scan_config::FileScanConfig;
use datafusion_datasource::file_stream::{FileOpener, FileStreamBuilder};
use datafusion_datasource::source::DataSourceExec;
use datafusion_datasource_parquet::source::ParquetSource;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::utils::collect_columns;
use datafusion_physical_expr::{DynamicFilterTracking, PhysicalExpr};
use datafusion_physical_plan::coop::{cooperative, make_cooperative};
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs};
use futures::future::BoxFuture;
use parquet::file::metadata::ParquetMetaData;

use crate::coalesce::coalesced;

pub use content::LocalFile;
pub use file::FileName;
pub use remote::{OpenObject, RemoteFile};

type Plan = Arc<dyn ExecutionPlan>;
type Expression = Arc<dyn PhysicalExpr>;

/// If a filter passes at most this share of the rows, a scan of nested columns decodes the filter's columns first and
/// skips values of the others. For a larger share it is faster to decode all values.
pub const ROW_FILTER_SHARE_MAX: f64 = 0.002;

pub fn parquet_scan(plan: &Plan) -> Option<(&FileScanConfig, &ParquetSource)> {
    plan.downcast_ref::<DataSourceExec>()?.downcast_to_file_source()
}

/// Also of a scan whose source wraps DataFusion's.
fn file_scan(plan: &Plan) -> Option<&FileScanConfig> {
    plan.downcast_ref::<DataSourceExec>()?.data_source().downcast_ref()
}

/// The footer of a file without its page index, through the scan's cache. The scan reports a file that cannot be read.
pub fn footer<'a>(scan: &'a FileScanConfig, file: &'a PartitionedFile) -> BoxFuture<'a, Option<Arc<ParquetMetaData>>> {
    Box::pin(async move {
        let mut reader = file::reader(scan.file_source.downcast_ref()?, file).ok()?;
        reader.get_metadata(Some(&file::without_page_index())).await.ok()
    })
}

/// Whether a scan reads no nested column. It is then always the fastest place for a filter.
pub fn is_flat(source: &ParquetSource) -> bool {
    let table = source.table_schema().table_schema();
    let projected = source.projection().into_iter().flat_map(|projection| projection.expr_iter());
    let mut columns = projected.chain(source.filter()).flat_map(|expr| collect_columns(&expr));
    columns.all(|column| table.field_with_name(column.name()).is_ok_and(|field| !field.data_type().is_nested()))
}

/// Whether an operator may still narrow the filter, as a sort with a limit does.
fn may_change(filter: &Expression) -> bool {
    matches!(DynamicFilterTracking::classify(filter), DynamicFilterTracking::Watching(_))
}

/// Whether DataFusion reads only the first rows.
fn ends_early(scan: &FileScanConfig, source: &ParquetSource) -> bool {
    source.filter().is_none() && scan.limit.is_some()
}

/// Our reader tests conditions in any order. The filter of a join can have an expression that fails for other rows.
fn is_pure(source: &ParquetSource) -> bool {
    source.filter().is_none_or(|filter| effects_of(&filter).is_pure())
}

/// Lets our reader run the operator, if it is a scan that gains by it, or only open its files, if they are in an object
/// store or their errors get a [`FileName`].
pub(crate) fn with_flat_reader(plan: Plan) -> Plan {
    let Some(scan) = file_scan(&plan) else { return plan };
    let decodes = parquet_scan(&plan).is_some_and(|(scan, source)| {
        is_flat(source)
            && is_pure(source)
            && !ends_early(scan, source)
            && source.table_schema().virtual_columns().is_empty()
    });
    let first = scan.file_groups.iter().flat_map(|group| group.iter()).next();
    let has_names = parquet_scan(&plan).and(first).is_some_and(|file| file.extension::<FileName>().is_some());
    if decodes || has_names || remote::window(scan).is_some() {
        return Arc::new(FlatScanExec(without_flat_reader(plan), decodes));
    }
    plan
}

/// Lets the scans of an object store read ahead, in a plan that the physical planner does not see.
pub fn reading_ahead(plan: Plan) -> Result<Plan> {
    let wrapped = plan.transform_up(|node: Plan| {
        if file_scan(&node).and_then(remote::window).is_none() || (&*node as &dyn Any).is::<FlatScanExec>() {
            return Ok(Transformed::no(node));
        }
        Ok(Transformed::yes(Arc::new(FlatScanExec(node, false)) as Plan))
    });
    Ok(wrapped?.data)
}

pub(crate) fn without_flat_reader(plan: Plan) -> Plan {
    match (&*plan as &dyn Any).downcast_ref::<FlatScanExec>() {
        Some(flat) => Arc::clone(&flat.0),
        None => plan,
    }
}

/// Has the rows of the scan in it, and passes for that scan in every other respect. Unless the flag is set,
/// DataFusion decodes each file.
#[derive(Debug)]
struct FlatScanExec(Plan, bool);

impl DisplayAs for FlatScanExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_as(format, f)?;
        f.write_str(if self.1 { ", reader=flat" } else { "" })
    }
}

impl ExecutionPlan for FlatScanExec {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(&*self.0)
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.0.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn fetch(&self) -> Option<usize> {
        self.0.fetch()
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.0.statistics_from_inputs(inputs, args)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let opener = |scan| Some((scan, file::Opener::new(scan, self.schema(), self.1, &context)?));
        let Some((scan, opener)) = file_scan(&self.0).and_then(opener) else {
            return self.0.execute(partition, context);
        };
        let opener: Arc<dyn FileOpener> = Arc::new(opener);
        if let Some(window) = remote::window(scan) {
            let merges_batches = self.1 && scan.file_source.filter().is_some();
            return remote::rows(scan, partition, opener, window, merges_batches, context).map(make_cooperative);
        }
        let files = FileStreamBuilder::new(scan).with_partition(partition).with_file_opener(opener);
        let rows = Box::pin(cooperative(files.with_metrics(scan.file_source.metrics()).build()?));
        Ok(if scan.file_source.filter().is_some() { coalesced(rows, &context) } else { rows })
    }
}
