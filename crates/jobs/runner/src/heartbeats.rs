//! Sends the agent's heartbeats, and carries out their responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use andiron_connect::JobsHandler;
use andiron_jobs::agent::Effect;
use andiron_jobs::api::{Request, Response};
use andiron_jobs::heartbeat::RunId;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::limits::{HEARTBEAT_GAP_MIN, HEARTBEAT_RETRY, LEAVE_MAX};
use crate::shared::{RunnerOptions, Shared};
use crate::{programs, requests};

/// Belongs on a thread that runs no queries, so that a busy engine keeps its lease.
pub struct Runner {
    shared: Arc<Shared>,
    /// The latest run of each job.
    runs: BTreeMap<String, Spawned>,
}

struct Spawned {
    id: RunId,
    /// Dropping it stops the run.
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl Runner {
    pub fn new(options: RunnerOptions) -> Runner {
        Runner { shared: Arc::new(Shared::new(options)), runs: BTreeMap::new() }
    }

    pub fn handler(&self) -> JobsHandler {
        let shared = Arc::clone(&self.shared);
        Box::new(move |holder, request| Box::pin(requests::answer(Arc::clone(&shared), holder, request)))
    }

    /// Never returns.
    pub async fn run(&mut self) {
        let interval = Duration::from_millis(self.shared.agent.lock().interval_ms().unsigned_abs());
        loop {
            // The coordinator must hear from this node again in time, also while it cannot answer.
            if !timeout(3 * interval, self.heartbeat()).await.unwrap_or(false) {
                sleep(HEARTBEAT_RETRY).await;
            } else if timeout(interval, self.shared.news.notified()).await.is_ok() {
                sleep(HEARTBEAT_GAP_MIN).await;
            }
        }
    }

    /// Stops all runs and tells the coordinator, so that they start on other nodes at once.
    pub async fn leave(mut self) {
        let effects = self.shared.agent.lock().leave();
        self.carry_out(effects);
        let tasks = std::mem::take(&mut self.runs).into_values().map(|run| run.task);
        let _ = timeout(LEAVE_MAX, futures::future::join_all(tasks)).await;
        // In a rolling restart the coordinator may have just moved.
        let tell = async {
            while !self.heartbeat().await {
                sleep(HEARTBEAT_RETRY).await;
            }
        };
        let _ = timeout(LEAVE_MAX, tell).await;
    }

    /// Returns whether it was answered.
    async fn heartbeat(&mut self) -> bool {
        let heartbeat = self.shared.agent.lock().heartbeat(self.shared.now());
        match self.shared.options.server.coordinator(Request::Heartbeat(Box::new(heartbeat))).await {
            Ok(Response::Assignments(assignments)) => {
                let effects = self.shared.agent.lock().assigned(assignments);
                self.shared.answered.send_replace(());
                self.carry_out(effects);
                true
            }
            other => {
                tracing::debug!(answer = ?other, "a heartbeat of jobs has failed");
                false
            }
        }
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        self.runs.retain(|_, run| !run.task.is_finished());
        for effect in effects {
            match effect {
                Effect::Stop(id) => {
                    let run = self.runs.get_mut(&id.job).filter(|run| run.id == id);
                    drop(run.and_then(|run| run.stop.take()));
                }
                Effect::Start(id, task) => {
                    let earlier = self.runs.remove(&id.job).map(|run| run.task);
                    let (stop, stopped) = oneshot::channel();
                    let shared = Arc::clone(&self.shared);
                    let run = id.clone();
                    let task = self.shared.options.threads.spawn(async move {
                        futures::future::OptionFuture::from(earlier).await;
                        programs::run(shared, run, *task, stopped).await;
                    });
                    self.runs.insert(id.job.clone(), Spawned { id, stop: Some(stop), task });
                }
            }
        }
    }
}
