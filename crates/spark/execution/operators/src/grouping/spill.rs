//! A final aggregation whose groups do not fit in memory. Each time the memory is full, it appends their states to files
//! by the hash of their keys. It then merges one file at a time. The states of a key stay in the order of their rows.

use std::sync::Arc;

use andiron_values::limits::JOIN_PARTS;
use arrow::array::UInt32Array;
use arrow::compute::take_record_batch;
use datafusion_common::Result;
use datafusion_common::hash_utils::RandomState;
use datafusion_physical_plan::SpillManager;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion_physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::calls::reads_states;
use super::{Grouping, Rows};
use crate::hash_parts::rows_by_partition;

/// The aggregation that has the same results, and reads states.
fn merging(aggregate: &AggregateExec) -> Result<AggregateExec> {
    if reads_states(aggregate) {
        return Ok(aggregate.clone());
    }
    let step = |mode, keys, filters, input| {
        AggregateExec::try_new(mode, keys, aggregate.aggr_expr().to_vec(), filters, input, aggregate.input_schema())
    };
    let (keys, filters) = (aggregate.group_expr(), aggregate.filter_expr());
    let partial = step(AggregateMode::Partial, keys.clone(), filters.to_vec(), Arc::clone(aggregate.input()))?;
    step(AggregateMode::Final, keys.as_final(), vec![None; filters.len()], Arc::new(partial))
}

impl Grouping {
    /// Spills the groups in memory and those of the rest of the input. Returns the results of all.
    pub(super) async fn spilled(mut self) -> Result<Rows> {
        let merge = merging(&self.aggregate)?;
        let (states, keys) = (merge.input().schema(), merge.group_expr().input_exprs());
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let spills = SpillManager::new(self.context.runtime_env(), metrics, Arc::clone(&states));
        let files = (0..JOIN_PARTS).map(|_| spills.create_in_progress_file("grouping"));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        let hasher = RandomState::with_seed(0xD6E8_FEB8_6659_FD93 ^ u64::from(self.level));

        let mut has_input = true;
        while let Some(groups) = self.take_groups(Arc::clone(&states), false)? {
            for (rows, file) in rows_by_partition(&groups, &keys, &hasher)?.into_iter().zip(&mut files) {
                for rows in rows.chunks(self.context.session_config().batch_size()) {
                    file.append_batch(&take_record_batch(&groups, &UInt32Array::from(rows.to_vec()))?)?;
                }
            }
            drop(groups);
            self.reservation.free();
            has_input = has_input && self.fill().await?;
        }

        let files = files.into_iter().map(|mut file| file.finish()).collect::<Result<Vec<_>>>()?;
        let Self { schema, context, level, .. } = self;
        let merged = move |file| {
            let input = spills.read_spill_as_stream_unbuffered(file, None)?;
            Self::new(merge.clone(), input, Arc::clone(&schema), Arc::clone(&context), level + 1).map(Self::rows)
        };
        Ok(stream::iter(files.into_iter().flatten()).map(merged).try_flatten().boxed())
    }
}
