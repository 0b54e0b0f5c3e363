//! Applies changes to the state of their keys. It sees no values: a row is a list of places at which they are.
//!
//! Debezium repeats records after a restart, and leaves out large values that did not change. When a key changes, those
//! are in the row of the old key, whose delete has the same position but another partition, and so maybe another batch.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use indexmap::IndexMap;

use super::divergence::{coarser_keys, has_null, respelled_keys};
use super::duplicates::{Duplicates, Resolver};
use super::erased::ErasedValues;
use super::run::{Flag, Run, differ};

/// The bits of a position in a binlog that follow the number of its file.
const BINLOG_OFFSET_BITS: u32 = 38;

/// The number of a record batch, and of a row in it.
pub(super) type Place = (usize, usize);

/// Whether a column is null at a place.
pub(super) type IsNull<'a> = &'a dyn Fn(Place, usize) -> bool;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Op {
    Snapshot,
    Create,
    Update,
    Delete,
    Tombstone,
    Truncate,
}

/// The column `_source`.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) position: Option<i64>,
    pub(super) committed_us: Option<i64>,
    pub(super) captured_ns: Option<i64>,
    pub(super) is_snapshot: bool,
    pub(super) run: Arc<Run>,
    pub(super) partition: i64,
    /// A replayed dead letter has that of its first copy.
    pub(super) offset: i64,
    pub(super) timestamp_us: i64,
}

/// Whether both are known, and the first is less.
pub(super) fn less(own: Option<i64>, other: Option<i64>) -> bool {
    own.zip(other).is_some_and(|(own, other)| own < other)
}

pub(super) fn at_most(own: Option<i64>, other: Option<i64>) -> bool {
    own.zip(other).is_some_and(|(own, other)| own <= other)
}

impl Source {
    /// A record that Debezium repeats has a new time of sending, and a replayed dead letter has its old one.
    pub(super) fn is_sent_before(&self, other: &Self) -> bool {
        match (self.captured_ns, other.captured_ns) {
            (Some(own), Some(other)) => own < other,
            _ => self.timestamp_us < other.timestamp_us,
        }
    }

    /// Each replica numbers its binlog files itself, but has the server id and the times of the primary, maybe in whole seconds.
    fn may_be_of_other_replica(&self, other: &Self) -> bool {
        let file = |source: &Self| source.position.map(|position| position >> BINLOG_OFFSET_BITS);
        self.committed_us == other.committed_us && self.run.is_of_binlog() && file(self) != file(other)
    }

    /// Whether it is a row of a snapshot that may have seen the change already.
    pub(super) fn may_include(&self, change: &Self) -> bool {
        self.is_snapshot && (!change.is_committed_after(self) || at_most(change.position, self.position))
    }

    /// The position decides between equal times.
    pub(super) fn is_committed_after(&self, other: &Self) -> bool {
        let order = |it: &Self| [it.committed_us, it.position].map(|number| number.unwrap_or(i64::MIN));
        order(self) > order(other)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) place: Place,
    /// The columns whose values are elsewhere.
    pub(super) others: Vec<(usize, Place)>,
    pub(super) unavailable: Vec<usize>,
    /// The position of the change of key that has the unavailable values. For a delete, set if it is part of such a change.
    pub(super) key_change: Option<i64>,
    pub(super) duplicates: Option<Box<Duplicates>>,
}

impl Row {
    pub(super) fn place_of(&self, column: usize) -> Place {
        self.others.iter().find(|(own, _)| *own == column).map_or(self.place, |(_, place)| *place)
    }

    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        self.others.iter().map(|(_, place)| *place).chain([self.place])
    }

    /// Takes the unavailable values from an earlier row. Null is not a large value, and so not the one that was left out.
    fn fill(&mut self, earlier: &Self, is_null: IsNull<'_>) {
        let known = self.unavailable.extract_if(.., |column| !is_null(earlier.place_of(*column), *column));
        self.others.extend(known.map(|column| (column, earlier.place_of(column))));
        self.key_change = earlier.key_change.filter(|_| !self.unavailable.is_empty());
    }
}

#[derive(Debug, Clone)]
pub(super) struct Change {
    pub(super) op: Op,
    pub(super) key: Option<String>,
    pub(super) source: Source,
    pub(super) row: Row,
}

