//! Makes a dead letter of a database's change the error of its job. The next run goes on after that change.

use std::pin::pin;
use std::time::Duration;

use andiron_client::Client;
use andiron_jobs::definition::Mirror;
use andiron_kafka_connector::read_dead_letters;
use andiron_values::job::JobLease as _;
use serde_json::Value;

use crate::run::Run;
use crate::watch::QueryWatch;

/// A query keeps the reports of more batches than it can commit in this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

fn failure(run: &Run, topic: &str) -> anyhow::Error {
    // A new version must not be refused for the dead letters that it has asked for.
    run.report_ready();
    anyhow::anyhow!("{}: changes are dead letters in {topic}; correct the mirror and replay them", Mirror::LOST_CHANGES)
}

/// An earlier run may have ended before it reported its letters, or another error may have replaced that report.
pub(crate) async fn check_earlier_runs(run: &Run, client: Client, topic: &str, query_id: &str) -> anyhow::Result<()> {
    let Some(since_ms) = *run.lossless_since_ms.lock() else { return Ok(()) };
    let mut has_letters = false;
    let read = read_dead_letters(&client, topic, since_ms, |letter, _| has_letters |= letter.query_id == query_id);
    // The mirror's user may only have the right to write them.
    if let Err(error) = read.await {
        run.print(&format!("WARNING: the dead letters of earlier runs are unknown: {error}"));
    }
    if has_letters { Err(failure(run, topic)) } else { Ok(()) }
}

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
            return Err(failure(run, &topic));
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
