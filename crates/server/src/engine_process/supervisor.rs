//! The server's side of the engine process: starts it for a client, keeps a copy of its sessions, and reports its end.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::Stdio;
use std::sync::Arc;

use andiron_connect_client::messages::{Addresses, Command, JobsCall, Report, Session, Start};
use andiron_security::secret::SPARK_CONNECT_TOKEN_VARIABLE;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::Child;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::exit::{ExitWatch, oom_kills};
use super::{Accepted, ENGINE_COMMAND, LOG, Launch, QueryMetrics, channel};
use crate::jobs::relay::{JobRelay, answer};
use crate::jobs::secrets::NodeSecrets;
use crate::limits::{ENGINE_RESTART_MIN, ENGINE_STOP_MAX};

/// Runs one engine process after the other, each from a client's connection until it ends. With jobs there is always one.
pub(super) struct Supervisor {
    pub(super) start: Start,
    pub(super) withheld_variables: Vec<OsString>,
    pub(super) launch: Option<Launch>,
    pub(super) metrics: QueryMetrics,
    pub(super) workers: watch::Sender<Vec<String>>,
    pub(super) jobs: Option<JobRelay>,
    /// A node without jobs has those of the jobs that it works for.
    pub(super) secrets: Arc<NodeSecrets>,
    pub(super) connections: mpsc::Receiver<Accepted>,
}

impl Supervisor {
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let mut next_start = Instant::now();
        loop {
            let jobs_are_due = async {
                tokio::time::sleep_until(next_start).await;
                has_jobs(self.jobs.as_ref()).await;
            };
            let first = tokio::select! {
                biased;
                _ = &mut stopped => return,
                Some(connection) = self.connections.recv() => Some(connection),
                () = jobs_are_due => None,
            };
            next_start = Instant::now() + ENGINE_RESTART_MIN;
            self.start.jobs = self.jobs.as_mut().map(JobRelay::engine_starts);
            let (mut engine, mut commands) = match Engine::spawn(&self) {
                Ok(spawned) => spawned,
                Err(error) => {
                    tracing::error!(%error, "cannot start the engine process; the client's connection is closed");
                    continue;
                }
            };

            // The engine needs answers until its jobs have left the node.
            let (pid, sending) = (engine.pid, self.send_commands(&mut commands, first));
            let mut is_stopping = false;
            let stopping = async {
                let _ = (&mut stopped).await;
                is_stopping = true;
                let _ = kill_process(pid, Signal::TERM);
                tokio::time::sleep(ENGINE_STOP_MAX).await;
            };
            tokio::select! {
                () = stopping => {}
                _ = engine.child.wait() => {}
                Err(error) = sending => {
                    tracing::debug!(%error, "cannot write to the engine process");
                    let _ = tokio::time::timeout(ENGINE_STOP_MAX, engine.child.wait()).await;
                }
            }
            // Also its Python workers: one of foreachBatch would go on with the next process.
            let _ = kill_process_group(pid, Signal::KILL);
            let status = engine.child.wait().await;
            let reported = engine.reported.await.unwrap_or_default();
            let reason = engine.exit.reason(status, reported.oom_kills).await;
            if is_stopping {
                return;
            }
            self.engine_ended(pid, reported, reason);
        }
    }

    fn engine_ended(&mut self, pid: Pid, reported: Reported, reason: String) {
        self.start.sessions = reported.sessions.into_values().collect();
        self.metrics.engine_ended(&self.start.sessions, &reason);
        self.jobs.iter_mut().for_each(|jobs| jobs.engine_ended(&reason));
        let queries = self.start.sessions.iter().flat_map(|session| &session.queries);
        tracing::error!(
            pid = pid.as_raw_pid(),
            reason,
            queries = queries.filter(|query| query.is_active).count(),
            "the engine process ended, and its queries with it; the next call starts a new one"
        );
        self.start.previous_exit = reason;
    }

    /// Sends the start message, and then connections, workers, log filters, requests for metrics and answers as they come.
    async fn send_commands(&mut self, commands: &mut Commands, mut connection: Option<Accepted>) -> io::Result<()> {
        let Commands { socket, jobs_answers } = commands;
        let mut log = LOG.subscribe();
        self.start.log = Some(log.borrow_and_update().clone());
        channel::send(socket, &self.start, None).await?;
        let mut workers = self.workers.subscribe();
        channel::send(socket, &set_workers(&mut workers), None).await?;

        let mut jobs = self.jobs.as_ref();
        loop {
            if let Some(Accepted { connection, is_for_worker }) = connection.take() {
                let command = Command { is_for_worker, ..Command::default() };
                channel::send(socket, &command, Some(connection.into_std()?.as_fd())).await?;
            }
            let command = tokio::select! {
                Some(next) = self.connections.recv() => {
                    connection = Some(next);
                    continue;
                }
                () = self.metrics.requested() => Command { list_queries: true, ..Command::default() },
                _ = workers.changed() => set_workers(&mut workers),
                _ = log.changed() => Command { log_filter: Some(log.borrow_and_update().filter.clone()), ..Command::default() },
                Some(answer) = jobs_answers.recv() => Command { jobs_answer: Some(answer), ..Command::default() },
                () = has_jobs(jobs) => {
                    jobs = None;
                    Command { has_jobs: true, ..Command::default() }
                }
            };
            channel::send(socket, &command, None).await?;
        }
    }
}

