//! Compares INSERT, DELETE, UPDATE and MERGE with a map.

use std::collections::BTreeMap;

use andiron_values::seeded::{Random, seeds};

use super::Lake;

/// The column `n` by the column `id`.
type Model = BTreeMap<usize, Option<usize>>;

fn text(n: Option<usize>) -> String {
    n.map_or_else(|| "NULL".to_owned(), |n| n.to_string())
}

/// Draws rows with ascending ids from `id` on.
fn random_rows(random: &mut Random, mut id: usize) -> Model {
    let mut rows = Model::new();
    for _ in 0..8 {
        rows.insert(id, if random.one_in(5) { None } else { Some(random.below(10)) });
        id += 1 + random.below(3);
    }
    rows
}

fn values(rows: &Model) -> String {
    Vec::from_iter(rows.iter().map(|(id, n)| format!("({id}, int({}))", text(*n)))).join(", ")
}

fn insert(random: &mut Random, model: &mut Model) -> String {
    let rows = random_rows(random, model.keys().next_back().map_or(0, |id| id + 1));
    model.extend(&rows);
    format!("INSERT INTO lake.db.t VALUES {}", values(&rows))
}

fn delete(random: &mut Random, model: &mut Model) -> String {
    let limit = 2 + random.below(5);
    model.retain(|_, n| n.is_none_or(|n| n >= limit));
    format!("DELETE FROM lake.db.t WHERE n < {limit}")
}

fn update(random: &mut Random, model: &mut Model) -> String {
    let first = random.below(12);
    model.range_mut(first..).for_each(|(id, n)| *n = n.map(|n| (n + id) % 10));
    format!("UPDATE lake.db.t SET n = (n + id) % 10 WHERE id >= {first}")
}

fn merge(random: &mut Random, model: &mut Model) -> String {
    let source = random_rows(random, 0);
    model.retain(|id, _| source.contains_key(id) || id % 4 != 1);
    for (id, n) in &source {
        if model.insert(*id, *n).is_some() && n.is_some_and(|n| n > 6) {
            model.remove(id);
        }
    }
    format!(
        "MERGE INTO lake.db.t t USING (VALUES {}) s(id, n) ON t.id = s.id
        WHEN MATCHED AND s.n > 6 THEN DELETE WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *
        WHEN NOT MATCHED BY SOURCE AND t.id % 4 = 1 THEN DELETE",
        values(&source)
    )
}

#[tokio::test]
async fn statements_leave_the_rows_of_the_model_in_both_modes() {
    let layouts = ["", "PARTITIONED BY (truncate(4, n))", "PARTITIONED BY (bucket(2, id))"];
    for seed in seeds(3) {
        for mode in ["copy-on-write", "merge-on-read"] {
            let lake = Lake::new();
            let layout = layouts[seed as usize % layouts.len()];
            let modes = ["delete", "update", "merge"].map(|name| format!("'write.{name}.mode' = '{mode}'")).join(", ");
            let create =
                format!("CREATE TABLE lake.db.t (id INT, n INT) USING iceberg {layout} TBLPROPERTIES ({modes})");
            lake.sql(&create).await;

            let mut random = Random(seed);
            let mut model = Model::new();
            for step in [insert, update, merge, insert, delete, merge] {
                let statement = step(&mut random, &mut model);
                lake.sql(&statement).await;
                let mut expected = Vec::from_iter(model.iter().map(|(id, n)| format!("{id} {}", text(*n))));
                expected.sort();
                assert_eq!(lake.sql("SELECT * FROM lake.db.t").await, expected, "seed {seed}, {mode}: {statement}");
            }
            // Both modes rewrite the data files.
            assert_eq!(lake.sql("SELECT count(*) FROM lake.db.t.delete_files").await, ["0"]);
        }
    }
}

#[tokio::test]
async fn a_merge_that_matches_a_row_twice_commits_nothing() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.t USING iceberg AS SELECT 1 AS id, 1 AS n").await;
    let before = lake.snapshot().await;
    let merge =
        "MERGE INTO lake.db.t t USING (VALUES (1, 2), (1, 3)) s(id, n) ON t.id = s.id WHEN MATCHED THEN UPDATE SET *";
    lake.assert_refused(merge, "MERGE_CARDINALITY_VIOLATION").await;
    assert_eq!(lake.snapshot().await, before);
}
