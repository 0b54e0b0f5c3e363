//! `andiron submit`: reads a program and its files, sends them to a server as a job, and waits until that runs.

mod archives;
mod project;

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use andiron_jobs::api::{JobError, Request, State};
use andiron_jobs::definition::{Content, Definition, Program, Script};
use andiron_jobs::limits::DEFINITION_BYTES_MAX;
use andiron_jobs::options;
use andiron_tools::print::{print_error, print_json, print_line};
use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use clap::Args;

use crate::jobs::client::{JobsClient, new_id};
use crate::jobs::options::JobOptions;
use crate::jobs::output;
use crate::spark_submit::SparkOptions;
use crate::sql::client_settings;
use crate::status::Server;

/// Submit a PySpark script or a pipeline as a job that the cluster keeps running
///
/// Returns when the job runs. A name that exists is replaced, and its earlier version runs on if the new one cannot start.
/// Options go before the program; what follows a script is its own.
#[derive(Debug, Args)]
#[command(override_usage = "andiron submit [OPTIONS] --name <NAME> <PROGRAM> [ARGUMENTS]...")]
pub(crate) struct Submit {
    /// Name of the job
    #[arg(long)]
    name: String,
    /// Properties with which the job logs in to Kafka and the registry, as in --command-config
    #[arg(long, value_name = "FILE")]
    job_config: Option<PathBuf>,
    /// Packages that pip installs for this script alone
    #[arg(long, value_name = "FILE")]
    requirements: Option<PathBuf>,
    #[command(flatten)]
    job: JobOptions,
    /// Most memory for the script and its Python workers together; beyond it the job fails (default: as much as --memory)
    #[arg(long, value_name = "SIZE")]
    python_memory: Option<String>,
    /// Print the job as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    spark: SparkOptions,
    /// A script with its arguments, a file *.sql, or the spark-pipeline.yml of a project
    #[arg(required = true, trailing_var_arg = true, value_name = "PROGRAM")]
    words: Vec<String>,
}

impl Submit {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (file, arguments) = self.words.split_first().context("no program is given")?;
        let file = Path::new(file);
        let mut settings = self.spark.settings(Some(&self.name))?;
        self.spark.leave_out_unread_java_options(&mut settings);
        settings.extend(self.python_memory.clone().map(|size| (options::PYTHON_MEMORY.to_owned(), size)));
        let spark_files = settings.remove("spark.files").unwrap_or_default();

        let program = match file.extension().and_then(|extension| extension.to_str()).map(str::to_lowercase).as_deref()
        {
            Some("sql") => {
                ensure!(arguments.is_empty(), "a file of SQL takes no arguments; options go before it");
                ensure!(spark_files.is_empty() && self.spark.py_files.is_empty(), "a file of SQL takes no other files");
                ensure!(self.requirements.is_none(), "a file of SQL takes no --requirements");
                self.spark.warn_of_archives(&settings);
                let bytes = read(file)?;
                let text = andiron_text::decode(&bytes).with_context(|| format!("cannot read {}", file.display()))?;
                Program::Sql { file: file_name(file)?, text }
            }
            Some("jar" | "scala") => {
                bail!("{} needs a JVM; a job is a PySpark script or a file of SQL", file.display())
            }
            Some("yml" | "yaml") => {
                ensure!(arguments.is_empty(), "a project takes no arguments; options go before it");
                settings
                    .entry(project::CONTINUOUS.to_owned())
                    .or_insert_with(|| (!self.job.has_schedule()).to_string());
                Program::Python(project::script(self.script(file, arguments, &spark_files, &mut settings)?, file)?)
            }
            Some("ipynb") => bail!("{} is neither a PySpark script nor a file of SQL", file.display()),
            _ => Program::Python(self.script(file, arguments, &spark_files, &mut settings)?),
        };
        let definition = definition(program, &self.job, self.job_config.as_deref(), settings)?;
        submit(&self.server, &self.name, definition, self.json)
    }

    fn script(
        &self,
        main: &Path,
        arguments: &[String],
        spark_files: &str,
        settings: &mut BTreeMap<String, String>,
    ) -> anyhow::Result<Script> {
        let mut files = BTreeMap::new();
        let mut add = |file: &Path, is_source: bool| {
            let (file, name) = path_and_name(file)?;
            let content = content(read(file)?, is_source)?;
            let is_same = files.insert(name.clone(), content.clone()).is_none_or(|other| other == content);
            ensure!(is_same, "two of the job's files are named {name}");
            Ok(name)
        };
        let is_module = |file: &Path| file.extension().is_some_and(|extension| extension == "py");

        let main = add(main, true)?;
        let mut archives = Vec::new();
        let py_files =
            if self.spark.py_files.is_empty() { take_py_files(settings) } else { self.spark.py_files.clone() };
        for file in py_files.iter().filter(|file| !file.as_os_str().is_empty()) {
            let name = add(file, is_module(file))?;
            archives.extend((!is_module(file)).then_some(name));
        }
        let spark_files = spark_files.split(',').filter(|file| !file.is_empty());
        let spark_files = spark_files.map(|file| add(Path::new(file), false)).collect::<anyhow::Result<_>>()?;
        if let Some(file) = &self.requirements {
            settings.insert(options::REQUIREMENTS.to_owned(), add(file, true)?);
        }
        archives::add(&self.spark.archives(settings), settings, &mut |file| add(file, false))?;
        archives::warn_of_interpreters(settings);
        Ok(Script { main, arguments: arguments.to_vec(), archives, spark_files, files })
    }
}

