//! An insert whose key still has a row. The new row covers the earlier one.
//!
//! A key that is checked only at the end of a statement or transaction can have two rows until then, as in `SET id = id + 1`.
//! The delete of one of them has all its values, because such a key cannot identify a row in the log. So a fingerprint of the
//! values tells which row it deletes. If no delete follows, the database has removed the covered row without a record.

use std::collections::{BTreeMap, HashMap, HashSet};

use andiron_plan::spec::StructType;
use andiron_plan::types::quoted;

use super::fold::{Change, Fold, Op, Place, Row, Source, less};
use super::run::{Flag, differ};
use super::{JSON_TIME_FORMATS, captured_columns};

/// Stands before the fingerprint of a deleted row in the stored text.
const DELETED: char = 'd';

/// The SQL of a row's fingerprint. It leaves out nulls, and the fields that Connect adds to an unwrapped row.
pub(super) fn fingerprint(columns: &StructType) -> String {
    let names = captured_columns(columns).filter(|column| !column.name.starts_with("__"));
    let names = String::from_iter(names.map(|column| format!(", {}", quoted(&column.name))));
    format!("xxhash64(to_json(struct(_key{names}), map({JSON_TIME_FORMATS}, 'ignoreNullFields', 'true')))")
}

/// The other rows that a row's key has had in the transaction of its last change.
#[derive(Debug, Clone, Default)]
pub(super) struct Duplicates {
    covered: Vec<Covered>,
    /// The fingerprint of the covered row that this change has deleted. Its tombstone and its repetitions are yet to come.
    deleted: Option<i64>,
}

#[derive(Debug, Clone)]
struct Covered {
    fingerprint: Option<i64>,
    /// Whether the new row has had another key before.
    is_by_key_change: bool,
    /// False if it is a row of a snapshot, which may have been the new row already.
    is_certain: bool,
}

impl Duplicates {
    pub(super) fn parse(text: &str) -> Option<Box<Self>> {
        let mut own = Self::default();
        for word in text.split(',').filter(|word| !word.is_empty()) {
            match word.strip_prefix(DELETED) {
                Some(number) => own.deleted = number.parse().ok(),
                None => {
                    own.covered.push(Covered {
                        fingerprint: word.parse().ok(),
                        is_by_key_change: true,
                        is_certain: true,
                    });
                }
            }
        }
        own.boxed()
    }

    pub(super) fn text(&self) -> String {
        let covered = self.covered.iter().filter_map(|row| row.fingerprint).map(|number| number.to_string());
        Vec::from_iter(covered.chain(self.deleted.map(|number| format!("{DELETED}{number}")))).join(",")
    }

    fn boxed(self) -> Option<Box<Self>> {
        (!self.covered.is_empty() || self.deleted.is_some()).then(|| Box::new(self))
    }
}

/// Decides about the changes of keys that have a row.
#[derive(Default)]
pub(super) struct Resolver {
    /// The position of `_source` among the columns.
    pub(super) source_column: usize,
    /// Those of the rows of the [`contested_keys`].
    pub(super) fingerprints: HashMap<Place, i64>,
    /// For each origin, the first change whose covered row no record has deleted.
    pub(super) missed_deletes: BTreeMap<String, Source>,
    /// A delete that has removed a row together with one that it covered.
    pub(super) unresolved: Option<Source>,
    /// A row whose snapshot has had a different row with its key.
    pub(super) ambiguous: Option<Source>,
}

impl Resolver {
    /// Returns the next state of the key whose row is `last`, or none if that stays.
    pub(super) fn follow(&mut self, last: &Change, mut change: Change) -> Option<Change> {
        let mut duplicates = last.row.duplicates.as_deref().cloned().unwrap_or_default();
        let is_same_transaction = change.source.committed_us == last.source.committed_us;
        let is_same_place = is_same_transaction && change.source.position == last.source.position;
        if let Some(deleted) = duplicates.deleted.take() {
            let is_repeated = is_same_place && self.fingerprint(&change.row) == Some(deleted);
            if change.op == Op::Tombstone || change.op == Op::Delete && is_repeated {
                return None;
            }
            duplicates.deleted = (is_same_place && change.is_insert()).then_some(deleted);
        }
        if !is_same_transaction {
            self.give_up(&last.source, std::mem::take(&mut duplicates.covered));
        }

        if change.is_delete() {
            return Some(self.delete(last, change, duplicates));
        }
        if is_same_snapshot(&change.source, &last.source)
            && let Some(own) = self.fingerprint(&change.row)
            && self.fingerprint(&last.row).is_some_and(|other| other != own)
        {
            self.ambiguous.get_or_insert_with(|| change.source.clone());
        }
        if change.is_insert() && is_further(&change.source, &last.source) {
            duplicates.deleted = None;
            duplicates.covered.push(Covered {
                fingerprint: self.fingerprint(&last.row),
                is_by_key_change: change.source.run.has(Flag::NewKey),
                is_certain: !last.source.may_include(&change.source),
            });
        }
        change.row.duplicates = duplicates.boxed();
        Some(change)
    }

