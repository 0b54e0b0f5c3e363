//! Chooses the target of each query, so that none has read what another takes back, and checks that all can go there.

use andiron_connector_api::connector::rewind::{RewindableSource, TableChange, obstacle};
use andiron_jobs::api::{QueryRewind, RewindPlan};
use andiron_jobs::endpoint::Endpoint;
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;

use super::folder::{Decision, QueryDecision, TableDecision};
use super::history::{History, Target};
use super::stored_format;
use super::tables::Tables;
use andiron_engine::Session;

/// A source must not have read this version of its table or a later one.
struct Limit<'a> {
    query: usize,
    source: usize,
    connector: &'a dyn RewindableSource,
    table_id: &'a str,
    version: u64,
}

fn is_within(limits: &[Limit<'_>], query: usize, offsets: &[OffsetText]) -> Result<bool, SparkError> {
    for limit in limits.iter().filter(|limit| limit.query == query) {
        if let Some(Some(offset)) = offsets.get(limit.source)
            && limit.connector.has_read(offset, limit.table_id, limit.version)?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The target of each query, and what that means for each table.
async fn consistent_targets(
    session: &Session,
    histories: &[History<'_>],
    tables: &Tables,
    to_ms: i64,
) -> Result<(Vec<Target>, Vec<TableChange>), SparkError> {
    let mut limits = Vec::new();
    // Each further round moves a query back, so the loop ends.
    loop {
        let mut targets = Vec::new();
        let mut changes = Vec::new();
        for (query, history) in histories.iter().enumerate() {
            targets.push(history.target(to_ms, &|offsets| is_within(&limits, query, offsets)).await?);
        }
        for table in &tables.all {
            let rewind = table.rewind(histories, &targets);
            let change = stored_format(session, &table.format)?.plan(session.for_connectors(), &rewind).await?;
            if let Some((found, &version)) = table.found.as_ref().zip(change.undone.first()) {
                for &(query, source) in &table.readers {
                    let Some((connector, _)) = histories[query].description.sources[source].connector(session) else {
                        continue;
                    };
                    limits.push(Limit { query, source, connector, table_id: &found.id, version });
                }
            }
            changes.push(change);
        }

        let within = targets.iter().enumerate().map(|(query, target)| is_within(&limits, query, &target.offsets));
        if !within.collect::<Result<Vec<_>, _>>()?.contains(&false) {
            return Ok((targets, changes));
        }
    }
}

/// Changes nothing.
pub(super) async fn decide(
    session: &Session,
    histories: &[History<'_>],
    to_ms: i64,
) -> Result<(Decision, RewindPlan), SparkError> {
    let tables = Tables::find(session, histories).await?;
    let (targets, changes) = consistent_targets(session, histories, &tables, to_ms).await?;
    tables.check_present(&targets)?;

    let mut queries = Vec::new();
    let mut plan = RewindPlan::default();
    for (query, (history, target)) in histories.iter().zip(&targets).enumerate() {
        let mut shown = outline(history, target)?;
        let mut positions = Vec::new();
        for (index, source) in history.description.sources.iter().enumerate() {
            let read = tables.all.iter().position(|table| table.readers.contains(&(query, index)));
            let undone = read.map_or(&[][..], |table| &changes[table].undone);
            let moved = source.go_back(session, history, index, target, undone).await?;
            shown.changes.extend(moved.changes);
            positions.extend(moved.positions);
        }
        for (table, change) in tables.all.iter().zip(&changes) {
            if table.writers.iter().any(|writer| writer.query == query) {
                shown.changes.extend(table.describe(change));
            }
        }
        let left = tables.left.iter().filter(|(writer, _)| *writer == query);
        shown
            .warnings
            .extend(left.map(|(_, path)| format!("The table {path}, which the query wrote earlier, stays as it is")));

        plan.queries.push(shown);
        queries.push(QueryDecision {
            checkpoint: history.query.checkpoint.clone(),
            target: target.point.clone(),
            sources: history.description.sources.len(),
            file_sink: match &history.sink {
                Endpoint::Folder { location } => Some(location.clone()),
                _ => None,
            },
            positions,
        });
    }
    let tables = tables
        .all
        .iter()
        .map(|it| TableDecision { table: it.rewind(histories, &targets), readers: it.readers.clone() });
    Ok((Decision { queries, tables: tables.collect() }, plan))
}

/// The part of a query's plan that concerns neither its sources nor its tables.
fn outline(history: &History<'_>, target: &Target) -> Result<QueryRewind, SparkError> {
    let query = history.query;
    let tracked_from = history.description.tracked_from;
    let mut shown = QueryRewind {
        query: history.label().to_owned(),
        checkpoint: query.checkpoint.clone(),
        batch: target.batch(),
        time_ms: target.point.as_ref().map(|point| point.time_ms),
        ..QueryRewind::default()
    };
    if !history.is_beyond(target) {
        return Ok(shown);
    }
    if history.sink == Endpoint::Function && target.first_undone() < tracked_from {
        return Err(obstacle(format!(
            "the batches of the query {} before {tracked_from} ran outside a job, so what foreachBatch wrote in them is not known",
            shown.query
        )));
    }

    shown.changes.extend(match target.batch() {
        None => Some("Its state and watermark, if it has any, are dropped".to_owned()),
        Some(batch) => target.has_state.then(|| format!("Its state and watermark become those after batch {batch}")),
    });
    let again = "and will be written again";
    shown.warnings.extend(match (&history.sink, history.sink.topic_name()) {
        // A table goes back too. `History::read` has refused one that cannot.
        (Endpoint::Table { .. }, _) => None,
        (Endpoint::Function, _) => Some(format!(
            "What foreachBatch has written elsewhere than in Delta tables, or from other threads, stays, {again}"
        )),
        (Endpoint::Folder { location }, _) => {
            Some(format!("The files in {location} stay, and their rows will be written again"))
        }
        (_, Some(topic)) => Some(format!("The records in the topic {topic} stay, {again}")),
        _ => Some(format!("The rows in {} stay, {again}", query.sink)),
    });
    let letters = history.description.sources.iter().flat_map(|source| &source.dead_letter_topics);
    shown.warnings.extend(letters.map(|topic| format!("The dead letters in the topic {topic} stay, {again}")));
    Ok(shown)
}
