//! The inserts into a table without a key, each once however often Debezium sends it.
//!
//! Their `_key` is `#ROW|EVENT|TRANSACTION|FILE`, with as many of these hashes as the connector provides. The table can have a
//! repeated insert under two other keys: `#ROW` alone, which earlier builds have stored, and one with the same `TRANSACTION` and
//! another `FILE`, from the server before a failover. The repeated insert then takes the place of that row.

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;

use super::fold::{Change, Place, Row, Source};
use super::rows::Output;
use super::run::{Run, differ};

/// The SQL of what a stored row is looked up by.
pub(super) const TRANSACTION_OR_KEY: &str =
    "if(startswith(_key, '#') AND split_part(_key, '|', 3) <> '', split_part(_key, '|', 3), _key)";
pub(super) const FILE: &str = "split_part(_key, '|', 4)";

/// The SQL of `_key`, from a column with the decoder's texts.
pub fn key_of_insert(texts: &str) -> String {
    let parts = [("text", 64), ("event", 16), ("transaction", 32), ("file", 16)];
    let hashes = parts.map(|(name, digits)| format!("left(sha2({texts}.`{name}`, 256), {digits})"));
    format!("if({texts} IS NULL, NULL, concat('#', concat_ws('|', {})))", hashes.join(", "))
}

/// The key that earlier builds have given the row, if it is another.
fn former_key(key: &str) -> Option<&str> {
    key.starts_with('#').then(|| key.split_once('|')).flatten().map(|(former, _)| former)
}

pub(super) fn transaction_and_file(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix('#')?.splitn(3, '|').nth(2)?.split_once('|')
}

/// The values of [`TRANSACTION_OR_KEY`] in the rows that a change with this key concerns.
pub(super) fn lookups(key: &str) -> impl Iterator<Item = &str> {
    let own = transaction_and_file(key).map_or(key, |(transaction, _)| transaction);
    former_key(key).into_iter().chain([own])
}

struct Entry {
    key: String,
    row: Row,
    is_stored: bool,
    /// The repeated insert that has taken its place.
    replaced_by: Option<Place>,
}

/// Identical rows of one origin that no part of their records tells apart.
struct Copies {
    first: Source,
    captured_ns: HashSet<i64>,
    /// The partitions and offsets of their records.
    records: Vec<(i64, i64)>,
    /// Their positions among the entries.
    entries: Vec<usize>,
}

enum Verdict {
    /// The insert is of one more identical row.
    Further,
    Ignored,
    /// A later task has sent it.
    Repeated,
}

impl Copies {
    fn may_have(&self, source: &Source) -> bool {
        !differ(&self.first.run.origin, &source.run.origin)
    }

    /// A task sends each row once, but its producer may repeat the record.
    fn verdict(&self, source: &Source) -> Verdict {
        let is_same_run = !source.run.id.is_empty() && source.run.id == self.first.run.id;
        let is_unidentified = source.position.is_none() && source.run.id.is_empty();
        let is_replayed =
            source.run.replayed_offset.is_some() && self.records.contains(&(source.partition, source.offset));
        if is_replayed || source.captured_ns.is_some_and(|time| self.captured_ns.contains(&time)) {
            Verdict::Ignored
        } else if is_same_run || source.is_snapshot || is_unidentified {
            Verdict::Further
        } else {
            self.verdict_of_other_task(source)
        }
    }

    fn verdict_of_other_task(&self, source: &Source) -> Verdict {
        if source.timestamp_us < self.first.timestamp_us { Verdict::Ignored } else { Verdict::Repeated }
    }
}

/// Adds an entry to the copies of its origin.
fn add_copy(origins: &mut Vec<Copies>, source: &Source, entry: usize) {
    let record = (source.partition, source.offset);
    if let Some(copies) = origins.iter_mut().find(|copies| copies.may_have(source)) {
        copies.captured_ns.extend(source.captured_ns);
        copies.records.push(record);
        copies.entries.push(entry);
    } else {
        let captured_ns = HashSet::from_iter(source.captured_ns);
        origins.reserve_exact(1);
        origins.push(Copies { first: source.clone(), captured_ns, records: vec![record], entries: vec![entry] });
    }
}

