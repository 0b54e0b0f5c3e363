//! Finds signs that a table differs from its database. They are no proof, so the option `onDivergence` decides what follows.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{DataType, JoinKind};
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError};
use serde_json::Value;

use super::checks::Checks;
use super::fold::{Fold, Source};
use super::horizon::{any_of, ended_by, may_be_of};
use super::run::KEY_COLUMNS;
use super::{KEY, by_keys, quoted};
use crate::same_name;

const DAY_MS: i64 = 86_400_000;

/// The years 1980 to 2099.
const LIKELY_DAYS: RangeInclusive<i64> = 3_652..=47_481;

/// The numbers of a day in each of Debezium's units of time.
const UNITS_PER_DAY: [i64; 4] = [1, DAY_MS, DAY_MS * 1_000, DAY_MS * 1_000_000];

/// What a batch does whose changes suggest that the table differs from its database.
#[derive(Debug, Clone, Copy, Default)]
pub enum OnDivergence {
    #[default]
    Warn,
    /// Before it stores a row.
    Fail,
    Ignore,
}

pub(super) enum Divergence {
    MissedDeletes(Source),
    UnresolvedDelete(Source),
    ChangedKey,
}

impl Divergence {
    pub(super) fn report(&self, session: &dyn ConnectorSession, action: OnDivergence) -> Result<(), SparkError> {
        let place = |source: &Source| format!("offset {} of partition {}", source.offset, source.partition);
        let cause = match self {
            Self::MissedDeletes(source) => format!(
                "The row at {} was inserted although no record has deleted the earlier row of its key. If the table was \
                 truncated or dropped, the mirror keeps rows that the database has lost.",
                place(source)
            ),
            Self::UnresolvedDelete(source) => format!(
                "The delete at {} concerns a key that had two rows, and the mirror may have lost the one that stays.",
                place(source)
            ),
            Self::ChangedKey => {
                "The table's key seems to have other values than before, so changes miss their earlier rows.".to_owned()
            }
        };
        let message = format!(
            "{cause} Let Debezium take a snapshot into a new topic, or give the option onDivergence=ignore if the mirror is right."
        );
        match action {
            OnDivergence::Fail => return Err(SparkError::new(Exception::Spark, "MIRROR_DIVERGED", "22000", message)),
            OnDivergence::Warn => {
                tracing::warn!("a mirror may differ from its database: {message}");
                if let Some(job) = session.conf().job() {
                    job.print(&format!("WARNING: {message}"));
                }
            }
            OnDivergence::Ignore => {}
        }
        Ok(())
    }
}

/// The texts that a key had if one of its numbers is a time without a schema, and has had a coarser unit.
pub(super) fn coarser_keys(key: &str) -> Vec<String> {
    let values =
        key.contains("000").then(|| serde_json::from_str::<Vec<Value>>(key).ok()).flatten().unwrap_or_default();
    let mut keys = Vec::new();
    for (at, value) in values.iter().enumerate() {
        let Some(number) = value.as_i64() else { continue };
        let Some(unit) = UNITS_PER_DAY.iter().position(|unit| LIKELY_DAYS.contains(&(number / unit))) else { continue };
        let factors = UNITS_PER_DAY[..unit].iter().map(|coarser| UNITS_PER_DAY[unit] / coarser);
        for factor in factors.filter(|factor| number % factor == 0) {
            let mut former = values.clone();
            former[at] = (number / factor).into();
            keys.push(Value::from(former).to_string());
        }
    }
    keys
}

impl Checks<'_> {
    /// A missed delete matters only if older rows stay. `keys` has the keys of the batch.
    pub(super) async fn missed_deletes(&self, fold: &Fold, keys: &Resolved) -> Result<Option<Divergence>, SparkError> {
        if let Some(delete) = &fold.resolver.unresolved {
            return Ok(Some(Divergence::UnresolvedDelete(delete.clone())));
        }
        for (origin, insert) in &fold.resolver.missed_deletes {
            let mut rows = fold.keys.values().map(|state| &state.last).filter(|last| !last.is_delete());
            let stays = rows.any(|row| row.source.run.origin == *origin && is_older(&row.source, insert)) || {
                let untouched =
                    by_keys(self.session, self.table.clone(), keys.clone(), KEY, JoinKind::LeftAnti).await?;
                let is_ended = ended_by(self.moved.marks());
                let condition = format!("{} AND {} AND NOT {is_ended}", may_be_of(origin), older_than(insert));
                self.is_in(&untouched, &condition).await?
            };
            if stays {
                return Ok(Some(Divergence::MissedDeletes(insert.clone())));
            }
        }
        Ok(None)
    }

    /// Whether a row that was stored without the columns of its key has other values in the columns that are the key now.
    /// That says nothing if the rows of `merged` have too, as with a column that Debezium masks.
    pub(super) async fn has_moved_from_unknown_key(
        &self,
        renamed: &BTreeSet<[String; 2]>,
        merged: &Resolved,
    ) -> Result<bool, SparkError> {
        let columns = self.table.schema()?;
        let differs = |(at, name): (usize, &str)| {
            let column = columns.fields.iter().find(|column| same_name(&column.name, name))?;
            let is_plain =
                matches!(column.data_type, DataType::Short | DataType::Integer | DataType::Long | DataType::String);
            is_plain.then(|| format!("CAST({} AS STRING) <> get_json_object(_key, '$[{at}]')", quoted(&column.name)))
        };
        let later = renamed.iter().filter(|[earlier, _]| earlier.is_empty()).map(|[_, later]| later);
        let conditions = Vec::from_iter(later.flat_map(|names| names.split(',').enumerate()).filter_map(differs));
        if conditions.is_empty() {
            return Ok(false);
        }
        let differs = any_of(&conditions);
        let is_ended = ended_by(self.moved.marks());
        Ok(self.has_row(&format!("{KEY_COLUMNS} = '' AND {differs} AND NOT {is_ended}")).await?
            && !self.is_in(merged, &format!("{KEY_COLUMNS} <> '' AND {differs}")).await?)
    }
}

/// An unwrapped row has only the time of its record.
fn is_older(row: &Source, insert: &Source) -> bool {
    match insert.committed_us {
        Some(_) => insert.is_committed_after(row),
        None => row.timestamp_us < insert.timestamp_us,
    }
}

/// The rule of [`is_older`] in SQL.
fn older_than(insert: &Source) -> String {
    let Some(committed_us) = insert.committed_us else {
        return format!("unix_micros(_source.timestamp) < {}L", insert.timestamp_us);
    };
    let committed = "coalesce(unix_micros(_source.committed_at), 0L)";
    let position = insert.position.unwrap_or(0);
    format!("({committed} < {committed_us}L OR {committed} = {committed_us}L AND _source.position < {position}L)")
}
