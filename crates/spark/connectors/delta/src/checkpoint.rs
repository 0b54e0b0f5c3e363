//! Checkpoints of a table, the removal of expired log files, and the expiry of transaction ids.

use std::sync::Arc;

use andiron_values::datetime::now_ms;
use andiron_values::limits::DELTA_CHECKPOINT_INTERVAL_DEFAULT;
use andiron_values::{SparkError, units};
use delta_kernel::{Engine, KernelResult, Snapshot};

use super::commit::TableState;
use super::log::Table;
use super::properties::{DELETED_FILE_RETENTION, Properties, STATS_AS_JSON, STATS_AS_STRUCT, TRANSACTION_RETENTION};
use super::widening;

const DAY_MS: i64 = 86_400_000;
/// A checkpoint is postponed while it would rewrite more actions than this for each new commit.
const ACTIONS_PER_COMMIT_MAX: u64 = 50;
const POSTPONED_COMMITS_MAX: u64 = 1000;
const POSTPONED_MS_MAX: i64 = 600_000;

/// Writes a checkpoint of a version that was just committed and removes expired log files, if that is due. A failure is
/// only logged: the commit has succeeded.
pub async fn after_commit(table: &Table, state: &TableState, version: u64) {
    let properties = Properties::of(state);
    let interval = properties.checkpoint_interval();
    if version == 0 || !version.is_multiple_of(interval.unwrap_or(DELTA_CHECKPOINT_INTERVAL_DEFAULT)) {
        return;
    }
    // Replaying commits is too costly on an object store, and for writers and streams that load the table each time.
    let may_postpone = interval.is_none() && table.is_cached() && table.log.local().is_some() && !state.has_feed();
    if may_postpone && is_postponed(table, version).await == Ok(true) {
        return;
    }

    let mut written = write(table, state, version).await;
    // Only loading the table finds a replacement for a damaged checkpoint.
    if written.is_err()
        && table.is_cached()
        && let Ok(Some(loaded)) = table.log.open().await
    {
        written = write(&loaded, state, version).await;
    }
    if let Err(error) = written {
        tracing::warn!(%error, version, table = %table.table_url(), "checkpoint not written");
    } else if let Err(error) = remove_expired(table, &properties, version).await {
        tracing::warn!(%error, version, table = %table.table_url(), "expired log files not removed");
    }
}

/// A checkpoint lists all files, so at a fixed interval its share of a commit's cost would grow with the table.
async fn is_postponed(table: &Table, version: u64) -> Result<bool, SparkError> {
    let Some(last) = table.log.last_checkpoint().await? else { return Ok(false) };
    let written_ms = table.log.commit_file(last.version).await?.map_or(0, |file| file.modified_ms);
    let commits_min = (last.size / ACTIONS_PER_COMMIT_MAX).min(POSTPONED_COMMITS_MAX);
    Ok(version.saturating_sub(last.version) < commits_min && now_ms().saturating_sub(written_ms) < POSTPONED_MS_MAX)
}

async fn write(table: &Table, state: &TableState, version: u64) -> Result<(), SparkError> {
    let log = table.log.clone();
    let properties = Properties::of(state);
    let mut overrides = Vec::new();
    // With statistics as structs the kernel also parses partition values, and fails at a decimal of an earlier scale.
    if widening::has_widened_decimal(&state.schema()?, &state.partition_by()) {
        overrides.push((STATS_AS_STRUCT, "false".to_owned()));
        overrides.push((STATS_AS_JSON, "true".to_owned()));
    } else if properties.get(STATS_AS_JSON).and_then(units::flag) == Some(false)
        && properties.get(STATS_AS_STRUCT).is_none()
    {
        // This is Delta's default. With the kernel's, the checkpoint would have no statistics.
        overrides.push((STATS_AS_STRUCT, "true".to_owned()));
    }
    with_snapshot(table, &properties, version, move |snapshot, engine| {
        log.write_checkpoint(with_properties(snapshot, &overrides)?, engine)
    })
    .await
}

async fn remove_expired(table: &Table, properties: &Properties, version: u64) -> Result<(), SparkError> {
    let Some(retention_ms) = properties.log_retention_ms()? else { return Ok(()) };
    // Delta's `MetadataCleanup` rounds down to midnight in UTC.
    let cutoff_ms = now_ms().saturating_sub(retention_ms).max(0) / DAY_MS * DAY_MS;
    table.log.remove_expired(version, cutoff_ms).await
}

/// The last version that an application has committed, unless it has expired.
pub async fn transaction_version(table: &Table, app_id: &str) -> Result<Option<i64>, SparkError> {
    let Some(version) = table.version() else { return Ok(None) };
    let (properties, app_id) = (Properties::of(table.state()?), app_id.to_owned());
    with_snapshot(table, &properties, version, move |snapshot, engine| snapshot.get_app_id_version(&app_id, engine))
        .await
}

/// Runs blocking work on the kernel's snapshot of a version. The kernel parses only intervals of the form `interval N
/// unit` and uses its default for others, so the retention periods are rewritten in that form. A checkpoint still
/// stores the properties as they are in the log.
async fn with_snapshot<T: Send + 'static>(
    table: &Table,
    properties: &Properties,
    version: u64,
    work: impl FnOnce(Arc<Snapshot>, &dyn Engine) -> KernelResult<T> + Send + 'static,
) -> Result<T, SparkError> {
    let now_ms = now_ms();
    // Nothing expires under an invalid period.
    let period = |key: &'static str| Some((key, properties.interval_ms(key).unwrap_or(Some(now_ms))?.min(now_ms)));
    let periods = [DELETED_FILE_RETENTION, TRANSACTION_RETENTION].into_iter().filter_map(period);
    let periods = Vec::from_iter(periods.map(|(key, period_ms)| (key, format!("interval {period_ms} milliseconds"))));
    table.with_snapshot(version, move |stored, engine| work(with_properties(stored, &periods)?, engine)).await
}

fn with_properties(stored: Arc<Snapshot>, properties: &[(&str, String)]) -> KernelResult<Arc<Snapshot>> {
    if properties.is_empty() {
        return Ok(stored);
    }
    let mut metadata = serde_json::to_value(stored.table_configuration().metadata())?;
    for (key, value) in properties {
        metadata["configuration"][*key] = value.as_str().into();
    }
    crate::log::with_metadata(&stored, serde_json::from_value(metadata)?)
}
