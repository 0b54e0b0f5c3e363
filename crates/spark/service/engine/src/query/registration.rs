//! Tells the coordinator of jobs where the files of a query are, what it is about to write, and how far it has read its topics.

use std::sync::Arc;
use std::time::Duration;

use andiron_catalog::bindings::{StaticRead, static_reads};
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{Capability, Connector, MicroBatchSink, Pending};
use andiron_connector_api::options::query_options;
use andiron_jobs::api::job_of_user;
use andiron_jobs::job::Query;
use andiron_plan::spec::{StreamTarget, Trigger, WriteStreamStart};
use andiron_planner::Resolved;
use andiron_store::Location;
use andiron_streaming::machine::OffsetText;
use andiron_streaming::recovery::Start;
use andiron_streaming::time::iso_utc;
use andiron_values::conf::Conf;
use andiron_values::options::location::PATH;
use andiron_values::{SparkError, settings};

use crate::Session;
use crate::command::{plugged, table_command};
use crate::hooks::{PlannedSource, QueryObserver, Recovered};
use crate::job::{JobRun, StartedQuery, check_same_table, is_local};
use crate::query_manager::StreamingQuery;

/// Precedes the creation of the sink, which creates the table of `toTable` if that is missing.
pub(super) async fn announce_table(
    session: &Session,
    start: &WriteStreamStart,
    store: &CheckpointStore,
    query_id: &str,
) -> Result<(), SparkError> {
    let Some(job) = session.job() else { return Ok(()) };
    let StreamTarget::Table(name) = &start.target else { return Ok(()) };
    // The sink reports this error.
    let Ok(table) = table_command::find(session, name).await else { return Ok(()) };
    let checkpoint = store.root().plain();
    if let Some(earlier) = job.earlier_queries().iter().find(|query| query.checkpoint == checkpoint)
        && plugged::write::destination(session, name, Some(&*start.format).filter(|it| !it.is_empty())).await?.is_none()
    {
        let path = match (&table, start.option(PATH.key)) {
            (Some(table), _) => table.location.clone(),
            (None, Some(path)) => andiron_catalog::folders::resolve_folder(session, name, path, None).await?,
            (None, None) => andiron_catalog::tables::managed_location(session, name).await?.plain(),
        };
        check_same_table(&**job, session.conf(), earlier, &name.join("."), &path)?;
    }
    if table.is_none() {
        job.claim(&checkpoint, query_id);
        job.announce(format!("CREATE TABLE {}", name.join("."))).await?;
    }
    Ok(())
}

/// The paths and URLs of the files and tables that each batch reads as a whole.
async fn static_locations(session: &Session, rows: &Resolved) -> Result<Vec<String>, SparkError> {
    let mut locations = Vec::new();
    for StaticRead { format, paths, .. } in static_reads(rows)? {
        let tables = session.connectors().table_format(format);
        for path in paths.into_iter().filter(|path| !path.is_empty()) {
            if let Some(tables) = tables
                && let Ok(folders) = tables.locations(&path, session.conf()).await
            {
                locations.extend(folders);
            } else {
                // The name of a table that its catalog does not give now counts as a local path.
                locations.push(path);
            }
        }
    }
    Ok(locations)
}

/// A query that has passed its checks, and has not run yet.
pub(super) struct JobQuery<'a> {
    pub query: &'a Arc<StreamingQuery>,
    pub start: &'a WriteStreamStart,
    pub rows: &'a Resolved,
    pub connector: &'a dyn Connector,
    pub store: &'a CheckpointStore,
    pub is_temporary: bool,
    /// Set in real-time mode.
    pub batch_duration: Option<Duration>,
}