impl Change {
    /// Whether it is older than the state of its key. The position of a snapshot does not tell: a transaction can begin before
    /// it and commit after it.
    fn is_before(&self, state: &Source) -> bool {
        let own = &self.source;
        let is_comparable = !own.is_snapshot
            && !state.is_snapshot
            && !differ(&own.run.log, &state.run.log)
            && !own.may_be_of_other_replica(state);
        let is_same_partition = own.partition == state.partition;
        let is_earlier_in_log = less(own.position, state.position) && !less(state.committed_us, own.committed_us);
        if is_same_partition && own.run.replayed_offset.is_some() && own.offset <= state.offset {
            true
        } else if is_comparable && less(own.position, state.position) {
            is_earlier_in_log
        } else if is_same_partition {
            // Clocks can be set back, so times alone never overrule the offset. Another tool may have replayed the record.
            is_earlier_in_log && own.is_sent_before(state)
        } else if is_comparable && less(state.position, own.position) {
            // Such a change is of a log that has begun again since.
            less(own.committed_us, state.committed_us) && own.is_sent_before(state)
        } else if self.op == Op::Tombstone && state.position.is_some() {
            // The transform PartitionRouting sends a delete and the next insert to another partition than the tombstone.
            own.timestamp_us <= state.timestamp_us
        } else {
            own.is_sent_before(state)
        }
    }

    /// Whether it adds a row with the key that a row of another table has. One server can repeat the insert of a row that has
    /// moved to that table since.
    fn collides_with(&self, last: &Self) -> bool {
        let [own, other] = [self, last].map(|change| &change.source.run);
        matches!(self.op, Op::Create | Op::Snapshot)
            && !last.is_delete()
            && differ(&own.origin, &other.origin)
            && (own.server() != other.server() || !self.is_before(&last.source))
    }

    pub(super) fn is_keyless(&self) -> bool {
        self.key.as_ref().is_some_and(|key| key.starts_with('#'))
    }

    /// An unwrapped insert has the operation of an update.
    pub(super) fn is_insert(&self) -> bool {
        let run = &self.source.run;
        self.op == Op::Create || self.op == Op::Update && (run.has(Flag::UnwrappedInsert) || run.has(Flag::NewKey))
    }

    pub(super) fn is_delete(&self) -> bool {
        matches!(self.op, Op::Delete | Op::Tombstone)
    }
}

/// The last change of a key.
pub(super) struct State {
    pub(super) last: Change,
    pub(super) is_changed: bool,
    /// Whether the last record was a repeated delete, whose tombstone is next.
    skips_tombstone: bool,
}

/// The row that an old key had, and its delete.
pub(super) struct Move {
    pub(super) row: Row,
    pub(super) delete: Place,
    /// Whether it must be stored for a later batch.
    pub(super) is_new: bool,
}

#[derive(Default)]
pub(super) struct Fold {
    pub(super) keys: IndexMap<String, State>,
    /// By position.
    pub(super) moves: HashMap<i64, Move>,
    /// The runs of the changes, other than inserts, whose key had no state.
    pub(super) unmatched: Vec<Arc<Run>>,
    /// Whether one of them is an update or a delete.
    pub(super) has_missed_row: bool,
    /// The texts that their keys may have had before.
    pub(super) former_keys: Vec<String>,
    /// A delete whose key has a null and no state.
    pub(super) incomplete_delete: Option<Source>,
    pub(super) erased: ErasedValues,
    pub(super) resolver: Resolver,
    /// The columns of the keys of a row and of its change, where they have other names.
    pub(super) renamed_keys: BTreeSet<[String; 2]>,
    /// Two origins that have a row with the same key.
    pub(super) sharing_origins: Option<[String; 2]>,
}

impl Fold {
    /// Adds what earlier batches have left: first the deletes, then the rows.
    pub(super) fn restore(&mut self, stored: Change) {
        let Some(key) = stored.key.clone() else { return };
        let follows = |last: &Change| {
            let is_same_partition = stored.source.partition == last.source.partition;
            let place = |source: &Source| if is_same_partition { source.offset } else { source.timestamp_us };
            (!stored.is_delete(), place(&stored.source)) > (!last.is_delete(), place(&last.source))
        };
        if self.keys.get(&key).is_none_or(|state| follows(&state.last)) {
            self.keys.insert(key, State { last: stored, is_changed: false, skips_tombstone: false });
        }
    }

    /// Returns whether it was not known.
    pub(super) fn restore_move(&mut self, Change { source, row, .. }: Change) -> bool {
        let Some(position) = source.position.filter(|position| !self.moves.contains_key(position)) else {
            return false;
        };
        self.moves.insert(position, Move { delete: row.place, row, is_new: false });
        true
    }

