//! `andiron schema`: subjects and versions of any registry with Confluent's API, from a shell or a CI step.

mod diff;
mod transfer;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use andiron_registry::lines::indented;
use andiron_registry_client::{Method, RegistryClient, RegistryError, Schema, SchemaId, context_of, escape, optional};
use anyhow::{Context as _, anyhow, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::clients::schema_records::connect;
use crate::input::schema_file::{self, FileOptions, LATEST, version};
use crate::print::{print_error, print_json, print_line};

const INCOMPATIBLE: u8 = 1;
const FAILED: u8 = 2;

/// Register, check, show and copy the schemas of a schema registry
#[derive(Debug, Args)]
#[command(after_help = "Exit code: 0 success, 1 the schema is incompatible, 2 any other error.")]
pub struct SchemaTool {
    #[command(subcommand)]
    action: Action,
    /// The registry (default: schema.registry.url of the properties, else $SCHEMA_REGISTRY_URL, else http://localhost:8081)
    #[arg(long, value_name = "URL", visible_alias = "url", global = true)]
    schema_registry: Option<String>,
    /// Properties of the client: basic.auth.user.info, bearer.auth.token, ssl.*
    #[arg(long, value_name = "FILE", global = true)]
    command_config: Option<String>,
    /// One such property
    #[arg(long, value_name = "NAME=VALUE", global = true)]
    command_property: Vec<String>,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a schema to a subject, unless it is there already
    Register(Candidate),
    /// Tell whether a schema could be registered, and why not
    Check {
        #[command(flatten)]
        candidate: Candidate,
        /// Compare with this version only
        #[arg(long, value_parser = version)]
        version: Option<i32>,
    },
    /// Print a schema
    Get {
        /// The subject
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// A number or latest
        #[arg(long, value_parser = version, default_value = "latest")]
        version: i32,
        /// The schema with this id
        #[arg(long, conflicts_with_all = ["subject", "version"])]
        id: Option<i32>,
    },
    /// List the subjects, or the versions of one
    List {
        /// The subject
        subject: Option<String>,
        /// Include what is soft-deleted
        #[arg(long)]
        deleted: bool,
    },
    /// Soft-delete a subject or one version; its records stay readable
    Delete {
        /// The subject
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        subject: String,
        /// Only this version: a number or latest
        #[arg(long, value_parser = version)]
        version: Option<i32>,
        /// Delete for good: records with its ids cannot be read afterwards
        #[arg(long)]
        permanent: bool,
    },
    /// Show what a file or a version changes, and whether that is compatible
    Diff(diff::Diff),
    /// Print subjects with their versions, ids and settings as JSON
    Export {
        /// Only these subjects and those that they refer to
        subjects: Vec<String>,
    },
    /// Load an export, keeping its ids and version numbers
    Import {
        /// The output of export; - is standard input
        file: PathBuf,
    },
}

/// A file for a subject.
#[derive(Debug, Args)]
struct Candidate {
    /// The subject, such as orders-value for the values of the topic orders
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// The schema: .avsc, .proto or .json; - is standard input
    file: PathBuf,
    #[command(flatten)]
    options: FileOptions,
    /// Let the registry ignore differences in order and spelling
    #[arg(long)]
    normalize: bool,
}

impl Candidate {
    fn read(&self) -> anyhow::Result<Schema> {
        if !self.file.exists() && self.file.as_os_str() != "-" && std::path::Path::new(&self.subject).is_file() {
            bail!("there is no file {}; the subject comes first, then the file", self.file.display());
        }
        self.options.read(&self.file)
    }
}

impl SchemaTool {
    /// Runs the action and reports its failure.
    pub fn run(self) -> ExitCode {
        let result = self.client().and_then(|client| Session { client, json: self.json }.run(self.action));
        result.unwrap_or_else(|error| {
            print_error(format_args!("andiron: {error:#}"));
            ExitCode::from(FAILED)
        })
    }

    fn client(&self) -> anyhow::Result<RegistryClient> {
        // A user at a terminal should soon learn that no registry runs.
        let mut properties = BTreeMap::from([("retries.wait.ms".to_owned(), "100".to_owned())]);
        if let Some(file) = &self.command_config {
            let text = schema_file::read_text(file.as_ref())?;
            properties.extend(crate::input::properties::parse_text(&text).map_err(|error| anyhow!("{file}: {error}"))?);
        }
        for property in &self.command_property {
            let (name, value) = property.split_once('=').context("--command-property takes NAME=VALUE")?;
            properties.insert(name.to_owned(), value.to_owned());
        }
        let url = self.schema_registry.as_ref().or(properties.get("schema.registry.url")).cloned();
        let url = url.or_else(|| std::env::var("SCHEMA_REGISTRY_URL").ok());
        Ok(connect(url.as_deref().unwrap_or("http://localhost:8081"), &properties)?)
    }
}

/// The registry and the form of the output.
struct Session {
    client: RegistryClient,
    json: bool,
}

impl Session {
    fn run(&self, action: Action) -> anyhow::Result<ExitCode> {
        match action {
            Action::Register(candidate) => return self.register(&candidate),
            Action::Check { candidate, version } => return self.check(&candidate, version),
            Action::Diff(diff) => return diff.run(self),
            Action::Get { subject, version, id } => self.get(&subject.unwrap_or_default(), version, id)?,
            Action::List { subject: None, deleted } => self.list(self.client.subjects(deleted)?),
            Action::List { subject: Some(subject), deleted } => self.list(self.client.versions(&subject, deleted)?),
            Action::Delete { subject, version, permanent } => self.delete(&subject, version, permanent)?,
            Action::Export { subjects } => print_json(&transfer::export(&self.client, subjects)?),
            Action::Import { file } => {
                let (imported, present) = transfer::import(&self.client, &schema_file::read_text(&file)?)?;
                let text = format!("Versions imported: {imported}, already there: {present}.");
                self.print(&json!({"imported": imported, "present": present}), &text);
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    fn print(&self, json: &Value, text: &str) {
        if self.json { print_json(json) } else { print_line(text) }
    }

    fn list<T: Into<Value> + std::fmt::Display>(&self, items: Vec<T>) {
        if self.json { print_json(&items.into()) } else { items.iter().for_each(print_line) }
    }

    fn get(&self, subject: &str, version: i32, id: Option<i32>) -> anyhow::Result<()> {
        let json = match id {
            Some(id) => self
                .client
                .by_id(SchemaId::Number(id), "")?
                .with_context(|| format!("no schema has the id {id}"))?
                .to_json(),
            None => self.client.version_json(subject, version)?,
        };
        self.print(&json, &indented(json["schema"].as_str().context("the response has no schema")?));
        Ok(())
    }

    fn register(&self, candidate: &Candidate) -> anyhow::Result<ExitCode> {
        let (subject, schema, normalize) = (&candidate.subject, candidate.read()?, candidate.normalize);
        let before = optional(self.client.versions(subject, false))?.unwrap_or_default();
        if let Err(error) = self.client.register(subject, &schema, normalize) {
            let RegistryError::Refused { status: 409, message, .. } = error else { return Err(explain(error)) };
            let reasons =
                self.client.incompatibilities(subject, None, &schema, normalize).ok().filter(|all| !all.is_empty());
            return Ok(self.verdict(subject, &reasons.unwrap_or_else(|| vec![message]), json!({})));
        }
        let found = self.client.look_up(subject, &schema, normalize)?;
        let is_new = !before.contains(&found.version);
        let verb = if is_new { "Registered" } else { "Already registered:" };
        self.print(
            &json!({"subject": subject, "version": found.version, "id": found.id, "created": is_new}),
            &format!("{verb} {subject} version {}, id {}.", found.version, found.id),
        );
        Ok(ExitCode::SUCCESS)
    }

    fn check(&self, candidate: &Candidate, version: Option<i32>) -> anyhow::Result<ExitCode> {
        let subject = &candidate.subject;
        let reasons = self
            .client
            .incompatibilities(subject, version, &candidate.read()?, candidate.normalize)
            .map_err(explain)?;
        if optional(self.client.versions(subject, false))?.is_none() {
            print_error(format_args!(
                "andiron: the subject {subject} has no versions yet, so any valid schema is compatible"
            ));
        }
        Ok(self.verdict(subject, &reasons, json!({})))
    }

    /// Prints the result of a compatibility check. With `--json` the result is added to `json`.
    fn verdict(&self, against: &str, reasons: &[String], mut json: Value) -> ExitCode {
        json["is_compatible"] = json!(reasons.is_empty());
        json["messages"] = json!(reasons);
        if reasons.is_empty() {
            self.print(&json, &format!("Compatible with {against}."));
            return ExitCode::SUCCESS;
        }
        let lines: Vec<String> = reasons.iter().filter_map(|reason| readable(reason)).collect();
        self.print(&json, &format!("Incompatible with {against}:\n  {}", lines.join("\n  ")));
        ExitCode::from(INCOMPATIBLE)
    }

    fn delete(&self, subject: &str, version: Option<i32>, permanent: bool) -> anyhow::Result<()> {
        if context_of(subject) == subject {
            bail!("{subject} is a context, not a subject");
        }
        let mut path = format!("/subjects/{}", escape(subject));
        if let Some(version) = version {
            // After the soft deletion, `latest` would be another version.
            path = format!("{path}/versions/{}", self.client.version(subject, version)?.version);
        }

        let mut deleted = self.client.request(Method::DELETE, &path, None);
        if permanent {
            optional(deleted)?;
            deleted = self.client.request(Method::DELETE, &format!("{path}?permanent=true"), None);
        }
        let versions = match deleted {
            Err(RegistryError::Refused { code: 40404 | 40406, .. }) => {
                bail!("it is soft-deleted already; --permanent deletes it for good")
            }
            Ok(Value::Array(versions)) => versions,
            one => vec![one?],
        };
        let numbers: Vec<String> = versions.iter().map(Value::to_string).collect();
        let verb = if permanent { "Permanently deleted" } else { "Soft-deleted" };
        self.print(&json!(versions), &format!("{verb} {subject} version {}.", numbers.join(", ")));
        Ok(())
    }
}

/// Extracts the reason from an "Invalid schema" error. Registries use one error code for all reasons, so the hint about
/// references depends on their text.
fn explain(error: RegistryError) -> anyhow::Error {
    let RegistryError::Refused { code: 42201, message, .. } = &error else { return error.into() };
    let reason = message.rsplit("details: ").next().unwrap_or_default();
    let lacks_type =
        ["Undefined", "Could not resolve", "no reference is named"].iter().any(|words| reason.contains(words));
    let hint = if lacks_type { "; a type from another subject needs --reference NAME=SUBJECT" } else { "" };
    anyhow!("invalid schema: {reason}{hint}")
}

/// Formats one of Confluent's compatibility messages, which resemble JSON but are not. Returns `None` for the copy of
/// the old schema.
fn readable(message: &str) -> Option<String> {
    let bare = |text: &str| text.trim_matches(['\'', '"', '}', ' ']).to_owned();
    if message.starts_with("{oldSchema:") {
        return None;
    }
    if let Some(version) = message.strip_prefix("{oldSchemaVersion:") {
        return Some(format!("compared with version {}", bare(version)));
    }
    if let Some((_, level)) =
        message.strip_prefix("{validateFields:").and_then(|rest| rest.split_once("compatibility:"))
    {
        return Some(format!("compatibility level {}", bare(level)));
    }
    let Some((kind, rest)) = message.strip_prefix("{errorType:").and_then(|rest| rest.split_once(", description:"))
    else {
        return Some(message.to_owned());
    };
    Some(match rest.split_once(", additionalInfo:") {
        Some((description, more)) => format!("{}: {} ({})", bare(kind), bare(description), bare(more)),
        None => format!("{}: {}", bare(kind), bare(rest)),
    })
}
