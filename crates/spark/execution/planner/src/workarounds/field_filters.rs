//! A Parquet scan accepts a filter on a struct's field only with DataFusion's `get_field`, which ignores the struct's
//! nulls. Filters have that function just while they are offered to a scan, whose adapter adds the nulls.

use std::sync::Arc;

use andiron_functions::scalar::field::{GetField, get_field};
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::datasource::physical_plan::ParquetSource;
use datafusion::datasource::source::DataSourceExec;
use datafusion::functions::core::getfield::GetFieldFunc;
use datafusion::logical_expr::{ScalarUDF, ScalarUDFImpl};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule as _;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};

type Plan = Arc<dyn ExecutionPlan>;

/// Runs DataFusion's rule that pushes filters down.
pub(crate) fn push_filters_into_scans(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let offered = plan.transform_up(|node| replaced::<GetField>(node, &datafusion::functions::core::get_field()))?;
    let pushed = FilterPushdown::new().optimize(offered.data, config)?;
    pushed.transform_up(|node| replaced::<GetFieldFunc>(node, &get_field())).data()
}

/// Replaces the calls of `F` on a column, if the operator is a filter directly above a Parquet scan.
fn replaced<F: ScalarUDFImpl>(plan: Plan, function: &Arc<ScalarUDF>) -> Result<Transformed<Plan>> {
    let is_above_scan = |filter: &&FilterExec| {
        let scan = filter.input().downcast_ref::<DataSourceExec>();
        scan.is_some_and(|scan| scan.downcast_to_file_source::<ParquetSource>().is_some())
    };
    let Some(filter) = plan.downcast_ref::<FilterExec>().filter(is_above_scan) else {
        return Ok(Transformed::no(plan));
    };

    let schema = filter.input().schema();
    let predicate = Arc::clone(filter.predicate()).transform_up(|expr| {
        let call = ScalarFunctionExpr::try_downcast_func::<F>(expr.as_ref());
        let Some(call) = call.filter(|call| call.args()[0].is::<Column>()) else { return Ok(Transformed::no(expr)) };
        let call = ScalarFunctionExpr::try_new(Arc::clone(function), call.args().to_vec(), &schema, Arc::default())?;
        Ok(Transformed::yes(Arc::new(call) as Arc<dyn PhysicalExpr>))
    })?;
    if !predicate.transformed {
        return Ok(Transformed::no(plan));
    }
    Ok(Transformed::yes(Arc::new(FilterExecBuilder::from(filter).with_predicate(predicate.data).build()?)))
}