    /// If the delete is that of a covered row, the row `last` stays and takes its place in the log.
    fn delete(&mut self, last: &Change, delete: Change, mut duplicates: Duplicates) -> Change {
        let image = self.fingerprint(&delete.row).filter(|_| delete.op == Op::Delete);
        let is_own = image == self.fingerprint(&last.row);
        // An equal row may also be the covered one once more: loaded again after a truncation, or in a repeated record.
        let may_be_equal = |row: &Covered| row.is_by_key_change && delete.source.position.is_some();
        let is_deleted = |row: &Covered| image.is_some() && row.fingerprint == image && (!is_own || may_be_equal(row));
        let Some(at) = duplicates.covered.iter().position(is_deleted) else {
            if duplicates.covered.iter().any(|row| row.is_certain) {
                self.unresolved.get_or_insert_with(|| delete.source.clone());
            }
            return delete;
        };
        duplicates.covered.remove(at);
        duplicates.deleted = image;

        let mut row = last.row.clone();
        row.others.retain(|(column, _)| *column != self.source_column);
        row.others.push((self.source_column, delete.row.place));
        row.duplicates = duplicates.boxed();
        Change { op: Op::Update, row, ..delete }
    }

    /// Ends the batch for a row. Only a change of its key lets a later batch delete a covered row.
    pub(super) fn finish(&mut self, Change { source, row, .. }: &mut Change) {
        let Some(mut duplicates) = row.duplicates.take() else { return };
        let is_final = |row: &mut Covered| !row.is_by_key_change || row.fingerprint.is_none();
        self.give_up(source, Vec::from_iter(duplicates.covered.extract_if(.., is_final)));
        row.duplicates = (*duplicates).boxed();
    }

    fn give_up(&mut self, source: &Source, covered: Vec<Covered>) {
        if covered.iter().any(|row| row.is_certain) {
            let first = self.missed_deletes.entry(source.run.origin.clone()).or_insert_with(|| source.clone());
            if first.is_committed_after(source) {
                first.clone_from(source);
            }
        }
    }

    fn fingerprint(&self, row: &Row) -> Option<i64> {
        self.fingerprints.get(&row.place).copied()
    }
}

/// An incremental snapshot can read a row twice.
fn is_same_snapshot(own: &Source, other: &Source) -> bool {
    [own, other].iter().all(|source| source.is_snapshot && !source.run.has(Flag::Incremental))
        && own.committed_us.is_some()
        && own.committed_us == other.committed_us
        && own.position == other.position
        && own.run.id == other.run.id
}

/// Whether an insert is not one that Debezium repeats. In another partition, the delete before it may not have been read yet.
fn is_further(own: &Source, last: &Source) -> bool {
    if own.run.replayed_offset.is_some() || own.partition != last.partition {
        false
    } else if own.position.is_none() && own.committed_us.is_none() {
        !own.run.id.is_empty() && own.run.id == last.run.id && own.timestamp_us != last.timestamp_us
    } else if differ(&own.run.log, &last.run.log) {
        less(last.committed_us, own.committed_us)
    } else {
        last.is_snapshot || own.is_committed_after(last)
    }
}

/// The keys for which the fold may compare rows. `changes` are in their order, and not applied yet.
pub(super) fn contested_keys<'a>(fold: &Fold, changes: &'a [Change]) -> HashSet<&'a str> {
    #[derive(Default)]
    struct Seen<'c> {
        last: Option<&'c Change>,
        has_several: bool,
    }
    let mut seen = HashMap::<&str, Seen<'_>>::new();
    let mut contested = HashSet::new();
    for change in changes.iter().filter(|change| !change.is_keyless()) {
        let Some(key) = change.key.as_deref() else { continue };
        let own = seen.entry(key).or_insert_with(|| match fold.keys.get(key) {
            Some(state) => Seen { last: Some(&state.last), has_several: state.last.row.duplicates.is_some() },
            None => Seen::default(),
        });
        let row = own.last.replace(change).filter(|last| !last.is_delete());
        own.has_several |= row.is_some() && change.is_insert();
        let is_read_again = row.is_some_and(|row| is_same_snapshot(&change.source, &row.source));
        if is_read_again || own.has_several && (change.op == Op::Delete || change.source.run.has(Flag::NewKey)) {
            contested.insert(key);
        }
    }
    contested
}
