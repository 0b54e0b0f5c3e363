//! Tests of the files that a scan skips, and of the rows that it reads in the others. `SEEDS=0..1000` runs more seeds.

mod random_table;

use andiron_plan::spec::SaveMode::Append;
use andiron_values::seeded::{Random, seeds};

use self::random_table::{COLUMNS, Column, ROWS_MAX, Writer};
use super::Program;

const FILTERS: usize = 12;

fn random_filter(random: &mut Random, depth: usize) -> String {
    let Column(name, data_type, values) = &COLUMNS[random.below(COLUMNS.len())];
    let value = |random: &mut Random| format!("CAST('{}' AS {data_type})", values[random.below(values.len())]);
    let operator = ["=", "<", "<=", ">", ">=", "!=", "<=>"][random.below(7)];
    match random.below(if depth == 0 { 9 } else { 13 }) {
        0 => format!("{name} IS {} NULL", ["", "NOT"][random.below(2)]),
        1 => format!("{name} IN ({}, {})", value(random), value(random)),
        2 => format!("id {operator} {}", random.below(6 * ROWS_MAX)),
        3 => format!("id IN ({})", Vec::from_iter((0..25).map(|_| random.below(3 * ROWS_MAX).to_string())).join(", ")),
        4 if *data_type == "string" => format!("{name} LIKE concat({}, '%')", value(random)),
        4..9 => format!("{name} {operator} {}", value(random)),
        9 => format!("NOT ({})", random_filter(random, depth - 1)),
        kind => {
            let (left, right) = (random_filter(random, depth - 1), random_filter(random, depth - 1));
            format!("({left}) {} ({right})", if kind == 10 { "AND" } else { "OR" })
        }
    }
}

impl Program {
    /// The ids of some rows, in their order.
    async fn ids(&self, rows: &str) -> Vec<usize> {
        let list = self.sql(&format!("SELECT collect_list(id) FROM ({rows})")).await;
        let list = list.unwrap_or_else(|error| panic!("{rows}: {error}")).concat();
        list.split(['[', ']', ',', ' ']).filter(|id| !id.is_empty()).map(|id| id.parse().unwrap()).collect()
    }

    /// Makes scans divide files of any size among several partitions.
    fn split_files(&self) {
        let state = self.session.for_connectors().context().state_ref();
        let mut state = state.write();
        let options = state.config_mut().options_mut();
        (options.optimizer.repartition_file_min_size, options.execution.target_partitions) = (0, 5);
        options.execution.use_row_number_estimates_to_optimize_partitioning = false;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filtered_scan_has_the_rows_of_a_filter_over_the_whole_table() {
    for seed in seeds(8) {
        let (mut random, program) = (Random(seed), Program::new());
        let root = program.folder.path().join("t");
        let all = Writer { random: &mut random, root: &root, is_mapped: seed % 2 == 1 }.write();
        if seed % 4 >= 2 {
            program.split_files();
        }
        let table = format!("delta.`{}`", root.display());
        assert_eq!(program.ids(&format!("SELECT id FROM {table}")).await, all, "seed {seed}");

        for index in 0..FILTERS {
            let filter = if index == 0 { "true".to_owned() } else { random_filter(&mut random, 2) };
            let (context, limit) = (format!("seed {seed}: {filter}"), 1 + random.below(ROWS_MAX));
            // No filter passes a limit.
            let mut ids = program.ids(&format!("SELECT id FROM (FROM {table} LIMIT 1000) WHERE {filter}")).await;
            let rows = format!("SELECT id FROM {table} WHERE {filter}");
            assert_eq!(program.ids(&rows).await, ids, "{context}");

            let count = format!("SELECT count(*) FROM {table} WHERE {filter}");
            assert_eq!(program.sql(&count).await.unwrap(), [ids.len().to_string()], "{context}");

            let is_reversed = random.one_in(2);
            if is_reversed {
                ids.reverse();
            }
            ids.truncate(limit);
            let first = format!("{rows} {} LIMIT {limit}", if is_reversed { "ORDER BY id DESC" } else { "" });
            assert_eq!(program.ids(&first).await, ids, "{context}");
        }
    }
}

#[tokio::test]
async fn a_file_is_not_opened_if_the_log_excludes_it_or_has_all_that_is_read() {
    for mode in ["none", "name"] {
        let program = Program::new();
        let options = [("partitionBy", "p"), ("delta.columnMapping.mode", mode)];
        let columns = "id, id div 10 p, concat('s', id) s, id / 2 f, decimal(id) m, timestamp_seconds(id) t";
        for (range, optional) in [("1, 4", "null"), ("11, 16", "id")] {
            let rows = format!("SELECT {columns}, int({optional}) optional FROM range({range}, 1, 1)");
            program.save(&rows, "t", Append, &options).await.unwrap();
        }
        let path = program.action("t", "add")["path"].as_str().unwrap().to_owned();
        std::fs::remove_file(program.folder.path().join("t").join(path)).unwrap();

        let table = format!("delta.`{}`", program.path("t"));
        let sum = async |filter: &str| program.sql(&format!("SELECT sum(id) FROM {table} WHERE {filter}")).await;
        let many = format!("id IN ({})", Vec::from_iter((-30..10).map(|id| id.to_string())).join(", "));
        let by_bounds = ["id < 11", "s >= 's2' OR s = 's1'", "f <= 5", "m < 11", "t < timestamp_seconds(11)", &many];
        for filter in by_bounds.into_iter().chain(["optional IS NULL", "p = 0", "p % 2 = 0", "p = 0 OR id > 15"]) {
            assert_eq!(sum(filter).await.unwrap(), ["6"], "{mode}: {filter}");
        }
        assert!(sum("id <= 11").await.is_err());

        for (query, expected) in [
            (format!("SELECT count(*) FROM {table}"), "8"),
            (format!("SELECT count(*) FROM (FROM {table} LIMIT 7)"), "7"),
            (format!("SELECT p, count(*) FROM {table} GROUP BY p"), "0 3,1 5"),
        ] {
            assert_eq!(program.sql(&query).await.unwrap().join(","), expected, "{mode}: {query}");
        }
    }
}

#[tokio::test]
async fn random_tables_have_skipped_and_split_files() {
    let program = Program::new();
    let root = program.folder.path().join("t");
    Writer { random: &mut Random(1), root: &root, is_mapped: true }.write();
    let plan = async |filter: &str| {
        program
            .sql(&format!("EXPLAIN SELECT id FROM delta.`{}` WHERE {filter}", root.display()))
            .await
            .unwrap()
            .concat()
    };
    let files = |plan: &str| plan.matches(".parquet").count();
    assert!(files(&plan("o.n < -7").await) < files(&plan("o.n + id < 0").await));

    program.split_files();
    let split = plan("true").await;
    assert!(split.contains(".parquet:0.."), "{split}");
}
