//! Which batches of streaming queries a table has.
//!
//! The ancestors of the current snapshot say so, as in Iceberg. Two properties for each query answer for the ancestors
//! that have expired: its last batch, and where that batch's snapshot was in the history.

use std::borrow::Cow;

use andiron_values::SparkError;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::catalog::{Pending, Table};
use crate::draft::Draft;
use crate::metadata::TableMetadata;
use crate::snapshot::Snapshot;
use crate::{Properties, metadata_log};

/// The keys of a summary by which Spark's sink recognises a batch.
const QUERY_ID: &str = "spark.sql.streaming.queryId";
const EPOCH_ID: &str = "spark.sql.streaming.epochId";

/// With a query's id, the property that has its last batch.
const EPOCH_PROPERTY: &str = "andiron.streaming.epoch.";

/// With a query's id, the property that has the [`Position`] of that batch, or [`UNDONE`]. Earlier builds wrote none.
const POSITION_PROPERTY: &str = "andiron.streaming.snapshot.";
const UNDONE: &str = "undone";

/// A batch of a streaming query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Epoch {
    pub query_id: String,
    pub batch_id: i64,
}

impl Epoch {
    /// The batch that a snapshot names in its summary.
    pub fn of(snapshot: &Snapshot) -> Option<Self> {
        Some(Self { query_id: snapshot.summary.get(QUERY_ID)?.clone(), batch_id: snapshot.count(EPOCH_ID)? })
    }

    pub fn summary(&self) -> Properties {
        [(QUERY_ID.to_owned(), self.query_id.clone()), (EPOCH_ID.to_owned(), self.batch_id.to_string())].into()
    }

    pub(super) fn property(&self) -> Properties {
        [(format!("{EPOCH_PROPERTY}{}", self.query_id), self.batch_id.to_string())].into()
    }

    /// Whether a table has this batch or a later one.
    pub fn is_in(&self, metadata: &TableMetadata) -> bool {
        last_epoch(metadata, &self.query_id) >= Some(self.batch_id)
    }

    /// [`Self::is_in`] that also notices a rollback whose snapshots other programs have expired.
    pub fn is_confirmed_in<'a>(&'a self, table: &'a Table) -> Pending<'a, bool> {
        Box::pin(async move { Ok(self.is_in(&*self.with_expired_snapshots(table).await?)) })
    }

    /// Corrects the properties if such a rollback has undone this batch. Returns the latest version.
    pub fn record_rollback<'a>(&'a self, table: &'a Table) -> Pending<'a, Table> {
        Box::pin(async move {
            let complete = self.with_expired_snapshots(table).await?;
            if self.is_in(&complete) == self.is_in(&table.metadata) {
                return Ok(table.clone());
            }
            let mut corrected = outdated_properties(&complete);
            corrected.retain(|key, _| key.ends_with(&self.query_id));
            let edit = |draft: &mut Draft| {
                draft.set_properties(corrected.clone());
                Ok(())
            };
            Ok(super::update(table, &edit).await?)
        })
    }

    /// Adds the snapshots of earlier metadata files, as long as only the properties say that the table has this batch.
    async fn with_expired_snapshots<'a>(&self, table: &'a Table) -> Result<Cow<'a, TableMetadata>, SparkError> {
        let mut metadata = Cow::Borrowed(&*table.metadata);
        for path in table.metadata.metadata_log.iter().rev().map(|entry| &entry.metadata_file) {
            if !self.is_in(&metadata) || Ancestors::of(&metadata).last_snapshot(&self.query_id).is_some() {
                break;
            }
            let Some(earlier) = metadata_log::read(table, path).await? else { break };
            // The earlier form of a snapshot may still have the id of its parent.
            let snapshots = &mut metadata.to_mut().snapshots;
            snapshots.retain(|snapshot| earlier.snapshot(snapshot.snapshot_id).is_none());
            snapshots.extend(earlier.snapshots);
        }
        Ok(metadata)
    }
}

