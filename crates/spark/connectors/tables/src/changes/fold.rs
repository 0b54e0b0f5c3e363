//! Applies changes to the state of their keys. It sees no values: a row is a list of places at which they are.
//!
//! Debezium repeats records after a restart, and leaves out large values that did not change. When a key changes, those
//! are in the row of the old key, whose delete has the same position but another partition, and so maybe another batch.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use indexmap::IndexMap;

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
    /// The run of the connector's task.
    pub(super) run: Option<String>,
    pub(super) partition: i64,
    pub(super) offset: i64,
    pub(super) timestamp_us: i64,
}

impl Source {
    /// Whether a change is older than the state of its key. The position of a snapshot does not tell: a transaction can begin
    /// before it and commit after it.
    fn is_before(&self, state: &Self) -> bool {
        match (self.position, state.position) {
            (Some(own), Some(other)) if !self.is_snapshot && !state.is_snapshot && own != other => {
                own < other && self.committed_us <= state.committed_us
            }
            _ => self.partition != state.partition && self.timestamp_us < state.timestamp_us,
        }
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
}

impl Row {
    pub(super) fn place_of(&self, column: usize) -> Place {
        self.others.iter().find(|(own, _)| *own == column).map_or(self.place, |(_, place)| *place)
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
    fn is_keyless(&self) -> bool {
        self.key.as_ref().is_some_and(|key| key.starts_with('#'))
    }

    fn is_delete(&self) -> bool {
        matches!(self.op, Op::Delete | Op::Tombstone)
    }
}

/// The latest truncation, and the latest snapshot of a table without a key.
#[derive(Default)]
pub(super) struct Horizon {
    pub(super) truncation: Option<Change>,
    pub(super) snapshot: Option<Change>,
}

impl Horizon {
    /// Returns whether the change has moved it.
    pub(super) fn advance(&mut self, change: &Change) -> bool {
        let latest = match change.op {
            Op::Truncate => &mut self.truncation,
            Op::Snapshot if change.key.is_none() || change.is_keyless() => &mut self.snapshot,
            _ => return false,
        };
        let order = |change: &Change| (change.source.committed_us, change.source.position);
        let is_later = latest.as_ref().is_none_or(|latest| order(change) > order(latest));
        if is_later {
            *latest = Some(change.clone());
        }
        is_later
    }