/// Removes the relative paths from `spark.submit.pyFiles`, which mean other files on a node. The script fetches the rest.
fn take_py_files(settings: &mut BTreeMap<String, String>) -> Vec<PathBuf> {
    let Some(list) = settings.get_mut("spark.submit.pyFiles") else { return Vec::new() };
    let is_here = |entry: &&str| Path::new(entry).is_relative() && Path::new(entry).is_file();
    let (here, others): (Vec<_>, Vec<_>) = list.split(',').partition(is_here);
    let files = here.into_iter().map(PathBuf::from).collect();
    *list = others.join(",");
    files
}

/// As for `spark-submit`, a file can be a URL with `file:`, and can get another name after `#`.
fn path_and_name(file: &Path) -> anyhow::Result<(&Path, String)> {
    let entry = file.to_str().filter(|_| !file.exists()).and_then(|text| options::Archive::list(text).next());
    match entry.filter(|entry| !entry.is_on_every_node()) {
        Some(entry) => Ok((Path::new(entry.path()), entry.alias.to_owned())),
        None => Ok((file, file_name(file)?)),
    }
}

fn file_name(file: &Path) -> anyhow::Result<String> {
    let name = file.file_name().and_then(|name| name.to_str());
    name.map(str::to_owned).with_context(|| format!("{} is not the name of a file", file.display()))
}

fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    ensure!(!file.is_dir(), "{} is a folder; a job takes a package as a zip file in --py-files", file.display());
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(file).and_then(|open| open.take(DEFINITION_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {}", file.display()))?;
    Ok(bytes)
}

/// Python does not read UTF-16, so source in it is converted.
fn content(bytes: Vec<u8>, is_source: bool) -> anyhow::Result<Content> {
    if is_source && [b"\xff\xfe", b"\xfe\xff"].iter().any(|mark| bytes.starts_with(*mark)) {
        return Ok(Content::Text(andiron_text::decode(&bytes)?));
    }
    let encoded =
        |error: std::string::FromUtf8Error| base64::engine::general_purpose::STANDARD.encode(error.as_bytes());
    Ok(String::from_utf8(bytes).map_or_else(|error| Content::Base64(encoded(error)), Content::Text))
}

pub(crate) fn definition(
    program: Program,
    options: &JobOptions,
    job_config: Option<&Path>,
    settings: impl IntoIterator<Item = (String, String)>,
) -> anyhow::Result<Definition> {
    let settings = client_settings(job_config)?.into_iter().chain(settings).collect();
    let mut definition = Definition { program, settings, owner: None, signatures: Vec::new() };
    options.add_to(&mut definition);
    definition.check()?;
    Ok(definition)
}

/// Returns when the job runs or is done.
pub(crate) fn submit(server: &Server, name: &str, definition: Definition, json: bool) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut client = JobsClient::new(server).await?;
let id = new_id();
let of_mirror = if let Program::Mirror(mirror) = &definition.program { &mirror.options[..] } else { &[] };
let keys = definition.settings.keys().chain(of_mirror.iter().map(|(key, _)| key));
crate::other_cluster::warn_if_unread(server, keys).await;
        let request =
            Request::Submit { name: name.to_owned(), id: id.clone(), node: -1, definition: definition.into() };
        let outcome = match client.call(&request).await {
            Ok(_) => client.outcome(name, &id).await,
            Err(error) => Err(error),
        };
        let job = match outcome {
            Err(error) if matches!(error.downcast_ref(), Some(JobError::Failed(_))) => {
                match client.status(name).await {
                    Ok(job) if job.state != State::Stopping => {
                        bail!("the new version of {name} cannot start, so version {} stays: {error}", job.version)
                    }
                    _ => bail!("{name} cannot start: {error}"),
                }
            }
            outcome => outcome?,
        };
        let holds_records = job.state != State::Done || job.schedule.is_some();
        if holds_records && job.unused.iter().any(|query| !query.positions.is_empty()) {
            print_error(format_args!(
                "{name} has not started all of its earlier queries so far, and retention still waits for them; if they are \
                 no longer needed, run `andiron jobs forget {name}`"
            ));
        }
        match json {
            true => print_json(&output::to_json(&job)),
            false => print_line(format_args!(
                "Submitted version {} of {name}, which is {}",
                job.version,
                output::state(&job)
            )),
        }
        Ok(ExitCode::SUCCESS)
    })
}
