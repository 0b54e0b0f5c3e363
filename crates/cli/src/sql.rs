//! `andiron sql`: statements from the command line, a file or a shell, run by a server.

mod output;
mod shell;
mod statements;

use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use andiron_connect_client::SparkSession;
use andiron_server::TOPIC_TABLE_PREFIX;
use andiron_tools::load_properties;
use anyhow::{Context as _, anyhow};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use crate::other_cluster::warn_if_unread;
use crate::queries;
use crate::status::Server;
use output::Format;

/// As a shell reports the end by SIGINT.
const INTERRUPTED: u8 = 130;

/// Run SQL on a server, or open a shell; topics are the tables of the database kafka
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  andiron sql 'SELECT * FROM kafka.orders LIMIT 10'")]
pub(crate) struct Sql {
    /// Statements, separated by semicolons (default: standard input, or a shell on a terminal)
    #[arg(value_name = "SQL", group = "input")]
    statements: Option<String>,
    /// The same, as spark-sql takes them
    #[arg(short, long, value_name = "SQL", group = "input", allow_hyphen_values = true)]
    execute: Option<String>,
    /// A file of statements
    #[arg(short, long, group = "input")]
    file: Option<PathBuf>,
    /// How rows are printed
    #[arg(long, value_enum, default_value_t, ignore_case = true)]
    format: Format,
    /// The same as --format json
    #[arg(long, conflicts_with = "format")]
    json: bool,
    /// Rows to print of each result (default: 1000 in a table, otherwise all)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..i64::from(i32::MAX)))]
    max_rows: Option<i32>,
    /// A setting of the session; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = setting)]
    conf: Vec<(String, String)>,
    #[command(flatten)]
    server: Server,
}

pub(crate) fn setting(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}

impl Sql {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let script = self.script()?;
        // A thread of its own keeps the connection alive while the shell waits for a key.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (session, _) = runtime.block_on(open_session(&self.server, &self.conf))?;
        runtime.block_on(warn_if_unread(&self.server, self.conf.iter().map(|(key, _)| key)));
        let run = |script: &str| runtime.block_on(self.run_script(&session, script));
        let result = match script {
            Some(script) => run(&script),
            None => shell::run(run).map(|()| ExitCode::SUCCESS),
        };
        runtime.block_on(session.close());

        let is_closed_pipe = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
        match result {
            Err(error) if error.downcast_ref().is_some_and(is_closed_pipe) => Ok(ExitCode::SUCCESS),
            result => result,
        }
    }

    /// None for the shell.
    fn script(&self) -> anyhow::Result<Option<String>> {
        if let Some(statements) = self.statements.as_ref().or(self.execute.as_ref()) {
            return Ok(Some(statements.clone()));
        }
        if let Some(file) = &self.file {
            return andiron_text::read(file).map(Some).with_context(|| format!("cannot read {}", file.display()));
        }
        if io::stdin().is_terminal() && io::stdout().is_terminal() {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes).context("cannot read standard input")?;
        andiron_text::decode(&bytes).map(Some).context("cannot read standard input")
    }

    /// Stops at the first error, or at Ctrl-C.
    async fn run_script(&self, session: &SparkSession, script: &str) -> anyhow::Result<ExitCode> {
        let format = if self.json { Format::Json } else { self.format };
        let mut interrupt = signal(SignalKind::interrupt())?;
        for statement in statements::split(script).statements {
            tokio::select! {
                printed = output::print(session, statement, format, self.max_rows) => printed?,
                _ = interrupt.recv() => {
                    tokio::select! {
                        cancelled = session.interrupt() => cancelled?,
                        // A second Ctrl-C gives up on a server that does not respond.
                        _ = interrupt.recv() => {}
                    }
                    return Ok(ExitCode::from(INTERRUPTED));
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Opens a session whose tables of topics connect with the properties of `--command-config`. Also returns its URL.
pub(crate) async fn open_session(
    server: &Server,
    settings: &[(String, String)],
) -> anyhow::Result<(SparkSession, String)> {
    let client = client_settings(server.command_config.as_deref())?;
    let user = std::env::var("USER").unwrap_or_default();
    let remote = queries::named_remote(server).await?;
    let session = SparkSession::connect(&remote, &user).await.map_err(queries::with_remedy)?;
    for (key, value) in client.iter().chain(settings) {
        session.set(key, value).await?;
    }
    Ok((session, remote))
}

/// The settings that give the tables of topics the properties of a client's file.
pub(crate) fn client_settings(file: Option<&Path>) -> anyhow::Result<Vec<(String, String)>> {
    let Some(file) = file else { return Ok(Vec::new()) };
    let properties = load_properties(&file.to_string_lossy());
    let properties = properties.map_err(|why| anyhow!("cannot read {}: {}", file.display(), why.text()))?;
    let setting = |(name, value): (String, String)| {
        let is_of_registry =
            ["schema.registry.", "basic.auth.", "bearer.auth."].iter().any(|own| name.starts_with(own));
        (format!("{TOPIC_TABLE_PREFIX}{}{name}", if is_of_registry { "" } else { "kafka." }), value)
    };
    Ok(properties.into_iter().filter(|(name, _)| name != "bootstrap.servers").map(setting).collect())
}
