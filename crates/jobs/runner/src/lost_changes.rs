//! Makes a dead letter of a database's change the error of its job. The next run goes on after that change.

use std::pin::pin;
use std::time::Duration;

use andiron_jobs::definition::Mirror;
use serde_json::Value;

use crate::run::Run;
use crate::watch::QueryWatch;

/// A query keeps the reports of more batches than it can commit in this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Follows the query of a mirror until it ends, or has committed a batch with dead letters.
pub(crate) async fn watch(run: &Run) -> anyhow::Result<()> {
    let mut ended = pin!(QueryWatch::new(run).until_all_end());
    let mut checked = Vec::new();
    loop {
        let outcome = tokio::time::timeout(CHECK_INTERVAL, &mut ended).await;
        let queries = run.queries();
        let latest = Vec::from_iter(queries.iter().map(|query| query.last_progress()));
        if latest != checked
            && let Some(topic) = queries.iter().flat_map(|query| query.recent_progress()).find_map(|it| topic_of(&it))
        {
            // A new version must not be refused for the dead letters that it has asked for.
            run.report_ready();
            anyhow::bail!(
                "{}: changes are dead letters in {topic}; correct the mirror and replay them",
                Mirror::LOST_CHANGES
            );
        }
        checked = latest;
        if let Ok(outcome) = outcome {
            return outcome;
        }
    }
}

/// The topic of a batch's dead letters, if it has any.
fn topic_of(progress: &str) -> Option<String> {
    let progress: Value = serde_json::from_str(progress).ok()?;
    let metrics = &progress["sources"][0]["metrics"];
    if metrics["numDeadLetters"] == "0" { None } else { metrics["deadLetterTopics"].as_str().map(str::to_owned) }
}
