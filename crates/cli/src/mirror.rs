//! `andiron mirror`: starts a streaming query from the table of a topic into a Delta or Iceberg table, and reports on it.

mod watch;

use std::path::PathBuf;
use std::process::ExitCode;

use andiron_client::Admin;
use andiron_connect_client::{QueriesClient, QueriesError, SparkSession, mirror};
use andiron_jobs::definition::{self, Format, Program};
use andiron_tools::commands::dead_letters::DEFAULT_SUFFIX;
use andiron_tools::print::{print_error, print_line};
use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::jobs::options::JobOptions;
use crate::other_cluster::{self, BOOTSTRAP_SERVERS, is_broker_of};
use crate::sql::{client_settings, open_session, setting};
use crate::status::Server;
use crate::submit;

/// Keep a Delta or Iceberg table up to date with a topic
///
/// Reads the topic from its beginning, and writes each record once. The same command continues after a stop or a crash.
#[derive(Debug, Args)]
pub(crate) struct Mirror {
    /// Topic to read
    topic: String,
    /// Directory of the table on the server, or its URL in an object store. An Iceberg table may have a name instead, such as
    /// lake.db.orders (default for Iceberg: iceberg.kafka.TOPIC)
    #[arg(required_unless_present = "format", required_if_eq("format", "delta"))]
    path: Option<String>,
    /// Format of the table (default: delta)
    #[arg(long, value_parser = formats())]
    format: Option<Format>,
    /// Directory or URL of the query's checkpoint (default: _checkpoint/TOPIC in the table's directory)
    #[arg(long, value_name = "PATH")]
    checkpoint: Option<String>,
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
    /// Columns by which a new table is partitioned; for Iceberg also transforms, such as "days(timestamp)"
    #[arg(long, value_name = "COLUMN,...")]
    partition_by: Vec<String>,
    /// Topic for the records that cannot be decoded (default: TOPIC.dead-letters; the mirror of a database table fails)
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
    /// Submit the mirror as a job of this name, which the cluster keeps running
    #[arg(long)]
    name: Option<String>,
    /// Properties with which the job logs in to Kafka and the registry, as in --command-config
    #[arg(long, value_name = "FILE", requires = "name")]
    job_config: Option<PathBuf>,
    #[command(flatten)]
    job: JobOptions,
    /// Print the job as JSON
    #[arg(long, requires = "name")]
    json: bool,
    #[command(flatten)]
    server: Server,
}

