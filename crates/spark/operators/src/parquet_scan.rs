//! Recognises DataFusion's scan of parquet files, which also reads Delta tables.

use std::sync::Arc;

use datafusion_datasource::file_scan_config::FileScanConfig;
use datafusion_datasource::source::DataSourceExec;
use datafusion_datasource_parquet::source::ParquetSource;
use datafusion_physical_plan::ExecutionPlan;

/// If a filter passes at most this share of the rows, the scan decodes its columns first and skips values of the
/// others. For a larger share it is faster to decode all values.
pub const ROW_FILTER_SHARE_MAX: f64 = 0.002;

pub fn parquet_scan(plan: &Arc<dyn ExecutionPlan>) -> Option<(&FileScanConfig, &ParquetSource)> {
    plan.downcast_ref::<DataSourceExec>()?.downcast_to_file_source()
}
