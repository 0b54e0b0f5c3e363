//! `andiron health`: a health check for containers, which need no HTTP client for it.

use std::process::ExitCode;
use std::time::Duration;

use andiron_http::HttpServer;
use andiron_metadata::config;
use andiron_tools::print::print_line;
use anyhow::{Context as _, anyhow, ensure};
use clap::Args;

pub(crate) const HTTP_LISTENERS: &str = "andiron.http.listeners";
const TIMEOUT: Duration = Duration::from_secs(4);

/// Exit with 0 if a node is ready for clients, else with 1
#[derive(Debug, Args)]
pub(crate) struct Health {
    /// The node's HTTP listener (default: the first http:// of KAFKA_ANDIRON_HTTP_LISTENERS, else http://localhost:9404)
    url: Option<String>,
}

impl Health {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let url = self.url.map_or_else(configured_url, Ok)?;
        let server = HttpServer::new(&url, "text/plain", None, |_| None).map_err(|error| anyhow!("{error}"))?;
        let node = server.authority();

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let response = runtime.block_on(async { tokio::time::timeout(TIMEOUT, server.ask("/readyz", None)).await });
        let (status, body) = response
            .unwrap_or_else(|_| Err("timed out".to_owned()))
            .map_err(|error| anyhow!("no answer from {node}: {error}"))?;

        ensure!((200..300).contains(&status), "{node} is not ready: {}", String::from_utf8_lossy(&body).trim());
        print_line("ready");
        Ok(ExitCode::SUCCESS)
    }
}

fn configured_url() -> anyhow::Result<String> {
    let given = crate::from_env::setting(HTTP_LISTENERS)?;
    let urls = given.as_deref().or_else(|| config::own().get(HTTP_LISTENERS)?.default).unwrap_or_default();
    let url = urls.split(',').map(str::trim).find(|url| url.starts_with("http://"));
    let url =
        url.with_context(|| format!("{HTTP_LISTENERS} has no http:// listener; add one on localhost, or give a URL"))?;
    Ok(["//0.0.0.0:", "//[::]:", "//:"].iter().fold(url.to_owned(), |url, all| url.replace(all, "//localhost:")))
}
