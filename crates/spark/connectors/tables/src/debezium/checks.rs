//! Fails a batch whose changes do not tell which rows the database has. It runs before the batch stores any row.

use std::collections::{BTreeMap, BTreeSet};

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{JoinKind, RelationNode};
use andiron_plan::types::quoted;
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError};
use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::DataType;
use futures::TryStreamExt as _;

use super::fold::{Change, Fold, Op};
use super::horizon::{Horizon, any_of, ended_by, may_be_of};
use super::keyless::Keyless;
use super::run::{Flag, KEY_COLUMNS, KEY_FORM, ORIGIN, differ};
use super::{KEY, by_keys, literal, selected};
use crate::same_name;

/// The time of the snapshot follows.
pub(super) const NEW_SNAPSHOT: &str = "A table without a key has a new snapshot, which may have only some of its rows. \
    If it has all and is not incremental, the option wholeSnapshots=true replaces the earlier rows. \
    To keep them instead, give the option skipSnapshotsFrom=";

/// The origins follow.
pub(super) const SHARED_KEY: &str = "Two tables in the topic have a row with the same key. Let Debezium's router \
    make keys unique with key.enforce.uniqueness, or give the option singleOrigin=true if they are one table: ";

pub(super) const CHANGED_KEY: &str = "The columns or types of the table's key have changed, so new records do not \
    match the earlier rows. Let Debezium take a snapshot into a new topic. If the keys are plain text of which some \
    look like numbers, give the option keyFormat=string instead.";

pub(super) const TRUNCATED_CHUNK: &str = "A chunk of a hypertable was truncated, and its rows cannot be told from \
    those of other chunks. With the option singleOrigin=true such a record deletes the earlier rows of all chunks.";

const UNKNOWN_ORIGINS: &str = "One of several tables in the topic was truncated or has a new snapshot, and the mirror \
    has rows that were stored without their origin. Begin a new mirror, or give the option singleOrigin=true to delete \
    the earlier rows of all tables.";

fn refusal(message: impl Into<String>) -> SparkError {
    SparkError::plain(Exception::IllegalArgument, message.into())
}

pub(super) struct Checks<'a> {
    pub(super) session: &'a dyn ConnectorSession,
    /// The rows before the batch.
    pub(super) table: &'a Resolved,
    /// The marks that are new in the batch.
    pub(super) moved: &'a Horizon,
}

