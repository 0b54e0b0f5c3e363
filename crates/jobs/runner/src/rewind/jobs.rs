//! The dry run of one or more jobs. Each job is rewound on its own, with its own settings and lease. A reader finds the
//! rewind of a writer in the log of their table, so it only has to come after that writer.

use std::sync::Arc;

use andiron_connector_api::connector::rewind::obstacle;
use andiron_connector_api::connector::{Pending, QueryWrites};
use andiron_engine::Session;
use andiron_jobs::api::RewindPlan;
use andiron_jobs::endpoint::Endpoint;
use andiron_jobs::job::{Query, RewindMode};
use andiron_values::SparkError;

use super::decide::{Decided, Scope, Undone};
use super::folder::Folder;
use super::history::CheckpointHistory;
use super::tables::{Table, Tables};
use super::{decision, refresh};

/// A job that is to go back.
pub struct NamedJob {
    pub name: String,
    pub session: Arc<Session>,
    pub queries: Vec<Query>,
    /// Those of earlier versions, which stay where they are.
    pub unused: Vec<Query>,
}

/// A job that stays where it is.
pub struct OtherJob {
    pub name: String,
    pub queries: Vec<Query>,
}

struct Unplanned<'a> {
    job: &'a NamedJob,
    histories: Vec<CheckpointHistory<'a>>,
    tables: Tables,
}

impl<'a> Unplanned<'a> {
    async fn read(job: &'a NamedJob, mode: &RewindMode) -> Result<Self, SparkError> {
        let histories = refresh::histories(&job.session, &job.queries, mode).await?;
        let tables = Tables::find(&job.session, &histories).await?;
        Ok(Self { job, histories, tables })
    }

    fn feeds(&self, other: &Self) -> bool {
        let mut written = self.tables.all.iter().flat_map(|table| &table.found);
        self.job.name != other.job.name
            && written.any(|table| other.tables.streamed.values().any(|read| read.url == table.url))
    }
}

/// What the rewinds would do, in the order in which they must be carried out, or why they are not possible. It changes
/// nothing, and the queries may be running.
pub fn plan<'a>(
    jobs: &'a [NamedJob],
    others: &'a [OtherJob],
    to_ms: i64,
    mode: &'a RewindMode,
) -> Pending<'a, Vec<RewindPlan>> {
    Box::pin(async move {
        let locate = |job: &NamedJob, error: SparkError| {
            if jobs.len() > 1 { error.with_note(&format!("This concerns the job {}.", job.name)) } else { error }
        };
        let mut rest = Vec::new();
        for job in jobs {
            rest.push(Unplanned::read(job, mode).await.map_err(|error| locate(job, error))?);
        }

        let mut plans = Vec::new();
        let mut undone = Undone::new();
        while !rest.is_empty() {
            let Unplanned { job, histories, .. } = rest.remove(next(&rest)?);
            let scope = Scope { to_ms, mode, undone_by_others: &undone };
            let mut decided = decision(&job.session, &histories, scope).await.map_err(|error| locate(job, error))?;
            for other in others {
                check_other(&job.session, &mut decided, other).await?;
            }
            for query in jobs.iter().flat_map(|job| &job.unused) {
                warn_of_unused(&job.session, &mut decided, query).await;
            }
            undone = decided.undone;
            plans.push(RewindPlan { name: job.name.clone(), queries: decided.shown, refusal: None });
        }
        Ok(plans)
    })
}

/// The index of a job that streams from none of the others.
fn next(jobs: &[Unplanned<'_>]) -> Result<usize, SparkError> {
    jobs.iter().position(|job| !jobs.iter().any(|other| other.feeds(job))).ok_or_else(|| {
        let names = Vec::from_iter(jobs.iter().map(|it| it.job.name.as_str())).join(", ");
        obstacle(format!("some of the jobs {names} stream from each other in a cycle; rewind them one at a time"))
    })
}

/// The tables of a function are in its checkpoint, which this session may be unable to read.
async fn writes(session: &Session, query: &Query, table: &Table) -> bool {
    let sink = query.endpoints().sink;
    if sink != Endpoint::Function {
        return table.is_at(session, &sink).await;
    }
    let Ok(folder) = Folder::at(&query.checkpoint, session.conf()) else { return false };
    for written in QueryWrites::stored_tables(&folder.store).await.unwrap_or_default() {
        if table.has_path(session, &written.path).await {
            return true;
        }
    }
    false
}

/// Warns if the job streams from a table that changes. Fails if it would lose rows that it has written.
async fn check_other(session: &Session, decided: &mut Decided, other: &OtherJob) -> Result<(), SparkError> {
    let name = &other.name;
    for (table, change) in decided.tables.all.iter().zip(&decided.changes) {
        if change.undone.is_empty() {
            continue;
        }
        let path = &table.path;
        let mut is_reader = false;
        for query in &other.queries {
            if change.is_emptied && writes(session, query, table).await {
                return Err(obstacle(format!(
                    "the job {name} also writes the table {path}; refresh both jobs together"
                )));
            }
            for source in &query.endpoints().sources {
                is_reader |= table.is_at(session, source).await;
            }
        }
        if is_reader && let Some(writer) = table.writers.first() {
            decided.shown[writer.query].warnings.push(format!(
                "The job {name} streams from the table {path}, and must go back too if it has read rows that are removed"
            ));
        }
    }
    Ok(())
}

/// An unused query keeps its offsets although a full refresh removes its rows.
async fn warn_of_unused(session: &Session, decided: &mut Decided, query: &Query) {
    for (table, change) in decided.tables.all.iter().zip(&decided.changes) {
        if change.is_emptied
            && writes(session, query, table).await
            && let Some(writer) = table.writers.first()
        {
            decided.shown[writer.query].warnings.push(format!(
                "The unused query {} loses its rows in the table {}, and will not write them again if it returns",
                query.name.as_ref().unwrap_or(&query.id),
                table.path
            ));
        }
    }
}
