//! `andiron mirror`: starts a streaming query from the table of a topic into a Delta table, and reports on it.

mod watch;

use std::collections::HashMap;
use std::net::ToSocketAddrs as _;
use std::process::ExitCode;
use std::time::Duration;

use andiron_client::{Admin, Isolation};
use andiron_connect_client::proto::write_stream_operation_start::{SinkDestination, Trigger};
use andiron_connect_client::{Column, QueriesClient, QueriesError, SparkSession, proto};
use andiron_tools::commands::dead_letters::{DEFAULT_SUFFIX, partitions};
use andiron_tools::print::print_line;
use anyhow::{Context as _, bail};
use clap::Args;

use crate::sql::{open_session, setting};
use crate::status::Server;

const EMPTY_TOPIC_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keep a Delta table up to date with a topic
///
/// Reads the topic from its beginning, and writes each record once. The same command continues after a stop or a crash.
#[derive(Debug, Args)]
pub(crate) struct Mirror {
    /// Topic to read
    topic: String,
    /// Directory of the table on the server, or its URL in an object store
    path: String,
    /// Stop at the current end of the topic
    #[arg(long, conflicts_with = "interval")]
    available_now: bool,
    /// Time between commits to the table, such as 30s or "5 minutes"
    #[arg(long, value_name = "TIME", default_value = "10 seconds")]
    interval: String,
    /// Keep the latest value of each key (default for a compacted topic)
    #[arg(long, conflicts_with = "append")]
    upsert: bool,
    /// Keep every record (default for other topics)
    #[arg(long)]
    append: bool,
    /// Columns of JSON values, such as "id BIGINT, name STRING" (default: the registry's schema, else inferred)
    #[arg(long, value_name = "COLUMNS")]
    schema: Option<String>,
    /// Columns by which a new table is partitioned
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    partition_by: Vec<String>,
    /// Topic for the records that cannot be decoded (default: TOPIC.dead-letters)
    #[arg(long, value_name = "TOPIC", conflicts_with = "no_dead_letters")]
    dead_letter_topic: Option<String>,
    /// Fail at a record that cannot be decoded
    #[arg(long)]
    no_dead_letters: bool,
    /// Option of the topic's table, such as startingOffsets=latest
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    option: Vec<(String, String)>,
    /// Setting of the Spark session, such as the credentials of an object store
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    conf: Vec<(String, String)>,
    #[command(flatten)]
    server: Server,
}

impl Mirror {
    pub(crate) fn run(mut self) -> anyhow::Result<ExitCode> {
        // The server has another working directory.
        if !self.path.contains(":/") {
            self.path = std::path::absolute(&self.path).context("invalid PATH")?.to_string_lossy().into_owned();
        }
        self.path.truncate(self.path.trim_end_matches('/').len().max(1));

        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let admin = self.server.admin()?;
            let few_files = ["optimizeWrite", "autoCompact"]
                .map(|feature| (format!("spark.databricks.delta.{feature}.enabled"), true.to_string()));
            let (session, remote) = open_session(&self.server, &[&few_files[..], &self.conf].concat()).await?;
            let outcome = tokio::select! {
                outcome = self.mirror(&admin, &remote, &session) => outcome.map(|()| ExitCode::SUCCESS),
                code = andiron_tools::signals::stopped() => Ok(code.into()),
            };
            session.close().await;
            outcome
        })
    }

    async fn mirror(&self, admin: &Admin, remote: &str, session: &SparkSession) -> anyhow::Result<()> {
        let Self { topic, path, .. } = self;
        let partitions = partitions(admin.client(), topic).await?;
        let existing = existing_columns(session, "delta", path).await?;
        let metadata = without_patterns(&format!("{}/metadata", self.checkpoint()));
        if !existing.is_empty() && existing_columns(session, "text", &metadata).await?.is_empty() {
            bail!(
                "{path} has a table that is not a mirror of {topic}, or has lost its checkpoint; choose another path"
            );
        }
        let upserts = self.upserts(admin, &existing).await?;

        // Producers register their schema with their first record, and there is no sample before it.
        let is_empty = async || {
            let ranges = admin.client().offset_ranges(&partitions, Isolation::ReadCommitted).await;
            ranges.map(|ranges| ranges.iter().all(std::ops::Range::is_empty))
        };
        if is_empty().await? {
            print_line(format_args!("{topic} has no records yet"));
            if self.available_now {
                return Ok(());
            }
            while is_empty().await? {
                tokio::time::sleep(EMPTY_TOPIC_POLL_INTERVAL).await;
            }
        }

        let mut options: HashMap<_, _> = self.read_options(&existing, upserts).collect();
        if !is_broker_of(admin, remote).await {
            options.entry("kafka.bootstrap.servers".to_owned()).or_insert_with(|| self.server.bootstrap_server.clone());
        }
        let query = self.query(options, upserts);
        stop_earlier_run(remote, &query.query_name).await?;
        let id = watch::start(session, query).await?;
        print_line(format_args!(
            "Mirroring {topic} to {path}{}",
            if upserts { ", the latest value of each key" } else { "" }
        ));
        watch::report(session, id).await
    }

    /// VACUUM skips names that begin with an underscore.
    fn checkpoint(&self) -> String {
        format!("{}/_checkpoint/{}", self.path, self.topic)
    }

    /// A table keeps the mode in which it was created.
    async fn upserts(&self, admin: &Admin, existing: &[Column]) -> anyhow::Result<bool> {
        if existing.is_empty() {
            return Ok(self.upsert || (!self.append && is_compacted(admin, &self.topic).await?));
        }
        match existing.iter().any(|column| column.name == "raw_key" && column.type_name == "binary") {
            true if self.append => bail!("{} has the latest value of each key; --append needs another path", self.path),
            false if self.upsert => bail!("{} has every record; --upsert needs another path", self.path),
            upserts => Ok(upserts),
        }
    }

    fn read_options(&self, existing: &[Column], upserts: bool) -> impl Iterator<Item = (String, String)> {
        let dead_letters = self.dead_letter_topic.clone().unwrap_or_else(|| format!("{}{DEFAULT_SUFFIX}", self.topic));
        let options = [
            ("mode", Some("FAILFAST".to_owned())),
            ("includeRaw", Some(upserts.to_string())),
            ("deadLetterTopic", Some(dead_letters).filter(|_| !self.no_dead_letters)),
            ("valueSchema", self.schema.clone()),
            ("targetSchema", Some(ddl(existing))),
            ("rescuedRecordColumn", Some("_rescued_record".to_owned())),
        ];
        let is_given = |name: &str| self.option.iter().any(|(key, _)| key.eq_ignore_ascii_case(name));
        let defaults = options.into_iter().filter(move |(name, _)| !is_given(name));
        defaults.filter_map(|(name, value)| Some((name.to_owned(), value?))).chain(self.option.clone())
    }

    fn query(&self, options: HashMap<String, String>, upserts: bool) -> proto::WriteStreamOperationStart {
        let table = proto::read::NamedTable { unparsed_identifier: format!("kafka.{}", quoted(&self.topic)), options };
        let read = proto::Read { is_streaming: true, read_type: Some(proto::read::ReadType::NamedTable(table)) };
        let options = [
            ("checkpointLocation", self.checkpoint()),
            ("schemaEvolution", true.to_string()),
            ("mergeSchema", true.to_string()),
            ("latestPerKey", upserts.to_string()),
        ];
        proto::WriteStreamOperationStart {
            input: Some(proto::Relation { common: None, rel_type: Some(proto::relation::RelType::Read(read)) }),
            format: "delta".to_owned(),
            options: options.map(|(key, value)| (key.to_owned(), value)).into(),
            partitioning_column_names: self.partition_by.clone(),
            query_name: format!("mirror {} to {}", self.topic, self.path),
            trigger: Some(match self.available_now {
                true => Trigger::AvailableNow(true),
                false => Trigger::ProcessingTimeInterval(spark_interval(&self.interval)),
            }),
            sink_destination: Some(SinkDestination::Path(self.path.clone())),
            ..Default::default()
        }
    }
}

