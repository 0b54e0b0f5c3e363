//! What a user submits. It is stored as JSON, so fields may be added but not renamed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::error::JobError;
use crate::limits::{DEFINITION_BYTES_MAX, NAME_CHARS_MAX};
use crate::options::{self, Archive};
use crate::schedule::Schedule;

/// A program with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub program: Program,
    /// The settings of its Spark sessions, and its [`options`]. Values may refer to config providers.
    pub settings: BTreeMap<String, String>,
    /// The named token that may change the job. It is kept here because no release rewrites a stored definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Show that it came through a node's Spark Connect port. They cover the JSON of the program and the settings, so a new field
    /// there must be left out while it has its default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signatures: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Program {
    Python(Script),
    /// The statements of a pipeline.
    Sql {
        file: String,
        text: String,
    },
    Mirror(Mirror),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    Python,
    Sql,
    Mirror,
}

/// A PySpark script. All lists but `arguments` have names of `files`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Script {
    pub main: String,
    pub arguments: Vec<String>,
    /// The archives on Python's path.
    pub archives: Vec<String>,
    /// What `SparkFiles.get` finds.
    pub spark_files: Vec<String>,
    pub files: BTreeMap<String, Content>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Content {
    Text(String),
    /// For a file that is not UTF-8.
    Base64(String),
}

/// The options of `andiron mirror`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mirror {
    pub topic: String,
    /// For Iceberg also a table's name.
    pub path: String,
    /// Without one, the mirror stops at the current end of the topic.
    pub interval: Option<String>,
    /// By default the table decides, or for a new one the topic.
    pub upsert: Option<bool>,
    pub schema: Option<String>,
    pub partition_by: Vec<String>,
    /// Without one, a record that cannot be decoded fails the mirror.
    pub dead_letter_topic: Option<String>,
    /// The options of the topic's table. Values may refer to config providers.
    pub options: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Format::is_default")]
    pub format: Format,
    /// By default it is in the table's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<String>,
}

impl Mirror {
    /// The beginning of a job's error after a change of a database has become a dead letter.
    pub const LOST_CHANGES: &str = "the mirror differs from its database";
}

/// The format of a mirror's table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Format {
    #[default]
    Delta,
    Iceberg,
}

impl Format {
    /// The name of its data source.
    pub fn name(self) -> &'static str {
        match self {
            Format::Delta => "delta",
            Format::Iceberg => "iceberg",
        }
    }

    fn is_default(&self) -> bool {
        *self == Format::default()
    }
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Python => "python",
            Kind::Sql => "sql",
            Kind::Mirror => "mirror",
        }
    }
}

impl Program {
    pub fn kind(&self) -> Kind {
        match self {
            Program::Python(_) => Kind::Python,
            Program::Sql { .. } => Kind::Sql,
            Program::Mirror(_) => Kind::Mirror,
        }
    }

    /// The name of its file, or the topic and table of a mirror.
    pub fn summary(&self) -> String {
        match self {
            Program::Python(Script { main: file, .. }) | Program::Sql { file, .. } => file.clone(),
            Program::Mirror(Mirror { topic, path, .. }) => format!("{topic} to {path}"),
        }
    }

    /// Whether this can be a later version of `earlier`.
    pub(crate) fn may_replace(&self, earlier: &Program) -> bool {
        match (self, earlier) {
            (Program::Mirror(own), Program::Mirror(other)) => {
                own.format == other.format && self.summary() == earlier.summary()
            }
            _ => self.kind() == earlier.kind(),
        }
    }
}

impl Definition {
    /// The keys and values that may refer to config providers.
    pub fn configurable(&mut self) -> impl Iterator<Item = (&String, &mut String)> {
        let options = match &mut self.program {
            Program::Mirror(mirror) => &mut mirror.options[..],
            Program::Python(_) | Program::Sql { .. } => &mut [],
        };
        self.settings.iter_mut().chain(options.iter_mut().map(|(key, value)| (&*key, value)))
    }

    /// The size of its record.
    pub fn bytes(&self) -> usize {
        json_bytes(self)
    }

    pub fn has_schedule(&self) -> bool {
        [options::EVERY, options::CRON].iter().any(|key| self.settings.contains_key(*key))
    }

    pub fn archives(&self) -> impl Iterator<Item = Archive<'_>> {
        self.settings.get(options::ARCHIVES).into_iter().flat_map(|list| Archive::list(list))
    }

    fn check_options(&self) -> Result<(), String> {
        let is_unknown = |key: &&String| key.starts_with(options::PREFIX) && !options::ALL.contains(&key.as_str());
        if let Some(key) = self.settings.keys().find(is_unknown) {
            return Err(format!("{key} is not an option of jobs"));
        }
        if let Some(owner) = self.owner.as_ref().filter(|owner| check_name(owner).is_err()) {
            return Err(format!("the owner {owner:?} cannot be the name of a token"));
        }
        if let Some(key) = options::OF_SCRIPTS.iter().find(|key| self.settings.contains_key(**key))
            && self.program.kind() != Kind::Python
        {
            return Err(format!("only a script takes {key}"));
        }
        let mut aliases = BTreeSet::new();
        if let Some(Archive { source, alias }) =
            self.archives().find(|it| !is_plain(it.alias) || !aliases.insert(it.alias))
        {
            return Err(format!("the archive {source} needs a folder name of its own after '#', but not {alias:?}"));
        }
        if let Some(python) = self.settings.get(options::PYTHON)
            && !self.archives().any(|archive| archive.contains(python))
        {
            return Err(format!("the interpreter {python} is in none of the job's archives"));
        }
        let never_ends = matches!(self.program, Program::Mirror(Mirror { interval: Some(_), .. }));
        if Schedule::of(&self.settings)?.is_some() && never_ends {
            return Err("a mirror with a schedule must end; add --available-now".to_owned());
        }
        Ok(())
    }

    /// Checks the size, the options and the names of the files.
    pub fn check(&self) -> Result<(), JobError> {
        if self.bytes() > DEFINITION_BYTES_MAX {
            return Err(JobError::Invalid(format!(
                "a job with its files may have at most {} MiB; install large packages with --requirements",
                DEFINITION_BYTES_MAX >> 20
            )));
        }
        self.check_options().map_err(JobError::Invalid)?;
        let Program::Python(script) = &self.program else { return Ok(()) };
        let names = script.files.keys().chain([&script.main]).chain(&script.archives).chain(&script.spark_files);
        let mut names = names.chain(self.settings.get(options::REQUIREMENTS));
        match names.find(|name| !is_plain(name) || !script.files.contains_key(*name)) {
            Some(name) => Err(JobError::Invalid(format!("{name:?} is not the name of one of the job's files"))),
            None => Ok(()),
        }
    }
}

fn is_plain(name: &str) -> bool {
    !["", ".", ".."].contains(&name) && !name.contains(['/', '\0'])
}

pub(crate) fn json_bytes(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(usize::MAX, |json| json.len())
}

/// A name is also that of a folder, and part of a session's user.
pub fn check_name(name: &str) -> Result<(), JobError> {
    let is_valid = name.len() <= NAME_CHARS_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    is_valid.then_some(()).ok_or_else(|| {
        JobError::Invalid(format!(
            "{name:?} cannot be the name of a job: use up to {NAME_CHARS_MAX} ASCII letters, digits, '.', '_' and '-', and begin \
             with a letter or digit"
        ))
    })
}
