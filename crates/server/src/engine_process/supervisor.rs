//! The server's side of the engine process: starts it for a client, keeps a copy of its sessions, and reports its end.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::{ExitStatus, Stdio};

use andiron_connect_client::messages::{Addresses, Command, Report, Session, Start};
use andiron_security::secret::SPARK_CONNECT_TOKEN_VARIABLE;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::Child;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use super::exit::{ExitWatch, oom_kills};
use super::{Accepted, ENGINE_COMMAND, LOG, QueryMetrics, channel};
use crate::limits::ENGINE_STOP_MAX;

/// Runs one engine process after the other, each from a client's connection until it ends.
pub(super) async fn supervise(
    mut start: Start,
    withheld_variables: Vec<OsString>,
    metrics: QueryMetrics,
    workers: watch::Sender<Vec<String>>,
    mut connections: mpsc::Receiver<Accepted>,
    mut stopped: oneshot::Receiver<()>,
) {
    loop {
        let first = tokio::select! {
            biased;
            _ = &mut stopped => return,
            Some(connection) = connections.recv() => connection,
        };
        let (mut engine, mut commands) = match Engine::spawn(&start.sessions, &withheld_variables, &metrics) {
            Ok(spawned) => spawned,
            Err(error) => {
                tracing::error!(%error, "cannot start the engine process; the client's connection is closed");
                continue;
            }
        };

        let is_stopping = tokio::select! {
            _ = &mut stopped => true,
            _ = engine.child.wait() => false,
            Err(error) = send_commands(&mut commands, &mut start, first, &mut connections, &workers, &metrics) => {
                tracing::debug!(%error, "cannot write to the engine process");
                false
            }
        };
        let pid = engine.pid.as_raw_pid();
        let status = engine.stop().await;
        let reported = engine.reported.await.unwrap_or_default();
        let reason = engine.exit.reason(status, reported.oom_kills).await;
        if is_stopping {
            return;
        }

        start.sessions = reported.sessions.into_values().collect();
        metrics.engine_ended(&start.sessions, &reason);
        let queries =
            start.sessions.iter().flat_map(|session| &session.queries).filter(|query| query.is_active).count();
        tracing::error!(
            pid,
            reason,
            queries,
            "the engine process ended, and its queries with it; the next call starts a new one"
        );
        start.previous_exit = reason;
    }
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
    fn spawn(
        sessions: &[Session],
        withheld_variables: &[OsString],
        metrics: &QueryMetrics,
    ) -> io::Result<(Self, OwnedWriteHalf)> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let (reports, commands) = UnixStream::from_std(ours)?.into_split();

        let mut command = tokio::process::Command::new(super::program()?);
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

        let exit = ExitWatch::new(child.stderr.take());
        let sessions = sessions.iter().map(|session| (session.server_side_id.clone(), session.clone())).collect();
        let reported =
            tokio::spawn(receive_reports(reports, Reported { sessions, oom_kills: oom_kills() }, metrics.clone()));
        Ok((Self { child, pid, exit, reported }, commands))
    }

    /// Ends the process unless it has ended, and then its Python workers: one of foreachBatch would go on with the next process.
    async fn stop(&mut self) -> io::Result<ExitStatus> {
        if self.child.id().is_some() {
            let _ = kill_process(self.pid, Signal::TERM);
            let _ = tokio::time::timeout(ENGINE_STOP_MAX, self.child.wait()).await;
        }
        let _ = kill_process_group(self.pid, Signal::KILL);
        self.child.wait().await
    }
}

/// Sends the start message, and then connections, workers, log filters and requests for metrics as they come.
async fn send_commands(
    socket: &mut OwnedWriteHalf,
    start: &mut Start,
    first: Accepted,
    connections: &mut mpsc::Receiver<Accepted>,
    workers: &watch::Sender<Vec<String>>,
    metrics: &QueryMetrics,
) -> io::Result<()> {
    let mut log = LOG.subscribe();
    start.log = Some(log.borrow_and_update().clone());
    channel::send(socket, start, None).await?;
    let mut workers = workers.subscribe();
    channel::send(socket, &set_workers(&mut workers), None).await?;

    let mut connection = Some(first);
    loop {
        if let Some(Accepted { connection, is_for_worker }) = connection.take() {
            let command = Command { is_for_worker, ..Command::default() };
            channel::send(socket, &command, Some(connection.into_std()?.as_fd())).await?;
        }
        tokio::select! {
            Some(next) = connections.recv() => connection = Some(next),
            () = metrics.requested() => {
                channel::send(socket, &Command { list_queries: true, ..Command::default() }, None).await?;
            }
            _ = workers.changed() => channel::send(socket, &set_workers(&mut workers), None).await?,
            _ = log.changed() => {
                let command = Command { log_filter: Some(log.borrow_and_update().filter.clone()), ..Command::default() };
                channel::send(socket, &command, None).await?;
            }
        }
    }
}

fn set_workers(workers: &mut watch::Receiver<Vec<String>>) -> Command {
    Command { workers: Some(Addresses { addresses: workers.borrow_and_update().clone() }), ..Command::default() }
}

/// Applies the engine's reports until the socket is closed.
async fn receive_reports(socket: OwnedReadHalf, mut reported: Reported, metrics: QueryMetrics) -> Reported {
    let mut socket = BufReader::new(socket);
    while let Ok(Report { server_side_id, session, oom_kills, queries, cluster }) = channel::receive(&mut socket).await
    {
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
