//! Notices a checkpoint that is older than the tables which its query has written, as one from a backup is.

use std::collections::BTreeSet;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::rewind::{Repetition, obstacle};
use andiron_connector_api::connector::{ConnectorSession, Connectors, QueryWrites, WrittenTable};
use andiron_engine::Session;
use andiron_values::SparkError;

use super::folder::Folder;
use super::history::{CheckpointHistory, Target};

/// The last batch whose offsets a checkpoint has, or -1.
async fn last_planned(checkpoint: &CheckpointStore) -> Result<i64, SparkError> {
    let (next, is_planned) = checkpoint.next_batch().await?;
    Ok(next - i64::from(!is_planned))
}

/// The gravest repetition of the batches after `batch`, with the path of its table. A table that cannot be read has none.
async fn gravest<'a>(
    session: &dyn ConnectorSession,
    connectors: Connectors,
    tables: &'a [WrittenTable],
    query_id: &str,
    batch: i64,
) -> Option<(Repetition, &'a str)> {
    let mut gravest = None;
    for (format, path) in BTreeSet::from_iter(tables.iter().map(|table| (table.format.as_str(), table.path.as_str()))) {
        let Some(format) = connectors.table_format(format).and_then(|it| it.rewindable()) else { continue };
        let found = format.repetition(session, path, query_id, batch).await;
        gravest = gravest.max(found.ok().flatten().map(|repetition| (repetition, path)));
    }
    gravest
}

fn description(checkpoint: &CheckpointStore, table: &str) -> String {
    format!("The checkpoint {} lacks batches that the table {table} already has", checkpoint.root().plain())
}

/// The error of a query with `foreachBatch` that must not start. It only warns of writes that may be repeatable.
pub(crate) async fn check_function(
    session: &dyn ConnectorSession,
    connectors: Connectors,
    checkpoint: &CheckpointStore,
    query_id: &str,
) -> Result<Option<SparkError>, SparkError> {
    let last = last_planned(checkpoint).await?;
    let tables = QueryWrites::stored_tables(&Folder::new(checkpoint.root().clone()).store).await?;
    let Some((repetition, table)) = gravest(session, connectors, &tables, query_id, last).await else {
        return Ok(None);
    };
    // Another run may have written the batch meanwhile.
    if last_planned(checkpoint).await? != last {
        return Ok(None);
    }
    let fault = description(checkpoint, table);
    let consequence = match repetition {
        Repetition::Skipped => "new rows would be skipped",
        Repetition::Doubled => "their rows would be appended again",
        Repetition::Unknown => {
            session.conf().job().iter().for_each(|job| job.print(&format!("WARNING: {fault}; they run again")));
            return Ok(None);
        }
    };
    let message = format!(
        "{fault}, so {consequence}. Restore the latest checkpoint, or delete both the checkpoint and its output to start over."
    );
    Ok(Some(SparkError::analysis("JOB_CHECKPOINT_OUTDATED", "55000", message)))
}

/// Fails if a rewind to the target would not repair the tables. It undoes later commits only together with a batch of the
/// checkpoint, and the number with which it closes the logs must reach their transaction versions.
pub(super) async fn check_rewind(
    session: &Session,
    history: &CheckpointHistory<'_>,
    target: &Target,
) -> Result<(), SparkError> {
    let checkpoint = &history.folder.checkpoint;
    let last = last_planned(checkpoint).await?;
    let is_undone = history.is_beyond(target);
    let least = if is_undone { Repetition::Skipped } else { Repetition::Doubled };
    match gravest(
        session.for_connectors(),
        session.connectors(),
        &history.tables,
        &history.query.id,
        last + i64::from(is_undone),
    )
    .await
    {
        Some((repetition, table)) if repetition >= least && last_planned(checkpoint).await? == last => {
            Err(obstacle(format!("{}; restore the latest checkpoint", description(checkpoint, table))))
        }
        _ => Ok(()),
    }
}
