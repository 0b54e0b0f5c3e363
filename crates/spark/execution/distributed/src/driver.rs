//! The node whose session a query belongs to. It decides what runs on workers, and collects their rows.

mod attempt;
mod placement;
mod remote;
mod sent_rows;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_operators::codec::{CallCodec, Codecs, Encoder, Plan, is_shared};
use andiron_operators::operator::Exec;
use andiron_planner::cluster::{Cluster, for_workers};
use andiron_python::UserCode;
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use self::placement::{Placement, in_driver};
use self::remote::OnWorkers;
use crate::members::{Members, WorkerStatus};
use crate::network::Network;
use crate::options::ClusterOptions;

/// A driver's workers, and what has happened to the parts of plans that were meant for them.
#[derive(Debug, Clone, Default)]
pub struct DriverStatus {
    pub workers: Vec<WorkerStatus>,
    /// Those that workers have completed.
    pub completed: u64,
    /// The attempts that failed because a worker was lost.
    pub retries: u64,
    /// Those that the driver ran itself, because no worker was left or could decode them.
    pub fallbacks: u64,
}

pub(crate) struct Driver {
    pub(crate) members: Members,
    network: Arc<Network>,
    codecs: Arc<Codecs>,
    calls: Arc<CallCodec>,
    bytes_min: u64,
    shared_paths: Vec<PathBuf>,
    /// Without the workers.
    counts: Mutex<DriverStatus>,
}

impl Driver {
    pub(crate) fn new(
        options: &ClusterOptions,
        network: Arc<Network>,
        codecs: Arc<Codecs>,
        functions: Arc<TaskContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            members: Members::new(Arc::clone(&network)),
            network,
            codecs,
            calls: Arc::new(CallCodec::new(functions, UserCode::default())),
            bytes_min: options.bytes_min,
            shared_paths: options.shared_paths.clone(),
            counts: Mutex::default(),
        })
    }

    pub(crate) fn cluster(self: &Arc<Self>, user_code: UserCode, secrets: Option<Vec<String>>) -> Arc<dyn Cluster> {
        Arc::new(Session { driver: Arc::clone(self), user_code, secrets })
    }

    pub(crate) fn status(&self) -> DriverStatus {
        DriverStatus { workers: self.members.statuses(), ..*self.counts.lock() }
    }

    fn encoder(&self) -> Encoder<'_> {
        Encoder::new(&self.codecs, Arc::clone(&self.calls), &self.shared_paths)
    }
}

/// The driver for the queries of one session.
#[derive(Clone)]
struct Session {
    driver: Arc<Driver>,
    user_code: UserCode,
    secrets: Option<Vec<String>>,
}

impl Cluster for Session {
    fn has_workers(&self) -> bool {
        !self.driver.members.is_empty()
    }

    fn cores(&self) -> BoxFuture<'_, usize> {
        Box::pin(async { self.driver.members.usable().await.iter().map(|worker| worker.cores).sum() })
    }

    fn bytes_min(&self) -> u64 {
        self.driver.bytes_min
    }

    fn input_bytes(&self, plan: &Plan) -> u64 {
        let (codecs, mut pending, mut bytes) = (&self.driver.codecs, vec![Arc::clone(plan)], 0u64);
        while let Some(node) = pending.pop() {
            let node = codecs.expanded(Arc::clone(&node)).unwrap_or(node);
            let own =
                node.downcast_ref::<Exec<OnWorkers>>().map_or_else(|| codecs.input_bytes(&node), |part| part.bytes);
            bytes = bytes.saturating_add(own);
            pending.extend(node.children().into_iter().cloned());
        }
        bytes
    }

    fn is_shared(&self, path: &Path) -> bool {
        is_shared(&self.driver.shared_paths, path)
    }

    fn plan<'a>(&'a self, optimized: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let planner = state.query_planner();
            let local = planner.create_physical_plan(optimized, state).await?;
            let bytes = self.input_bytes(&local);
            if bytes < self.bytes_min() {
                return Ok(in_driver(local, placement::too_small(bytes)));
            }
            let cores = self.cores().await;
            if cores == 0 {
                return Ok(in_driver(local, "no worker is usable".to_owned()));
            }
            let plan = planner.create_physical_plan(optimized, &for_workers(state, cores)).await?;
            Placement::distribute(self, plan, local)
        })
    }

    fn distribute(&self, plan: Plan) -> Result<Plan> {
        Placement::distribute(self, Arc::clone(&plan), plan)
    }

    fn is_distributed(&self, plan: &Plan) -> bool {
        plan.exists(|node| Ok(node.is::<Exec<OnWorkers>>())).unwrap_or(false)
    }
}
