//! Tests of row order, and of queries whose data exceeds memory.

use std::sync::Arc;

use andiron_analyzer::ResolverSession;
use andiron_operators::MemoryTable;
use andiron_plan::spec::{Relation, RelationNode};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringViewArray};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use futures::TryStreamExt;

use crate::session::{batches, query, session};

/// A view with the columns n, k = n % keys and v; its batches have various sizes.
fn view(session: &ResolverSession, name: &str, partitions: i64, rows: i64, keys: i64) {
    let fields = [("n", DataType::Int64), ("k", DataType::Int64), ("v", DataType::Utf8View)];
    let schema = Arc::new(Schema::new(fields.map(|(name, kind)| Field::new(name, kind, true)).to_vec()));
    let share = rows / partitions;

    let partition = |number: i64| {
        let (mut from, until, mut batches) = (number * share, (number + 1) * share, Vec::new());
        while from < until {
            let to = (from + 500 + from % 977).min(until);
            let columns: [ArrayRef; 3] = [
                Arc::new(Int64Array::from_iter_values(from..to)),
                Arc::new(Int64Array::from_iter_values((from..to).map(|n| n % keys))),
                Arc::new(StringViewArray::from_iter_values((from..to).map(|n| format!("the value of {n}")))),
            ];
            batches.push(RecordBatch::try_new(Arc::clone(&schema), columns.to_vec()).unwrap());
            from = to;
        }
        batches
    };

    let table = MemoryTable::new(Arc::clone(&schema), (0..partitions).map(partition).collect());
    let rows = andiron_analyzer::resolve::table(session, Arc::new(table), &[]).unwrap();
    session.catalog().create_view(name, rows, true).unwrap();
}

