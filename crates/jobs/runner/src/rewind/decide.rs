//! Chooses the target of each query, so that none has read what another takes back, and checks that all can go there.

use std::collections::BTreeMap;

use andiron_connector_api::connector::Pending;
use andiron_connector_api::connector::rewind::{RewindableSource, TableChange, obstacle};
use andiron_jobs::api::QueryRewind;
use andiron_jobs::endpoint::Endpoint;
use andiron_jobs::job::RewindMode;
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;

use super::folder::{Decision, QueryDecision, TableDecision};
use super::history::{CheckpointHistory, Target};
use super::sources::SourceMove;
use super::stored_format;
use super::tables::Tables;
use super::{outdated, refresh};
use andiron_engine::Session;

/// Ascending versions, by the URL of their table.
pub(super) type Undone = BTreeMap<String, Vec<u64>>;

/// What is asked of one job.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub to_ms: i64,
    pub mode: &'a RewindMode,
    /// In a dry run of several jobs, what those before it will undo.
    pub undone_by_others: &'a Undone,
}

pub(super) struct Decided {
    pub decision: Decision,
    /// In the order of the histories.
    pub shown: Vec<QueryRewind>,
    pub tables: Tables,
    /// In the order of the tables.
    pub changes: Vec<TableChange>,
    /// What this job and those before it undo.
    pub undone: Undone,
}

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

/// The targets of all queries, and what they mean for each table.
struct Candidate<'a> {
    session: &'a Session,
    histories: &'a [CheckpointHistory<'a>],
    tables: &'a Tables,
    scope: Scope<'a>,
    targets: Vec<Target>,
    changes: Vec<TableChange>,
}

impl<'a> Candidate<'a> {
    /// Moves queries further back until none has read what is undone.
    async fn settle(&mut self) -> Result<(), SparkError> {
        let Self { session, histories, tables, scope, .. } = *self;
        let mut limits = Vec::new();
        // Each further round moves a query back, so the loop ends.
        loop {
            self.targets.clear();
            self.changes.clear();
            for (query, history) in histories.iter().enumerate() {
                self.targets.push(history.target(scope.to_ms, &|offsets| is_within(&limits, query, offsets)).await?);
            }
            for table in &tables.all {
                let rewind = table.rewind(histories, &self.targets, scope.mode);
                let mut change = stored_format(session, &table.format)?.plan(session.for_connectors(), &rewind).await;
                if scope.mode.is_full_refresh() && !rewind.empties {
                    change = change
                        .map_err(|error| error.with_note("A table that is named with --table is emptied instead."));
                }
                self.changes.push(change?);
            }
            limits.extend(self.limits().await?);

            let mut is_settled = true;
            for (query, target) in self.targets.iter().enumerate() {
                is_settled &= is_within(&limits, query, &target.offsets)?;
            }
            if is_settled {
                return Ok(());
            }
        }
    }

