//! `writeStream.start()`: validates a query as Spark does, then spawns its task.

use std::sync::Arc;
use std::time::Duration;

use andiron_analyzer::ResolverSession;
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{Capability, Connector, MicroBatchSink, Pending};
use andiron_connector_api::options::query_options;
use andiron_jobs::endpoint::Endpoints;
use andiron_plan::spec::{self, WriteStreamStart};
use andiron_planner::resolved::Resolved;
use andiron_stateful::StatefulQuery;
use andiron_store::Location;
use andiron_streaming::time::interval_ms;
use andiron_streaming::trigger::{Trigger, TriggerError};
use andiron_streaming::{OutputMode, events};
use andiron_values::conf::Conf;
use andiron_values::datetime::now_ms;
use andiron_values::{Exception, Options, SparkError, settings};

use super::driver::{CurrentBatch, Driver, RealTime, terminate};
use super::evolution::Evolution;
use super::progress::ProgressReporter;
use super::recomputed::Recomputed;
use super::registration::{self, JobQuery};
use super::side_output::{self, SideOutput};
use super::stale::StaleCheckpoint;
use crate::hooks::{PlannedSource, QueryObserver};
use crate::query::{sink, supported};
use crate::query_manager::{Descriptions, StreamingQuery};
use crate::{NewQuery, Session};

pub struct Started {
    pub query: Arc<StreamingQuery>,
    /// The event for the client's listeners, when there are any.
    pub event_json: Option<String>,
}

/// Starts a streaming query. Must be called within the engine's runtime.
///
/// Fails if the relation, an option or the checkpoint is invalid for a streaming query.
pub fn start<'a>(session: &'a Arc<Session>, start: &'a WriteStreamStart) -> Pending<'a, Started> {
    Box::pin(async move {
        let rows = andiron_analyzer::resolve::stored(session, &start.input).await?;
        start_resolved(session, start, rows).await
    })
}

/// Like [`start`], with other rows than those of `start.input`.
pub fn start_resolved<'a>(
    session: &'a Arc<Session>,
    start: &'a WriteStreamStart,
    rows: Resolved,
) -> Pending<'a, Started> {
    start_with_side_output(session, start, rows, None)
}

/// Like [`start_resolved`]. With a side output, `rows` are those of its input.
pub fn start_with_side_output<'a>(
    session: &'a Arc<Session>,
    start: &'a WriteStreamStart,
    rows: Resolved,
    side: Option<&'a SideOutput>,
) -> Pending<'a, Started> {
    Box::pin(async move {
        let driver = prepare(session, start, rows, side).await?;
        let query = Arc::clone(&driver.query);
        let listeners = session.queries().listeners();
        let event = events::started(query.id(), query.run_id(), query.name(), now_ms());
        let event_json = listeners.is_open().then(|| event.json.clone());
        listeners.post(event);

        let watched = Arc::clone(&query);
        let session = Arc::downgrade(session);
        tokio::spawn(async move {
            // Waiters must see the query end even if closing its sources or its sink panics.
            if let Err(join_error) = tokio::spawn(driver.run()).await {
                terminate(&watched, &session, Some(SparkError::unexpected(join_error)));
            }
        });
        Ok(Started { query, event_json })
    })
}

/// The checks of [`start`] that need only the rows of a query and its output mode.
pub fn check_rows(session: &Session, rows: Resolved, output_mode: &str) -> Result<(), SparkError> {
    let rows = session.connectors().push_into_sources(rows)?;
    let mode = supported::check(&rows, output_mode, session.conf())?;
    StatefulQuery::new(&rows.plan, mode, session.conf(), session.runner().context(), session.statement().reads())
        .map(drop)
}

