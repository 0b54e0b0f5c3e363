//! What the heartbeats and the runs of a process share.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use andiron_connect::UserSessions;
use andiron_engine::Engine;
use andiron_jobs::agent::Agent;
use andiron_jobs::heartbeat::Member;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};

use crate::server::Server;

pub struct RunnerOptions {
    pub member: Member,
    pub engine: Arc<Engine>,
    pub sessions: UserSessions,
    /// The threads of queries, on which runs are driven too.
    pub threads: Handle,
    pub server: Box<dyn Server>,
    /// Has a folder for the files of each Python job.
    pub dir: PathBuf,
    pub shared_paths: Vec<PathBuf>,
    /// The named tokens, which can own jobs.
    pub token_names: Vec<String>,
    /// The names and texts of the files that adapt PySpark, as under `andiron run`.
    pub bridge: &'static [(&'static str, &'static str)],
}

pub(crate) struct Shared {
    pub(crate) options: RunnerOptions,
    pub(crate) agent: Mutex<Agent>,
    /// Changes with each response to a heartbeat.
    pub(crate) answered: watch::Sender<()>,
    /// Asks for the next heartbeat at once.
    pub(crate) news: Notify,
    started: Instant,
}

impl Shared {
    pub(crate) fn new(options: RunnerOptions) -> Shared {
        let paths = options.shared_paths.iter().map(|path| path.display().to_string()).collect();
        let agent = Mutex::new(Agent::new(options.member.clone()).with_shared_paths(paths));
        Shared { options, agent, answered: watch::Sender::new(()), news: Notify::new(), started: Instant::now() }
    }

    /// The agent's time. It goes on while the process is stopped.
    pub(crate) fn now(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// Changes the agent, and has the coordinator told.
    pub(crate) fn report(&self, change: impl FnOnce(&mut Agent)) {
        change(&mut self.agent.lock());
        self.news.notify_one();
    }
}
