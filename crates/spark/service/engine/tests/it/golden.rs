//! Runs the golden corpus, `testdata/golden`: SQL with Apache Spark's recorded answers. docs/development/golden.md has
//! the format.

mod calls;
mod corpus;
mod rubbish;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_plan::spec::{Command, Statement, StructField};
use andiron_plan::sql::{Parameters, statement, statement_in};
use andiron_values::SparkError;
use andiron_values::conf::SparkVersion;
use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use arrow::array::RecordBatch;
use futures::{FutureExt as _, TryStreamExt as _};

use andiron_engine::{CommandOutcome, Engine, EngineOptions, Session};
use corpus::Entry;

fn session(warehouse: &Path) -> Arc<Session> {
    let options = EngineOptions { partitions: 1, warehouse_dir: warehouse.to_owned(), ..EngineOptions::default() };
    let session = Engine::new(options).session("u", "golden");
    session.conf().insert("spark.sql.session.timeZone", "UTC");
    session.conf().set_version(SparkVersion { major: 4, minor: 3 });
    session
}

/// A statement's result in the form of the corpus. With a seed, the plan runs with rubbish below its nulls.
async fn answer(session: &Session, text: &str, rubbish: Option<u64>) -> Result<String, SparkError> {
    let command = Command::Sql(Box::new(statement_in(text, &Parameters::default(), session.conf().dialect())?));
    let (CommandOutcome::Query(relation) | CommandOutcome::Rows(relation)) = session.command(&command).await? else {
        return Ok("\t".to_owned());
    };
    let mut resolved = session.resolve(&relation).await?;
    match rubbish {
        Some(seed) => resolved.plan = rubbish::disturbed_plan(resolved.plan, seed % 2 == 0)?,
        None => calls::check_round_trips(session, &resolved.plan),
    }

    let schema = resolved.schema()?;
    let header = |part: fn(&StructField) -> String| schema.fields.iter().map(part).collect::<Vec<_>>();
    let mut lines = vec![
        header(|field| field.name.clone()),
        header(|f| andiron_plan::types::simple_string(&f.data_type) + if f.nullable { "" } else { " not null" }),
    ];

    let zone = Zone::of_session(&session.conf().time_zone_name())?;
    for batch in session.run(&resolved).await?.try_collect::<Vec<RecordBatch>>().await? {
        let printers = batch
            .columns()
            .iter()
            .zip(&resolved.columns)
            .zip(batch.schema_ref().fields())
            .map(|((c, of), field)| Printer::of_column(c, zone, &of.spark_type(field)?))
            .collect::<Result<Vec<_>, _>>()?;
        let cell = |printer: &Printer, row: usize| {
            let mut text = String::new();
            printer.write_or_null(row, &mut text);
            text
        };
        lines.extend((0..batch.num_rows()).map(|row| printers.iter().map(|printer| cell(printer, row)).collect()));
    }
    Ok(lines.iter().map(|cells| corpus::escape(&cells.join("|"))).collect::<Vec<_>>().join("\t"))
}

/// Chooses the queries that run with rubbish.
#[derive(Clone, Copy)]
struct Sample {
    seed: u64,
    one_in: u64,
}

impl Sample {
    fn draw(self, query: &str) -> u64 {
        let mut hasher = DefaultHasher::new();
        query.hash(&mut hasher);
        hasher.finish().wrapping_add(self.seed)
    }

    /// Other statements always run, because later cases may depend on them.
    fn skips(self, query: &str) -> bool {
        query.starts_with("SELECT") && !(self.draw(query) / 2).is_multiple_of(self.one_in)
    }
}

#[derive(Default)]
struct Report {
    rubbish: Option<Sample>,
    /// The number of cases, and of those that differ, by aspect.
    counts: BTreeMap<&'static str, usize>,
    failures: Vec<String>,
}