/// Returns once the cluster has jobs, if this node runs them.
async fn has_jobs(jobs: Option<&JobRelay>) {
    match jobs {
        Some(jobs) => drop(jobs.has_jobs.subscribe().wait_for(|has_jobs| *has_jobs).await),
        None => std::future::pending().await,
    }
}

/// The way to an engine process.
struct Commands {
    socket: OwnedWriteHalf,
    jobs_answers: mpsc::Receiver<JobsCall>,
}

/// What answers the calls of an engine process.
struct Calls {
    jobs: Option<JobRelay>,
    secrets: Arc<NodeSecrets>,
    answers: mpsc::Sender<JobsCall>,
}

/// A started engine process.
struct Engine {
    child: Child,
    pid: Pid,
    exit: ExitWatch,
    /// Completes once the process has ended.
    reported: JoinHandle<Reported>,
}

/// The sum of an engine's reports.
#[derive(Default)]
struct Reported {
    /// By their server-side id.
    sessions: BTreeMap<String, Session>,
    oom_kills: Option<u64>,
}

impl Engine {
    fn spawn(supervisor: &Supervisor) -> io::Result<(Self, Commands)> {
        let Supervisor { start, withheld_variables, launch, metrics, jobs, secrets, .. } = supervisor;
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let (reports, commands) = UnixStream::from_std(ours)?.into_split();

        let mut command = tokio::process::Command::new(super::program()?);
        if let Some(Launch { directory, variables }) = launch {
            command.current_dir(directory).env_clear().envs(variables.iter().cloned());
        }
        for name in withheld_variables {
            command.env_remove(name);
        }
        let mut child = command
            // With this variable, PySpark 4 in a worker would expect TLS.
            .env_remove(SPARK_CONNECT_TOKEN_VARIABLE)
            .arg0("andiron")
            .arg(ENGINE_COMMAND)
            .stdin(OwnedFd::from(theirs))
            .stderr(Stdio::piped())
            // Ctrl-C must reach only the server, which stops queries before the broker.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let pid = pid.ok_or_else(|| io::Error::other("the process has no id"))?;
        tracing::info!(pid = pid.as_raw_pid(), "engine process started");
        metrics.engine_started();

        let exit = ExitWatch::new(child.stderr.take(), Arc::clone(secrets));
        let sessions = start.sessions.iter().map(|session| (session.server_side_id.clone(), session.clone())).collect();
        let (answers, jobs_answers) = mpsc::channel(1);
        let reported = Reported { sessions, oom_kills: oom_kills() };
        let calls = Arc::new(Calls { jobs: jobs.clone(), secrets: Arc::clone(secrets), answers });
        let reported = tokio::spawn(receive_reports(reports, reported, metrics.clone(), calls));
        Ok((Self { child, pid, exit, reported }, Commands { socket: commands, jobs_answers }))
    }
}

fn set_workers(workers: &mut watch::Receiver<Vec<String>>) -> Command {
    Command { workers: Some(Addresses { addresses: workers.borrow_and_update().clone() }), ..Command::default() }
}

/// Applies the engine's reports until the socket is closed.
async fn receive_reports(
    socket: OwnedReadHalf,
    mut reported: Reported,
    metrics: QueryMetrics,
    calls: Arc<Calls>,
) -> Reported {
    let (mut socket, mut answering) = (BufReader::new(socket), JoinSet::new());
    while let Ok(report) = channel::receive(&mut socket).await {
        let Report { server_side_id, session, oom_kills, queries, cluster, jobs_call } = report;
        if let Some(JobsCall { id, json }) = jobs_call {
            while answering.try_join_next().is_some() {}
            let calls = Arc::clone(&calls);
            answering.spawn(async move {
                let json = answer(calls.jobs.as_ref(), &calls.secrets, &json).await;
                calls.answers.send(JobsCall { id, json }).await
            });
            continue;
        }
        if let Some(listed) = queries {
            metrics.update(listed.queries, cluster.unwrap_or_default());
            continue;
        }

        reported.oom_kills = oom_kills;
        match session {
            Some(session) => reported.sessions.insert(server_side_id, session),
            None => reported.sessions.remove(&server_side_id),
        };
    }
    reported
}
