//! Finds signs that a table differs from its database. They are no proof, so the option `onDivergence` decides what follows.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::DataType;
use andiron_plan::types::quoted;
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::checks::{Checks, TRUNCATED_CHUNK};
use super::fold::{Fold, Source};
use super::horizon::{any_of, ended_by};
use super::run::KEY_COLUMNS;
use crate::same_name;

const DAY_MS: i64 = 86_400_000;

/// The largest scale of a DECIMAL.
const SCALE_MAX: usize = 38;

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
    AmbiguousKey(Source),
    IncompleteKey(Source),
    /// It has the name of the column.
    ErasedValue(String),
    TruncatedChunk,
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
            Self::AmbiguousKey(source) => format!(
                "The row at {} has the key of another row of its snapshot, and the mirror keeps only one. Debezium's \
                 message.key.columns must be unique, and keys of plain text need the option keyFormat=string.",
                place(source)
            ),
            Self::IncompleteKey(source) => format!(
                "The delete at {} has a null in its key and matches no row. In PostgreSQL, a table with \
                 message.key.columns needs REPLICA IDENTITY FULL.",
                place(source)
            ),
            Self::ErasedValue(column) => format!(
                "An update has null for a large value of the column {column}. Debezium also sends that for an unchanged \
                 value of this type, unless the table has REPLICA IDENTITY FULL."
            ),
            Self::TruncatedChunk => format!("The mirror keeps rows that the database has lost. {TRUNCATED_CHUNK}"),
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

fn values_of(key: &str) -> Vec<Value> {
    serde_json::from_str(key).unwrap_or_default()
}

fn key_with(values: &[Value], at: usize, value: Value) -> String {
    let mut values = values.to_vec();
    values[at] = value;
    Value::from(values).to_string()
}

pub(super) fn has_null(key: &str) -> bool {
    values_of(key).contains(&Value::Null)
}

/// The texts that a key had if one of its values is a decimal in digits, and was in base64 or had a smaller scale.
pub(super) fn respelled_keys(key: &str) -> Vec<String> {
    let values = values_of(key);
    let mut keys = Vec::new();
    for (at, value) in values.iter().enumerate() {
        let Some(mut digits) = value.as_str() else { continue };
        let Ok(unscaled) = digits.replacen('.', "", 1).parse::<i128>() else { continue };
        let sign_bits = unscaled.leading_zeros().max(unscaled.leading_ones()) as usize;
        let encoded = BASE64_STANDARD.encode(&unscaled.to_be_bytes()[(sign_bits - 1) / 8..]);
        keys.push(key_with(&values, at, encoded.into()));
        for _ in 0..SCALE_MAX {
            let Some(shorter) = digits.strip_suffix('0').filter(|rest| rest.contains('.')) else { break };
            digits = shorter.trim_end_matches('.');
            keys.push(key_with(&values, at, digits.into()));
        }
    }
    keys
}

/// The texts that a key had if one of its numbers is a time without a schema, and has had a coarser unit.
pub(super) fn coarser_keys(key: &str) -> Vec<String> {
    let values = if key.contains("000") { values_of(key) } else { Vec::new() };
    let mut keys = Vec::new();
    for (at, value) in values.iter().enumerate() {
        let Some(number) = value.as_i64() else { continue };
        let Some(unit) = UNITS_PER_DAY.iter().position(|unit| LIKELY_DAYS.contains(&(number / unit))) else { continue };
        let factors = UNITS_PER_DAY[..unit].iter().map(|coarser| UNITS_PER_DAY[unit] / coarser);
        for factor in factors.filter(|factor| number % factor == 0) {
            keys.push(key_with(&values, at, (number / factor).into()));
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
            let stays = rows.any(|row| row.source.run.origin == *origin && is_older(&row.source, insert))
                || self.has_untouched(keys, origin, &older_than(insert)).await?;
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
