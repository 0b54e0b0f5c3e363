//! `andiron queries`: the streaming queries of all sessions of a server, and the end of those whose script is gone.

use std::process::ExitCode;

use andiron_client::Admin;
use andiron_connect_client::summary::{lag, progress, state, state_rows, watermark};
use andiron_connect_client::v1::Query;
use andiron_connect_client::{QueriesClient, QueriesError, redact_url};
use andiron_server::{SPARK_CONNECT_PORT, SPARK_CONNECT_TLS};
use andiron_tools::print::table::{Cell, printable, table};
use andiron_tools::print::{print_json, print_line};
use anyhow::bail;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::status::Server;

/// List the streaming queries of a running server, or stop one whose script is gone
///
/// An `andiron run` that uses the broker of another process runs its queries itself: they are not listed, and end with its script.
#[derive(Debug, Args)]
pub(crate) struct Queries {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    server: Server,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the queries; so does `andiron queries` alone
    List,
    /// Stop queries; a later run with the same checkpoint goes on where they were
    Stop {
        /// The query's id, the first characters of it, or its name
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
}

/// As many characters of an id as the table shows; more where two queries begin alike.
const ID_CHARS: usize = 8;

impl Queries {
    /// Asks, and prints or stops.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let remote = remote(&self.server, None).await;
            let queries = list(&remote).await.map_err(with_remedy)?;
            match self.command {
                Some(Command::Stop { ids }) => {
                    let chosen = ids.iter().map(|id| choose(&queries, id)).collect::<anyhow::Result<Vec<&Query>>>()?;
                    let mut client = QueriesClient::connect(&remote).await?;
                    for query in chosen {
                        client.stop(&query.run_id).await?;
                        print_line(format_args!("Stopped query {}{}", query.id, named(query)));
                    }
                }
                Some(Command::List) | None if self.json => print_json(&to_json(&queries)),
                Some(Command::List) | None => print(&queries, &remote),
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

pub(crate) fn with_remedy(error: QueriesError) -> anyhow::Error {
    match error {
        QueriesError::Unreachable { .. } => {
            anyhow::anyhow!("{error}; start one with `andiron serve`, or name another with --remote")
        }
        error => error.into(),
    }
}

fn named(query: &Query) -> String {
    query.name.as_ref().map_or_else(String::new, |name| format!(" ({})", printable(name)))
}

/// The running query that is meant by an id, the beginning of one, or a name.
fn choose<'a>(queries: &'a [Query], id: &str) -> anyhow::Result<&'a Query> {
    let active = || queries.iter().filter(|query| query.is_active);
    let exact = active().filter(|query| query.id == id || query.run_id == id || query.name.as_deref() == Some(id));
    let mut found: Vec<&Query> = exact.collect();
    if found.is_empty() && !id.is_empty() {
        found = active().filter(|query| query.id.starts_with(id) || query.run_id.starts_with(id)).collect();
    }
    match found.as_slice() {
        [query] => Ok(query),
        [] if queries.iter().any(|query| !id.is_empty() && query.id.starts_with(id)) => {
            bail!("query {id} has ended already")
        }
        [] => bail!("no running query has the id or name {id}; see `andiron queries`"),
        several => {
            let ids: Vec<String> = several.iter().map(|query| format!("{}{}", query.id, named(query))).collect();
            bail!("{id} could be any of {}", ids.join(", "))
        }
    }
}

/// Where the queries are: `--remote`, `$SPARK_REMOTE`, what the broker tells of its own process, or Spark's default port.
pub(crate) async fn remote(server: &Server, admin: Option<&Admin>) -> String {
    const DEFAULT: &str = "sc://localhost:15002";
    if let Some(remote) = given_remote(server) {
        return remote;
    }
    let own = match admin {
        Some(_) => None,
        None => server.admin().ok(),
    };
    match admin.or(own.as_ref()) {
        Some(admin) => beside_broker(admin).await.unwrap_or_else(|| DEFAULT.to_owned()),
        None => DEFAULT.to_owned(),
    }
}

/// Like [`remote`] for commands that change data: a mistaken address must not lead to the server on the default port.
pub(crate) async fn named_remote(server: &Server) -> anyhow::Result<String> {
    if let Some(remote) = given_remote(server) {
        return Ok(remote);
    }
    beside_broker(&server.admin()?).await.ok_or_else(|| {
        anyhow::anyhow!("the broker {} names no Spark Connect server; name one with --remote", server.bootstrap_server)
    })
}

fn given_remote(server: &Server) -> Option<String> {
    let of_environment = || std::env::var("SPARK_REMOTE").ok().filter(|remote| remote.starts_with("sc://"));
    server.remote.clone().or_else(of_environment)
}

/// Spark Connect in the process of the broker that is asked, by the host where this one was reached.
pub(crate) async fn beside_broker(admin: &Admin) -> Option<String> {
    let asked = admin.client().config().bootstrap.first()?;
    let host = if asked.host.contains(':') { format!("[{}]", asked.host) } else { asked.host.clone() };
    let mut brokers = admin.describe_cluster(false).await.ok()?.brokers;
    // It may have been reached under another name, or through a forwarded port.
    brokers.sort_by_key(|(broker, _)| (broker.address.port != asked.port, broker.address.host != asked.host));
    for (broker, _) in brokers {
        // The port is empty where Spark Connect is off.
        if let Ok(Some(port)) = admin.describe_broker_config(broker.id, SPARK_CONNECT_PORT).await
            && !port.is_empty()
        {
            let tls = admin.describe_broker_config(broker.id, SPARK_CONNECT_TLS).await.ok().flatten();
            let parameters = if tls.as_deref() == Some("true") { "/;use_ssl=true" } else { "" };
            return Some(format!("sc://{host}:{port}{parameters}"));
        }
    }
    None
}

/// The queries of all sessions, running ones first.
pub(crate) async fn list(remote: &str) -> Result<Vec<Query>, QueriesError> {
    let mut queries = QueriesClient::connect(remote).await?.list().await?;
    queries.sort_by(|a, b| (!a.is_active, &a.name, &a.id).cmp(&(!b.is_active, &b.name, &b.id)));
    Ok(queries)
}

/// The table. It has the columns for state only if a query has state or a watermark.
pub(crate) fn print(queries: &[Query], remote: &str) {
    if queries.is_empty() {
        print_line(format_args!("No streaming queries at {}", redact_url(remote)));
        return;
    }
    let is_unique = |chars: usize| {
        let short = |query: &Query| query.id.chars().take(chars).collect::<String>();
        let mut ids: Vec<(&str, String)> = queries.iter().map(|query| (query.id.as_str(), short(query))).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.windows(2).all(|pair| pair[0].1 != pair[1].1)
    };
    let chars = (ID_CHARS..36).find(|chars| is_unique(*chars)).unwrap_or(36);
    let shows_state =
        queries.iter().map(progress).any(|progress| state_rows(&progress).is_some() || watermark(&progress).is_some());
    let number = |value: Option<i64>| Cell::number(value.map_or_else(|| "-".to_owned(), |value| value.to_string()));

    let row = |query: &Query| {
        let progress = progress(query);
        let descriptions = progress["sources"].as_array().into_iter().flatten();
        let sources: Vec<&str> = descriptions.filter_map(|source| source["description"].as_str()).collect();
        let mut cells = vec![
            Cell::text(query.id.chars().take(chars).collect::<String>()),
            Cell::text(query.name.as_deref().unwrap_or("-")),
            Cell::text(state(query)),
            number(lag(&progress)),
        ];
        if shows_state {
            cells.extend([number(state_rows(&progress)), Cell::text(watermark(&progress).unwrap_or("-"))]);
        }
        let sink = progress["sink"]["description"].as_str().unwrap_or_default();
        cells.extend([Cell::text(sources.join(", ")), Cell::text(sink)]);
        cells
    };
    let state_titles: &[&str] = if shows_state { &["STATE ROWS", "WATERMARK"] } else { &[] };
    let titles = [&["QUERY", "NAME", "STATE", "LAG"][..], state_titles, &["SOURCE", "SINK"]].concat();
    table(&titles, &queries.iter().map(row).collect::<Vec<_>>());

    for query in queries {
        if let Some(error) = &query.error {
            let id: String = query.id.chars().take(chars).collect();
            print_line(format_args!("{id} failed: {}", printable(error.lines().next().unwrap_or_default())));
        }
    }
}

/// The same with all that is known.
pub(crate) fn to_json(queries: &[Query]) -> Value {
    let query = |query: &Query| {
        let progress = progress(query);
        json!({"id": query.id, "runId": query.run_id, "name": query.name, "state": state(query),
            "message": query.message, "lag": lag(&progress), "stateRows": state_rows(&progress),
            "watermark": watermark(&progress), "error": query.error, "user": query.user,
            "sessionId": query.session_id, "lastProgress": progress})
    };
    queries.iter().map(query).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(id: &str, name: Option<&str>, is_active: bool) -> Query {
        let (id, name) = (id.to_owned(), name.map(str::to_owned));
        Query { run_id: format!("run-{id}"), id, name, is_active, ..Query::default() }
    }

    #[test]
    fn a_unique_beginning_or_a_name_chooses_a_running_query() {
        let queries = [query("ab1", Some("flights"), true), query("ab2", None, true), query("cd3", None, false)];
        let chosen = |id: &str| choose(&queries, id).map(|query| query.id.as_str()).map_err(|error| error.to_string());
        assert_eq!((chosen("ab2"), chosen("flights"), chosen("run-ab1")), (Ok("ab2"), Ok("ab1"), Ok("ab1")));
        assert_eq!(chosen("ab"), Err("ab could be any of ab1 (flights), ab2".to_owned()));
        assert_eq!(chosen("cd"), Err("query cd has ended already".to_owned()));
        for none in ["", "x"] {
            assert!(chosen(none).is_err_and(|error| error.starts_with("no running query")), "{none}");
        }
    }
}
