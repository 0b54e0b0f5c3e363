//! Sends requests about jobs through a server's Spark Connect port, and waits for their effects.

use std::time::{Duration, Instant};

use andiron_connect_client::{QueriesClient, QueriesError};
use andiron_jobs::api::{JobError, JobStatus, Request, Response, State};
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_tools::print::print_error;
use anyhow::anyhow;

use crate::queries;
use crate::status::Server;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a request is repeated after a lost connection. A job may have ended the engine, which then starts again.
const RECONNECT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct JobsClient {
    remote: String,
    connection: QueriesClient,
    has_answered: bool,
    /// The last thing that the user was told to wait for.
    told: Option<String>,
}

/// For a submission or a rewind.
pub(crate) fn new_id() -> String {
    Uuid::random().to_kafka()
}

pub(crate) fn unexpected() -> anyhow::Error {
    anyhow!("the server sent an unexpected response")
}

impl JobsClient {
    pub(crate) async fn new(server: &Server) -> anyhow::Result<JobsClient> {
        Self::connect(queries::named_remote(server).await?).await
    }

    pub(crate) async fn connect(remote: String) -> anyhow::Result<JobsClient> {
        let connection = QueriesClient::connect(&remote).await.map_err(queries::with_remedy)?;
        Ok(JobsClient { remote, connection, has_answered: false, told: None })
    }

    pub(crate) async fn call(&mut self, request: &Request) -> anyhow::Result<Response> {
        let began = Instant::now();
        loop {
            match self.connection.jobs(request).await {
                Ok(answer) => {
                    self.has_answered = true;
                    return Ok(answer?);
                }
                Err(QueriesError::Unreachable { .. } | QueriesError::Unsupported { .. })
                    if self.has_answered && began.elapsed() < RECONNECT_MAX =>
                {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    if let Ok(connection) = QueriesClient::connect(&self.remote).await {
                        self.connection = connection;
                    }
                }
                Err(QueriesError::Unsupported { url }) => {
                    return Err(anyhow!("the server at {url} has no jobs: it is no Andiron, or needs /;use_ssl=true"));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    pub(crate) async fn list(&mut self) -> anyhow::Result<Vec<JobStatus>> {
        let Response::Jobs(jobs) = self.call(&Request::List).await? else { return Err(unexpected()) };
        Ok(jobs)
    }

    pub(crate) async fn status(&mut self, name: &str) -> anyhow::Result<JobStatus> {
        let job = self.list().await?.into_iter().find(|job| job.name == name);
        Ok(job.ok_or_else(|| JobError::NotFound(name.to_owned()))?)
    }

    /// Waits until a job fulfils a condition. None once it is gone.
    pub(crate) async fn wait(
        &mut self,
        name: &str,
        is_due: impl Fn(&JobStatus) -> bool,
    ) -> anyhow::Result<Option<JobStatus>> {
        loop {
            match self.list().await?.into_iter().find(|job| job.name == name) {
                Some(job) if !is_due(&job) => self.pause(&job).await,
                job => return Ok(job),
            }
        }
    }

    /// Waits for the end of a submission or rewind.
    pub(crate) async fn outcome(&mut self, name: &str, id: &str) -> anyhow::Result<JobStatus> {
        loop {
            match self.call(&Request::Outcome { name: name.to_owned(), id: id.to_owned() }).await? {
                Response::Outcome { is_complete: true, job } => return Ok(*job),
                Response::Outcome { job, .. } => self.pause(&job).await,
                _ => return Err(unexpected()),
            }
        }
    }

    /// Says why a wait may be long.
    async fn pause(&mut self, job: &JobStatus) {
        let reason = match (job.state, &job.error) {
            (State::Waiting, _) => job.detail.clone(),
            (State::Rewinding, Some(error)) if job.detail.is_some() => {
                Some(format!("tries again after: {}", error.text))
            }
            _ => None,
        };
        if let Some(reason) = reason.filter(|reason| self.told.as_ref() != Some(reason)) {
            print_error(format_args!("{} {reason}; it goes on if you end this command", job.name));
            self.told = Some(reason);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
