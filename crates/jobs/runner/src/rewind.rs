//! Moves the queries of a job back in time. docs/development/decisions/0014-rewind-forward.md has the design and the files.
//! The invariants:
//!
//! 1. Deciding changes nothing. A refused rewind leaves every checkpoint and table as it was.
//! 2. Each checkpoint has the whole decision before the first change, and every later attempt follows that decision.
//! 3. A rewind only adds entries to logs and lowers no number. A run that has lost its lease fails at its next write.
//! 4. Each step can be repeated, and no query starts from a checkpoint whose rewind has begun and not ended.
//! 5. No query keeps a batch that has read what another query takes back, in this job or in another.
//! 6. Unless its mode says otherwise, it undoes only batches whose input can be read again.

mod apply;
mod decide;
mod folder;
mod history;
mod jobs;
pub(crate) mod outdated;
mod recorder;
mod refresh;
mod sources;
mod static_tables;
mod stores;
mod tables;

use std::sync::Arc;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::Pending;
use andiron_connector_api::connector::rewind::{RewindableFormat, obstacle};
use andiron_jobs::job::{Query, Rewind};
use andiron_store::Location;
use andiron_values::SparkError;
use andiron_values::settings::{REWIND_COMPLETE, REWIND_INTERRUPTS};
use futures::future::BoxFuture;

use self::apply::Steps;
use self::decide::{Decided, Scope, Undone};
use self::folder::Folder;
use self::history::CheckpointHistory;
pub use self::jobs::{NamedJob, OtherJob, plan};
use self::recorder::Recorder;
pub(crate) use self::refresh::{RESET_ALLOWED, forbids_refresh};
use andiron_engine::{NewQuery, Recording, Session, StartHook};

const ID_CHARS_MAX: usize = 64;

#[derive(Debug)]
pub enum RewindError {
    /// Neither this attempt nor an earlier one has changed anything.
    Refused(SparkError),
    /// The same rewind must be tried again.
    Interrupted(SparkError),
}

/// None if the tables of this connector cannot go back.
fn rewindable_format(session: &Session, name: &str) -> Option<&'static dyn RewindableFormat> {
    session.connectors().table_format(name)?.rewindable()
}

/// The format of a table that a checkpoint names. A later release may have written that.
fn stored_format(session: &Session, name: &str) -> Result<&'static dyn RewindableFormat, SparkError> {
    rewindable_format(session, name)
        .ok_or_else(|| SparkError::unsupported(format!("rewinding a table of the format {name}")))
}

fn time_text(time_ms: i64) -> String {
    let time = chrono::DateTime::from_timestamp_millis(time_ms);
    time.map_or_else(|| time_ms.to_string(), |time| time.to_rfc3339_opts(chrono::SecondsFormat::Millis, true))
}

/// Carries out or completes a rewind of stopped queries. Returns them with their new positions.
pub fn execute<'a>(
    session: &'a Arc<Session>,
    queries: &'a [Query],
    rewind: &'a Rewind,
) -> BoxFuture<'a, Result<Vec<Query>, RewindError>> {
    Box::pin(async move {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if !(1..=ID_CHARS_MAX).contains(&rewind.id.len()) || !rewind.id.chars().all(is_legal) {
            let message = format!("the id of a rewind has 1 to {ID_CHARS_MAX} letters, digits, dashes and underscores");
            return Err(RewindError::Refused(SparkError::illegal_argument(message)));
        }
        let mut steps = Steps::new(session, &rewind.id, session.conf().value(REWIND_INTERRUPTS));
        loop {
            let outcome = attempt(&mut steps, queries, rewind).await;
            let Some((step, job)) = steps.interruption.take().zip(session.conf().job()) else { return outcome };
            job.print(&format!("Interrupted before {step}"));
        }
    })
}

async fn attempt(steps: &mut Steps<'_>, queries: &[Query], rewind: &Rewind) -> Result<Vec<Query>, RewindError> {
    let session = steps.session;
    let mut stored = None;
    for query in queries {
        // No attempt can have written to a location that does not parse.
        if stored.is_none()
            && let Ok(folder) = Folder::at(&query.checkpoint, session.conf())
        {
            stored = folder.decision(&rewind.id).await.map_err(RewindError::Interrupted)?;
        }
    }
    let decided = match stored {
        Some(decided) => decided,
        None => {
            let scope = Scope { to_ms: rewind.to_ms, mode: &rewind.mode, undone_by_others: &Undone::new() };
            let histories = refresh::histories(session, queries, scope.mode).await.map_err(RewindError::Refused)?;
            decision(session, &histories, scope).await.map_err(RewindError::Refused)?.decision
        }
    };
    let decided = steps.apply(decided).await.map_err(RewindError::Interrupted)?;

    let moved = |query: &Query| {
        let own = decided.queries.iter().find(|own| own.checkpoint == query.checkpoint);
        Query { positions: own.map_or(&query.positions, |own| &own.positions).clone(), ..query.clone() }
    };
    Ok(queries.iter().map(moved).collect())
}

