//! A join whose partitions share one hash table. If the build side turns out not to fit in memory, the first partition
//! runs a grace hash join of all rows. On workers each partition runs its own.

use std::sync::Arc;

use datafusion_common::{DataFusionError, Result};
use datafusion_execution::memory_pool::MemoryReservation;
use datafusion_physical_plan::joins::HashJoinExec;
use datafusion_physical_plan::{ExecutionPlanProperties as _, execute_stream};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use parking_lot::Mutex;

use super::grace::{Build, Rows, Side, Work, holding};
use super::key_filter::KeyFilter;
use crate::batch_size::{execute_with_probe, probe_input, sample};

enum Built {
    InMemory { join: Box<HashJoinExec>, _memory: MemoryReservation },
    TooLarge(Mutex<Option<Build>>),
}

type Building = Shared<BoxFuture<'static, Result<Arc<Built>, Arc<DataFusionError>>>>;

/// One handle of the build side for each partition that has not started. The last partition to end frees the memory.
#[derive(Debug, Default)]
pub(super) struct Broadcast(Mutex<Vec<Building>>);

impl Broadcast {
    pub(super) fn joined(
        &self,
        work: Arc<Work>,
        filters: &[Arc<KeyFilter>],
        partition: usize,
        is_replicated: bool,
    ) -> Rows {
        let mut handles = self.0.lock();
        let building = handles.pop().unwrap_or_else(|| {
            let building = build(Arc::clone(&work), filters.to_vec()).map_ok(Arc::new).map_err(Arc::new);
            let building = building.boxed().shared();
            handles.extend((1..work.join.right.output_partitioning().partition_count()).map(|_| building.clone()));
            building
        });
        probe(work, building, partition, is_replicated).try_flatten_stream().boxed()
    }
}

async fn build(work: Arc<Work>, filters: Vec<Arc<KeyFilter>>) -> Result<Built> {
    let build = work.build(work.join.left.execute(0, Arc::clone(&work.context))?).await?;
    for filter in filters {
        filter.fill(&work.join.on[filter.key].0, build.rest.is_none().then_some(&build.batches))?;
    }
    if build.rest.is_some() {
        return Ok(Built::TooLarge(Mutex::new(Some(build))));
    }

    let join = work.over(build.batches, probe_input(Arc::clone(&work.join.right)))?;
    Ok(Built::InMemory { join: Box::new(join), _memory: build.reservation })
}

/// The probe side starts only when its key filters are filled.
async fn probe(work: Arc<Work>, building: Building, partition: usize, is_replicated: bool) -> Result<Rows> {
    let built = building.await.map_err(DataFusionError::Shared)?;
    let (right, context) = (Arc::clone(&work.join.right), Arc::clone(&work.context));

    match &*built {
        Built::InMemory { join, .. } => {
            let (batch_rows, right) = sample(right.execute(partition, context)?).await?;
            let rows = execute_with_probe(&**join, partition, right, work.unbounded(batch_rows))?;
            Ok(holding(rows, built))
        }
        Built::TooLarge(build) if is_replicated => {
            build.lock().take();
            let left = work.join.left.execute(0, Arc::clone(&context))?;
            Ok(work.joined(Side::Stream(left), Side::Stream(right.execute(partition, context)?), 0))
        }
        Built::TooLarge(build) => {
            let build = build.lock().take_if(|_| partition == 0);
            let Some(build) = build else { return Ok(futures::stream::empty().boxed()) };
            work.join_partitioned(build, Side::Stream(execute_stream(right, context)?), 0).await
        }
    }
}
