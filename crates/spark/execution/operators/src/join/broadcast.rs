//! A join whose partitions share one table. If the build side turns out not to fit in memory, either the first
//! partition joins all rows on disk, or each partition joins its own with a file of the build side.

use std::sync::Arc;

use datafusion_common::{DataFusionError, Result};
use datafusion_execution::spill_file::SpillFile;
use datafusion_physical_plan::execute_stream;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use parking_lot::Mutex;

use super::grace::{Build, Rows, Side, Work};
use super::key_filter::KeyFilter;
use super::table::Table;
use crate::codec::Plan;
use crate::operator::partition_count;

enum Built {
    InMemory(Arc<Table>),
    ForFirstPartition(Mutex<Option<Build>>),
    InFile(Option<Arc<dyn SpillFile>>),
}

type Building = Shared<BoxFuture<'static, Result<Arc<Built>, Arc<DataFusionError>>>>;

/// One handle of the build side for each partition that has not started. The last partition to end frees the memory.
#[derive(Debug, Default)]
pub(super) struct Broadcast(Mutex<Vec<Building>>);

impl Broadcast {
    /// `keeps_partitions` forbids moving probe rows to another partition, unless the join tracks the build side.
    pub(super) fn joined(
        &self,
        work: Arc<Work>,
        [left, right]: [&Plan; 2],
        filters: &[Arc<KeyFilter>],
        partition: usize,
        keeps_partitions: bool,
    ) -> Rows {
        let mut handles = self.0.lock();
        let building = handles.pop().unwrap_or_else(|| {
            let count = partition_count(right);
            let building = build(Arc::clone(&work), Arc::clone(left), filters.to_vec(), count, keeps_partitions);
            let building = building.map_ok(Arc::new).map_err(Arc::new).boxed().shared();
            handles.extend((1..count).map(|_| building.clone()));
            building
        });
        probe(work, building, Arc::clone(right), partition).try_flatten_stream().boxed()
    }
}

async fn build(
    work: Arc<Work>,
    left: Plan,
    filters: Vec<Arc<KeyFilter>>,
    partitions: usize,
    keeps_partitions: bool,
) -> Result<Built> {
    let build = work.build(left.execute(0, Arc::clone(&work.context))?).await?;
    for filter in filters {
        filter.fill(&work.join.build_keys[filter.key], build.rest.is_none().then_some(&build.batches))?;
    }
    Ok(if build.rest.is_none() {
        Built::InMemory(work.table(build, partitions)?)
    } else if keeps_partitions && !work.join.tracks_build_rows() {
        Built::InFile(work.spill(build.into_rows(), Arc::clone(&work.join.build_schema)).await?)
    } else {
        Built::ForFirstPartition(Mutex::new(Some(build)))
    })
}

/// The probe side starts only when its key filters are filled.
async fn probe(work: Arc<Work>, building: Building, right: Plan, partition: usize) -> Result<Rows> {
    let built = building.await.map_err(DataFusionError::Shared)?;
    let context = Arc::clone(&work.context);

    match &*built {
        Built::InMemory(table) => {
            work.probe(Arc::clone(table), Side::Stream(right.execute(partition, context)?), None).await
        }
        Built::InFile(file) => {
            Ok(work.joined(Side::File(file.clone()), Side::Stream(right.execute(partition, context)?), 0))
        }
        Built::ForFirstPartition(build) => {
            let build = build.lock().take_if(|_| partition == 0);
            let Some(build) = build else { return Ok(futures::stream::empty().boxed()) };
            work.join_on_disk(build, Side::Stream(execute_stream(right, context)?), 0).await
        }
    }
}