/// A snapshot in the order of commits. The time decides in format 1, which has no sequence numbers.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Position {
    sequence_number: i64,
    timestamp_ms: i64,
    snapshot_id: i64,
}

impl Position {
    fn of(&Snapshot { sequence_number, timestamp_ms, snapshot_id, .. }: &Snapshot) -> Self {
        Self { sequence_number, timestamp_ms, snapshot_id }
    }

    fn may_be_ancestor_of(&self, snapshot: &Snapshot) -> bool {
        let is_just_before =
            self.sequence_number > 0 && self.sequence_number == snapshot.sequence_number.saturating_sub(1);
        match snapshot.parent_snapshot_id {
            Some(parent) if parent == self.snapshot_id => true,
            Some(_) if is_just_before => false,
            _ => *self < Self::of(snapshot),
        }
    }
}

/// The ancestors of the current snapshot, the latest first.
struct Ancestors<'a> {
    metadata: &'a TableMetadata,
    ancestors: Vec<&'a Snapshot>,
}

impl<'a> Ancestors<'a> {
    fn of(metadata: &'a TableMetadata) -> Self {
        Self { metadata, ancestors: metadata.ancestors(metadata.current_snapshot_id).collect() }
    }

    fn last_snapshot(&self, query_id: &str) -> Option<&'a Snapshot> {
        self.ancestors.iter().copied().find(|snapshot| snapshot.summary.get(QUERY_ID).is_some_and(|id| id == query_id))
    }

    /// The batch in the properties, if it can be that of an ancestor which has expired.
    fn expired_batch(&self, query_id: &str) -> Option<i64> {
        let property = |prefix| self.metadata.properties.get(&format!("{prefix}{query_id}"));
        let batch_id = property(EPOCH_PROPERTY)?.parse().ok()?;
        let oldest = self.ancestors.last().filter(|oldest| oldest.has_had_parent())?;
        let position = match property(POSITION_PROPERTY) {
            Some(text) => Some(serde_json::from_str::<Position>(text).ok()?),
            None => {
                let epoch = Some(Epoch { query_id: query_id.to_owned(), batch_id });
                self.metadata.snapshots.iter().find(|it| Epoch::of(it) == epoch).map(|it| Position::of(it))
            }
        };
        position.is_none_or(|position| position.may_be_ancestor_of(oldest)).then_some(batch_id)
    }
}

/// The last batch of a query that a table has, even if its snapshot has expired.
pub fn last_epoch(metadata: &TableMetadata, query_id: &str) -> Option<i64> {
    let history = Ancestors::of(metadata);
    history.last_snapshot(query_id).map_or_else(|| history.expired_batch(query_id), |last| last.count(EPOCH_ID))
}

/// Whether a query has committed to this table, even if its batches were undone.
pub fn has_written(metadata: &TableMetadata, query_id: &str) -> bool {
    metadata.properties.contains_key(&format!("{EPOCH_PROPERTY}{query_id}")) || last_epoch(metadata, query_id).is_some()
}

/// Makes the properties say what the history says, before an expiry can remove the traces of a rollback.
pub(crate) fn record_epochs(draft: &mut Draft) {
    draft.set_properties(outdated_properties(draft.metadata()));
}

/// The new values of the properties that disagree with the history.
fn outdated_properties(metadata: &TableMetadata) -> Properties {
    let history = Ancestors::of(metadata);
    let mut changed = Properties::new();
    for query_id in metadata.properties.keys().filter_map(|key| key.strip_prefix(EPOCH_PROPERTY)) {
        let key = format!("{POSITION_PROPERTY}{query_id}");
        if let Some(last) = history.last_snapshot(query_id) {
            changed.extend(Epoch::of(last).iter().flat_map(Epoch::property));
            changed.insert(key, json!(Position::of(last)).to_string());
        } else if history.expired_batch(query_id).is_none() {
            changed.insert(key, UNDONE.to_owned());
        }
    }
    changed.retain(|key, value| metadata.properties.get(key) != Some(value));
    changed
}
