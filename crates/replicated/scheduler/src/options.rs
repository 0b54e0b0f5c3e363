//! The options of a job. They are stored and signed among its settings.

/// The beginning of their keys.
pub(crate) const PREFIX: &str = "andiron.job.";

pub const EVERY: &str = "andiron.job.every";
pub const CRON: &str = "andiron.job.cron";
pub const TIME_ZONE: &str = "andiron.job.timeZone";

pub const MEMORY: &str = "andiron.job.memory";
pub const PYTHON_MEMORY: &str = "andiron.job.pythonMemory";

/// The name of one of the job's files.
pub const REQUIREMENTS: &str = "andiron.job.requirements";
/// A list of [`Archive`]s. It differs from `spark.archives`, whose paths are those of the submitting machine.
pub const ARCHIVES: &str = "andiron.job.archives";
/// The path of an interpreter, from the alias of its archive on.
pub const PYTHON: &str = "andiron.job.python";

pub(crate) const OF_SCRIPTS: &[&str] = &[PYTHON_MEMORY, REQUIREMENTS, ARCHIVES, PYTHON];
pub(crate) const ALL: &[&str] = &[EVERY, CRON, TIME_ZONE, MEMORY, PYTHON_MEMORY, REQUIREMENTS, ARCHIVES, PYTHON];

/// `SOURCE` or `SOURCE#ALIAS`, as in `spark.archives`.
#[derive(Clone, Copy)]
pub struct Archive<'a> {
    /// In a definition, the name of one of the job's files, `file:` and a path on its node, or `local:` and a path on every node.
    pub source: &'a str,
    /// The name of the folder into which it is unpacked.
    pub alias: &'a str,
}

impl<'a> Archive<'a> {
    pub fn list(text: &'a str) -> impl Iterator<Item = Archive<'a>> {
        text.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(|entry| {
            let (source, alias) = entry.split_once('#').unwrap_or((entry, entry.rsplit('/').next().unwrap_or(entry)));
            Archive { source, alias }
        })
    }

    pub fn is_on_every_node(&self) -> bool {
        self.source.starts_with("local:")
    }

    /// Its source without `file:` or `local:`.
    pub fn path(&self) -> &'a str {
        let schemes = ["file://", "file:", "local://", "local:"];
        schemes.iter().find_map(|scheme| self.source.strip_prefix(scheme)).unwrap_or(self.source)
    }

    /// Whether a relative path leads into its folder.
    pub fn contains(&self, path: &str) -> bool {
        path.trim_start_matches("./").split('/').next() == Some(self.alias)
    }
}
