//! Streaming queries and SQL.

use std::cmp::Reverse;
use std::time::Instant;

use andiron_metadata::acl::{Operation, Resource};
use serde::Deserialize;
use serde_json::json;

use super::{NoParameters, limit};
use crate::call::Call;
use crate::host::{Query, QueryHistory, Restriction, Table};
use crate::limits::{SQL_ROWS_DEFAULT, SQL_ROWS_MAX};
use crate::reply::{self, FileFormat, Outcome, object};
use crate::{ApiError, Code, inventory};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct OfRun {
    run_id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Statement {
    sql: String,
    limit: Option<usize>,
    #[serde(default)]
    format: FileFormat,
}

async fn find(call: &Call<'_>, run_id: &str) -> Result<Query, ApiError> {
    let query = call.queries().await?.into_iter().find(|query| query.run_id == run_id);
    query.ok_or_else(|| Code::NotFound.with(format!("no query has the run id {run_id}")))
}

pub(super) async fn list(call: &Call<'_>, _: NoParameters) -> Outcome {
    let mut queries = call.queries().await?;
    queries.sort_by_key(|query| Reverse(query.started));
    object! {"queries": queries}
}

pub(super) async fn describe(call: &Call<'_>, OfRun { run_id }: OfRun) -> Outcome {
    let query = find(call, &run_id).await?;
    let QueryHistory { plan, batches } = call.engine()?.history(&run_id).await?;
    let plan = plan.filter(|_| !call.is_confined());
    object! {"query": query, "plan": plan, "lastProgress": query.last_progress, "batches": batches}
}

pub(super) async fn stop(call: &Call<'_>, OfRun { run_id }: OfRun) -> Outcome {
    if call.is_confined() {
        return Err(Code::SparkForbidden.with("stopping a query needs the token of Spark Connect or a super user"));
    }
    let query = find(call, &run_id).await?;
    if let Some(job) = query.job {
        return Err(Code::Conflict.with(format!("the query belongs to the job {job}; stop the job instead")));
    }
    if query.state == "running" {
        call.engine()?.stop(&run_id).await?;
        call.log_change("stop query", &run_id);
    }
    reply::json(json!({}))
}

/// The engine connects to the broker with credentials of its own or none, so the ACLs are applied here.
async fn restriction(call: &Call<'_>) -> Result<Option<Restriction>, ApiError> {
    if call.rights.is_unrestricted {
        return Ok(None);
    }
    let names = inventory::topics(call).await?.into_iter().map(|topic| topic.name.to_string());
    let topics = names.filter(|name| call.may(Operation::Read, Resource::Topic(name))).collect();
    Ok(Some(Restriction { topics, is_confined: call.is_confined() }))
}

pub(super) async fn sql(call: &Call<'_>, statement: Statement) -> Outcome {
    let (engine, began) = (call.engine()?, Instant::now());
    let limit = limit(statement.limit, SQL_ROWS_DEFAULT, SQL_ROWS_MAX)?;
    let Table { columns, mut rows } =
        engine.sql(call.user(), restriction(call).await?, &statement.sql, limit + 1).await?;
    let is_truncated = rows.len() > limit;
    rows.truncate(limit);

    match statement.format {
        FileFormat::Csv => {
            reply::attachment(reply::csv(columns.iter().map(|(name, _)| &**name), rows), "result.csv", is_truncated)
        }
        FileFormat::Json => object! {
            "columns": columns.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect::<Vec<_>>(),
            "rows": rows,
            "truncated": is_truncated,
            "elapsedMs": began.elapsed().as_millis(),
        },
    }
}