/// The first column.
async fn numbers(session: &ResolverSession, relation: &Relation) -> Vec<i64> {
    let batches = batches(session, relation).await.unwrap();
    batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn narrow_operations_keep_the_order_of_every_partition() {
    for partitions in [1, 3, 12] {
        let session = session(None);
        view(&session, "t", partitions, 120_000, 100);
        let all: Vec<i64> = (0..120_000).collect();
        assert_eq!(numbers(&session, &query("SELECT n, upper(v) FROM t")).await, all);
        let odd = query("SELECT n, length(v) FROM (SELECT * FROM t WHERE n % 2 = 1) WHERE v LIKE 'the%'");
        assert!(numbers(&session, &odd).await.iter().copied().eq((0..60_000).map(|i| 2 * i + 1)));
        let both = query("SELECT n + 1 FROM t UNION ALL SELECT n FROM t WHERE n < 100000");
        assert!(numbers(&session, &both).await.into_iter().eq((1..=120_000).chain(0..100_000)));
        assert_eq!(numbers(&session, &query("SELECT n FROM t WHERE upper(v) > '' LIMIT 3")).await, [0, 1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_and_last_see_the_rows_in_order() {
    let session = session(None);
    view(&session, "t", 3, 60_000, 10);
    assert_eq!(numbers(&session, &query("SELECT first(n) FROM t")).await, [0]);
    assert_eq!(numbers(&session, &query("SELECT last(n) FROM t")).await, [59_999]);

    let after_sort = "(SELECT * FROM t ORDER BY n DESC)";
    assert_eq!(numbers(&session, &query(&format!("SELECT first(n) FROM {after_sort}"))).await, [59_999]);
    let by_key = format!("SELECT first(n) FROM {after_sort} GROUP BY k");
    let mut found = numbers(&session, &query(&by_key)).await;
    found.sort_unstable();
    assert!(found.into_iter().eq(59_990..60_000));
    let sorted = query(&format!("SELECT n FROM {after_sort} UNION ALL SELECT n FROM t"));
    assert!(numbers(&session, &sorted).await.into_iter().eq((0..60_000).rev().chain(0..60_000)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sort_below_a_generator_orders_the_ties_of_a_sort_above() {
    let session = session(None);
    view(&session, "t", 3, 30_000, 10);
    let twice = query("SELECT n, explode(array(2, 1)) AS copy FROM (SELECT * FROM t ORDER BY n DESC) ORDER BY copy");
    assert!(numbers(&session, &twice).await.into_iter().eq((0..30_000).rev().chain((0..30_000).rev())));
}

#[tokio::test(flavor = "multi_thread")]
async fn coalesce_merges_adjacent_partitions_and_a_local_sort_keeps_them() {
    let session = session(None);
    view(&session, "t", 6, 60_000, 10);
    let coalesced = |input: Relation, num_partitions| -> Relation {
        RelationNode::Repartition { input: Box::new(input), num_partitions, shuffle: false }.into()
    };
    for (requested, partitions) in [(1, 1), (2, 2), (4, 4), (9, 6)] {
        let relation = coalesced(query("SELECT n, upper(v) FROM t"), requested);
        assert!(numbers(&session, &relation).await.into_iter().eq(0..60_000));
        let rows = session.resolve(&relation).await.unwrap();
        assert_eq!(
            session.physical_plan(&rows).await.unwrap().properties().output_partitioning().partition_count(),
            partitions
        );
    }

    let order = match &query("SELECT * FROM t SORT BY n DESC").node {
        RelationNode::Sort { order, is_global: false, .. } => order.clone(),
        other => panic!("{other:?}"),
    };
    let input = Box::new(coalesced(query("SELECT n FROM t"), 2));
    let relation = RelationNode::Sort { input, order, is_global: false }.into();
    assert!(numbers(&session, &relation).await.into_iter().eq((0..30_000).rev().chain((30_000..60_000).rev())));
}

#[tokio::test(flavor = "multi_thread")]
async fn repartition_keeps_the_order_of_each_partition_also_on_disk() {
    for memory_bytes_max in [None, Some(4 << 20)] {
        let session = session(memory_bytes_max);
        view(&session, "t", 3, 120_000, 100);
        let input = Box::new(query("SELECT n, v FROM t"));
        let dealt = RelationNode::Repartition { input, num_partitions: 5, shuffle: true }.into();
        assert!(numbers(&session, &dealt).await.into_iter().eq((0..5).flat_map(|first| (first..120_000).step_by(5))));

        let by_key = numbers(&session, &query("SELECT n, v, k FROM t DISTRIBUTE BY k")).await;
        assert_eq!(by_key, numbers(&session, &query("SELECT n FROM t ORDER BY pmod(hash(k), 200), n")).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spilling_joins_return_the_same_rows() {
    let (small, large) = (session(Some(8 << 20)), session(Some(1 << 30)));
    for session in [&small, &large] {
        view(session, "l", 2, 200_000, 150_000);
        view(session, "r", 2, 300_000, 250_000);
    }

    for join in ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "LEFT SEMI JOIN", "LEFT ANTI JOIN"] {
        let right = if join.contains("SEMI") || join.contains("ANTI") { "0" } else { "coalesce(r.n, -2)" };
        let text = format!("SELECT coalesce(l.n, -1) * 1000000 + {right} FROM l {join} r ON l.k = r.k AND l.v <> r.v");
        let mut found = [numbers(&small, &query(&text)).await, numbers(&large, &query(&text)).await];
        found.iter_mut().for_each(|rows| rows.sort_unstable());
        assert!(!found[0].is_empty() && found[0] == found[1], "{join}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_more_rows_than_memory_is_joined_in_chunks() {
    let session = session(Some(8 << 20));
    view(&session, "l", 2, 200_000, 1);
    view(&session, "r", 2, 400_000, 200_000);
    let text = "SELECT count(*), min(l.n), max(l.n) FROM l JOIN r ON l.k = r.k";
    assert_eq!(numbers(&session, &query(text)).await, [400_000]);
    assert_eq!(numbers(&session, &query("SELECT count(*) FROM l FULL JOIN r ON l.k = r.k")).await, [799_998]);

    let both = query("SELECT count(*) FROM l FULL JOIN l m ON l.k = m.k AND l.n < m.n AND l.n + 1 >= m.n");
    assert_eq!(numbers(&session, &both).await, [199_999 + 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sorts_aggregations_and_windows_stay_within_memory() {
    let session = session(Some(80 << 20));
    view(&session, "t", 2, 1_200_000, 600_000);
    let sorted = numbers(&session, &query("SELECT n FROM t ORDER BY v, n")).await;
    let mut expected: Vec<i64> = (0..1_200_000).collect();
    expected.sort_by_key(|n| n.to_string());
    assert!(sorted == expected);

    let sums = "SELECT count(*) FROM (SELECT k, sum(n) s, max(v) FROM t GROUP BY k) WHERE s = 2 * k + 600000";
    assert_eq!(numbers(&session, &query(sums)).await, [600_000]);
    assert_eq!(numbers(&session, &query("SELECT count(*) FROM (SELECT DISTINCT n, v FROM t)")).await, [1_200_000]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_over_more_rows_than_memory_is_a_memory_error() {
    let session = session(Some(16 << 20));
    view(&session, "t", 2, 600_000, 300_000);
    // Every row needs the sum of all rows, so all are buffered.
    let rows = session.resolve(&query("SELECT sum(n) OVER (), v FROM t")).await.unwrap();
    let held = session.run(&rows).await.unwrap().try_collect::<Vec<_>>().await;
    assert_eq!(held.unwrap_err().class(), Some("UNABLE_TO_ACQUIRE_MEMORY"));
}

#[tokio::test(flavor = "multi_thread")]
async fn slices_of_a_batch_keep_their_order() {
    let text = "SELECT id + length(repeat(repeat('x', 1000), 50 + id % 2)) * 0 FROM range(0, 2000, 1, 1)";
    assert_eq!(numbers(&session(None), &query(text)).await, (0..2000).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_larger_than_the_pool_is_an_error() {
    let session = session(Some(32 << 20));
    let text = "repeat('x', 100000)";
    for value in [
        format!("replace({text}, 'x', {text})"),
        format!("repeat({text}, 1000 + id)"),
        format!("concat_ws({text}, array_repeat('x', 100000))"),
        format!("array_join(array_repeat({text}, 100000), '')"),
        "lpad('x', 2000000000, 'y')".to_owned(),
        "sequence(id, 90000000)".to_owned(),
        "window(timestamp_seconds(id), '100 days', '1 microsecond')".to_owned(),
    ] {
        let error = batches(&session, &query(&format!("SELECT {value} FROM range(3)"))).await.unwrap_err();
        assert_eq!(error.class(), Some("UNABLE_TO_ACQUIRE_MEMORY"), "{value}: {error}");
    }
}
