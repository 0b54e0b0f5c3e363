//! Plans the MERGE for a batch of changes, and what later batches must know of it.
//!
//! That is in a second table, whose `_op` is `d` for a deleted key, `m` for the large values of a key that has changed, and
//! `t` or `r` for the [`Horizon`]. It is written first, so a batch that runs again ignores its own rows there.

use std::collections::HashMap;

use andiron_connector_api::connector::{Batch, ConnectorSession};
use andiron_plan::spec::{
    ChangedTable, DataType, Expr, JoinKind, MergeAction, MergeActionKind, MergeIntoTable, RelationNode, StructType,
};
use andiron_plan::sql::expression;
use andiron_plan::types::quoted;
use andiron_planner::Resolved;
use andiron_values::SparkError;
use arrow::array::AsArray as _;
use arrow::datatypes::Int64Type;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::TryStreamExt as _;

use super::checks::Checks;
use super::divergence::{Divergence, OnDivergence};
use super::duplicates::{contested_keys, fingerprint};
use super::erased::ErasedValues;
use super::fold::{Change, Fold, Op};
use super::horizon::{Horizon, ended_by};
use super::keyless::{Keyless, TRANSACTION_OR_KEY, lookups, transaction_and_file};
use super::rows::{Output, Rows};
use super::run::{FIRST_OFFSET, Flag};
use super::{JSON_TIME_FORMATS, KEY, OP, SOURCE, by_keys, join, literal, may_be_unavailable, selected};

/// A deleted key is not kept itself.
const KEY_HASH: &str = "unhex(sha2(_key, 256))";

fn json_options() -> String {
    format!("map({JSON_TIME_FORMATS}, 'ignoreNullFields', 'false')")
}

pub struct Upserts {
    /// Its target has the alias `t`.
    pub statement: MergeIntoTable,
    /// Its source.
    pub rows: Resolved,
    /// To append to the table of deleted keys before the MERGE.
    pub deleted: Option<Resolved>,
    _memory: MemoryReservation,
}

impl Upserts {
    /// `table` has the rows before the batch, and `deleted` the deleted keys. None if the batch changes nothing.
    pub async fn of(
        batch: &Batch<'_>,
        table: Resolved,
        deleted: Option<Resolved>,
        on_divergence: OnDivergence,
    ) -> Result<Option<Self>, SparkError> {
        let session = batch.session;
        let tag = literal(&format!("{} {}", batch.query_id, batch.id));
        let mut rows = Rows::new(session, &table.schema()?)?;
        let mut changes = rows.read(batch.rows.clone()).await?;
        if changes.extract_if(.., |change| change.source.run.has(Flag::TruncatedChunk)).count() > 0 {
            Divergence::TruncatedChunk.report(session, on_divergence)?;
        }
        if changes.is_empty() {
            return Ok(None);
        }
        let keys = changes.iter().filter_map(|change| change.key.as_deref());
        let keys = rows.keys(&Vec::from_iter(keys.flat_map(lookups)))?;
        let deleted = match deleted {
            Some(all) => Some(selected(session, all, &format!("batch <> {tag}"), &["*"]).await?),
            None => None,
        };
        let mut stored = Stored { session, table: table.clone(), deleted, keys, rows };

        let mut horizon = stored.horizon().await?;
        let mut moved = Horizon::default();
        for mark in changes.iter().filter(|change| horizon.advance(change)) {
            moved.advance(mark);
        }
        let checks = Checks { session, table: &table, moved: &moved };
        checks.snapshots(&changes, &horizon).await?;
        checks.origins(&changes).await?;
        changes.retain(|change| horizon.end_of(change).is_none());
        let (fold, keyless) = stored.folded(changes, &horizon).await?;
        checks.keys(&fold, &keyless).await?;
        checks.dropped_keys(&fold, &stored.keys, &horizon).await?;
        let renamed_keys = checks.renamed_keys(&fold).await?;
        let is_renamed = fold.has_missed_row && renamed_keys.iter().any(|[earlier, _]| !earlier.is_empty());
        let divergence = if is_renamed || stored.has_any(&fold.former_keys, &fold, &horizon).await? {
            Some(Divergence::ChangedKey)
        } else if let Some(row) = &fold.resolver.ambiguous {
            Some(Divergence::AmbiguousKey(row.clone()))
        } else if let Some(delete) = &fold.incomplete_delete {
            Some(Divergence::IncompleteKey(delete.clone()))
        } else if let Some(sign) = fold.erased.sign(&checks, &stored.rows).await? {
            Some(sign)
        } else {
            checks.missed_deletes(&fold, &stored.keys).await?
        };

        let marks = Vec::from_iter(moved.marks().cloned());
        let rows = stored.rows;
        let (mut merged, deleted) = outcome(fold, &marks, rows.position(SOURCE)?);
        merged.extend(keyless.into_outputs([rows.position(KEY)?, rows.position(SOURCE)?]));
        if merged.is_empty() && deleted.is_empty() {
            return Ok(None);
        }
        let deleted = if deleted.is_empty() { None } else { Some(deleted_keys(session, &rows, &deleted, &tag).await?) };
        let statement = statement(&rows.columns, &marks)?;
        let mut source = rows.assembled(&merged).await?;
        checks.moved_keys(&renamed_keys, &source).await?;
        if let Some(divergence) = divergence {
            divergence.report(session, on_divergence)?;
        } else if checks.has_moved_from_unknown_key(&renamed_keys, &source).await? {
            Divergence::ChangedKey.report(session, on_divergence)?;
        }
        source.columns.iter_mut().for_each(|column| column.qualifiers = vec!["s".to_owned()]);
        Ok(Some(Self { statement, rows: source, deleted, _memory: rows.into_memory() }))
    }
}