async fn decision(
    session: &Session,
    histories: &[CheckpointHistory<'_>],
    scope: Scope<'_>,
) -> Result<Decided, SparkError> {
    if scope.mode.is_full_refresh() {
        return decide::decide(session, histories, Scope { to_ms: 0, ..scope }).await;
    }
    match decide::decide(session, histories, scope).await {
        // Each further try would wait as long.
        Err(error) if error.is_timeout() => Err(error),
        Err(error) => Err(error.with_note(&alternatives(session, histories, scope).await)),
        decided => decided,
    }
}

/// Names the earliest later time to which the queries can go back. What is gone for one time is mostly gone for
/// all earlier ones.
async fn alternatives(session: &Session, histories: &[CheckpointHistory<'_>], scope: Scope<'_>) -> String {
    let to_ms = scope.to_ms;
    let points = histories.iter().flat_map(|history| &history.points);
    let mut times = Vec::from_iter(points.map(|point| point.time_ms).filter(|time_ms| *time_ms > to_ms));
    times.sort_unstable();
    let mut low = 0;
    let mut high = times.len();
    while low < high {
        let middle = low.midpoint(high);
        match decide::decide(session, histories, Scope { to_ms: times[middle], ..scope }).await {
            Ok(_) => high = middle,
            Err(_) => low = middle + 1,
        }
    }
    let earliest = match times.get(high) {
        Some(time_ms) => format!("The earliest possible time is {}.", time_text(*time_ms)),
        None => "No later time is possible either.".to_owned(),
    };
    let has_start = to_ms > 0 && decide::decide(session, histories, Scope { to_ms: 0, ..scope }).await.is_ok();
    format!("{earliest}{}", if has_start { " The job can also go back to its start." } else { "" })
}

/// Refuses every query whose checkpoint is being rewound, and records those of jobs.
#[derive(Debug)]
pub struct Rewinds;

impl StartHook for Rewinds {
    fn admit<'a>(&'a self, session: &'a Session, query: NewQuery<'a>) -> Pending<'a, Option<Recording>> {
        Box::pin(async move {
            check_complete(session, query.checkpoint).await?;
            let Some(job) = session.job() else { return Ok(None) };
            Recorder::open(session, job, query).await.map(Some)
        })
    }
}

/// The end of each source in the last committed batch of a checkpoint.
pub(crate) async fn committed_ends(session: &Session, checkpoint: &str) -> Result<Vec<Option<String>>, SparkError> {
    let folder = Folder::at(checkpoint, session.conf())?;
    let (next, _) = folder.checkpoint.next_batch().await?;
    Ok(folder.offsets(next - 1).await?.map(|seq| seq.sources).unwrap_or_default())
}

/// Whether a job has run a query with this checkpoint.
pub(crate) async fn is_of_job(checkpoint: Location) -> Result<bool, SparkError> {
    Ok(Folder::new(checkpoint).description().await?.is_some())
}

/// Whether a full refresh has started the query of this checkpoint over, and no batch was planned since.
pub(crate) async fn is_refreshed(checkpoint: &CheckpointStore) -> Result<bool, SparkError> {
    let rewinds = Folder::new(checkpoint.root().clone()).rewinds().await?;
    let refreshes = rewinds.iter().filter(|rewound| rewound.is_full_refresh);
    let Some(closing_batch) = refreshes.map(|rewound| rewound.closing_batch).max() else { return Ok(false) };
    let (next, is_planned) = checkpoint.next_batch().await?;
    Ok(next == closing_batch + 1 && !is_planned)
}

/// Fails if a rewind of the checkpoint has begun and not ended, since its offsets, state and tables may not fit together.
async fn check_complete(session: &Session, checkpoint: &CheckpointStore) -> Result<(), SparkError> {
    let folder = Folder::new(checkpoint.root().clone());
    let Some(id) = folder.incomplete(session.job().is_none()).await? else { return Ok(()) };
    let may_complete = session.conf().value(REWIND_COMPLETE) == "true";
    match folder.decision(&id).await? {
        Some(decided) if may_complete => Steps::new(session, &id, false).apply(decided).await.map(drop),
        _ => Err(incomplete(&folder)),
    }
}

fn incomplete(folder: &Folder) -> SparkError {
    obstacle(format!(
        "A rewind of the checkpoint {} is not complete. Wait for its job; if that was removed, set {} to true, and \
         the next start of the query completes it.",
        folder.root().plain(),
        REWIND_COMPLETE.key
    ))
}
