//! Where a stream that began with all rows of its table begins after a rewind to its start.
//!
//! Until a commit removes rows, each version has all rows that the stream has read. The last such version is taken,
//! because its files are the most likely to exist. A rewind stores it, and the next run searches on from there.

use andiron_connector_api::connector::rewind::{REFRESH_ADVICE, Versions, obstacle};
use andiron_values::SparkError;

use super::options::StreamOptions;
use crate::log::Log;
use crate::rewind::summary::{Summary, contains};

/// The versions that a stream passes over if it has read none of them.
pub(super) fn void_versions(removals: &[Summary], skipped: &Versions, options: &StreamOptions) -> Versions {
    let mut void = skipped.clone();
    if options.follows_rewinds {
        void.extend(removals.iter().flat_map(Summary::void_versions));
    }
    void
}

/// The version before the first removal that counts.
pub(super) fn last_complete(removals: &[Summary], void: &Versions) -> Option<u64> {
    let first = removals.iter().find(|commit| commit.removes_rows && !contains(void, commit.version))?;
    Some(first.version.saturating_sub(1))
}

/// The version that a run reads as a whole, given the one that the rewind has stored.
pub(super) async fn snapshot_version(
    log: &Log,
    stored: u64,
    newest: u64,
    skipped: &Versions,
    options: &StreamOptions,
) -> Result<u64, SparkError> {
    let removals = Summary::removals(log, stored + 1..newest + 1).await?;
    if let Some(expired) = removals.first().filter(|commit| commit.is_expired) {
        return Err(obstacle(format!(
            "version {} of the table {} has expired since the query was rewound; {REFRESH_ADVICE}",
            expired.version,
            log.root().plain()
        )));
    }
    Ok(last_complete(&removals, &void_versions(&removals, skipped, options)).unwrap_or(newest))
}
