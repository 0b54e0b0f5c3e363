//! `andiron check`: tries an object store or a catalog, and prints each result with its remedy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;

use andiron_check::{Finding, Outcome, Request};
use andiron_server::Providers;
use andiron_tools::print::print_line;
use anyhow::{Context as _, anyhow};
use clap::Args;

use crate::spark_submit::{parse_pairs, read_properties};

const HADOOP_PREFIX: &str = "spark.hadoop.";

const INTERRUPTED: &str = "interrupted; a folder, multipart upload, table or namespace with `andiron_check_` in its name may \
                           remain, and can be deleted";

/// The length of the longest name of a step.
const STEP_WIDTH: usize = "conditional write".len();

/// Try what a pipeline needs from an object store or an Iceberg catalog
///
/// Writes, lists, reads and deletes a few objects in a new folder below the URL. In a catalog it creates and drops a table.
/// Credentials come from the settings and the environment, as for a pipeline. Exits with 1 if a step fails.
#[derive(Debug, Args)]
pub(crate) struct Check {
    /// Folder in a store (s3a://, abfss://, gs://), URL of a REST catalog, glue://, or the name of a catalog in the settings
    #[arg(value_name = "URL")]
    target: String,
    /// Setting of Spark or Hadoop, such as fs.s3a.endpoint=http://localhost:9000
    #[arg(short, long, value_name = "KEY=VALUE")]
    conf: Vec<String>,
    /// File with such settings: spark-defaults.conf, or a server's server.properties
    #[arg(long, value_name = "FILE")]
    properties_file: Option<PathBuf>,
    /// Property of the catalog, such as warehouse=s3://lake/warehouse
    #[arg(short, long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// Existing namespace in which to create the table [default: a new one]
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
}

impl Check {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let settings = self.settings()?;
        let properties = parse_pairs("--property", &self.property)?;
        let request = Request { target: self.target, settings, properties, namespace: self.namespace };

        let mut failed_steps = Vec::new();
        let mut on_finding = |finding: Finding| {
            print_finding(&finding);
            if finding.outcome == Outcome::Failed {
                failed_steps.push(finding.step);
            }
        };
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let checked = runtime.block_on(async {
            tokio::select! {
                biased;
                _ = tokio::signal::ctrl_c() => None,
                checked = andiron_check::check(&request, &mut on_finding) => Some(checked),
            }
        });
        let checked = checked.context(INTERRUPTED)?;
        checked.map_err(|error| anyhow!("{}", error.message()))?;

        if failed_steps.is_empty() {
            print_line("\nPipelines can use it.");
            return Ok(ExitCode::SUCCESS);
        }
        print_line(format_args!("\nFailed: {}.", failed_steps.join(", ")));
        print_line("If other programs work with these settings, report this output with that of `andiron --version`.");
        Ok(ExitCode::FAILURE)
    }

    /// The settings of the options, and then the file's.
    fn settings(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let mut settings = parse_pairs("--conf", &self.conf)?;
        let Some(file) = &self.properties_file else { return Ok(settings) };

        // Hadoop's keys are the same with and without the prefix.
        let without_prefix = |key: &str| key.trim_start_matches(HADOOP_PREFIX).to_owned();
        let overridden: BTreeSet<String> = settings.keys().map(|key| without_prefix(key)).collect();

        let in_file = Vec::from_iter(read_properties("--properties-file", file)?);
        let mut providers = Providers::new(in_file.iter());
        for (key, value) in &in_file {
            // A server's other settings may refer to secrets that this user cannot read.
            let is_used = ["spark.", "fs.", "google.cloud.", "hadoop."].iter().any(|prefix| key.starts_with(prefix));
            if is_used && !overridden.contains(&without_prefix(key)) {
                settings.insert(key.clone(), providers.resolve(key, value).map_err(anyhow::Error::msg)?);
            }
        }
        Ok(settings)
    }
}

fn print_finding(finding: &Finding) {
    let mark = match finding.outcome {
        Outcome::Passed => "ok",
        Outcome::Warning => "warn",
        Outcome::Failed => "FAIL",
        Outcome::Skipped => "skip",
    };
    let mut heading = format!("{mark:4}  {:STEP_WIDTH$}", finding.step);
    for line in finding.detail.lines().chain(finding.remedy.as_deref()) {
        // The text of a server's error must not control the terminal.
        let printable = line.replace(char::is_control, " ");
        print_line(format_args!("{heading}  {printable}"));
        heading = " ".repeat(heading.len());
    }
}
