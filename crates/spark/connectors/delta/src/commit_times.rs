//! The time of a commit.
//!
//! From the version that enables in-commit timestamps, a commit's first action has its time, so each time costs a request.
//! The time of an earlier commit is the modification time of its file, which a listing gives.

use andiron_values::{Exception, SparkError};
use serde_json::Value;

use crate::commit::TableState;
use crate::features;
use crate::limits::FILE_TIMES_LOOKBACK;
use crate::log::{Log, LogFile};
use crate::properties::{IN_COMMIT_TIMESTAMPS, IN_COMMIT_TIMESTAMPS_VERSION, Properties};

/// A version and the time of its commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Commit {
    pub version: u64,
    pub timestamp_ms: i64,
}

impl Commit {
    /// Fails if the commit lacks the in-commit timestamp that its table requires.
    pub fn with_in_commit_timestamp(version: u64, timestamp_ms: Option<i64>) -> Result<Self, SparkError> {
        let Some(timestamp_ms) = timestamp_ms else {
            let message = format!(
                "This table has the feature inCommitTimestamp enabled which requires the presence of inCommitTimestamp in the \
                 CommitInfo action. However, this field has not been set in commit version {version}."
            );
            return Err(SparkError::new(Exception::Spark, "DELTA_MISSING_COMMIT_TIMESTAMP", "KD004", message));
        };
        Ok(Self { version, timestamp_ms })
    }

    /// The commit of a version in the change feed; none if it has the time of its file. As in Delta's CDCReader, an in-commit
    /// timestamp applies even if the table has turned them off since.
    pub fn in_change_feed(
        version: u64,
        timestamp_ms: Option<i64>,
        in_commit_from: u64,
    ) -> Result<Option<Self>, SparkError> {
        if timestamp_ms.is_none() && version < in_commit_from {
            return Ok(None);
        }
        Self::with_in_commit_timestamp(version, timestamp_ms).map(Some)
    }

    /// Reads the in-commit timestamp of a version.
    pub async fn read(log: &Log, version: u64) -> Result<Self, SparkError> {
        let first_action = log.first_actions(vec![version]).await?;
        Self::with_in_commit_timestamp(version, in_commit_timestamp(&first_action))
    }
}

/// The in-commit timestamp among the actions of a commit. The protocol requires it in the first one.
pub fn in_commit_timestamp(actions: &[Value]) -> Option<i64> {
    actions.first()?["commitInfo"]["inCommitTimestamp"].as_i64()
}

/// The first version whose in-commit timestamp applies to a table with this definition; `u64::MAX` if none does.
pub fn in_commit_from(state: &TableState) -> u64 {
    if !features::is_on(&state.configuration(), IN_COMMIT_TIMESTAMPS) {
        return u64::MAX;
    }
    // A table that has had them since its creation lacks the property.
    Properties::of(state).get(IN_COMMIT_TIMESTAMPS_VERSION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Commits with the modification times of their files, ascending.
#[derive(Default)]
pub struct FileTimes {
    commits: Vec<Commit>,
}

impl FileTimes {
    /// The commits among the files of a listing.
    pub fn of(files: &[LogFile]) -> Self {
        let mut times = Self::default();
        times.append(files);
        times
    }

    fn append(&mut self, files: &[LogFile]) {
        for file in files.iter().filter(|file| file.is_commit()) {
            // Modification times need not increase with the versions.
            let earliest_ms = self.commits.last().map_or(i64::MIN, |previous| previous.timestamp_ms + 1);
            self.commits.push(Commit { version: file.version, timestamp_ms: file.modified_ms.max(earliest_ms) });
        }
    }

    pub fn commits(&self) -> &[Commit] {
        &self.commits
    }

    /// None if the log did not have the commit.
    pub fn get(&self, version: u64) -> Option<Commit> {
        let index = self.commits.binary_search_by_key(&version, |commit| commit.version).ok()?;
        Some(self.commits[index])
    }

    /// [`Self::get`] for a stream, which asks for ascending versions. If the version is new, this lists the commits from there
    /// to `known_version`, which the table has reached, and forgets the earlier ones.
    pub async fn advance(&mut self, log: &Log, version: u64, known_version: u64) -> Result<Option<Commit>, SparkError> {
        if let Some(commit) = self.get(version) {
            return Ok(Some(commit));
        }

        // Earlier commits are needed only to make the times increase.
        let lookback = version.saturating_sub(FILE_TIMES_LOOKBACK)..version;
        let previous = self.commits.last().copied().filter(|commit| lookback.contains(&commit.version));
        let first = previous.map_or(lookback.start, |commit| commit.version + 1);
        let files = log.commit_files(first..=version.max(known_version)).await?;

        self.commits = Vec::from_iter(previous);
        self.append(&files);
        Ok(self.get(version))
    }
}

/// The last commit at or before a time, among commits with in-commit timestamps. These increase with the versions, so a binary
/// search finds it.
pub async fn search(log: &Log, versions: &[u64], time_ms: i64) -> Result<Option<Commit>, SparkError> {
    let mut found = None;
    let mut candidates = versions;
    while !candidates.is_empty() {
        let middle = candidates.len() / 2;
        let commit = Commit::read(log, candidates[middle]).await?;
        if commit.timestamp_ms <= time_ms {
            found = Some(commit);
            candidates = &candidates[middle + 1..];
        } else {
            candidates = &candidates[..middle];
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn the_search_finds_the_last_commit_at_or_before_each_time() {
        let log = Log::in_memory("search", json!({})).await;
        let commits = [(3, 30), (4, 31), (5, 40), (6, 50), (7, 60)];
        let commits = commits.map(|(version, timestamp_ms)| Commit { version, timestamp_ms });
        for commit in commits {
            log.write(commit.version, &[json!({"commitInfo": {"inCommitTimestamp": commit.timestamp_ms}})]).await;
        }

        for time_ms in 29..=61 {
            let expected = commits.into_iter().rfind(|commit| commit.timestamp_ms <= time_ms);
            assert_eq!(search(&log, &[3, 4, 5, 6, 7], time_ms).await, Ok(expected), "{time_ms}");
        }
        let missing = search(&log, &[0], 0).await.unwrap_err();
        assert_eq!(missing.class(), Some("DELTA_MISSING_COMMIT_TIMESTAMP"));
    }

    #[tokio::test]
    async fn a_stream_gets_the_same_file_times_as_a_listing_of_the_whole_log() {
        let log = Log::in_memory("file times", json!({})).await;
        // These are written within a few milliseconds, so that files have equal times.
        for version in 1..=20 {
            log.write(version, &[]).await;
        }
        let listed = FileTimes::of(&log.list("").await.unwrap());

        let mut streamed = FileTimes::default();
        for (version, known_version) in [(5, 0), (6, 0), (9, 12), (12, 12), (20, 12), (7, 20)] {
            assert_eq!(streamed.advance(&log, version, known_version).await, Ok(listed.get(version)), "{version}");
        }
        assert_eq!(streamed.advance(&log, 21, 20).await, Ok(None));
    }
}