impl Report {
    /// Runs a case in its modes and sets the aspects in which it differs.
    async fn check_case(&mut self, session: &Session, entry: &mut Entry, query: &str, ordered: bool) {
        assert!(!entry.answers.is_empty(), "no answer, run `cargo xtask golden`: {query}");
        if self.rubbish.is_some_and(|sample| sample.skips(query)) {
            return;
        }
        let (mut found, mut failure, rubbish) = (BTreeSet::new(), None, self.rubbish.map(|sample| sample.draw(query)));
        for (mode, ansi) in [("legacy", "false"), ("ansi", "true")] {
            let Some((_, spark)) = entry.answers.iter().find(|(m, _)| m == mode || m == "both") else { continue };
            session.conf().insert("spark.sql.ansi.enabled", ansi);
            let (ours, message) = match AssertUnwindSafe(answer(session, query, rubbish)).catch_unwind().await {
                Ok(Ok(answer)) => (answer, String::new()),
                Ok(Err(e)) => (e.class().unwrap_or("UNCLASSIFIED").to_owned(), corpus::escape(e.message())),
                Err(_) => ("PANIC".to_owned(), String::new()),
            };

            let aspects = corpus::compare(spark, &ours, ordered);
            if aspects.iter().any(|a| !found.contains(a) && !entry.differs.iter().any(|known| known == a)) {
                *failure.get_or_insert_with(|| query.to_owned()) +=
                    &format!("\n  {mode}: {}\n    Spark {spark}\n    here  {ours} {message}", aspects.join(", "));
            }
            found.extend(aspects);
        }

        self.failures.extend(failure);
        for key in found.iter().chain(&["cases"]).chain(found.is_empty().then_some(&"same")) {
            *self.counts.entry(key).or_default() += 1;
        }
        entry.differs = found.into_iter().filter(|aspect| *aspect != "panic").map(str::to_owned).collect();
    }

    async fn check_file(&mut self, entries: &mut [Entry]) {
        let warehouse = tempfile::tempdir().unwrap();
        let session = session(warehouse.path());

        // The text after the select list; none while the cases are whole statements.
        let mut from = Some(String::new());
        for entry in entries.iter_mut().filter(|entry| !entry.line.is_empty() && !entry.line.starts_with('#')) {
            let line = entry.line.clone();
            session.conf().insert("spark.sql.ansi.enabled", "false");
            match line.split_once(' ').unwrap_or((&line, "")) {
                ("%spark", "3.5") => session.conf().set_version(SparkVersion::V3_5),
                ("%modes", _) => {}
                ("%queries", _) => from = None,
                ("%from", "") => from = Some(String::new()),
                ("%from", relation) => from = Some(format!(" FROM {relation}")),
                ("%set", setting) => {
                    let (key, value) = setting.split_once('=').expect(&line);
                    session.conf().insert(key, value);
                }
                ("%sql", text) => drop(answer(&session, text, None).await.expect(&line)),
                ("%view", view) => {
                    // As the view of a DataFrame, which is not resolved again for every case.
                    let (name, query) = view.split_once(' ').expect(&line);
                    let Ok(Statement::Query(query)) = statement(query, &Parameters::default()) else {
                        panic!("{line}")
                    };
                    let view =
                        Command::CreateView { input: *query, name: name.to_owned(), is_global: false, replace: true };
                    session.command(&view).await.expect(&line);
                }
                _ => {
                    let (query, ordered) = match &from {
                        Some(from) => (format!("SELECT {line}{from}"), !line.to_uppercase().contains(" OVER ")),
                        None => (line.clone(), corpus::is_sorted(&line)),
                    };
                    self.check_case(&session, entry, &query, ordered).await;
                }
            }
        }
    }
}

// The corpus is three tests, so that each run of `make test` has one of them.
#[test]
fn answers_are_sparks_in_the_first_third() {
    check_files(&third_of_corpus(0), None);
}

#[test]
fn answers_are_sparks_in_the_second_third() {
    check_files(&third_of_corpus(1), None);
}

#[test]
fn answers_are_sparks_in_the_last_third() {
    check_files(&third_of_corpus(2), None);
}