    pub(super) fn apply(&mut self, mut change: Change, is_null: IsNull<'_>) {
        let Some(key) = change.key.clone().filter(|_| change.op != Op::Truncate) else { return };
        if !matches!(change.op, Op::Create | Op::Tombstone) && !self.keys.contains_key(&key) {
            self.add_unmatched(&key, &change);
        }
        let mut earlier = None;
        if let Some(state) = self.keys.get_mut(&key) {
            if change.collides_with(&state.last) {
                self.sharing_origins = Some([&state.last, &change].map(|it| it.source.run.origin.clone()));
            }
            let is_skipped = change.is_before(&state.last.source)
                || change.op == Op::Tombstone && (state.skips_tombstone || state.last.is_delete());
            state.skips_tombstone = is_skipped && change.op == Op::Delete;
            if is_skipped {
                return;
            }
            if !state.last.is_delete() {
                let columns = [&state.last, &change].map(|it| &it.source.run.key_columns);
                if differ(columns[0], columns[1]) {
                    self.renamed_keys.insert(columns.map(String::clone));
                }
                let is_delete = change.is_delete();
                let Some(next) = self.resolver.follow(&state.last, change) else { return };
                if is_delete && !next.is_delete() {
                    *state = State { last: next, is_changed: true, skips_tombstone: false };
                    return;
                }
                change = next;
                earlier = Some(&state.last);
            }
        }

        let position = if change.source.run.has(Flag::SharedPosition) { None } else { change.source.position };
        let is_key_change = change.row.key_change.take().is_some();
        // An insert continues a row only if it is repeated. A truncation in another partition may have ended any other.
        let is_continued = |it: &&Change| {
            change.op != Op::Create
                || it.source.may_include(&change.source)
                || it.source.position == change.source.position
        };
        if change.is_delete() {
            if let (Some(earlier), Some(position)) = (earlier, position) {
                let row = earlier.row.clone();
                let delete = change.row.place;
                self.moves.insert(position, Move { row, delete, is_new: is_key_change });
            }
        } else if let Some(earlier) = earlier.filter(is_continued) {
            change.row.fill(&earlier.row, is_null);
            self.erased.add(&earlier.row, &change, is_null);
        } else if change.op == Op::Create && !change.row.unavailable.is_empty() {
            change.row.key_change = position;
        }
        self.keys.insert(key, State { last: change, is_changed: true, skips_tombstone: false });
    }

    fn add_unmatched(&mut self, key: &str, change: &Change) {
        if change.source.run.key_form.is_empty() {
            if change.op == Op::Delete && has_null(key) {
                self.incomplete_delete.get_or_insert_with(|| change.source.clone());
            }
            return;
        }
        self.unmatched.push(Arc::clone(&change.source.run));
        self.former_keys.extend(coarser_keys(key));
        // An unwrapped row without a position may be an insert or part of a snapshot.
        if change.op == Op::Delete || change.op == Op::Update && change.source.position.is_some() {
            self.has_missed_row = true;
            self.former_keys.extend(respelled_keys(key));
        }
    }

    /// Follows the last change of the batch.
    pub(super) fn finish(&mut self) {
        for state in self.keys.values_mut().filter(|state| state.is_changed) {
            self.resolver.finish(&mut state.last);
        }
    }

    /// The runs of all rows that it has.
    pub(super) fn runs_of_rows(&self) -> impl Iterator<Item = &Run> {
        self.keys.values().filter(|state| !state.last.is_delete()).map(|state| &*state.last.source.run)
    }

    /// Gives rows the values that their old keys had. Returns the range of the positions whose deletes are missing.
    pub(super) fn follow_key_changes(&mut self, is_null: IsNull<'_>) -> Option<RangeInclusive<i64>> {
        let mut missing = Vec::new();
        for state in self.keys.values_mut().filter(|state| !state.last.is_delete()) {
            let row = &mut state.last.row;
            let mut followed = HashSet::new();
            while let Some(position) = row.key_change {
                let Some(old) = self.moves.get(&position) else {
                    missing.push(position);
                    break;
                };
                row.fill(&old.row, is_null);
                followed.insert(position);
                row.key_change = row.key_change.filter(|earlier| !followed.contains(earlier));
                state.is_changed = true;
            }
        }
        Some(*missing.iter().min()?..=*missing.iter().max()?)
    }
}