/// The rows in the form of the table of deleted keys. `tag` names the batch.
async fn deleted_keys(
    session: &dyn ConnectorSession,
    rows: &Rows<'_>,
    deleted: &[Output],
    tag: &str,
) -> Result<Resolved, SparkError> {
    let large = Vec::from_iter(large_columns(&rows.columns).fields.iter().map(|column| quoted(&column.name)));
    let old_row = format!("if(_op = 'm', to_json(struct({}), {}), NULL) AS old_row", large.join(", "), json_options());
    let columns =
        [&format!("if(_op = 'd', {KEY_HASH}, NULL) AS key_hash"), OP, SOURCE, &old_row, &format!("{tag} AS batch")];
    selected(session, rows.assembled(deleted).await?, "true", &columns).await
}

/// What earlier batches have left.
struct Stored<'a> {
    session: &'a dyn ConnectorSession,
    table: Resolved,
    deleted: Option<Resolved>,
    /// The column `_key`, with the [`lookups`] of the batch.
    keys: Resolved,
    rows: Rows<'a>,
}

impl Stored<'_> {
    async fn horizon(&mut self) -> Result<Horizon, SparkError> {
        let mut horizon = Horizon::default();
        if let Some(deleted) = self.deleted.clone() {
            for mark in
                self.rows.read(selected(self.session, deleted, "_op IN ('t', 'r')", &[OP, SOURCE]).await?).await?
            {
                horizon.advance(&mark);
            }
        }
        Ok(horizon)
    }

    async fn folded(&mut self, mut changes: Vec<Change>, horizon: &Horizon) -> Result<(Fold, Keyless), SparkError> {
        let mut fold = Fold { erased: ErasedValues::new(&self.rows.columns), ..Fold::default() };
        let mut keyless = Keyless::default();
        for relation in self.states(&changes, &fold.erased).await? {
            let states = self.rows.read(relation).await?;
            for state in states.into_iter().filter(|state| horizon.end_of(state).is_none()) {
                if state.is_keyless() {
                    keyless.restore(state);
                } else {
                    fold.restore(state);
                }
            }
        }

        // Within a partition the offset decides, whatever the timestamps are.
        changes.sort_by_key(|change| (change.source.partition, change.source.offset));
        let mut times = HashMap::new();
        let mut timed = Vec::from_iter(changes.into_iter().map(|change| {
            let time = times.entry(change.source.partition).or_insert(i64::MIN);
            *time = change.source.timestamp_us.max(*time);
            (*time, change)
        }));
        timed.sort_by_key(|(time, _)| *time);
        let changes = Vec::from_iter(timed.into_iter().map(|(_, change)| change));
        self.add_fingerprints(&mut fold, &changes).await?;
        for change in changes {
            if change.is_keyless() {
                keyless.insert(change);
            } else {
                fold.apply(change, &|place, column| self.rows.is_null(place, column));
            }
        }

        fold.finish();

        while let Some(missing) = fold.follow_key_changes(&|place, column| self.rows.is_null(place, column))
            && let Some(deleted) = self.deleted.clone()
        {
            let condition =
                format!("_op = 'm' AND _source.position BETWEEN {}L AND {}L", missing.start(), missing.end());
            let schema = literal(&andiron_plan::types::to_json(&DataType::Struct(large_columns(&self.rows.columns))));
            let parsed = format!("from_json(old_row, {schema}, {}) AS old_row", json_options());
            let moves = selected(self.session, deleted, &condition, &[&parsed, SOURCE]).await?;
            let moves = self.rows.read(selected(self.session, moves, "true", &["old_row.*", SOURCE]).await?).await?;
            if !moves.into_iter().fold(false, |any, old| fold.restore_move(old) | any) {
                break;
            }
        }
        Ok((fold, keyless))
    }

    /// The rows of the table with these keys, with all their values.
    async fn rows_of(&mut self, keys: &[&str]) -> Result<Vec<Change>, SparkError> {
        let rows = by_keys(self.session, self.table.clone(), self.rows.keys(keys)?, KEY, JoinKind::LeftSemi).await?;
        self.rows.read(rows).await
    }

    /// Whether one of the keys has a row after the batch.
    async fn has_any(&mut self, keys: &[String], fold: &Fold, horizon: &Horizon) -> Result<bool, SparkError> {
        if keys.iter().filter_map(|key| fold.keys.get(key)).any(|state| !state.last.is_delete()) {
            return Ok(true);
        }
        let others = Vec::from_iter(keys.iter().map(String::as_str).filter(|key| !fold.keys.contains_key(*key)));
        Ok(!others.is_empty() && self.rows_of(&others).await?.iter().any(|row| horizon.end_of(row).is_none()))
    }

    /// Prepares the fold for the keys that may have two rows. A stored one may be written again, so it gets all its values.
    async fn add_fingerprints(&mut self, fold: &mut Fold, changes: &[Change]) -> Result<(), SparkError> {
        let contested = contested_keys(fold, changes);
        if contested.is_empty() {
            return Ok(());
        }
        let stored = self.rows_of(&Vec::from_iter(contested.iter().copied())).await?;
        for whole in &stored {
            let state = whole.key.as_ref().and_then(|key| fold.keys.get_mut(key));
            if let Some(state) = state.filter(|state| !state.last.is_delete()) {
                state.last.row = whole.row.clone();
            }
        }

        let is_contested = |change: &&Change| change.key.as_deref().is_some_and(|key| contested.contains(key));
        let all = Vec::from_iter(stored.iter().chain(changes.iter().filter(is_contested)));
        let outputs = Vec::from_iter(all.iter().map(|change| ("u", change.row.clone())));
        let columns = ["CAST(_source.partition AS BIGINT)", FIRST_OFFSET, &fingerprint(&self.rows.columns)];
        let rows = selected(self.session, self.rows.assembled(&outputs).await?, "true", &columns).await?;
        let mut batches = self.session.run(&rows).await?;
        let mut by_record = HashMap::new();
        while let Some(batch) = batches.try_next().await? {
            let [partitions, offsets, numbers] = [0, 1, 2].map(|at| batch.column(at).as_primitive::<Int64Type>());
            let entry = |row| ((partitions.value(row), offsets.value(row)), numbers.value(row));
            by_record.extend((0..batch.num_rows()).map(entry));
        }
        let of_place = |Change { source, row, .. }: &Change| {
            Some((row.place, *by_record.get(&(source.partition, source.offset))?))
        };
        fold.resolver.fingerprints = all.into_iter().filter_map(of_place).collect();
        fold.resolver.source_column = self.rows.position(SOURCE)?;
        Ok(())
    }

    /// The deletes and rows of the batch's keys. With large values, also the rows that wait for those of their old key.
    async fn states(&self, changes: &[Change], erased: &ErasedValues) -> Result<Vec<Resolved>, SparkError> {
        let has_large_values = changes.iter().any(|it| !it.row.unavailable.is_empty() || it.row.key_change.is_some());
        let may_erase = changes.iter().any(|it| erased.concerns(it, &|place, column| self.rows.is_null(place, column)));
        let has_transactions = changes.iter().any(|it| it.key.as_deref().and_then(transaction_and_file).is_some());
        let lookup = if has_transactions { TRANSACTION_OR_KEY } else { KEY };
        let session = self.session;
        let mut relations = Vec::new();
        if let Some(deleted) = self.deleted.clone() {
            let joined =
                join(session, [deleted, self.keys.clone()], JoinKind::Inner, &format!("key_hash = {KEY_HASH}")).await?;
            relations.push(selected(session, joined, "true", &[KEY, OP, SOURCE]).await?);
        }
        let columns: &[&str] = if has_large_values || may_erase { &["*"] } else { &[KEY, SOURCE] };
        let rows = selected(session, self.table.clone(), "true", columns).await?;
        relations.push(by_keys(session, rows, self.keys.clone(), lookup, JoinKind::LeftSemi).await?);
        if has_large_values {
            let waits = "_source.key_change IS NOT NULL AND _unavailable IS NOT NULL";
            relations.push(selected(session, self.table.clone(), waits, columns).await?);
        }
        Ok(relations)
    }
}

