//! `andiron jobs`: lists and controls the jobs of a cluster.

pub(crate) mod client;
pub(crate) mod options;
pub(crate) mod output;
mod rewind;
mod time;

use std::process::ExitCode;
use std::time::Duration;

use andiron_jobs::api::{JobError, JobStatus, Request, Response, State};
use andiron_tools::print::table::printable;
use andiron_tools::print::{print_json, print_line};
use anyhow::bail;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::status::Server;
use client::{JobsClient, unexpected};

const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

/// List the jobs of a cluster, read their logs, and stop, start, rewind or remove them
#[derive(Debug, Args)]
pub(crate) struct Jobs {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    server: Server,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the jobs; so does `andiron jobs` alone
    List,
    /// Show a job with its settings, queries and last error
    Describe(Named),
    /// Print the latest lines of a job's log
    Logs {
        #[command(flatten)]
        job: Named,
        /// Go on printing new lines
        #[arg(short, long)]
        follow: bool,
    },
    /// Stop a job and its schedule until it is started or submitted again
    Stop(Named),
    /// Start a job that is stopped, done or set aside
    Start(Named),
    /// Move the offsets, state and tables of jobs back to a time, or start them over, and leave them stopped
    Rewind(rewind::RewindJobs),
    /// Forget queries of a job, so that they hold no records and may start over; their files stay
    Forget {
        #[command(flatten)]
        job: Named,
        /// Their checkpoints, as `describe` shows them (default: those of all unused queries)
        checkpoints: Vec<String>,
    },
    /// Stop a job and forget it; its tables and checkpoints stay
    Remove(Named),
}

#[derive(Debug, Args)]
struct Named {
    /// Name of the job
    name: String,
}

impl Jobs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let client = &mut JobsClient::new(&self.server).await?;
            match self.command.as_ref().unwrap_or(&Command::List) {
                Command::List if self.json => print_json(&client.list().await?.iter().map(output::to_json).collect()),
                Command::List => output::print_table(&client.list().await?),
                Command::Describe(Named { name }) => {
                    match client.call(&Request::Describe { name: name.clone() }).await? {
                        Response::Job { job, definition } => output::print_job(&job, &definition, self.json),
                        _ => return Err(unexpected()),
                    }
                }
                Command::Logs { job, follow } => self.print_log(client, &job.name, *follow).await?,
                Command::Forget { job, checkpoints } => self.forget(client, &job.name, checkpoints).await?,
                Command::Stop(Named { name }) => self.stop(client, name).await?,
                Command::Start(Named { name }) => self.start(client, name).await?,
                Command::Rewind(rewind) => rewind.run(client, self.json).await?,
                Command::Remove(Named { name }) => {
                    client.call(&Request::Remove { name: name.clone() }).await?;
                    client.wait(name, |job| job.state != State::Stopping && job.state != State::Waiting).await?;
                    self.print_removed(name);
                }
            }
            Ok(ExitCode::SUCCESS)
        })
    }

    fn print_state(&self, job: &JobStatus) {
        match self.json {
            true => print_json(&output::to_json(job)),
            false => print_line(format_args!("{} is {}", job.name, output::state(job))),
        }
    }

    fn print_removed(&self, name: &str) {
        match self.json {
            true => print_json(&json!({"name": name, "state": "removed"})),
            false => print_line(format_args!("Removed {name}")),
        }
    }

    async fn print_log(&self, client: &mut JobsClient, name: &str, follows: bool) -> anyhow::Result<()> {
        let mut from = 0;
        loop {
            let Response::Log { lines, next } = client.call(&Request::Log { name: name.to_owned(), from }).await?
            else {
                return Err(unexpected());
            };
            lines.iter().for_each(|line| output::print_log_line(line, self.json));
            if !follows {
                return Ok(());
            }
            // A job of this name that was removed and submitted again has a new log.
            from = if next < from { 0 } else { next };
            tokio::time::sleep(FOLLOW_INTERVAL).await;
        }
    }

    async fn forget(&self, client: &mut JobsClient, name: &str, named: &[String]) -> anyhow::Result<()> {
        let job = client.status(name).await?;
        let is_known = |path: &String| job.queries.iter().chain(&job.unused).any(|query| query.checkpoint == *path);
        if let Some(unknown) = named.iter().find(|path| !is_known(path)) {
            bail!("{name} has no checkpoint {unknown}; `andiron jobs describe {name}` shows its checkpoints");
        }
        let mut checkpoints = named.to_vec();
        if named.is_empty() {
            checkpoints.extend(job.unused.into_iter().map(|query| query.checkpoint));
        }
        client.call(&Request::Forget { name: name.to_owned(), checkpoints: checkpoints.clone() }).await?;
        if self.json {
            print_json(&json!({"name": name, "forgotten": checkpoints}));
        } else if checkpoints.is_empty() {
            print_line(format_args!("{name} has no unused queries"));
        } else {
            checkpoints.iter().for_each(|path| print_line(format_args!("Forgot the query of {}", printable(path))));
        }
        Ok(())
    }

    async fn stop(&self, client: &mut JobsClient, name: &str) -> anyhow::Result<()> {
        client.call(&Request::Stop { name: name.to_owned() }).await?;
        match client.wait(name, |job| job.epoch.is_none() || job.state == State::Running).await? {
            Some(job) => self.print_state(&job),
            None => self.print_removed(name),
        }
        Ok(())
    }

    async fn start(&self, client: &mut JobsClient, name: &str) -> anyhow::Result<()> {
        let restarts = client.status(name).await?.restarts;
        client.call(&Request::Start { name: name.to_owned() }).await?;
        let job = client.wait(name, |job| job.state != State::Starting || job.restarts != restarts).await?;
        let job = job.ok_or_else(|| JobError::NotFound(name.to_owned()))?;
        if let Some(error) = job.error.as_ref().filter(|_| job.restarts != restarts) {
            bail!("{name} has failed, and keeps trying: {}", error.text);
        }
        self.print_state(&job);
        Ok(())
    }
}
