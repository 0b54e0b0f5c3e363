//! The console as a client of this node's Spark Connect server.

use async_trait::async_trait;

use andiron_client::Secret;
use andiron_connect::Tokens;
use andiron_console::host::{Engine, Query, QueryHistory, Restriction, Table};
use andiron_console::limits::SQL_BYTES_MAX;
use andiron_console::{ApiError, Code};
use andiron_engine::settings::{CONFINED, READABLE_TOPICS};
use andiron_jobs::api::{Request, Response, RewindPlan, TokenHolder};
use andiron_jobs::job::RewindMode;

use super::progress;
use crate::QueryMetrics;
use andiron_connect_client::{QueriesClient, QueriesError, SparkSession};

pub(crate) struct LocalEngine {
    /// Has the token, and no TLS.
    pub(crate) url: Secret,
    pub(crate) tokens: Option<Tokens>,
    pub(crate) metrics: QueryMetrics,
    pub(crate) runs_jobs: bool,
}

fn api_error(error: QueriesError) -> ApiError {
    match error {
        QueriesError::Failed { class, message } if class.as_deref() == Some("INSUFFICIENT_PERMISSIONS") => {
            Code::Forbidden.with(message)
        }
        QueriesError::Failed { message, .. } => Code::Sql.with(message),
        QueriesError::NotFound => Code::NotFound.with(error),
        _ => ApiError::unavailable(error),
    }
}

#[async_trait]
impl Engine for LocalEngine {
    fn has_token(&self) -> bool {
        self.tokens.is_some()
    }

    fn accepts(&self, token: &str) -> bool {
        self.tokens.as_ref().is_some_and(|tokens| tokens.accepts(token))
    }

    fn holder(&self, token: &str) -> Option<TokenHolder> {
        self.tokens.as_ref()?.holder(token)
    }

    fn runs_jobs(&self) -> bool {
        self.runs_jobs
    }

    async fn plan_rewind(&self, job: &str, to_ms: i64) -> Result<RewindPlan, ApiError> {
        let mut client = QueriesClient::connect(self.url.expose()).await.map_err(api_error)?;
        let request = Request::PlanRewinds { names: vec![job.to_owned()], to_ms, mode: RewindMode::Lossless };
        match client.jobs(&request).await.map_err(ApiError::unavailable)?? {
            Response::Plans(mut plans) => plans.pop().ok_or_else(ApiError::unexpected_response),
            _ => Err(ApiError::unexpected_response()),
        }
    }

    async fn queries(&self) -> Vec<Query> {
        self.metrics.queries().await.into_iter().map(progress::query).collect()
    }

    async fn history(&self, run_id: &str) -> Result<QueryHistory, ApiError> {
        if !self.metrics.is_engine_running() {
            return Ok(QueryHistory::default());
        }
        let described = match QueriesClient::connect(self.url.expose()).await.map_err(api_error)?.describe(run_id).await
        {
            Err(QueriesError::NotFound) => return Ok(QueryHistory::default()),
            described => described.map_err(api_error)?,
        };
        let reports = described.recent_progress_json.iter().filter_map(|json| serde_json::from_str(json).ok());
        Ok(QueryHistory {
            batches: reports.filter_map(|report| progress::batch(&report)).collect(),
            plan: Some(described.plan),
        })
    }

    async fn stop(&self, run_id: &str) -> Result<(), ApiError> {
        let mut client = QueriesClient::connect(self.url.expose()).await.map_err(api_error)?;
        client.stop(run_id).await.map_err(api_error)
    }

    async fn sql(
        &self,
        user: &str,
        restriction: Option<Restriction>,
        statement: &str,
        rows_max: usize,
    ) -> Result<Table, ApiError> {
        let session = SparkSession::connect(self.url.expose(), user).await.map_err(api_error)?;
        if let Some(Restriction { topics, is_confined }) = restriction {
            session.set(READABLE_TOPICS.key, &topics.join(",")).await.map_err(api_error)?;
            if is_confined {
                session.set(CONFINED.key, "true").await.map_err(api_error)?;
            }
        }
        let mut result = session.sql(statement, i32::try_from(rows_max).ok()).await.map_err(api_error)?;

        let mut rows = Vec::new();
        let mut bytes = 0;
        while let Some(chunk) = result.next_text().await.map_err(api_error)? {
            bytes += chunk
                .iter()
                .flatten()
                .map(|cell| size_of_val(cell) + cell.as_ref().map_or(0, String::len))
                .sum::<usize>();
            if bytes > SQL_BYTES_MAX {
                let mib = SQL_BYTES_MAX >> 20;
                return Err(
                    Code::TooLarge.with(format!("the result exceeds {mib} MiB; select less, or use `andiron sql`"))
                );
            }
            rows.extend(chunk);
        }
        Ok(Table { columns: result.columns.into_iter().map(|column| (column.name, column.type_name)).collect(), rows })
    }
}