/// A key, and for a row without a position the time of its commit, which a former key does not cover.
type Identity = (String, Option<i64>);

fn identity(key: &str, source: &Source) -> Identity {
    (key.to_owned(), source.committed_us.filter(|_| source.position.is_none()))
}

#[derive(Default)]
pub(super) struct Keyless {
    entries: Vec<Entry>,
    by_identity: HashMap<Identity, Vec<Copies>>,
    /// By transaction, and then by file.
    by_transaction: HashMap<String, IndexMap<String, Vec<Copies>>>,
}

impl Keyless {
    /// Adds a row of the table.
    pub(super) fn restore(&mut self, stored: Change) {
        self.add(stored, true);
    }

    pub(super) fn insert(&mut self, change: Change) {
        let Some(key) = &change.key else { return };
        let source = &change.source;
        let mut replaced = Vec::new();
        let mut is_known_elsewhere = false;

        // The next task sends all rows of a key again.
        if let Some(origins) = self.by_identity.get_mut(&identity(key, source))
            && let Some(at) = origins.iter().position(|copies| copies.may_have(source))
        {
            match origins[at].verdict(source) {
                Verdict::Further => {}
                Verdict::Ignored => return,
                Verdict::Repeated => replaced = origins.remove(at).entries,
            }
        }

        // Under another key it accounts for one row.
        let mut account = |verdict, copies: &mut Copies| match verdict {
            Verdict::Further => {}
            Verdict::Ignored => is_known_elsewhere = true,
            Verdict::Repeated => {
                let mut entries = std::iter::from_fn(|| copies.entries.pop());
                replaced.extend(entries.find(|at| self.entries[*at].replaced_by.is_none()));
            }
        };
        if let Some(former) = former_key(key) {
            for time in [None].into_iter().chain(source.committed_us.map(Some)) {
                let mut origins = self.by_identity.get_mut(&(former.to_owned(), time)).into_iter().flatten();
                if let Some(copies) = origins.find(|copies| copies.may_have(source)) {
                    account(copies.verdict(source), copies);
                }
            }
        }
        if let Some((transaction, file)) = transaction_and_file(key) {
            let files = self.by_transaction.get_mut(transaction).into_iter().flatten();
            let others = files.filter(|(other, _)| *other != file).flat_map(|(_, origins)| origins);
            for copies in others.filter(|copies| copies.may_have(source)) {
                account(copies.verdict_of_other_task(source), copies);
            }
        }

        if is_known_elsewhere && replaced.is_empty() {
            return;
        }
        for at in replaced {
            self.entries[at].replaced_by = Some(change.row.place);
        }
        self.add(change, false);
    }

    fn add(&mut self, Change { key, source, row, .. }: Change, is_stored: bool) {
        let Some(key) = key else { return };
        let entry = self.entries.len();
        add_copy(self.by_identity.entry(identity(&key, &source)).or_default(), &source, entry);
        if let Some((transaction, file)) = transaction_and_file(&key) {
            let files = self.by_transaction.entry(transaction.to_owned()).or_default();
            add_copy(files.entry(file.to_owned()).or_default(), &source, entry);
        }
        self.entries.push(Entry { key, row, is_stored, replaced_by: None });
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.by_identity.values().flatten().map(|copies| &*copies.first.run)
    }

    /// The rows for the MERGE. It can delete only all rows of a key, so those that stay are inserted again. Of them only
    /// `own_columns` were read; their other values are those of the repeated insert.
    pub(super) fn into_outputs(self, own_columns: [usize; 2]) -> Vec<Output> {
        let mut outputs = Vec::new();
        let mut rewritten = HashMap::new();
        for entry in self.entries.iter().filter(|entry| entry.is_stored) {
            if let Some(values) = entry.replaced_by
                && rewritten.insert(entry.key.clone(), values).is_none()
            {
                outputs.push(("d", entry.row.clone()));
            }
        }
        for Entry { key, row, is_stored, .. } in self.entries.into_iter().filter(|it| it.replaced_by.is_none()) {
            if !is_stored {
                outputs.push(("c", row));
            } else if let Some(&place) = rewritten.get(&key) {
                let others = own_columns.map(|column| (column, row.place)).into();
                outputs.push(("c", Row { place, others, ..row }));
            }
        }
        outputs
    }
}
