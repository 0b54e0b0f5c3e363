//! Random concurrent writers: the table must be that of some serial order of the statements that succeeded, statements
//! that fail or are cancelled leave no file, and a statement fails only if another one wrote where it read. UPDATE,
//! DELETE and MERGE never fail. `SEEDS=0..1000` runs more seeds.

use std::collections::BTreeSet;

use andiron_plan::spec::SaveMode::{Append, Overwrite};
use andiron_values::SparkError;
use andiron_values::seeded::{Random, seeds};

use super::Program;
use super::schedule::Writer;

const PARTITIONS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    id: usize,
    p: usize,
    v: usize,
}

/// `p = partition AND v % 2 = parity`, or `OR`; either side may be left out.
#[derive(Debug, Clone, Copy)]
struct Condition {
    partition: Option<usize>,
    parity: Option<usize>,
    is_or: bool,
}

impl Condition {
    fn sql(self) -> String {
        let partition = self.partition.map_or("true".to_owned(), |p| format!("p = {p}"));
        let parity = self.parity.map_or("true".to_owned(), |parity| format!("v % 2 = {parity}"));
        format!("{parity} {} {partition}", if self.is_or { "OR" } else { "AND" })
    }

    fn holds(self, row: &Row) -> bool {
        let (partition, parity) =
            (self.partition.is_none_or(|p| row.p == p), self.parity.is_none_or(|r| row.v % 2 == r));
        if self.is_or { partition || parity } else { partition && parity }
    }

    fn only_partition(self) -> Option<usize> {
        self.partition.filter(|_| !self.is_or)
    }
}

#[derive(Debug, Clone)]
enum Statement {
    Append(Row),
    /// An append with `txnAppId` and this `txnVersion`.
    IdempotentAppend(Row, usize),
    /// Appends a row whose `v` is the number of rows that meet the condition.
    AppendCount(Row, Condition),
    Overwrite(Row),
    /// Overwrites the table with its own rows that meet the condition.
    Keep(Condition),
    /// Writes the rows of a partition, or all, again with `dataChange=false`.
    Rearrange(Option<usize>),
    ReplaceWhere(Row),
    DynamicOverwrite(Row),
    /// Changes `v`, and may move the rows to a partition.
    Update(Condition, Option<usize>),
    Delete(Condition),
    /// An upsert by `id`, within the row's partition or in the whole table.
    Merge {
        row: Row,
        in_partition: bool,
        deletes_others: bool,
    },
}

#[derive(Debug, Clone, Default)]
struct Table {
    rows: Vec<Row>,
    txn_version: usize,
    is_partitioned: bool,
}

impl Statement {
    fn random(random: &mut Random, round: usize) -> Self {
        let row = Row { id: random.below(4), p: random.below(PARTITIONS), v: random.below(1000) };
        let partition = (!random.one_in(4)).then(|| random.below(PARTITIONS));
        let condition =
            Condition { partition, parity: random.one_in(2).then(|| random.below(2)), is_or: random.one_in(6) };
        match random.below(16) {
            0 | 1 => Self::Append(row),
            2 | 3 => Self::IdempotentAppend(row, round + 1),
            4 | 5 => Self::AppendCount(row, condition),
            6 if random.one_in(2) => Self::Overwrite(row),
            6 => Self::Keep(condition),
            7 => Self::ReplaceWhere(row),
            8 => Self::DynamicOverwrite(row),
            9 | 10 => Self::Update(condition, random.one_in(3).then_some(row.p)),
            11 | 12 => Self::Delete(condition),
            13 => Self::Rearrange(partition),
            _ => Self::Merge { row, in_partition: random.one_in(2), deletes_others: random.one_in(5) },
        }
    }

