//! A service that lists and stops the queries of all sessions. Queries outlive the script that started them, and Spark
//! Connect shows a client only those of its own session.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use andiron_engine::Session;
use andiron_engine::query::StreamingQuery;
use andiron_jobs::api::{TokenHolder, job_of_user};
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
};

use andiron_connect_client::messages::ClusterReport;
use andiron_connect_client::{SERVICE, v1};
use andiron_engine::distributed::{DriverStatus, Node, TaskCounts, WorkerStatus};

use crate::{
    access::Access,
    limits::WORKER_CHECK_MAX,
    service::{Handler, dispatch, grpc},
    service_state::ServiceState,
    session::{described, without_secrets},
};

#[derive(Clone)]
pub(super) struct QueriesService {
    service_state: Arc<ServiceState>,
}

impl QueriesService {
    pub(super) fn new(service_state: Arc<ServiceState>) -> Self {
        Self { service_state }
    }
}

impl NamedService for QueriesService {
    const NAME: &'static str = SERVICE;
}

/// Dispatches a method about the whole server.
macro_rules! unary {
    ($($call:tt)*) => {
        dispatch!(unary, |access, _| access.check_server(), $($call)*)
    };
}

impl Service<http::Request<Body>> for QueriesService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service_state = Arc::clone(&self.service_state);
        match request.uri().path().rsplit('/').next().unwrap_or("") {
            "List" => unary!(service_state, request, v1::ListRequest => v1::ListResponse, list_queries),
            "Stop" => unary!(service_state, request, v1::StopRequest => v1::StopResponse, stop_query),
            "Describe" => unary!(service_state, request, v1::DescribeRequest => v1::DescribeResponse, describe_query),
            "Jobs" => unary!(service_state, request, v1::JobsMessage => v1::JobsMessage, call_jobs, Access::holder),
            "ListWorkers" => {
                unary!(service_state, request, v1::ListWorkersRequest => v1::ListWorkersResponse, list_workers)
            }
            method => {
                let text = format!("Method not found: {SERVICE}/{method}");
                Box::pin(async move { Ok(Status::unimplemented(text).into_http()) })
            }
        }
    }
}

/// The state of the engine as a driver and as a worker.
pub fn cluster_report(node: &Node) -> ClusterReport {
    let DriverStatus { workers, completed, retries, fallbacks } = node.status();
    let TaskCounts { running, started } = node.tasks();
    let worker = |WorkerStatus { address, cores, problem, running_tasks, started_tasks }| v1::Worker {
        address,
        cores: cores.map(|cores| cores as u64),
        problem,
        running_tasks,
        started_tasks,
    };
    let workers = workers.into_iter().map(worker).collect();
    ClusterReport { workers, plans: completed, retries, fallbacks, running_tasks: running, started_tasks: started }
}

impl ServiceState {
    async fn list_queries(&self, _: v1::ListRequest) -> Result<v1::ListResponse, Status> {
        Ok(self.queries())
    }

    pub(super) fn queries(&self) -> v1::ListResponse {
        let mut queries: Vec<v1::Query> =
            self.sessions.all().iter().flat_map(|session| described(&session.session)).collect();
        // Omit a failed query that has been restarted.
        let failed = self.sessions.failed_queries().into_iter();
        let failed: Vec<v1::Query> = failed.filter(|old| queries.iter().all(|query| query.id != old.id)).collect();
        queries.extend(failed);
        v1::ListResponse { queries }
    }

    async fn list_workers(&self, _: v1::ListWorkersRequest) -> Result<v1::ListWorkersResponse, Status> {
        let Some(node) = self.engine.node() else { return Ok(v1::ListWorkersResponse::default()) };
        let _ = tokio::time::timeout(WORKER_CHECK_MAX, node.check_workers()).await;
        Ok(v1::ListWorkersResponse { workers: cluster_report(node).workers })
    }

    async fn stop_query(&self, request: v1::StopRequest) -> Result<v1::StopResponse, Status> {
        let (session, query) = self.run(&request.run_id)?;
        if let Some(job) = job_of_user(session.user()) {
            let message = format!("the query belongs to the job {job}; stop that with `andiron jobs stop {job}`");
            return Err(Status::failed_precondition(message));
        }
        query.stop().await;
        Ok(v1::StopResponse {})
    }

    async fn call_jobs(
        &self,
        request: v1::JobsMessage,
        holder: Option<TokenHolder>,
    ) -> Result<v1::JobsMessage, Status> {
        let off = "it runs no jobs: they need `andiron serve` with a broker and andiron.jobs.enable=true";
        let handler = self.jobs.get().ok_or_else(|| Status::failed_precondition(off))?;
        Ok(v1::JobsMessage { json: handler(holder, request.json).await })
    }

    async fn describe_query(&self, request: v1::DescribeRequest) -> Result<v1::DescribeResponse, Status> {
        let (session, query) = self.run(&request.run_id)?;
        let plan = without_secrets(&session, query.explain());
        Ok(v1::DescribeResponse { plan, recent_progress_json: query.brief_progress() })
    }

    fn run(&self, run_id: &str) -> Result<(Arc<Session>, Arc<StreamingQuery>), Status> {
        let found = self.sessions.all().into_iter().find_map(|session| {
            let query = session.session.queries().all().into_iter().find(|query| query.run_id() == run_id)?;
            Some((Arc::clone(&session.session), query))
        });
        found.ok_or_else(|| Status::not_found(format!("no query has the run id {run_id}")))
    }
}
