//! The workers that a driver knows, and which of them it can use. It contacts them only when a query needs them.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_backoff::Backoff;
use datafusion_distributed::GetWorkerInfoRequest;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;
use url::Url;

use crate::failure::{Loss, root_cause};
use crate::message::WorkerInfo;
use crate::network::Network;

/// A worker that cannot be used is probed again after this time. It doubles with each loss in a row, because a worker
/// may answer the driver and still be cut off from other workers.
const BACKOFF: Backoff = Backoff::new(500, 64_000);
/// How long a query waits for a worker that has failed before.
const RETURN_WAIT: Duration = Duration::from_millis(50);

type Probe = Shared<BoxFuture<'static, ()>>;

/// A worker as the driver has last seen it.
#[derive(Debug, Clone, Default)]
pub struct WorkerStatus {
    pub address: String,
    /// None unless it is usable.
    pub cores: Option<usize>,
    /// Why it is not usable; none before it is first contacted.
    pub problem: Option<String>,
    /// Of this driver's queries.
    pub running_tasks: u64,
    pub started_tasks: u64,
}

pub(crate) struct Member {
    pub(crate) url: Url,
    pub(crate) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) status: WorkerStatus,
    /// The hashes of the sessions' files that it has got.
    pub(crate) files: HashSet<Vec<u8>>,
    /// The attempts that it has failed since one succeeded.
    pub(crate) losses: u32,
    /// Whether it has failed to reach another worker since then.
    pub(crate) has_reported: bool,
    broker: Option<String>,
    probe: Option<Probe>,
    next_probe: Option<Instant>,
}

impl State {
    fn set_problem(&mut self, reason: &str) {
        if self.status.problem.is_none() {
            tracing::warn!(worker = self.status.address, reason, "a worker cannot be used");
        }
        (self.status.cores, self.status.problem) = (None, Some(reason.to_owned()));
        self.next_probe = Some(Instant::now() + BACKOFF.after(self.losses.saturating_add(1)));
        self.files.clear();
    }
}

/// A usable worker.
#[derive(Clone)]
pub(crate) struct Usable {
    pub(crate) member: Arc<Member>,
    pub(crate) cores: usize,
    pub(crate) broker: Option<String>,
}

pub(crate) struct Members {
    network: Arc<Network>,
    /// By their addresses.
    all: Mutex<BTreeMap<String, Arc<Member>>>,
}

impl Members {
    pub(crate) fn new(network: Arc<Network>) -> Self {
        Self { network, all: Mutex::default() }
    }

    pub(crate) fn set(&self, addresses: &[String]) {
        let mut all = self.all.lock();
        let mut before = std::mem::take(&mut *all);
        for address in addresses {
            let Ok(url) = Url::parse(&format!("http://{address}")) else {
                tracing::warn!(worker = address, "the address of a worker is invalid");
                continue;
            };
            let status = WorkerStatus { address: address.clone(), ..WorkerStatus::default() };
            let (key, state) = (url.authority().to_owned(), Mutex::new(State { status, ..State::default() }));
            let member = before.remove(&key).unwrap_or_else(|| Arc::new(Member { url, state }));
            all.entry(key).or_insert(member);
        }
        before.values().for_each(|member| self.network.disconnect(&member.url));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.lock().is_empty()
    }

    pub(crate) fn statuses(&self) -> Vec<WorkerStatus> {
        self.all.lock().values().map(|member| member.state.lock().status.clone()).collect()
    }

    /// In the order of their addresses.
    pub(crate) fn known_usable(&self) -> Vec<Usable> {
        let usable = |member: &Arc<Member>| {
            let state = member.state.lock();
            Some(Usable { member: Arc::clone(member), cores: state.status.cores?, broker: state.broker.clone() })
        };
        self.all.lock().values().filter_map(usable).collect()
    }

    /// Probes the workers that are due first.
    pub(crate) async fn usable(&self) -> Vec<Usable> {
        let due = |member: &Arc<Member>| {
            let state = &mut *member.state.lock();
            let wait = match state.next_probe {
                _ if state.status.cores.is_some() => return None,
                None => self.network.timeout(),
                Some(time) if time <= Instant::now() && state.probe.is_none() => RETURN_WAIT,
                Some(_) => return None,
            };
            Some(tokio::time::timeout(wait, self.probe(member, state)))
        };
        let probes: Vec<_> = self.all.lock().values().filter_map(due).collect();
        join_all(probes).await;
        self.known_usable()
    }

    /// Probes the chosen workers.
    pub(crate) async fn check(&self, is_chosen: impl Fn(&WorkerStatus) -> bool) {
        let probe = |member: &Arc<Member>| {
            let state = &mut *member.state.lock();
            is_chosen(&state.status).then(|| self.probe(member, state))
        };
        let probes: Vec<_> = self.all.lock().values().filter_map(probe).collect();
        join_all(probes).await;
    }

    /// Stops using the worker that has caused a loss, and returns its address. That is the reporter if it reports one
    /// loss after the other, and the driver still reaches the reported worker.
    pub(crate) async fn lose(&self, loss: &Loss<'_>) -> String {
        let member = |address: &str| self.all.lock().get(address).cloned();
        let Some(mut lost) = member(loss.worker) else { return loss.worker.to_owned() };
        let mut reason = loss.reason.to_owned();
        // Several queries report the same loss.
        let is_new = lost.state.lock().status.cores.is_some();
        let reporter = loss.reporter.filter(|reporter| is_new && *reporter != loss.worker).and_then(member);
        let repeating = reporter.filter(|reporter| std::mem::replace(&mut reporter.state.lock().has_reported, true));
        if let Some(reporter) = repeating
            && ask(&self.network, &lost.url).await.is_ok()
        {
            (lost, reason) = (reporter, format!("it cannot reach other workers, such as {}: {reason}", loss.worker));
        }

        let mut state = lost.state.lock();
        state.losses += u32::from(state.status.cores.is_some());
        state.set_problem(&reason);
        lost.url.authority().to_owned()
    }

    /// Starts a probe unless one is running.
    fn probe(&self, member: &Arc<Member>, state: &mut State) -> Probe {
        let (network, member) = (Arc::clone(&self.network), Arc::clone(member));
        let probe = async move {
            let answer = ask(&network, &member.url).await.inspect_err(|_| network.disconnect(&member.url));
            let mut state = member.state.lock();
            state.probe = None;
            match answer {
                Ok(WorkerInfo { cores, broker, .. }) => {
                    if state.status.cores.is_none() {
                        tracing::info!(worker = state.status.address, cores, "a worker is ready");
                    }
                    (state.status.cores, state.status.problem, state.broker) = (Some(cores.max(1)), None, broker);
                }
                Err(reason) => state.set_problem(&reason),
            }
        };
        state.probe.get_or_insert_with(|| self.network.threads.spawn(probe).map(drop).boxed().shared()).clone()
    }
}

async fn ask(network: &Network, worker: &Url) -> Result<WorkerInfo, String> {
    let answer = async { network.client(worker)?.get_worker_info(GetWorkerInfoRequest {}).await };
    let answer = tokio::time::timeout(network.timeout(), answer).await.map_err(|_| "it does not answer")?;
    let info = serde_json::from_str::<WorkerInfo>(&answer.map_err(|error| root_cause(&error))?.version);
    match info.map_err(|_| "it is no worker of Andiron")? {
        info if network.version == info.version => Ok(info),
        WorkerInfo { version, .. } => {
            Err(format!("it has the version {version:?}, and the driver {:?}", network.version))
        }
    }
}