impl Checks<'_> {
    /// A snapshot replaces rows only if the user has declared it whole. `horizon` also has the marks of earlier batches.
    pub(super) async fn snapshots(&self, changes: &[Change], horizon: &Horizon) -> Result<(), SparkError> {
        let has_option = changes.first().is_some_and(|change| change.source.run.has(Flag::WholeSnapshots));
        let may_be_partial = |mark: &&Change| {
            let run = &mark.source.run;
            mark.op == Op::Snapshot && (run.has(Flag::Incremental) || !(has_option || run.has(Flag::WholeSnapshots)))
        };
        let refused = |mark: &Change| {
            // Each row of an incremental snapshot has its own time.
            let incremental = changes.iter().filter(|it| it.is_keyless() && it.source.run.has(Flag::Incremental));
            let first_us = incremental.chain([mark]).filter_map(|it| it.source.committed_us).min();
            refusal(format!("{NEW_SNAPSHOT}{}", first_us.unwrap_or_default().div_euclid(1000)))
        };
        if let Some(mark) = changes.iter().filter_map(|change| horizon.end_of(change)).find(may_be_partial) {
            return Err(refused(mark));
        }
        for mark in self.moved.snapshots.all().filter(may_be_partial) {
            let is_truncated = ended_by(self.moved.truncations.all());
            if self.has_row(&format!("{} AND NOT {is_truncated}", ended_by([mark]))).await? {
                return Err(refused(mark));
            }
        }
        Ok(())
    }

    /// The snapshot of a table that has lost its key would double the rows that had one.
    pub(super) async fn dropped_keys(&self, fold: &Fold, keys: &Resolved, horizon: &Horizon) -> Result<(), SparkError> {
        for mark in self.moved.snapshots.all().filter(|mark| horizon.end_of(mark).is_none()) {
            let origin = &mark.source.run.origin;
            if fold.runs_of_rows().any(|run| run.origin == *origin)
                || self.has_untouched(keys, origin, "NOT startswith(_key, '#')").await?
            {
                return Err(refusal(CHANGED_KEY));
            }
        }
        Ok(())
    }

    /// Whether a row of the origin that the batch leaves as it is meets the condition. `keys` has the keys of the batch.
    pub(super) async fn has_untouched(
        &self,
        keys: &Resolved,
        origin: &str,
        condition: &str,
    ) -> Result<bool, SparkError> {
        let untouched = by_keys(self.session, self.table.clone(), keys.clone(), KEY, JoinKind::LeftAnti).await?;
        let is_ended = ended_by(self.moved.marks());
        self.is_in(&untouched, &format!("{} AND {condition} AND NOT {is_ended}", may_be_of(origin))).await
    }

    /// A mark deletes rows of an unknown origin only if nothing shows that the topic has several.
    pub(super) async fn origins(&self, changes: &[Change]) -> Result<(), SparkError> {
        let Some(run) = self.moved.marks().map(|mark| &mark.source.run).find(|run| !run.origin.is_empty()) else {
            return Ok(());
        };
        if !self.has_row(&format!("{ORIGIN} = '' AND {}", ended_by(self.moved.marks()))).await? {
            return Ok(());
        }
        let has_several = run.has(Flag::SeveralOrigins)
            || changes.iter().any(|change| differ(&change.source.run.origin, &run.origin))
            || self.has_row(&format!("NOT {}", may_be_of(&run.origin))).await?;
        if has_several { Err(refusal(UNKNOWN_ORIGINS)) } else { Ok(()) }
    }

    /// A key must name one row, and a change that has found no row must not have one under a key of another form.
    pub(super) async fn keys(&self, fold: &Fold, keyless: &Keyless) -> Result<(), SparkError> {
        if let Some([first, second]) = &fold.sharing_origins {
            return Err(refusal(format!("{SHARED_KEY}{first} and {second}")));
        }
        if fold.unmatched.is_empty() {
            return Ok(());
        }
        let mut forms = BTreeMap::<&str, BTreeSet<&str>>::new();
        for run in fold.runs_of_rows().chain(keyless.runs()) {
            forms.entry(&run.origin).or_default().insert(&run.key_form);
        }
        let mut conditions = Vec::new();
        let unmatched = BTreeSet::from_iter(fold.unmatched.iter().map(|run| (&*run.origin, &*run.key_form)));
        for (origin, form) in unmatched {
            if forms.get(origin).is_some_and(|all| all.iter().any(|other| differ(form, other))) {
                return Err(refusal(CHANGED_KEY));
            }
            conditions.push(format!("{} AND {}", may_be_of(origin), has_other_form(form)));
        }
        if self.has_row(&format!("{} AND NOT {}", any_of(&conditions), ended_by(self.moved.marks()))).await? {
            return Err(refusal(CHANGED_KEY));
        }
        Ok(())
    }

    /// The columns of an earlier key and of a later one, wherever a change may have missed its row or found another.
    /// The earlier ones are empty for a row that was stored without them.
    pub(super) async fn renamed_keys(&self, fold: &Fold) -> Result<BTreeSet<[String; 2]>, SparkError> {
        let mut pairs = fold.renamed_keys.clone();
        let mut origins = BTreeMap::<&str, BTreeSet<&str>>::new();
        for run in fold.unmatched.iter().filter(|run| !run.key_columns.is_empty()) {
            origins.entry(&run.key_columns).or_default().insert(&run.origin);
        }
        for (later, origins) in origins {
            let pair = |earlier: &str| [earlier, later].map(str::to_owned);
            let runs = fold.runs_of_rows().filter(|run| differ(&run.key_columns, later));
            pairs.extend(runs.filter(|run| origins.contains(&*run.origin)).map(|run| pair(&run.key_columns)));

            let has_origin = any_of(&Vec::from_iter(origins.into_iter().map(may_be_of)));
            let is_ended = ended_by(self.moved.marks());
            let condition = format!("{KEY_COLUMNS} <> {} AND {has_origin} AND NOT {is_ended}", literal(later));
            let rows = selected(self.session, self.table.clone(), &condition, &[KEY_COLUMNS]).await?;
            let distinct = |rows| RelationNode::Distinct { input: Box::new(rows) }.into();
            let rows = self.session.resolved_over(rows, distinct).await?;
            let mut batches = self.session.run(&rows).await?;
            while let Some(batch) = batches.try_next().await? {
                pairs.extend(cast(batch.column(0), &DataType::Utf8View)?.as_string_view().iter().flatten().map(pair));
            }
        }
        Ok(pairs)
    }

    /// A key has moved, and was not just renamed, if a row has different values in an earlier and a later column of it.
    /// `merged` is the source of the batch's MERGE.
    pub(super) async fn moved_keys(
        &self,
        renamed: &BTreeSet<[String; 2]>,
        merged: &Resolved,
    ) -> Result<(), SparkError> {
        let text = |name: &str| {
            let column = self.table.columns.iter().find(|column| same_name(&column.name, name))?;
            Some(format!("CAST({} AS STRING)", quoted(&column.name)))
        };
        let names = renamed.iter().flat_map(|[earlier, later]| earlier.split(',').zip(later.split(',')));
        let conditions =
            Vec::from_iter(names.filter_map(|(earlier, later)| Some([text(earlier)?, text(later)?].join(" <> "))));
        if conditions.is_empty() {
            return Ok(());
        }
        let differs = any_of(&conditions);
        if self.has_row(&differs).await? || self.is_in(merged, &format!("_op <> 'd' AND {differs}")).await? {
            return Err(refusal(CHANGED_KEY));
        }
        Ok(())
    }

    pub(super) async fn has_row(&self, condition: &str) -> Result<bool, SparkError> {
        self.is_in(self.table, condition).await
    }

    pub(super) async fn is_in(&self, rows: &Resolved, condition: &str) -> Result<bool, SparkError> {
        let rows = selected(self.session, rows.clone(), condition, &[KEY]).await?;
        let mut batches = self.session.run(&rows).await?;
        while let Some(batch) = batches.try_next().await? {
            if batch.num_rows() > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// For a row that was stored without the form of its key, the key's text decides.
fn has_other_form(form: &str) -> String {
    let value = |letter| match letter {
        'b' => "(null|true|false)",
        'n' => r#"(null|-?\d+|"(-?\d+e-?\d+|NaN|-?inf)")"#,
        'd' => r#"(null|"[-+]?\d+-\d\d-\d\d")"#,
        'l' => r#"(null|"[-+\d]+T[:.\d]+")"#,
        'z' => r#"(null|"[-+\d]+T[:.\d]+Z")"#,
        _ => r#"(null|"([^"\\]|\\.)*")"#,
    };
    let pattern = literal(&format!(r"^\[{}\]", Vec::from_iter(form.chars().map(value)).join(",")));
    format!("if({KEY_FORM} = '', NOT _key RLIKE {pattern}, {KEY_FORM} <> {})", literal(form))
}