    /// The rule of [`super::is_superseded`].
    pub(super) fn supersedes(&self, change: &Change) -> bool {
        let own = &change.source;
        let less = |a: Option<i64>, b: Option<i64>| a.zip(b).is_some_and(|(a, b)| a < b);
        let is_truncated = self.truncation.as_ref().is_some_and(|Change { source: last, .. }| match own.position {
            None => less(own.committed_us, last.committed_us),
            Some(_) => {
                let is_earlier = own.committed_us.zip(last.committed_us).is_some_and(|(own, last)| own <= last);
                less(own.position, last.position) && (is_earlier || own.timestamp_us <= last.timestamp_us)
            }
        });
        let is_replaced = self.snapshot.as_ref().is_some_and(|Change { source: last, .. }| match own.is_snapshot {
            true => less(own.committed_us, last.committed_us),
            false => less(Some(own.timestamp_us), last.committed_us) && !less(last.position, own.position),
        });
        is_truncated || is_replaced && change.is_keyless()
    }
}

/// The last change of a key.
pub(super) struct State {
    pub(super) last: Change,
    pub(super) is_changed: bool,
    /// Whether the last record was a repeated delete, whose tombstone is next.
    skips_tombstone: bool,
}

/// The identical rows of a table without a key that one statement has inserted.
pub(super) struct Copies {
    last: Source,
    captured_ns: HashSet<i64>,
    pub(super) added: Vec<Row>,
    /// Whether the added rows take the place of those in the table.
    pub(super) replaces: bool,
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
    pub(super) keyless: IndexMap<String, Copies>,
    /// By position.
    pub(super) moves: HashMap<i64, Move>,
}

impl Fold {
    /// Adds what earlier batches have left: first the deletes, then the rows.
    pub(super) fn restore(&mut self, stored: Change) {
        let Some(key) = stored.key.clone() else { return };
        if stored.is_keyless() {
            return self.copies(key, &stored.source).captured_ns.extend(stored.source.captured_ns);
        }
        let order = |change: &Change| (!change.is_delete(), change.source.timestamp_us, change.source.offset);
        if self.keys.get(&key).is_none_or(|state| order(&stored) > order(&state.last)) {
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

    fn copies(&mut self, key: String, source: &Source) -> &mut Copies {
        let new = || Copies { last: source.clone(), captured_ns: HashSet::new(), added: Vec::new(), replaces: false };
        self.keyless.entry(key).or_insert_with(new)
    }

    pub(super) fn apply(&mut self, mut change: Change, is_null: IsNull<'_>) {
        let Some(key) = change.key.clone().filter(|_| change.op != Op::Truncate) else { return };
        if change.is_keyless() {
            return self.insert(key, change);
        }
        let mut earlier = None;
        if let Some(state) = self.keys.get_mut(&key) {
            let is_skipped = change.source.is_before(&state.last.source)
                || change.op == Op::Tombstone && (state.skips_tombstone || state.last.is_delete());
            state.skips_tombstone = is_skipped && change.op == Op::Delete;
            if is_skipped {
                return;
            }
            earlier = Some(&state.last).filter(|last| !last.is_delete());
        }

        let position = change.source.position;
        let is_key_change = change.row.key_change.take().is_some();
        // An insert continues a row only if it is repeated.
        let is_continued =
            |it: &&Change| change.op != Op::Create || it.source.is_snapshot || it.source.position == position;
        if change.is_delete() {
            if let (Some(earlier), Some(position)) = (earlier, position) {
                let row = earlier.row.clone();
                let delete = change.row.place;
                self.moves.insert(position, Move { row, delete, is_new: is_key_change });
            }
        } else if let Some(earlier) = earlier.filter(is_continued) {
            change.row.fill(&earlier.row, is_null);
        } else if change.op == Op::Create && !change.row.unavailable.is_empty() {
            change.row.key_change = position;
        }
        self.keys.insert(key, State { last: change, is_changed: true, skips_tombstone: false });
    }

    /// A task sends each row once, but its producer may repeat the record. The next task sends all rows of a position again.
    fn insert(&mut self, key: String, Change { source, row, .. }: Change) {
        let is_first = !self.keyless.contains_key(&key);
        let copies = self.copies(key, &source);
        let is_same_run = source.run.is_some() && source.run == copies.last.run;
        if !(is_first || is_same_run || source.is_snapshot || source.position.is_none()) {
            if source.timestamp_us < copies.last.timestamp_us {
                return;
            }
            *copies = Copies { last: source.clone(), captured_ns: HashSet::new(), added: Vec::new(), replaces: true };
        }
        if source.captured_ns.is_none_or(|time| copies.captured_ns.insert(time)) {
            copies.added.push(row);
        }
    }

    /// Gives rows the values that their old keys had. Returns the range of the positions whose deletes are missing.
    pub(super) fn follow_key_changes(&mut self, is_null: IsNull<'_>) -> Option<RangeInclusive<i64>> {
        let mut missing = Vec::new();
        for state in self.keys.values_mut().filter(|state| !state.last.is_delete()) {
            let row = &mut state.last.row;
            while let Some(position) = row.key_change {
                let Some(old) = self.moves.get(&position) else {
                    missing.push(position);
                    break;
                };
                row.fill(&old.row, is_null);
                row.key_change = row.key_change.filter(|earlier| *earlier < position);
                state.is_changed = true;
            }
        }
        Some(*missing.iter().min()?..=*missing.iter().max()?)
    }
}