impl JobQuery<'_> {
    /// Adds the query to its session, and to the session's job if there is one. Returns when the coordinator knows where the
    /// query's files are, so that the job will not move away from them.
    pub(super) async fn register(
        self,
        session: &Session,
        sink: &mut dyn MicroBatchSink,
    ) -> Result<Option<Box<dyn QueryObserver>>, SparkError> {
        let Some(job) = session.job() else { return session.queries().register(self.query).map(|()| None) };
        let conf = session.conf();
        let path = self.written_path(conf);
        if path.is_none() {
            job.print("WARNING: a query has no checkpointLocation, so it starts over at each restart");
        }
        let checkpoint = self.store.root().plain();
        let has_batches = !self.is_temporary && self.store.next_batch().await? != (0, false);
        if !self.is_temporary {
            let stored =
                Query { has_batches, ..self.stored(&**job, conf, &static_locations(session, self.rows).await?) };
            if !has_batches && let Some(lost) = path.as_ref().and_then(|path| job.lost_query(&stored, path)) {
                let is_repeated = self.keeps_rows() && sink.has_output(&lost.id).await?;
                if is_repeated {
                    return Err(self.refuse(&**job, conf, self.lost_checkpoint(session, &lost)));
                }
                job.print(&format!(
                    "WARNING: the checkpoint {} and its output are gone; the query starts over",
                    lost.checkpoint
                ));
            }
            if let Some(batch) = self.skipped_batch(sink).await? {
                return Err(self.refuse(&**job, conf, self.outdated_checkpoint(batch)));
            }
            if self.start.foreach_batch.is_some()
                && let Some(error) = job
                    .check_function(session.for_connectors(), session.connectors(), self.store, self.query.id())
                    .await?
            {
                return Err(self.refuse(&**job, conf, error));
            }
            job.register(stored);
            job.check().await?;
        }

        session.queries().register(self.query)?;
        let lasting = path.is_some().then(|| checkpoint.clone());
        if let Err(error) = job.watch(self.started(lasting, conf)) {
            self.query.end(Some(error.clone()));
            return Err(error);
        }
        Ok(Some(Box::new(Registration {
            job: Arc::clone(job),
            checkpoint,
            has_batches,
            unannounced: (self.keeps_rows() || path.is_some()).then(|| self.target()),
            is_real_time: self.batch_duration.is_some(),
            started_ms: self.query.started_ms(),
        })))
    }

    fn started<'a>(&'a self, checkpoint: Option<String>, conf: &'a Conf) -> StartedQuery<'a> {
        let batch_ms = self.batch_duration.map_or(0, |duration| duration.as_millis() as i64);
        StartedQuery {
            query: self.query,
            checkpoint,
            batch_ms,
            is_finite: self.is_finite(),
            keeps_rows: self.keeps_rows(),
            conf,
        }
    }

    fn is_finite(&self) -> bool {
        matches!(self.start.trigger, Trigger::AvailableNow | Trigger::Once)
    }

    /// Lets the query count as failed, so that its job fails although the script may catch the error.
    fn refuse(&self, job: &dyn JobRun, conf: &Conf, error: SparkError) -> SparkError {
        self.query.end(Some(error.clone()));
        let checkpoint = Some(self.store.root().plain());
        job.watch(self.started(checkpoint, conf)).err().unwrap_or(error)
    }

    /// The first batch that the checkpoint has not planned, if the sink has it already.
    async fn skipped_batch(&self, sink: &mut dyn MicroBatchSink) -> Result<Option<i64>, SparkError> {
        let (next, is_planned) = self.store.next_batch().await?;
        let batch = next.saturating_add(is_planned.into());
        // An output that cannot be read fails the first batch.
        if sink.has_batch(self.query.id(), batch).await != Ok(true) {
            return Ok(None);
        }
        // Another run may have written the batch meanwhile.
        Ok((self.store.next_batch().await? == (next, is_planned)).then_some(batch))
    }

    fn outdated_checkpoint(&self, batch: i64) -> SparkError {
        let message = format!(
            "The checkpoint {} lacks batch {batch}, which {} already has, so new rows would be skipped. Restore the latest \
             checkpoint, or delete both the checkpoint and its output to start over.",
            self.store.root().plain(),
            self.target()
        );
        SparkError::analysis("JOB_CHECKPOINT_OUTDATED", "55000", message)
    }

    /// The checkpoint as the program names it. None if each start gets another.
    fn written_path(&self, conf: &Conf) -> Option<String> {
        if let Some(path) = self.start.option(query_options::CHECKPOINT_LOCATION.key).filter(|path| !path.is_empty()) {
            return Some(path.to_owned());
        }
        Some(format!("{}/{}", conf.value(settings::CHECKPOINT_LOCATION)?, self.query.name()?))
    }

    /// False for the sinks that only show or drop their rows.
    fn keeps_rows(&self) -> bool {
        let is_function = self.start.foreach_batch.is_some() || self.start.foreach_writer.is_some();
        is_function || !self.connector.has(Capability::TemporaryCheckpoint)
    }

    fn target(&self) -> String {
        let descriptions = self.query.descriptions();
        if let StreamTarget::Table(name) = &self.start.target {
            return format!("the table {}", name.join("."));
        }
        descriptions.sink_topic.as_ref().map_or_else(|| descriptions.sink.clone(), |topic| format!("the topic {topic}"))
    }

    fn stored(&self, job: &dyn JobRun, conf: &Conf, static_locations: &[String]) -> Query {
        let descriptions = self.query.descriptions();
        // A URL that does not parse with the session's settings is not local.
        let locations = self
            .query
            .endpoints()
            .locations()
            .chain(static_locations)
            .filter_map(|path| Location::parse(path, conf).ok());
        let locations = Vec::from_iter(locations.chain([self.store.root().clone()]));
        Query {
            id: self.query.id().to_owned(),
            name: self.query.name().map(str::to_owned),
            checkpoint: self.store.root().plain(),
            is_shared: locations.iter().all(|location| !is_local(job, location)),
            local_paths: locations.iter().filter_map(Location::local).map(|path| path.display().to_string()).collect(),
            sources: descriptions.sources.clone(),
            sink: descriptions.sink.clone(),
            sink_topic: descriptions.sink_topic.clone(),
            endpoints: Some(self.query.endpoints().clone()),
            is_finite: self.is_finite(),
            ..Query::default()
        }
    }

    fn lost_checkpoint(&self, session: &Session, lost: &Query) -> SparkError {
        let job = job_of_user(session.user()).unwrap_or("NAME");
        let old = &lost.checkpoint;
        let new = self.store.root().plain();
        let fault = if *old == new { "has lost its batches".to_owned() } else { format!("is now looked for at {new}") };
        let message = format!(
            "The checkpoint {old} {fault}, so the query would start over and could repeat or miss rows of {}. Restore the \
             checkpoint. To start over on purpose, delete {new} and run `andiron jobs forget {job} {old}`.",
            self.target()
        );
        SparkError::analysis("JOB_CHECKPOINT_LOST", "55000", message)
    }
}

