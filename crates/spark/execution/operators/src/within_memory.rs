//! Replaces the operators of DataFusion that buffer rows without a memory limit. Sorts and aggregations follow
//! later, in [`crate::batch_size`], because filters must first pass through them.

use std::sync::Arc;

use andiron_traversal::Traverse as _;
use datafusion_common::Result;
use datafusion_common::tree_node::TransformedResult as _;
use datafusion_physical_plan::ExecutionPlan;

use crate::join::SpillingJoinExec;
use crate::join::keyless::KeylessJoinExec;
use crate::repartition::ParallelRepartitionExec;
use crate::window::Window;

pub fn within_memory(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let plan = plan.transform_up(KeylessJoinExec::replace).data()?;
    let plan = plan.transform_up(ParallelRepartitionExec::replace).data()?;
    let plan = plan.transform_up(SpillingJoinExec::replace).data()?;
    plan.transform_up(Window::replace).data()
}
