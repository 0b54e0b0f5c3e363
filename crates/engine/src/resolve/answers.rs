//! Spark's answers, recorded: `testdata/expressions.txt`, `queries.txt`, `values.txt` and `names.txt`. Each line is an expression and what Spark
//! makes of it over the view `t`; adding a case is adding a line.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::fmt::Write as _;
use std::sync::Arc;

use andiron_plan::spec::{Command, Relation, Statement, StructType};
use arrow::array::RecordBatch;
use futures::TryStreamExt;

use crate::datetime::Zone;
use crate::functions::cast::Printer;
use crate::{Engine, EngineOptions, Session, SparkError};

/// Ordinary values, edges, and a row of nulls.
const ROWS: &str = "SELECT nullif(i, 0) AS i, s, l, d, b, ts, dt, dec, arr, ai, st, m, bin, f FROM VALUES
    (1, 'Ann Lee', 5L, 2.675D, true, timestamp'2024-02-29 23:59:59.123456', date'2024-02-29', cast(12.345 AS DECIMAL(10,3)),
        array('a', 'b', null), array(3, 1, 2, 1), named_struct('x', 1, 'y', 'z'), map('k', 'v', 'n', null), X'00FF', float(1.1D)),
    (2, '', 0L, -0.5D, false, timestamp'1969-12-31 23:59:59', date'1970-01-01', cast(-0.005 AS DECIMAL(10,3)),
        cast(array() AS ARRAY<STRING>), cast(array() AS ARRAY<INT>), named_struct('x', cast(null AS INT), 'y', ''),
        cast(map() AS MAP<STRING, STRING>), X'', float(0.07441D)),
    (3, null, null, null, null, null, null, null, null, null, null, null, null, null),
    (-4, ' o\\'neil-smith, x_9  ', -9007199254740993L, 1.0e10D, true, timestamp'2024-03-31 01:30:00', date'2024-12-30',
        cast(1 AS DECIMAL(10,3)), array('ünï'), cast(array(null) AS ARRAY<INT>), named_struct('x', 9, 'y', cast(null AS STRING)),
        map('a', '1'), X'616263', float(16777216.0D)) AS t(i, s, l, d, b, ts, dt, dec, arr, ai, st, m, bin, f)";

fn query(text: &str) -> Result<Relation, SparkError> {
    match andiron_plan::sql::statement(text, &andiron_plan::sql::Parameters::default())? {
        Statement::Query(relation) => Ok(*relation),
        other => panic!("{other:?}"),
    }
}

async fn session() -> Arc<Session> {
    let session = Engine::new(EngineOptions { partitions: 1, ..EngineOptions::default() }).session("u", "answers");
    session.conf().set("spark.sql.session.timeZone", "UTC");
    let view =
        Command::CreateView { input: query(ROWS).unwrap(), name: "t".to_owned(), is_global: false, replace: true };
    session.command(&view).await.unwrap();
    session
}

/// The schema, and the rows with their columns as `show` prints them.
async fn run(session: &Session, text: &str) -> Result<(StructType, Vec<Vec<String>>), SparkError> {
    let resolved = session.resolve(&query(text)?).await?;
    let batches: Vec<RecordBatch> = session.run(&resolved).await?.try_collect().await?;
    let mut rows = Vec::new();
    for batch in &batches {
        let printers: Vec<_> = batch.columns().iter().map(|c| Printer::new(c, Zone::UTC, true).unwrap()).collect();
        for row in 0..batch.num_rows() {
            let cell = |printer: &Printer| {
                let mut text = String::new();
                printer.write_or_null(row, &mut text);
                text
            };
            rows.push(printers.iter().map(cell).collect());
        }
    }
    Ok((resolved.schema()?, rows))
}

/// The cases of a file, their fields apart.
fn cases(text: &'static str) -> Vec<Vec<String>> {
    let plain = |field: &str| {
        let mut out = String::new();
        let mut chars = field.chars();
        while let Some(c) = chars.next() {
            out.push(match (c, c == '\\') {
                (_, true) => match chars.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    other => other.unwrap_or('\\'),
                },
                (c, _) => c,
            });
        }
        out
    };
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    lines.map(|line| line.split('\t').map(plain).collect()).collect()
}