/// Validates and registers the query, and returns its driver without running it.
pub(super) async fn prepare(
    session: &Arc<Session>,
    start: &WriteStreamStart,
    rows: Resolved,
    side: Option<&SideOutput>,
) -> Result<Driver, SparkError> {
    let options = Options::new(start.options.iter().cloned());
    check_writer(session, &rows, &options)?;
    let connector = sink::connector(session, start).await?;
    let rows = if side.is_some() { rows } else { sink::writable(session, start, connector, rows).await? };
    let rows = session.connectors().push_into_sources(rows)?;
    let mode = supported::check(&rows, &start.output_mode, session.conf())?;
    let mut statement = session.statement().begin();
    let (own, account) = session.with_account(ResolverSession::clone(session));
    let state = StatefulQuery::new(&rows.plan, mode, session.conf(), own.runner().context(), statement.reads())?;
    let trigger = trigger(&start.trigger)?;
    let batch_duration = real_time_duration(&start.trigger, session.conf())?;
    let evolves = Evolution::is_wanted(&options, connector, &rows)?;

    let configured = checkpoint_location(session, start)?;
    let is_temporary = configured.is_none();
    let store = CheckpointStore::new(configured.map_or_else(|| temporary_checkpoint(connector), Ok)?);
    if connector.has(Capability::Volatile) && mode != OutputMode::Complete {
        refuse_recovery(&store).await?;
    }
    let mut sources = open_sources(session, &rows).await?;
    let evolution = evolves.then(|| Evolution::new(&start.input, &rows, &mut sources)).transpose()?;
    let id = store.metadata().await?.id;
    // As with `spark.sql.streaming.stopActiveRunOnRestart`, the new run replaces the active one.
    if let Some(running) = session.queries().get(&id) {
        running.stop().await;
    }

    let mut observers: Vec<Box<dyn QueryObserver>> = Vec::new();
    if !is_temporary {
        Box::pin(super::earlier_names::check(session, &start.input, &rows, &store)).await?;
        observers.push(Box::new(StaleCheckpoint(store.clone())));
        let query = NewQuery {
            id: &id,
            checkpoint: &store,
            rows: &rows,
            sources: &mut sources,
            sink: connector,
            sink_options: &options,
        };
        if let Some(hook) = session.engine().options().start_hook
            && let Some(recording) = hook.admit(session, query).await?
        {
            statement = statement.with_writes(Some(recording.writes));
            observers.push(recording.observer);
        }
    }

    registration::announce_table(session, start, &store, &id).await?;
    let mut sink = match side {
        Some(side) => Box::pin(side_output::sink(session, &statement, start, side, &rows, &id)).await?,
        None => sink::create(session, &statement, start, connector, &rows, &id).await?,
    };
    let query = handle(session, start, id, &sources, &*sink);
    // Other queries with a real-time trigger run in micro-batches without a pause.
    let supports_real_time = state.supports_real_time() && sources.iter().all(|it| it.source.supports_real_time());
    let real_time = match batch_duration {
        Some(batch_duration) if supports_real_time => {
            sink.real_time_writer(session.for_connectors())?.map(|writer| RealTime { batch_duration, writer })
        }
        _ => None,
    };

    let batch_duration = real_time.as_ref().map(|real_time| real_time.batch_duration);
    let new = JobQuery { query: &query, start, rows: &rows, connector, store: &store, is_temporary, batch_duration };
    observers.extend(new.register(session, &mut *sink).await?);
    Ok(Driver {
        progress: ProgressReporter::new(Arc::clone(&query)),
        query,
        session: Arc::downgrade(session),
        account,
        mode,
        start_session: own.with_settings(&session.conf().settings()).with_statement(statement),
        rows,
        sources,
        sink,
        store,
        state,
        trigger,
        real_time,
        replanner: evolution.map(|evolution| Box::new(evolution) as _),
        observers,
        batch_time_ms: now_ms(),
        is_temporary,
        is_unattended: session.job().is_some() && !is_temporary,
        batch: None,
        current: CurrentBatch::default(),
        batch_due_ms: None,
    })
}

fn check_writer(session: &Session, rows: &Resolved, options: &Options) -> Result<(), SparkError> {
    if !rows.is_streaming() {
        return Err(SparkError::analysis(
            "WRITE_STREAM_NOT_ALLOWED",
            "42601",
            "`writeStream` can be called only on streaming Dataset/DataFrame.",
        ));
    }
    session.connectors().iter().try_for_each(|connector| connector.check_foreign_writer(options))
}

async fn open_sources(session: &Session, rows: &Resolved) -> Result<Vec<PlannedSource>, SparkError> {
    let mut sources = Vec::new();
    for leaf in rows.streaming_sources() {
        if let Some(query) = Recomputed::of(&leaf) {
            sources.push(PlannedSource { leaf, source: query.source() });
            continue;
        }
        let reader = session.connector(&leaf.read.format, Capability::Read)?;
        let source = reader.micro_batch_source(session.for_connectors(), &leaf).await?;
        sources.push(PlannedSource { leaf, source });
    }
    Ok(sources)
}

fn query_name(start: &WriteStreamStart) -> Option<String> {
    (!start.query_name.is_empty()).then(|| start.query_name.clone())
}