    async fn run(&self, program: &Program, is_partitioned: bool) -> Result<(), SparkError> {
        let table = format!("delta.`{}`", program.path("t"));
        let select = |Row { id, p, v }: &Row| format!("SELECT {id} id, {p} p, {v} v");

        let text = match self {
            Self::Append(row) => return program.save(&select(row), "t", Append, &[]).await,
            Self::IdempotentAppend(row, version) => {
                let options = [("txnAppId", "app"), ("txnVersion", &version.to_string())];
                return program.save(&select(row), "t", Append, &options).await;
            }
            Self::Overwrite(row) => return program.save(&select(row), "t", Overwrite, &[]).await,
            Self::Rearrange(partition) => {
                let condition = partition.filter(|_| is_partitioned).map_or("true".to_owned(), |p| format!("p = {p}"));
                let options = [("dataChange", "false"), ("replaceWhere", &condition)];
                return program
                    .save(&format!("SELECT * FROM {table} WHERE {condition}"), "t", Overwrite, &options)
                    .await;
            }
            Self::ReplaceWhere(row) => {
                return program
                    .save(&select(row), "t", Overwrite, &[("replaceWhere", &format!("p = {}", row.p))])
                    .await;
            }
            Self::DynamicOverwrite(row) => {
                return program.save(&select(row), "t", Overwrite, &[("partitionOverwriteMode", "dynamic")]).await;
            }
            Self::AppendCount(Row { id, p, .. }, condition) => {
                format!("INSERT INTO {table} SELECT {id}, {p}, int(count(*)) FROM {table} WHERE {}", condition.sql())
            }
            Self::Keep(condition) => {
                format!("INSERT OVERWRITE {table} SELECT * FROM {table} WHERE {}", condition.sql())
            }
            Self::Update(condition, to) => {
                let moved = to.map_or(String::new(), |p| format!(", p = {p}"));
                format!("UPDATE {table} SET v = (v * 3 + 1) % 1000{moved} WHERE {}", condition.sql())
            }
            Self::Delete(condition) => format!("DELETE FROM {table} WHERE {}", condition.sql()),
            Self::Merge { row, in_partition, deletes_others } => format!(
                "MERGE INTO {table} t USING ({}) s ON t.id = s.id{} WHEN MATCHED THEN UPDATE SET v = (t.v * 7 + s.v) % 1000 \
                 WHEN NOT MATCHED THEN INSERT * {}",
                select(row),
                if *in_partition { format!(" AND t.p = {}", row.p) } else { String::new() },
                if *deletes_others { "WHEN NOT MATCHED BY SOURCE AND t.v % 2 = 0 THEN DELETE" } else { "" }
            ),
        };
        program.sql(&text).await.map(drop)
    }

    fn apply(&self, table: &mut Table) {
        let rows = &mut table.rows;
        match *self {
            Self::IdempotentAppend(_, version) if table.txn_version >= version => {}
            Self::IdempotentAppend(row, version) => {
                rows.push(row);
                table.txn_version = version;
            }
            Self::Rearrange(_) => {}
            Self::Append(row) => rows.push(row),
            Self::AppendCount(row, condition) => {
                rows.push(Row { v: rows.iter().filter(|row| condition.holds(row)).count(), ..row });
            }
            Self::DynamicOverwrite(row) if !table.is_partitioned => *rows = vec![row],
            Self::Overwrite(row) => *rows = vec![row],
            Self::Keep(condition) => rows.retain(|row| condition.holds(row)),
            Self::ReplaceWhere(row) | Self::DynamicOverwrite(row) => {
                rows.retain(|old| old.p != row.p);
                rows.push(row);
            }
            Self::Update(condition, to) => {
                for row in rows.iter_mut().filter(|row| condition.holds(row)) {
                    (row.v, row.p) = ((row.v * 3 + 1) % 1000, to.unwrap_or(row.p));
                }
            }
            Self::Delete(condition) => rows.retain(|row| !condition.holds(row)),
            Self::Merge { row, in_partition, deletes_others } => {
                let matches = |old: &Row| old.id == row.id && (!in_partition || old.p == row.p);
                rows.retain(|old| matches(old) || !deletes_others || old.v % 2 != 0);
                rows.iter_mut().filter(|old| matches(old)).for_each(|old| old.v = (old.v * 7 + row.v) % 1000);
                if !rows.iter().any(matches) {
                    rows.push(row);
                }
            }
        }
        rows.sort_unstable();
    }

    /// The partitions that the statement may read and those that it may write.
    fn partitions(&self) -> [BTreeSet<usize>; 2] {
        let of = |only: Option<usize>| only.map_or_else(|| (0..PARTITIONS).collect(), |p| BTreeSet::from([p]));
        let both = |only: Option<usize>| [of(only), of(only)];
        match *self {
            Self::Append(row) | Self::IdempotentAppend(row, _) => [BTreeSet::new(), of(Some(row.p))],
            Self::AppendCount(row, condition) => [of(condition.only_partition()), of(Some(row.p))],
            Self::Overwrite(_) | Self::Keep(_) => both(None),
            Self::Rearrange(partition) => both(partition),
            Self::ReplaceWhere(row) | Self::DynamicOverwrite(row) => both(Some(row.p)),
            Self::Update(condition, Some(_)) => [of(condition.only_partition()), of(None)],
            Self::Update(condition, None) | Self::Delete(condition) => both(condition.only_partition()),
            Self::Merge { row, in_partition, deletes_others } => {
                both((in_partition && !deletes_others).then_some(row.p))
            }
        }
    }