/// `RUBBISH=SEED` runs all cases.
#[test]
fn rubbish_below_nulls_changes_no_answer() {
    let all = std::env::var("RUBBISH").ok().map(|seed| Sample { seed: seed.parse().unwrap(), one_in: 1 });
    check_files(&chosen_files(), all.or(Some(Sample { seed: 0, one_in: 16 })));
}

/// The files that `GOLDEN` names, else all.
fn chosen_files() -> Vec<PathBuf> {
    match std::env::var("GOLDEN") {
        Ok(names) => names.split(',').map(|name| corpus::folder().join(name).with_extension("txt")).collect(),
        Err(_) => corpus::files(),
    }
}

fn third_of_corpus(third: usize) -> Vec<PathBuf> {
    chosen_files().into_iter().skip(third).step_by(3).collect()
}

fn check_files(files: &[PathBuf], rubbish: Option<Sample>) {
    let check = |files: Vec<&PathBuf>| {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut report = Report { rubbish, ..Report::default() };
        for path in files {
            let mut entries = corpus::read(path);
            runtime.block_on(report.check_file(&mut entries));
            if rubbish.is_none() && std::env::var_os("UPDATE").is_some() {
                corpus::write(path, &entries);
            }
        }
        report
    };

    let [mut report, other] = std::thread::scope(|scope| {
        let halves = [0, 1].map(|first| {
            let half = files.iter().skip(first).step_by(2).collect();
            std::thread::Builder::new().stack_size(16 << 20).spawn_scoped(scope, move || check(half)).unwrap()
        });
        halves.map(|half| half.join().unwrap())
    });

    other.counts.into_iter().for_each(|(key, count)| *report.counts.entry(key).or_default() += count);
    report.failures.extend(other.failures);
    println!("{}\n{:?}", report.failures.join("\n"), report.counts);
    assert!(report.failures.is_empty(), "{} cases differ from Spark in a new way", report.failures.len());
}

/// Each function in Spark's own list is either refused by name or called in a case whose values are Spark's.
/// SHOW FUNCTIONS lists the latter.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_function_has_cases_or_is_refused_by_name() {
    // These need Spark's connectors; their answers are in `testdata/records`.
    const RECORDED_ELSEWHERE: [&str; 2] = ["_avro", "_protobuf"];
    let entries: Vec<Entry> = corpus::files().iter().flat_map(|path| corpus::read(path)).collect();
    let proves = |entry: &&Entry| {
        entry.answers.iter().any(|(_, answer)| answer.contains('\t'))
            && !entry.differs.iter().any(|aspect| aspect == "value" || aspect == "refused")
    };
    let cases: String =
        entries.iter().filter(proves).map(|entry| format!(" {}\n", entry.line.to_lowercase())).collect();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let called: BTreeSet<&str> = cases.split('(').filter_map(|before| before.rsplit(|c| !is_word(c)).next()).collect();

    let list = entries.iter().find(|entry| entry.line == "SHOW SYSTEM FUNCTIONS").unwrap();
    let warehouse = tempfile::tempdir().unwrap();
    let (session, mut missing) = (session(warehouse.path()), Vec::new());
    let mut supported = BTreeSet::new();
    for name in list.answers[0].1.split('\t').skip(2) {
        let is_operator =
            !name.starts_with(is_word) || ["and", "or", "not", "in", "between", "case", "when", "div"].contains(&name);
        if called.contains(name)
            || (is_operator && cases.contains(&format!(" {name}")))
            || RECORDED_ELSEWHERE.iter().any(|end| name.ends_with(end))
        {
            supported.insert(name);
            continue;
        }
        let is_refusal = |error: SparkError| error.message().contains(&format!("not supported: the function {name}"));
        if !answer(&session, &format!("SELECT {name}()"), None).await.is_err_and(is_refusal) {
            missing.push(name);
        }
    }
    assert!(missing.is_empty(), "functions without cases: {missing:?}");

    let listed = BTreeSet::from_iter(include_str!("../../src/command/show_functions.txt").split_whitespace());
    let wrong = Vec::from_iter(supported.symmetric_difference(&listed));
    assert!(wrong.is_empty(), "to add to or remove from command/show_functions.txt: {wrong:?}");
}
