//! What a commit means for the queries that read its table and go back, or whose table has gone back.

use std::ops::Range;

use andiron_connector_api::connector::rewind::Versions;
use andiron_values::SparkError;
use andiron_values::limits::TABLE_REQUESTS_CONCURRENT_MAX;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::Value;

use crate::log::Log;
use crate::transaction::REWIND;

/// The parameters of a rewind's commit.
pub(super) const UNDONE_VERSIONS: &str = "undoneVersions";
pub(super) const FULL_REFRESH: &str = "fullRefresh";

#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) version: u64,
    /// The log no longer has the commit, so nothing else is known.
    pub(crate) is_expired: bool,
    pub(crate) time_ms: Option<i64>,
    pub(crate) changes_rows: bool,
    /// It deletes or replaces rows.
    pub(crate) removes_rows: bool,
    /// It deletes rows without a replacement.
    pub(crate) deletes_rows: bool,
    /// What it undoes, ascending, if it is a rewind.
    pub(crate) undone: Option<Versions>,
    pub(crate) is_full_refresh: bool,
}

impl Summary {
    pub(crate) fn new(version: u64, actions: &[Value]) -> Self {
        let info = actions.iter().find_map(|action| action.get("commitInfo")).unwrap_or(&Value::Null);
        let has = |kind: &str| actions.iter().any(|it| it[kind].is_object() && it[kind]["dataChange"] != false);
        let adds_rows = has("add");
        let removes_rows = has("remove");
        let merge_deletes = info["operationMetrics"]["numTargetRowsDeleted"].as_str().is_some_and(|count| count != "0");
        Self {
            version,
            is_expired: false,
            time_ms: info["timestamp"].as_i64(),
            changes_rows: adds_rows || removes_rows,
            removes_rows,
            deletes_rows: removes_rows && (!adds_rows || merge_deletes || info["operation"] == "DELETE"),
            undone: undone_versions(info),
            is_full_refresh: info["operationParameters"][FULL_REFRESH] == "true",
        }
    }

    pub(crate) async fn read(log: &Log, version: u64) -> Result<Self, SparkError> {
        Ok(match log.read_commit(version).await? {
            Some(actions) => Self::new(version, &actions),
            None => Self { version, is_expired: true, ..Self::default() },
        })
    }

    pub(crate) fn newest_first(log: &Log, versions: Range<u64>) -> BoxStream<'_, Result<Self, SparkError>> {
        let reads = futures::stream::iter(versions.rev()).map(move |version| Self::read(log, version));
        reads.buffered(TABLE_REQUESTS_CONCURRENT_MAX).boxed()
    }

    /// The commits that remove rows or are rewinds, ascending. If some have expired, the last of those comes first.
    pub(crate) async fn removals(log: &Log, versions: Range<u64>) -> Result<Vec<Self>, SparkError> {
        let mut found: Vec<Self> = Vec::new();
        let mut commits = Self::newest_first(log, versions);
        while found.last().is_none_or(|last| !last.is_expired)
            && let Some(commit) = commits.try_next().await?
        {
            if commit.is_expired || commit.removes_rows || commit.undone.is_some() {
                found.push(commit);
            }
        }
        found.reverse();
        Ok(found)
    }

    /// The first of these versions that it undoes.
    pub(crate) fn first_undone_of(&self, read: &Range<u64>) -> Option<u64> {
        let reaching = self.undone.iter().flatten().filter(|range| *range.end() >= read.start);
        reaching.map(|range| read.start.max(*range.start())).find(|version| read.contains(version))
    }

    /// The versions that no longer count because of it, with its own.
    pub(crate) fn void_versions(&self) -> Versions {
        let Some(undone) = &self.undone else { return Versions::new() };
        undone.iter().cloned().chain(std::iter::once(self.version..=self.version)).collect()
    }
}

/// None unless the `commitInfo` is that of a rewind.
pub(super) fn undone_versions(info: &Value) -> Option<Versions> {
    if info["operation"] != REWIND {
        return None;
    }
    let pairs: Vec<[u64; 2]> = serde_json::from_str(info["operationParameters"][UNDONE_VERSIONS].as_str()?).ok()?;
    Some(pairs.into_iter().map(|pair| pair[0]..=pair[1]).collect())
}

pub(crate) fn contains(versions: &Versions, version: u64) -> bool {
    versions.iter().any(|range| range.contains(&version))
}
