//! Which rows a truncation ends, or a new snapshot of a table without a key. Such a change is a mark for its origin.
//!
//! A position alone does not tell that a row is earlier, since a log can begin again without a new name. Nor does the time of
//! the commit, since clocks step, or the time of sending, since Debezium repeats records. So two of them must agree.
//! MySQL's time of a snapshot is a whole second, and so is that of a change without GTIDs, which is the start of its statement.
//! Each rule is here twice: for changes in memory, and in SQL for tables.

use std::collections::BTreeMap;

use super::fold::{Change, Op, Source, at_most, less};
use super::literal;
use super::run::{Flag, LOG, ORIGIN, differ};

/// The latest mark of each origin. One without an origin applies to all rows, and all apply to a row without one.
#[derive(Default)]
pub(super) struct Marks(BTreeMap<String, Change>);

impl Marks {
    pub(super) fn all(&self) -> impl Iterator<Item = &Change> {
        self.0.values()
    }

    fn find(&self, own: &Source, rule: fn(&Source, &Source) -> bool) -> Option<&Change> {
        let applies = |mark: &&Change| rule(own, &mark.source);
        if own.run.origin.is_empty() {
            return self.all().find(applies);
        }
        [own.run.origin.as_str(), ""].into_iter().filter_map(|origin| self.0.get(origin)).find(applies)
    }
}

#[derive(Default)]
pub(super) struct Horizon {
    pub(super) truncations: Marks,
    pub(super) snapshots: Marks,
}

impl Horizon {
    /// Returns whether the change has moved it.
    pub(super) fn advance(&mut self, change: &Change) -> bool {
        let Marks(marks) = match change.op {
            Op::Truncate => &mut self.truncations,
            Op::Snapshot if change.key.is_none() || change.is_keyless() => &mut self.snapshots,
            _ => return false,
        };
        let origin = &change.source.run.origin;
        let is_later = marks.get(origin).is_none_or(|latest| supersedes(change, &latest.source));
        if is_later {
            marks.insert(origin.clone(), change.clone());
        }
        is_later
    }

    pub(super) fn marks(&self) -> impl Iterator<Item = &Change> {
        self.truncations.all().chain(self.snapshots.all())
    }

    /// The mark that ends the row of a change; a truncation, if there is one.
    pub(super) fn end_of(&self, change: &Change) -> Option<&Change> {
        let truncation = self.truncations.find(&change.source, is_truncated);
        if truncation.is_some() || !change.is_keyless() {
            return truncation;
        }
        self.snapshots.find(&change.source, is_replaced)
    }
}

/// A truncation that Debezium repeats also ends the rows that it has repeated before it.
fn supersedes(Change { op, source, .. }: &Change, latest: &Source) -> bool {
    match op {
        Op::Truncate if source.position == latest.position => latest.is_sent_before(source),
        Op::Truncate => is_truncated(latest, source),
        _ => source.is_committed_after(latest),
    }
}

/// A row of an incremental snapshot has no place in the log, and its time is not of the database's clock.
fn is_truncated(own: &Source, mark: &Source) -> bool {
    let is_earlier = less(own.committed_us, mark.committed_us);
    let is_not_later = at_most(own.committed_us, mark.committed_us);
    if own.run.has(Flag::Incremental) {
        own.is_sent_before(mark)
    } else if own.position.is_none() || differ(&own.run.log, &mark.run.log) {
        is_earlier || is_not_later && own.is_sent_before(mark)
    } else if less(own.position, mark.position) {
        is_not_later || !mark.is_sent_before(own)
    } else {
        is_earlier && own.is_sent_before(mark)
    }
}

/// `mark` is a struct like [`own_mark`], or null.
pub(super) fn truncated_by(mark: &str) -> String {
    let is_earlier = format!("_source.committed_at < {mark}.committed_at");
    let is_not_later = format!("_source.committed_at <= {mark}.committed_at");
    let is_sent_before = sent_before("_source", mark);
    let is_incremental = Flag::Incremental.condition();
    let is_sent_after = sent_before(mark, "_source");
    format!(
        "coalesce(CASE WHEN {is_incremental} THEN {is_sent_before}
            WHEN _source.position IS NULL OR {LOG} <> '' AND {mark}.log <> '' AND {LOG} <> {mark}.log
                THEN {is_earlier} OR {is_not_later} AND {is_sent_before}
            WHEN _source.position < {mark}.position THEN {is_not_later} OR NOT {is_sent_after}
            ELSE {is_earlier} AND {is_sent_before} END, false)"
    )
}

/// The rows of one snapshot have one time. An insert that is sent after a snapshot is not in it, even at an earlier position.
fn is_replaced(own: &Source, mark: &Source) -> bool {
    let is_earlier = less(own.committed_us, mark.committed_us);
    if own.is_snapshot {
        return is_earlier;
    }
    (is_earlier || at_most(own.position, mark.position)) && own.is_sent_before(mark)
        || less(Some(own.timestamp_us), mark.committed_us) && !less(mark.position, own.position)
}

pub(super) fn replaced_by(mark: &str) -> String {
    let is_earlier = format!("_source.committed_at < {mark}.committed_at");
    let is_sent_before = sent_before("_source", mark);
    format!(
        "coalesce(startswith(_key, '#') AND if(_source.snapshot, {is_earlier},
            ({is_earlier} OR _source.position <= {mark}.position) AND {is_sent_before}
            OR _source.timestamp < {mark}.committed_at AND coalesce(_source.position <= {mark}.position, true)), false)"
    )
}

/// The rule of [`Source::is_sent_before`].
fn sent_before(own: &str, other: &str) -> String {
    format!("coalesce({own}.captured_ns < {other}.captured_ns, {own}.timestamp < {other}.timestamp)")
}

/// The SQL of a row as a mark. The greatest is the latest.
pub(super) fn own_mark() -> String {
    format!(
        "named_struct('committed_at', _source.committed_at, 'position', _source.position,
            'captured_ns', _source.captured_ns, 'timestamp', _source.timestamp, 'log', {LOG})"
    )
}

/// The condition that one of the marks ends a row of a table.
pub(super) fn ended_by<'a>(marks: impl IntoIterator<Item = &'a Change>) -> String {
    let condition = |Change { op, source, .. }: &Change| {
        let [committed, position, captured, timestamp] =
            [source.committed_us, source.position, source.captured_ns, Some(source.timestamp_us)]
                .map(|number| number.map_or_else(|| "CAST(NULL AS BIGINT)".to_owned(), |number| format!("{number}L")));
        let log = literal(&source.run.log);
        let mark = format!(
            "named_struct('committed_at', timestamp_micros({committed}), 'position', {position},
                'captured_ns', {captured}, 'timestamp', timestamp_micros({timestamp}), 'log', {log})"
        );
        let is_ended = if *op == Op::Truncate { truncated_by(&mark) } else { replaced_by(&mark) };
        format!("{} AND {is_ended}", may_be_of(&source.run.origin))
    };
    any_of(&Vec::from_iter(marks.into_iter().map(condition)))
}

/// The condition that a row is not known to have another origin.
pub(super) fn may_be_of(origin: &str) -> String {
    if origin.is_empty() { "true".to_owned() } else { format!("{ORIGIN} IN ('', {})", literal(origin)) }
}

/// The tree is balanced, since a topic can have thousands of origins.
pub(super) fn any_of(conditions: &[String]) -> String {
    match conditions {
        [] => "false".to_owned(),
        [only] => format!("({only})"),
        _ => {
            let (first, second) = conditions.split_at(conditions.len() / 2);
            format!("({} OR {})", any_of(first), any_of(second))
        }
    }
}