impl Mirror {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let definition = self.definition()?;
        let few_files = ["optimizeWrite", "autoCompact"]
            .map(|feature| (format!("spark.databricks.delta.{feature}.enabled"), true.to_string()));
        let of_format = if definition.format == Format::Delta { &few_files[..] } else { &[] };
        let settings = [of_format, &self.conf].concat();
        if let Some(name) = &self.name {
            let definition =
                submit::definition(Program::Mirror(definition), &self.job, self.job_config.as_deref(), settings)?;
            return submit::submit(&self.server, name, definition, self.json);
        }

        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let of_file = client_settings(self.server.command_config.as_deref())?;
            let admin = match other_cluster::admin(&[&of_file[..], &self.conf, &self.option].concat()).await {
                Some(admin) => admin,
                None => self.server.admin()?,
            };
            let (session, remote) = open_session(&self.server, &settings).await?;
            let outcome = tokio::select! {
                outcome = self.mirror(definition, &admin, &remote, &session) => outcome.map(|()| ExitCode::SUCCESS),
                code = andiron_tools::signals::stopped() => Ok(code.into()),
            };
            session.close().await;
            outcome
        })
    }

    async fn mirror(
        &self,
        mut definition: definition::Mirror,
        admin: &Admin,
        remote: &str,
        session: &SparkSession,
    ) -> anyhow::Result<()> {
        let is_given = self.option.iter().chain(&self.conf).any(|(key, _)| other_cluster::is_address(key));
        if !is_given && !is_broker_of(admin, remote).await {
            definition.options.push((BOOTSTRAP_SERVERS.to_owned(), self.server.bootstrap_server.clone()));
        }
        let is_empty = || print_line(format_args!("{} has no records yet", self.topic));
        let Some(planned) = mirror::plan(&definition, admin, session, None, false, &is_empty).await? else {
            return Ok(());
        };

        stop_earlier_run(remote, &planned.query.query_name).await?;
        let is_strict = planned.strict_query.is_some();
        let id = mirror::start(session, planned.strict_query.unwrap_or_else(|| planned.query.clone())).await?;
        print_line(planned.summary);
        let warn = |sign: &str| print_error(format_args!("warning: the mirror may differ from its database. {sign}"));
        if let Some(sign) = &planned.sign {
            warn(sign);
        }
        let outcome = watch::report(session, id).await;
        let Some(sign) = outcome.as_ref().err().filter(|_| is_strict).and_then(mirror::divergence) else {
            return outcome;
        };
        warn(&sign);
        watch::report(session, mirror::start(session, planned.query).await?).await
    }

    /// A new directory such as `sales.orders` may be meant as the table of a catalog, which then would stay empty.
    fn check_directory(&self, path: &str) -> anyhow::Result<()> {
        if path.contains('/') || !path.contains('.') || path.ends_with(".delta") || std::path::Path::new(path).exists()
        {
            return Ok(());
        }
        let remedy = format!(
            "For a catalog's table give --format iceberg or the path of the Delta table; for a directory write ./{path}"
        );
        let names_catalog = |key: &str| key.starts_with("spark.sql.catalog.") || key.contains(".metastore.");
        if self.conf.iter().any(|(key, _)| names_catalog(key)) {
            anyhow::bail!("a mirror into Delta takes no table's name such as {path}. {remedy}");
        }
        print_error(format_args!("warning: {path} is taken for a directory. {remedy}"));
        Ok(())
    }

    fn definition(&self) -> anyhow::Result<definition::Mirror> {
        let format = self.format.unwrap_or_default();
        let path = match &self.path {
            None => mirror::default_name(&self.topic),
            Some(name) if mirror::is_name(format, name) => mirror::split_name(name).map(|_| name.clone())?,
            Some(path) => {
                self.check_directory(path)?;
                for_server(path)?
            }
        };
        let default_topic = format!("{}{DEFAULT_SUFFIX}", self.topic);
        let mut options = self.option.clone();
        // Only the option tells a topic of the default name from the default.
        if self.dead_letter_topic.as_ref() == Some(&default_topic) {
            options.insert(0, (mirror::DEAD_LETTER_TOPIC.to_owned(), default_topic.clone()));
        }
        let dead_letters = self.dead_letter_topic.clone().unwrap_or(default_topic);
        Ok(definition::Mirror {
            topic: self.topic.clone(),
            path,
            interval: (!self.available_now).then(|| self.interval.clone()),
            upsert: (self.upsert || self.append).then_some(self.upsert),
            schema: self.schema.clone(),
            partition_by: self.partition_by.iter().flat_map(|list| partition_terms(list, format)).collect(),
            dead_letter_topic: (!self.no_dead_letters).then_some(dead_letters),
            options,
            format,
            checkpoint: self.checkpoint.as_deref().map(for_server).transpose()?,
        })
    }
}

fn formats() -> impl TypedValueParser<Value = Format> {
    let names = PossibleValuesParser::new([Format::Delta, Format::Iceberg].map(Format::name));
    names.map(|name| if name == Format::Iceberg.name() { Format::Iceberg } else { Format::Delta })
}

/// The server has another working directory.
fn for_server(path: &str) -> anyhow::Result<String> {
    let mut path = match path.contains(":/") {
        true => path.to_owned(),
        false => std::path::absolute(path).context("invalid PATH")?.to_string_lossy().into_owned(),
    };
    path.truncate(path.trim_end_matches('/').len().max(1));
    Ok(path)
}

/// Splits a list at its commas, except for those of a transform such as `bucket(16, id)`.
fn partition_terms(list: &str, format: Format) -> Vec<String> {
    let mut depth = 0;
    let is_separator = |c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && (depth == 0 || format == Format::Delta)
    };
    list.split(is_separator).map(str::to_owned).collect()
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
