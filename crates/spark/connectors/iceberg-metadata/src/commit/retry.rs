//! Repeats a commit after a conflict, and finds out what has become of one without an answer.

use andiron_backoff::Backoff;
use andiron_values::SparkError;

use super::record_epochs;
use crate::catalog::{CommitError, Pending, Table};
use crate::draft::Draft;
use crate::errors::{exception, table_exists};
use crate::evolution::check_readable;
use crate::limits::{COMMIT_RETRIES, COMMIT_UNANSWERED_MAX, COMMIT_WAIT_MS_MAX, COMMIT_WAIT_MS_MIN};
use crate::metadata::TableMetadata;

pub(super) struct Attempt {
    /// One without changes ends the commit successfully.
    pub(super) draft: Draft,
    /// The new files that nothing needs unless this draft is committed.
    pub(super) files: Vec<String>,
}

type Prepare<'a, 'f> = &'a (dyn Fn(Table) -> Pending<'f, Attempt> + Send + Sync);

/// Commits the draft that `prepare` makes for the latest version. All its drafts add the snapshot `snapshot_id`, or none.
pub(super) async fn with_retries(
    table: &Table,
    snapshot_id: Option<i64>,
    prepare: Prepare<'_, '_>,
) -> Result<Table, CommitError> {
    let mut doubts = 0;
    attempts(table, snapshot_id, prepare, &mut doubts).await.map_err(|error| match doubts {
        0 => CommitError::Failed(error),
        _ => {
            let (name, cause) = (table.name(), error.message());
            let message = format!(
                "Cannot determine whether the commit to {name} was successful. No file has been deleted. Check the table \
                 before you repeat the statement. The last error: {cause}"
            );
            CommitError::Unknown(exception("CommitStateUnknownException", message))
        }
    })
}

/// `doubts` counts the attempts that may have had an effect.
async fn attempts(
    table: &Table,
    snapshot_id: Option<i64>,
    prepare: Prepare<'_, '_>,
    doubts: &mut u32,
) -> Result<Table, SparkError> {
    let (retries, backoff) = match retry_policy(&table.metadata) {
        // The commit may be the one that corrects the properties.
        Err(_) if snapshot_id.is_none() => retry_policy(&TableMetadata::default())?,
        policy => policy?,
    };

    let (mut base, mut failures) = (table.clone(), 0);
    loop {
        let Attempt { mut draft, files } = match prepare(base.clone()).await {
            Ok(attempt) => attempt,
            // The manifests of a version that is no longer the latest may have expired.
            Err(error) if *doubts == 0 && failures < retries => match base.refresh().await {
                Ok(latest) if latest.metadata_file != base.metadata_file => {
                    (base, failures) = (latest, failures + 1);
                    continue;
                }
                _ => return Err(error),
            },
            Err(error) => return Err(error),
        };
        let discard = async |doubts: u32| table.io.discard(if doubts == 0 { &files } else { &[] }).await;
        if !draft.has_changes() {
            discard(*doubts).await;
            return Ok(base);
        }
        record_epochs(&mut draft);
        let (error, is_conflict) = match send(&base, &draft).await {
            Ok(committed) => return Ok(committed),
            Err(CommitError::Conflict(error)) => (error, true),
            Err(CommitError::Unknown(error)) => (error, false),
            Err(CommitError::Failed(error)) => {
                discard(*doubts).await;
                return Err(error);
            }
        };

        // A proxy that repeats a request turns a success into a conflict, so that is in doubt too until the table is read.
        *doubts += 1;
        tokio::time::sleep(backoff.jittered(failures)).await;
        let latest = match base.metadata_file {
            Some(_) => base.refresh().await?,
            None => base.catalog.refresh(&base).await?.unwrap_or_else(|| base.clone()),
        };
        let is_same_table = latest.metadata.table_uuid == base.metadata.table_uuid;
        let is_committed = match (snapshot_id, &base.metadata_file) {
            (_, None) => is_same_table && latest.metadata_file.is_some(),
            (Some(id), _) => latest.metadata.snapshot(id).is_some(),
            (None, _) => !is_conflict && has_effect(&draft, &latest.metadata),
        };
        if is_committed {
            return Ok(latest);
        }
        *doubts -= u32::from(is_conflict);
        discard(*doubts).await;
        if base.metadata_file.is_none() && latest.metadata_file.is_some() {
            return Err(table_exists(&table.identifier));
        }

        // Of two attempts on one version at most one succeeds. On a later version, only a whole history shows that the
        // snapshot was never there.
        let has_history = latest.metadata.snapshots_after(base.metadata.current_snapshot_id).is_some();
        let is_repeatable = latest.metadata_file == base.metadata_file || snapshot_id.is_some() && has_history;
        failures += 1;
        if failures > retries || *doubts > COMMIT_UNANSWERED_MAX || *doubts > 0 && !is_repeatable {
            return Err(error);
        }
        base = latest;
    }
}

/// The number of retries, and their pauses.
fn retry_policy(metadata: &TableMetadata) -> Result<(u32, Backoff), SparkError> {
    let backoff = Backoff::new(
        metadata.property("commit.retry.min-wait-ms", COMMIT_WAIT_MS_MIN)?.max(0),
        metadata.property("commit.retry.max-wait-ms", COMMIT_WAIT_MS_MAX)?.max(0),
    );
    Ok((metadata.property("commit.retry.num-retries", COMMIT_RETRIES)?, backoff))
}

async fn send(base: &Table, draft: &Draft) -> Result<Table, CommitError> {
    draft.check().map_err(CommitError::Failed)?;
    let before = base.metadata_file.as_ref().map(|_| &*base.metadata);
    check_readable(before, draft.metadata()).map_err(CommitError::Failed)?;
    base.io.conf().check_lease().await.map_err(CommitError::Failed)?;
    base.catalog.commit(base, draft).await
}

/// Whether a table is as a draft without a new snapshot would leave it.
fn has_effect(draft: &Draft, latest: &TableMetadata) -> bool {
    let wanted = draft.metadata();
    let ids =
        |it: &TableMetadata| (it.format_version, it.default_spec_id, it.default_sort_order_id, it.snapshots.len());
    ids(wanted) == ids(latest)
        && (wanted.schema(), &wanted.location) == (latest.schema(), &latest.location)
        && (&wanted.properties, &wanted.refs) == (&latest.properties, &latest.refs)
}
