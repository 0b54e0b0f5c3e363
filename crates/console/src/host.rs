//! What the console needs from the node that serves it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use andiron_client::{ClientConfig, Secret, TopicPartition, Transport};
use andiron_jobs::api::{Request, Response, RewindPlan, TokenHolder};
use andiron_metadata::acl::{Operation, Resource};
use andiron_registry::State;
use async_trait::async_trait;
use serde::Serialize;
use serde_json::Value;

use crate::{ApiError, Exact};

#[derive(Clone)]
pub struct Credentials {
    pub user: String,
    pub password: Secret,
}

/// Asks the broker's authorizer about one user.
pub type Permissions = Arc<dyn Fn(Operation, Resource<'_>) -> bool + Send + Sync>;

/// What the other ports of the node would permit a user.
pub struct Rights {
    pub acls: Permissions,
    /// Whether it is a super user, or there is no authorizer.
    pub is_unrestricted: bool,
    /// Whether the schema registry is open, or accepts the same name and password.
    pub is_admitted_by_registry: bool,
}

/// How a user reaches the cluster, and with which rights.
pub struct Access {
    pub config: ClientConfig,
    pub transport: Arc<dyn Transport>,
    pub rights: Rights,
}

/// The bounds of a statement whose user is subject to ACLs.
pub struct Restriction {
    /// The topics that it may read as tables.
    pub topics: Vec<String>,
    /// Whether it may do nothing else.
    pub is_confined: bool,
}

/// The Kafka half of the node.
#[async_trait]
pub trait Broker: Send + Sync {
    /// The access of the credentials' user at `peer`. The password is not checked before a client's first request.
    fn connect(&self, credentials: Option<&Credentials>, peer: SocketAddr) -> Result<Access, ApiError>;

    fn status(&self) -> Result<BrokerStatus, ApiError>;

    /// The registry's state, with all changes that were committed before the call if its leader can be reached.
    async fn schemas(&self) -> Result<Arc<State>, ApiError>;

    /// Asks the coordinator of jobs, and starts no engine process. The caller checks the user's rights.
    async fn call_jobs(&self, request: Request, timeout: Duration) -> Result<Response, ApiError>;

    /// Those of this node's replicas.
    fn retention_holds(&self) -> Result<Vec<RetentionHold>, ApiError>;

    /// Those of this node.
    fn tier_failures(&self) -> Result<Vec<TierFailure>, ApiError>;
}

/// An operation of tiered storage that fails for a partition.
pub struct TierFailure {
    /// `None` if it was deleted.
    pub topic: Option<String>,
    pub partition: i32,
    pub operation: &'static str,
    pub reason: String,
}

/// Records that a partition keeps for a job although its retention has ended.
pub struct RetentionHold {
    pub topic: String,
    pub partition: i32,
    /// The one that is furthest behind.
    pub job: Option<String>,
    pub held_bytes: u64,
    pub limit_bytes: u64,
}

pub struct BrokerStatus {
    pub cluster_id: String,
    pub node_id: i32,
    pub controller: Option<i32>,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// The node's Spark Connect server. The caller checks the user's rights.
#[async_trait]
pub trait Engine: Send + Sync {
    fn has_token(&self) -> bool;

    fn accepts(&self, token: &str) -> bool;

    /// None on a server without named tokens.
    fn holder(&self, token: &str) -> Option<TokenHolder>;

    fn runs_jobs(&self) -> bool;

    async fn plan_rewind(&self, job: &str, to_ms: i64) -> Result<RewindPlan, ApiError>;

    /// Starts no engine process.
    async fn queries(&self) -> Vec<Query>;

    async fn history(&self, run_id: &str) -> Result<QueryHistory, ApiError>;

    async fn stop(&self, run_id: &str) -> Result<(), ApiError>;

    /// Runs a statement in a new session. Dropping the future cancels it.
    async fn sql(
        &self,
        user: &str,
        restriction: Option<Restriction>,
        statement: &str,
        rows_max: usize,
    ) -> Result<Table, ApiError>;
}

/// A run of a streaming query.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Query {
    pub id: String,
    pub run_id: String,
    pub name: Option<String>,
    pub user: String,
    /// The job that has started it.
    pub job: Option<String>,
    pub state: &'static str,
    pub message: String,
    pub error: Option<String>,
    pub started: i64,
    pub sources: Vec<Dataset>,
    pub sinks: Vec<Dataset>,
    pub dead_letter_topics: Vec<String>,
    pub expectations: Vec<Expectation>,
    pub last: Option<Batch>,
    #[serde(skip)]
    pub last_progress: Option<String>,
}

/// An expectation of a pipeline, with the number of rows that have violated it in a query's run.
#[derive(Serialize)]
pub struct Expectation {
    pub dataset: String,
    pub name: String,
    pub violations: Exact,
}

/// What a query reads or writes.
#[derive(Clone, Serialize)]
pub struct Dataset {
    pub kind: Kind,
    pub name: String,
    #[serde(skip)]
    pub rows_per_second: Option<f64>,
    /// How far the query has read a topic.
    #[serde(skip)]
    pub offsets: Vec<(TopicPartition, i64)>,
}

/// The kinds of nodes in the graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Topic,
    Table,
    Other,
    Query,
    Job,
    Group,
}

/// The figures of one progress report.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Batch {
    pub batch_id: Exact,
    pub time: i64,
    pub input_rows: Exact,
    pub input_rows_per_second: Option<f64>,
    pub processed_rows_per_second: Option<f64>,
    pub duration_ms: i64,
    pub durations: Value,
    pub watermark: Option<i64>,
    pub state_rows: Option<Exact>,
    pub state_bytes: Option<Exact>,
    pub late_rows: Option<Exact>,
    pub lag: Option<Exact>,
}

/// Empty for a query whose session has ended.
#[derive(Default)]
pub struct QueryHistory {
    pub plan: Option<String>,
    pub batches: Vec<Batch>,
}

/// The result of a statement.
pub struct Table {
    /// Names and types.
    pub columns: Vec<(String, String)>,
    pub rows: Vec<Vec<Option<String>>>,
}