    async fn limits(&self) -> Result<Vec<Limit<'a>>, SparkError> {
        let mut limits = Vec::new();
        for (&(query, source), table) in &self.tables.streamed {
            let moved = self.source(query, source);
            let revoked = moved.first_revoked().await?;
            let Some((connector, _)) = self.histories[query].description.sources[source].connector(self.session) else {
                continue;
            };
            for version in revoked.into_iter().chain(moved.undone.first().copied()) {
                limits.push(Limit { query, source, connector, table_id: &table.id, version });
            }
        }
        Ok(limits)
    }

    fn source(&self, query: usize, index: usize) -> SourceMove<'_> {
        let mut moved = SourceMove::new(self.session, &self.histories[query], index, &self.targets[query]);
        moved.is_full_refresh = self.scope.mode.is_full_refresh();
        if let Some(table) = self.tables.all.iter().position(|table| table.readers.contains(&(query, index))) {
            moved.undone = &self.changes[table].undone;
        }
        if let Some(table) = self.tables.streamed.get(&(query, index))
            && let Some(undone) = self.scope.undone_by_others.get(&table.url)
        {
            moved.undone_by_others = undone;
        }
        moved
    }

    /// See [`Decided::undone`].
    fn undone(&self) -> Undone {
        let mut undone = self.scope.undone_by_others.clone();
        for (table, change) in self.tables.all.iter().zip(&self.changes) {
            let Some(found) = &table.found else { continue };
            let versions = undone.entry(found.url.clone()).or_default();
            versions.extend(&change.undone);
            versions.sort_unstable();
            versions.dedup();
        }
        undone
    }

    /// Fails unless the query can read its input again.
    async fn query(&self, query: usize, undone: &Undone) -> Result<(QueryDecision, QueryRewind), SparkError> {
        let history = &self.histories[query];
        let target = &self.targets[query];
        outdated::check_rewind(self.session, history, target).await?;
        let mut shown = outline(history, target)?;
        let mut decision = QueryDecision {
            checkpoint: history.query.checkpoint.clone(),
            target: target.point.clone(),
            sources: history.description.sources.len(),
            file_sink: match &history.sink {
                Endpoint::Folder { location } => Some(location.clone()),
                _ => None,
            },
            positions: Vec::new(),
            restart_offsets: BTreeMap::new(),
            dead_letter_topics: BTreeMap::new(),
            is_full_refresh: self.scope.mode.is_full_refresh(),
        };
        for index in 0..decision.sources {
            let source = self.source(query, index);
            let moved = source.plan().await?;
            // A second copy adds no row to a table of keys, and the first has its place among the changes of its key.
            if !source.dead_letter_topics.is_empty() && !history.description.upserts {
                decision.dead_letter_topics.insert(index, source.dead_letter_topics);
            }
            shown.changes.extend(moved.changes);
            shown.warnings.extend(moved.warnings);
            decision.positions.extend(moved.positions);
            decision.restart_offsets.extend(moved.restart_offset.map(|offset| (index, offset)));
        }
        if history.is_beyond(target) {
            history.check_repeatable(target, self.scope.mode)?;
            if history.query.is_skipped {
                shown
                    .warnings
                    .push("The script's last run has not started this query, so its rows may not return".to_owned());
            }
            shown.warnings.extend(late_rows(history, &decision)?);
            let since_ms = history.undone_since_ms(target);
            for table in &history.description.static_tables {
                shown.warnings.extend(table.check(self.session, since_ms, self.scope.mode, undone).await?);
            }
        }

        for (table, change) in self.tables.all.iter().zip(&self.changes) {
            if table.is_written_by(query) {
                shown.changes.extend(table.describe(change));
            }
        }
        for (_, path) in self.tables.left.iter().filter(|(writer, _)| *writer == query) {
            shown.warnings.push(format!("The table {path}, which the query wrote earlier, stays as it is"));
        }
        Ok((decision, shown))
    }
}

/// Changes nothing.
pub(super) fn decide<'a>(
    session: &'a Session,
    histories: &'a [CheckpointHistory<'a>],
    scope: Scope<'a>,
) -> Pending<'a, Decided> {
    Box::pin(async move {
        let mut tables = Tables::find(session, histories).await?;
        refresh::mark_named(session, &mut tables, scope.mode).await?;
        let mut candidate =
            Candidate { session, histories, tables: &tables, scope, targets: Vec::new(), changes: Vec::new() };
        candidate.settle().await?;
        tables.check_present(&candidate.targets)?;

        let undone = candidate.undone();
        let mut decision = Decision { queries: Vec::new(), tables: Vec::new() };
        let mut shown = Vec::new();
        for query in 0..histories.len() {
            let (decided, sentences) = candidate.query(query, &undone).await?;
            decision.queries.push(decided);
            shown.push(sentences);
        }
        let Candidate { targets, changes, .. } = candidate;
        for table in &tables.all {
            let rewind = table.rewind(histories, &targets, scope.mode);
            decision.tables.push(TableDecision { table: rewind, readers: table.readers.clone() });
        }
        Ok(Decided { decision, shown, tables, changes, undone })
    })
}

/// The part of a query's plan that concerns neither its sources nor its tables.
fn outline(history: &CheckpointHistory<'_>, target: &Target) -> Result<QueryRewind, SparkError> {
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
        // A table goes back too. `CheckpointHistory::read` has refused one that cannot.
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

/// Limited batches take a backlog in another order than it has arrived, unless it is that of one partition.
fn late_rows(history: &CheckpointHistory<'_>, decision: &QueryDecision) -> Result<Option<String>, SparkError> {
    let Some(last) = history.points.last() else { return Ok(None) };
    let partitions: usize = decision.positions.iter().map(|position| position.offsets.len()).sum();
    let is_ordered = decision.sources == 1 && partitions == 1;
    let is_limited = history.description.sources.iter().any(|source| source.is_limited);
    if is_ordered || !is_limited || last.commit()?.next_batch_watermark_ms == 0 {
        return Ok(None);
    }
    Ok(Some(
        "With the limit on its batches, the watermark may drop rows that were on time before; catch up without it"
            .to_owned(),
    ))
}