struct Registration {
    job: Arc<dyn JobRun>,
    checkpoint: String,
    has_batches: bool,
    /// What the query writes to, until its first batch of this run.
    unannounced: Option<String>,
    is_real_time: bool,
    started_ms: i64,
}

impl Registration {
    /// Names a time to which a rewind can go to undo the batches from `time_ms` on.
    fn announce(&mut self, time_ms: i64) -> Pending<'_, ()> {
        match self.unannounced.take() {
            Some(target) => self.job.announce(format!("batches into {target} after {}", iso_utc(time_ms - 1))),
            None => Box::pin(async { Ok(()) }),
        }
    }
}

impl QueryObserver for Registration {
    /// A batch that runs again is not planned, and one in real-time mode only at its end.
    fn started<'a>(&'a mut self, query: Recovered<'a>) -> Pending<'a, ()> {
        match query.start {
            Start::RunAgain { .. } => self.announce(query.batch_time_ms),
            _ if self.is_real_time => self.announce(self.started_ms),
            _ => Box::pin(async { Ok(()) }),
        }
    }

    fn planned(&mut self, _batch: i64, time_ms: i64) -> Pending<'_, ()> {
        self.announce(time_ms)
    }

    fn committed(&mut self, _batch: i64, _time_ms: i64) -> Pending<'_, ()> {
        if !std::mem::replace(&mut self.has_batches, true) {
            self.job.set_has_batches(&self.checkpoint);
        }
        Box::pin(async { Ok(()) })
    }

    fn advanced(&mut self, sources: &[PlannedSource], offsets: &[OffsetText]) {
        let positions = sources.iter().zip(offsets).flat_map(|(planned, end)| planned.source.positions(end.as_deref()));
        self.job.set_positions(&self.checkpoint, positions.collect());
    }
}