/// The query as its session and its clients see it.
fn handle(
    session: &Session,
    start: &WriteStreamStart,
    id: String,
    sources: &[PlannedSource],
    sink: &dyn MicroBatchSink,
) -> Arc<StreamingQuery> {
    let inputs = |PlannedSource { leaf, source }: &PlannedSource| match Recomputed::of(leaf) {
        Some(query) => query.inputs.clone(),
        None => vec![(source.endpoint(), source.description())],
    };
    let (read, described) = sources.iter().flat_map(inputs).unzip();
    let endpoints = Endpoints { sources: read, sink: sink.endpoint() };
    let descriptions = Descriptions {
        sources: described,
        sink: sink.description(),
        sink_topic: endpoints.sink.topic_name().map(str::to_owned),
    };
    let recent_max = usize::try_from(session.conf().value(settings::RECENT_PROGRESS_UPDATES)).unwrap_or(0).max(1);
    StreamingQuery::new(id, query_name(start), descriptions, endpoints, recent_max)
}

async fn refuse_recovery(store: &CheckpointStore) -> Result<(), SparkError> {
    let Some(offsets) = store.offset_log().await? else { return Ok(()) };
    let offsets = offsets.plain();
    let message =
        format!("This query does not support recovering from checkpoint location. Delete {offsets} to start over.");
    Err(SparkError::analysis("RECOVER_FROM_CHECKPOINT_UNSUPPORTED", "0A000", message))
}

fn trigger(trigger: &spec::Trigger) -> Result<Trigger, SparkError> {
    match trigger {
        spec::Trigger::Default | spec::Trigger::RealTime(_) => Ok(Trigger::default()),
        spec::Trigger::AvailableNow => Ok(Trigger::AvailableNow),
        spec::Trigger::Once => Ok(Trigger::Once),
        spec::Trigger::ProcessingTime(text) => {
            Trigger::processing_time(text).map_err(|e| SparkError::illegal_argument(e.to_string()))
        }
        spec::Trigger::Continuous(_) => Err(SparkError::unsupported("continuous processing")),
    }
}

/// The duration of a batch, if the trigger is `realTime`.
fn real_time_duration(trigger: &spec::Trigger, conf: &Conf) -> Result<Option<Duration>, SparkError> {
    let spec::Trigger::RealTime(text) = trigger else { return Ok(None) };
    let invalid = || SparkError::illegal_argument(TriggerError::NotAnInterval(text.clone()).to_string());
    let interval = interval_ms(text).ok_or_else(invalid)?;

    let minimum = conf.value(settings::REAL_TIME_BATCH_MS_MIN).max(1);
    if interval < minimum {
        let message = format!(
            "The real-time trigger interval is set to {interval} ms. This is less than the {minimum} ms minimum \
             specified by {}.",
            settings::REAL_TIME_BATCH_MS_MIN.key
        );
        let class = "INVALID_STREAMING_REAL_TIME_MODE_TRIGGER_INTERVAL";
        let error = SparkError::new(Exception::IllegalArgument, class, "22023", message);
        return Err(error.with("interval", interval.to_string()).with("minBatchDuration", minimum.to_string()));
    }
    Ok(Some(Duration::from_millis(interval.unsigned_abs())))
}

/// The option `checkpointLocation`, or else a directory below the session's default location.
fn checkpoint_location(session: &Session, start: &WriteStreamStart) -> Result<Option<Location>, SparkError> {
    if let Some(path) = start.option(query_options::CHECKPOINT_LOCATION.key).filter(|path| !path.is_empty()) {
        return Location::parse_streaming(path, session.conf()).map(Some);
    }
    let Some(root) = session.conf().value(settings::CHECKPOINT_LOCATION) else { return Ok(None) };
    let directory = query_name(start).unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
    Ok(Some(Location::parse_streaming(&root, session.conf())?.join(directory)))
}

fn temporary_checkpoint(connector: &dyn Connector) -> Result<Location, SparkError> {
    if connector.has(Capability::TemporaryCheckpoint) {
        return Ok(std::env::temp_dir().join(format!("temporary-{}", uuid::Uuid::new_v4())).into());
    }
    Err(SparkError::analysis(
        "_LEGACY_ERROR_TEMP_1309",
        "42601",
        "checkpointLocation must be specified either through option(\"checkpointLocation\", ...) or SparkSession.conf.insert(\"spark.sql.streaming.checkpointLocation\", ...)",
    ))
}