/// They include `_unavailable`.
fn large_columns(columns: &StructType) -> StructType {
    let is_kept = |name: &str| name != KEY && name != OP;
    StructType::new(columns.fields.iter().filter(|it| may_be_unavailable(it) && is_kept(&it.name)).cloned())
}

/// The source of the MERGE, in which `c` adds a row whatever its key, and the rows for the table of deleted keys.
fn outcome(fold: Fold, marks: &[Change], source_column: usize) -> (Vec<Output>, Vec<Output>) {
    let mark = |it: &Change| (if it.op == Op::Truncate { "t" } else { "r" }, it.row.clone());
    let mut merged = Vec::new();
    let mut deleted = Vec::from_iter(marks.iter().map(mark));
    for Change { op, row, .. } in fold.keys.into_values().filter(|state| state.is_changed).map(|state| state.last) {
        if matches!(op, Op::Delete | Op::Tombstone) {
            deleted.push(("d", row.clone()));
            merged.push(("d", row));
        } else {
            merged.push(("u", row));
        }
    }
    for mut old in fold.moves.into_values().filter(|old| old.is_new) {
        old.row.others.push((source_column, old.delete));
        deleted.push(("m", old.row));
    }
    (merged, deleted)
}

/// It also deletes the rows that the marks end.
fn statement(columns: &StructType, marks: &[Change]) -> Result<MergeIntoTable, SparkError> {
    let stored = columns.fields.iter().filter(|column| column.name != OP);
    let assignments: Vec<_> =
        stored.map(|it| ["t", "s"].map(|side| Expr::attribute([side, &it.name])).into()).collect();
    let when = |condition: &str, kind| expression(condition).map(|it| MergeAction { condition: Some(it), kind });
    let is_gone = (!marks.is_empty()).then(|| ended_by(marks));
    Ok(MergeIntoTable {
        target: ChangedTable::default(),
        source: RelationNode::CachedRemoteRelation { relation_id: String::new() }.into(),
        condition: expression("t._key = if(s._op = 'c', NULL, s._key)")?,
        matched: vec![
            when("s._op = 'd'", MergeActionKind::Delete)?,
            MergeAction { condition: None, kind: MergeActionKind::Update(assignments.clone()) },
        ],
        not_matched: vec![when("s._op <> 'd'", MergeActionKind::Insert(assignments))?],
        not_matched_by_source: is_gone.iter().map(|it| when(it, MergeActionKind::Delete)).collect::<Result<_, _>>()?,
        with_schema_evolution: false,
    })
}