    fn may_fail_after(&self, winner: &Self, is_partitioned: bool) -> bool {
        if matches!(self, Self::Update(..) | Self::Delete(_) | Self::Merge { .. }) {
            return false;
        }
        let ([read, _], [_, written]) = (self.partitions(), winner.partitions());
        matches!((self, winner), (Self::IdempotentAppend(..), Self::IdempotentAppend(..)))
            || if is_partitioned { !read.is_disjoint(&written) } else { !read.is_empty() }
    }
}

fn texts(table: &Table) -> Vec<String> {
    let mut texts: Vec<String> = table.rows.iter().map(|Row { id, p, v }| format!("{id} {p} {v}")).collect();
    texts.sort();
    texts
}

/// Finds a serial order of the statements that produces these rows, and returns the resulting table.
fn serial_order(table: &Table, statements: &[&Statement], rows: &[String]) -> Option<Table> {
    if statements.is_empty() {
        return (texts(table) == rows).then(|| table.clone());
    }
    (0..statements.len()).find_map(|first| {
        let (mut table, mut rest) = (table.clone(), statements.to_vec());
        rest.remove(first).apply(&mut table);
        serial_order(&table, &rest, rows)
    })
}

/// Runs the statements in a random interleaving. Returns the results of those that were not cancelled, in order of
/// completion.
async fn interleave<'s>(
    program: &Program,
    is_partitioned: bool,
    statements: &'s [Statement],
    random: &mut Random,
) -> Vec<(&'s Statement, Result<(), SparkError>)> {
    let mut running: Vec<_> =
        statements.iter().map(|statement| (statement, Writer::new(statement.run(program, is_partitioned)))).collect();
    let mut results = Vec::new();
    while !running.is_empty() {
        let next = random.below(running.len());
        match running[next].1.step().await {
            Some(result) => results.push((running.remove(next).0, result)),
            None if random.one_in(30) => drop(running.remove(next)),
            None => {}
        }
    }
    results
}

#[tokio::test]
async fn concurrent_statements_are_serializable() {
    let (mut commits, mut conflicts) = (0, std::collections::BTreeMap::<String, usize>::new());
    for seed in seeds(24) {
        let (mut random, program) = (Random(seed), Program::new());
        let rows = (0..6).map(|id| Row { id, p: id % PARTITIONS, v: random.below(1000) }).collect();
        let mut table = Table { rows, txn_version: 0, is_partitioned: seed % 4 != 0 };
        let values: Vec<String> = texts(&table).iter().map(|row| format!("({})", row.replace(' ', ", "))).collect();
        let options: &[_] = if table.is_partitioned { &[("partitionBy", "p")] } else { &[] };
        program
            .save(&format!("SELECT * FROM VALUES {} v(id, p, v)", values.join(", ")), "t", Append, options)
            .await
            .unwrap();

        for round in 0..2 {
            let statements: Vec<_> = (0..4).map(|_| Statement::random(&mut random, round)).collect();
            let results = interleave(&program, table.is_partitioned, &statements, &mut random).await;
            let context = format!("seed {seed}, round {round}, on {table:?}: {results:#?}");

            let mut succeeded: Vec<&Statement> = Vec::new();
            for (statement, result) in results {
                let Err(error) = result else {
                    succeeded.push(statement);
                    continue;
                };
                let class = error.class().filter(|class| class.starts_with("DELTA_CONCURRENT_"));
                *conflicts.entry(class.unwrap_or_else(|| panic!("{context}")).to_owned()).or_default() += 1;
                let has_cause = succeeded.iter().any(|winner| statement.may_fail_after(winner, table.is_partitioned));
                assert!(has_cause, "{statement:?} had no conflict; {context}");
            }
            commits += succeeded.len();

            let rows = program.at("t").await;
            table =
                serial_order(&table, &succeeded, &rows).unwrap_or_else(|| panic!("no order gives {rows:?}; {context}"));
            assert_eq!(program.stray_files("t").await, Vec::<String>::new(), "{context}");
        }
    }
    println!("{commits} statements succeeded; failed: {conflicts:?}");
}