fn told(differences: &[String]) {
    assert!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expressions_have_sparks_type_and_value() {
    let session = session().await;
    let mut differences = Vec::new();
    for chunk in cases(include_str!("../../testdata/expressions.txt")).chunks(25) {
        // Many at once is faster; where one fails, each has to be asked by itself.
        let list = |cases: &[Vec<String>]| {
            let mut text = "SELECT i AS row_".to_owned();
            cases.iter().enumerate().for_each(|(n, case)| write!(text, ", {} AS c{n}", case[0]).unwrap());
            text + " FROM t ORDER BY row_"
        };
        let all = run(&session, &list(chunk)).await.ok();
        for (n, case) in chunk.iter().enumerate() {
            let (schema, rows, at) = match &all {
                Some((schema, rows)) => (schema.clone(), rows.clone(), n + 1),
                None => match run(&session, &list(std::slice::from_ref(case))).await {
                    Ok((schema, rows)) => (schema, rows, 1),
                    Err(error) => {
                        differences.push(format!("{}\n    {error}", case[0]));
                        continue;
                    }
                },
            };
            let field = &schema.fields[at];
            let null = if field.nullable { "" } else { " not null" };
            let mut got = vec![format!("{}{null}", andiron_plan::types::simple_string(&field.data_type))];
            got.extend(rows.iter().map(|row| row[at].clone()));
            let mut wanted = case[1..].to_vec();
            if wanted.len() == 2 {
                wanted.resize(5, case[2].clone());
            }
            if got != wanted {
                differences.push(format!("{}\n    Spark {wanted:?}\n    here  {got:?}", case[0]));
            }
        }
    }
    told(&differences);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_have_sparks_schema_and_rows() {
    let session = session().await;
    let mut differences = Vec::new();
    for case in cases(include_str!("../../testdata/queries.txt")) {
        let got = match run(&session, &format!("SELECT {} FROM t", case[0])).await {
            Ok((schema, rows)) => {
                let mut rows: Vec<String> = rows.iter().map(|row| row.join("|")).collect();
                rows.sort();
                let schema = andiron_plan::types::simple_string(&andiron_plan::spec::DataType::Struct(schema));
                std::iter::once(schema).chain(rows).collect()
            }
            Err(error) => vec![format!("error {}", error.class().unwrap_or("without a class")), error.to_string()],
        };
        let mut wanted = case[1..].to_vec();
        wanted[1..].sort();
        let same = if wanted[0].starts_with("error ") { got[0] == wanted[0] } else { got == wanted };
        if !same {
            differences.push(format!("{}\n    Spark {wanted:?}\n    here  {got:?}", case[0]));
        }
    }
    told(&differences);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn functions_give_what_their_documentation_shows() {
    let session = session().await;
    let mut differences = Vec::new();
    for case in cases(include_str!("../../testdata/values.txt")) {
        let got = match run(&session, &format!("SELECT {}", case[0])).await {
            Ok((_, rows)) => rows.iter().map(|row| row.join("|")).collect::<Vec<_>>().join("/"),
            Err(error) => error.to_string(),
        };
        if got != case[1] {
            differences.push(format!("{}\n    Spark {}\n    here  {got}", case[0], case[1]));
        }
    }
    told(&differences);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_without_a_name_are_called_as_spark_calls_them() {
    let session = session().await;
    let mut differences = Vec::new();
    for case in cases(include_str!("../../testdata/names.txt")) {
        let schema = match query(&format!("SELECT {}", case[0])) {
            Ok(relation) => session.analyze_schema(&relation).await,
            Err(error) => Err(error),
        };
        let got = match schema {
            Ok(schema) => {
                let field = &schema.fields[0];
                vec![field.name.clone(), andiron_plan::types::simple_string(&field.data_type)]
            }
            Err(error) => vec![error.to_string()],
        };
        if got != case[1..] {
            differences.push(format!("{}\n    Spark {:?}\n    here  {got:?}", case[0], &case[1..]));
        }
    }
    told(&differences);
}