async fn is_compacted(admin: &Admin, topic: &str) -> anyhow::Result<bool> {
    let configs =
        admin.describe_topic_configs(topic).await.with_context(|| format!("cannot read cleanup.policy of {topic}"))?;
    let policy = configs.into_iter().find(|config| config.name == "cleanup.policy").and_then(|config| config.value);
    Ok(policy.is_some_and(|policy| policy.contains("compact")))
}

/// Spells out a unit as Spark needs it.
fn spark_interval(time: &str) -> String {
    let unit = time.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let word = match unit.trim() {
        "ms" => "milliseconds",
        "" | "s" => "seconds",
        "m" | "min" => "minutes",
        "h" => "hours",
        _ => return time.to_owned(),
    };
    format!("{} {word}", &time[..time.len() - unit.len()])
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A reader of files takes its path for a glob.
fn without_patterns(path: &str) -> String {
    path.chars().flat_map(|c| r"\*?[]{}".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

/// Empty if there is no such table or file.
async fn existing_columns(session: &SparkSession, format: &str, path: &str) -> Result<Vec<Column>, QueriesError> {
    const MISSING: [&str; 3] = ["PATH_NOT_FOUND", "DELTA_MISSING_DELTA_TABLE", "DELTA_PATH_DOES_NOT_EXIST"];
    match session.sql(&format!("SELECT * FROM {format}.{}", quoted(path)), Some(0)).await {
        Err(QueriesError::Failed { class: Some(class), .. }) if MISSING.contains(&class.as_str()) => Ok(Vec::new()),
        rows => Ok(rows?.columns),
    }
}

fn ddl(columns: &[Column]) -> String {
    Vec::from_iter(columns.iter().map(|column| format!("{} {}", quoted(&column.name), column.sql_type))).join(", ")
}

/// A server reaches its own broker and registry without an address.
async fn is_broker_of(admin: &Admin, remote: &str) -> bool {
    let addresses = |url: &str| {
        let found = url.split('/').nth(2).and_then(|authority| authority.to_socket_addrs().ok());
        Vec::from_iter(found.into_iter().flatten())
    };
    let of_broker = addresses(&crate::queries::beside_broker(admin).await.unwrap_or_default());
    addresses(remote).iter().any(|address| of_broker.contains(address))
}

/// The query of a command that was killed goes on in the server.
async fn stop_earlier_run(remote: &str, name: &str) -> Result<(), QueriesError> {
    let mut client = QueriesClient::connect(remote).await?;
    for query in client.list().await?.iter().filter(|query| query.is_active && query.name.as_deref() == Some(name)) {
        client.stop(&query.run_id).await?;
        print_line("Stopped an earlier run of this mirror");
    }
    Ok(())
}
