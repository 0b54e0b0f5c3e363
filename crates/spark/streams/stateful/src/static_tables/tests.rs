//! That a plan with parameters is kept, and reads those of each batch.

use andiron_operators::memory::QueryMemory;
use andiron_operators::{MemoryTable, execute_in_order};
use andiron_planner::optimizer::Rules;
use andiron_planner::resolved::{SourceRead, StreamingSource, StreamingTable};
use andiron_streaming::OutputMode;
use arrow::array::{ArrayRef, AsArray as _, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::functions::expr_fn::now;
use datafusion::logical_expr::{JoinType, LogicalPlanBuilder, cast, col};
use futures::TryStreamExt as _;

use super::*;
use crate::BatchTables;
use crate::stages::Stages;

fn table(partitions: &[&[i64]]) -> Arc<dyn TableProvider> {
    let batch = |keys: &[i64]| {
        RecordBatch::try_from_iter([("key", Arc::new(Int64Array::from(keys.to_vec())) as ArrayRef)]).unwrap()
    };
    Arc::new(MemoryTable::new(batch(&[]).schema(), partitions.iter().map(|keys| vec![batch(keys)]).collect()))
}

#[tokio::test]
async fn small_batches_share_a_plan_with_their_own_table_and_time() {
    let session = andiron_planner::context::context(2, &QueryMemory::new(Some(1 << 30), &[]), Rules::All).state();
    let (format, options, schema, paths, predicates, source_name) = Default::default();
    let read = SourceRead { format, options, schema, paths, predicates, source_name };
    let source = Arc::new(StreamingSource::new(read, table(&[]).schema()));
    let scan = |name, table| LogicalPlanBuilder::scan(name, provider_as_source(table), None).unwrap();
    let extracted = |keys: &[i64], time_ms| {
        let stream = scan("s", Arc::new(StreamingTable { source: Arc::clone(&source) }));
        let table = scan("t", table(&[keys])).build().unwrap();
        let joined = stream.join_on(table, JoinType::Inner, [col("s.key").eq(col("t.key"))]).unwrap();
        let plan = joined.project([col("s.key"), cast(now(), DataType::Int64).alias("now")]).unwrap();
        Parameters::extract(plan.build().unwrap(), time_ms).unwrap()
    };
    let (plan, first) = extracted(&[], 0);
    let cut = Stages::of(batch_time::in_any_micro_batch(plan).unwrap(), OutputMode::Append, &session).unwrap();

    let large = Vec::from_iter(0..100_000);
    for (time_ms, keys, is_kept) in [(1, &[1][..], false), (2, &[1, 2, 3], true), (3, &[2], true), (4, &large, false)] {
        let (mut tables, (_, parameters)) = (BatchTables::default(), extracted(keys, time_ms));
        assert!(parameters.can_replace(&first));
        tables.parameters = Some(Arc::new(parameters));
        tables.add_source(source.id, table(&[&[3, 1], &[2]]), Some(3));

        let kept = cut.rest.kept_plan(&tables, &session).await.unwrap();
        assert_eq!(kept.is_some(), is_kept, "at {time_ms}");
        let plan = match kept {
            Some(plan) => plan,
            None => cut.rest.undistributed_plan(&tables, &session).await.unwrap(),
        };
        let batches: Vec<_> = execute_in_order(plan, session.task_ctx()).unwrap().try_collect().await.unwrap();
        let column = |at| batches.iter().flat_map(move |rows| rows.column(at).as_primitive::<Int64Type>().values());
        let mut found = Vec::from_iter(column(0).copied());
        let mut expected = Vec::from_iter([3, 1, 2].into_iter().filter(|key| keys.contains(key)));
        if !is_kept {
            [&mut found, &mut expected].into_iter().for_each(|keys| keys.sort_unstable());
        }
        assert_eq!(found, expected);
        assert!(column(1).all(|nanos| *nanos == time_ms * 1_000_000), "{batches:?}");
    }
}
