//! Compares the rules and options with `docs/development/optimizer.md`.

use std::collections::BTreeSet;

use andiron_operators::memory::QueryMemory;
use datafusion::execution::{SessionState, SessionStateBuilder};

use crate::optimizer::Rules;

const PAGE: &str = include_str!("../../../../../../docs/development/optimizer.md");

fn state(rules: Rules) -> SessionState {
    super::context(2, &QueryMemory::new(Some(1 << 30), &[]), rules).state()
}

fn rule_names(state: &SessionState) -> BTreeSet<&str> {
    let analyzers = state.analyzer().rules.iter().map(|rule| rule.name());
    let logical = state.optimizers().iter().map(|rule| rule.name());
    analyzers.chain(logical).chain(state.physical_optimizers().iter().map(|rule| rule.name())).collect()
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The rules of the tables with a header, in the rows whose second cell passes a test.
fn listed(header: &str, test: fn(&str) -> bool) -> BTreeSet<&'static str> {
    let rows = PAGE.split("\n\n").filter(|block| block.starts_with(header)).flat_map(str::lines);
    let cells = rows.map(|row| row.split('|').map(str::trim).collect::<Vec<_>>());
    cells.filter(|cells| test(cells[2])).flat_map(|cells| code_spans(cells[1])).collect()
}

#[test]
fn the_listed_rules_run() {
    assert_eq!(rule_names(&state(Rules::All)), listed("| rule | necessary |", |necessary| necessary != "only then"));
    assert_eq!(rule_names(&state(Rules::Necessary)), listed("| rule | necessary |", |necessary| !necessary.is_empty()));
}

#[test]
fn each_rule_of_datafusion_runs_or_is_listed_as_left_out() {
    let (theirs, ours) = (SessionStateBuilder::new().build(), state(Rules::All));
    assert_eq!(&rule_names(&theirs) - &rule_names(&ours), listed("| rule | why not |", |_| true));
}

#[test]
fn each_option_is_listed_with_its_value() {
    let (_, section) = PAGE.split_once("## Options").unwrap();
    let listed: BTreeSet<&str> = code_spans(section).collect();
    let is_listed = |name: &str, value: &str| listed.contains(name) || listed.contains(&*format!("{name}={value}"));

    let entries = state(Rules::All).config_options().entries();
    let unlisted = entries.iter().filter_map(|entry| {
        let name =
            entry.key.strip_prefix("datafusion.optimizer.").or(entry.key.strip_prefix("datafusion.execution."))?;
        let is_for_writing = name.starts_with("parquet.content_defined_chunking.")
            || (name.starts_with("parquet.") && entry.description.trim_start().starts_with("(writing)"));
        let value = entry.value.as_deref().unwrap_or_default();
        (!is_for_writing && !is_listed(name, value)).then(|| format!("{name}={value}"))
    });
    assert_eq!(unlisted.collect::<Vec<_>>(), [""; 0]);
}
