//! What is needed of our operators to cut a plan into stages for workers.

use std::sync::Arc;

use datafusion_common::Result;
use datafusion_common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion_physical_plan::repartition::RepartitionExec;
use datafusion_physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion_physical_plan::{ExecutionPlan, replace_children_if_necessary};

use crate::codec::{Codec, Codecs, Plan, WindowCodec};
use crate::join::{self, key_filter};
use crate::no_properties::NoPropertiesExec;
use crate::operator::Exec;
use crate::repartition::ParallelRepartitionExec;
use crate::{
    batch_size, concatenate, grouping, grouping_sets, memory_table, per_partition, python, python_task, shared,
    shuffle, sort, steps, watermark, window, within_memory,
};

pub use crate::concatenate::merged_input;
pub use crate::join::key_filter::{KeySource, with_key_sources};
pub use crate::join::remote::{is_sent_by_one_worker, partitioned_join};
pub use crate::shared::shared_id;
pub use crate::shuffle::{by_number, split_by_input};

/// The codecs of the operators that [`plain`] leaves.
pub const CODECS: &[Codec] = &[
    Codec::of::<concatenate::ConcatenateExec>(),
    Codec::of::<grouping_sets::ExpandExec>(),
    Codec::of::<join::SpillingJoinExec>(),
    Codec::of::<key_filter::FillKeyFilters>(),
    Codec::of::<key_filter::KeyFilterExec>(),
    Codec::of::<key_filter::KeySets>(),
    Codec::of::<sort::SortWithinExec>(),
    Codec::of::<memory_table::MemoryScan>(),
    Codec::of::<NoPropertiesExec>(),
    Codec::of::<per_partition::PerPartitionExec>(),
    Codec::of::<python::PythonMapExec>(),
    Codec::of::<shared::SharedExec>(),
    Codec::of::<shuffle::ShuffleExec>(),
    Codec::of::<watermark::WatermarkExec>(),
    Codec::of::<window::GroupLimit>(),
    Codec::of::<WindowCodec<BoundedWindowAggExec>>(),
    Codec::of::<WindowCodec<WindowAggExec>>(),
];

/// Removes the operators that only say how one process runs a plan, and lowers `batch_rows` to the plan's batch size.
pub fn plain(plan: Plan, codecs: &Codecs, batch_rows: &mut usize) -> Result<Plan> {
    let mut unwrapped = |node: Plan| -> Result<Plan> {
        let input = || Arc::clone(node.children()[0]);
        Ok(if let Some(sized) = node.downcast_ref::<batch_size::BatchSizeExec>() {
            *batch_rows = sized.query_rows().min(*batch_rows);
            input()
        } else if node.is::<steps::StepsExec>()
            || node.is::<python_task::PythonTaskExec>()
            || node.is::<grouping::GroupingExec>()
        {
            input()
        } else if let Some(window) = node.downcast_ref::<Exec<window::Window>>() {
            replace_children_if_necessary(Arc::clone(&window.0), vec![input()])?
        } else if let Some(large) = node.downcast_ref::<sort::LargeSortExec>() {
            Arc::clone(&large.sort)
        } else if let Some(keyless) = node.downcast_ref::<join::keyless::KeylessJoinExec>() {
            Arc::clone(&keyless.nested_loop)
        } else if let Some(parallel) = node.downcast_ref::<ParallelRepartitionExec>() {
            Arc::new(RepartitionExec::try_new(input(), parallel.properties().partitioning.clone())?)
        } else {
            crate::parquet_scan::without_flat_reader(node)
        })
    };
    plan.transform_down_up(
        |node| codecs.expanded(node).map(Transformed::yes),
        |node| unwrapped(node).map(Transformed::yes),
    )
    .data()
}

/// The inverse of [`plain`]. Projections and filters evaluate `width` batches of a partition at once.
pub fn runnable(plan: Plan, batch_rows: usize, width: usize) -> Result<Plan> {
    batch_size::bound_to(within_memory(plan)?, batch_rows, width)
}
