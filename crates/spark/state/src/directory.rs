//! The folder `state` of a checkpoint. A file is never replaced: a batch that runs again writes the next attempt of its
//! version, so no run can destroy a file that another one has committed.

use std::collections::{BTreeMap, BTreeSet};

use andiron_store::{Location, NewFile, Store, blocking};
use andiron_values::SparkError;

use crate::errors;
use crate::file::StateFile;

const STATE: &str = "state";
const COMMITS: &str = "commits";

/// The name of a file: `<version>.<attempt>.state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId {
    pub version: i64,
    pub attempt: u32,
}

impl FileId {
    fn name(self) -> String {
        format!("{}.{}.state", self.version, self.attempt)
    }

    fn parse(name: &str) -> Option<Self> {
        let (version, attempt) = name.strip_suffix(".state")?.split_once('.')?;
        let id = Self { version: version.parse().ok()?, attempt: attempt.parse().ok()? };
        (id.version > 0 && id.name() == name).then_some(id)
    }

    /// The file that a killed process was writing under this temporary name.
    fn parse_temporary(name: &str) -> Option<Self> {
        Self::parse(name.strip_prefix('.')?.strip_suffix(".tmp")?.rsplit_once('.')?.0)
    }
}

fn key(name: &str) -> String {
    format!("{STATE}/{name}")
}

/// What the folder held when it was listed.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The attempts of each version.
    pub attempts: BTreeMap<i64, BTreeSet<u32>>,
    /// Spark has a folder for each operator, named by its number.
    pub has_spark_state: bool,
}

impl Listing {
    fn new(names: &[String]) -> Self {
        let mut listing = Self::default();
        for name in names {
            if let Some(id) = FileId::parse(name) {
                listing.attempts.entry(id.version).or_default().insert(id.attempt);
            }
            listing.has_spark_state |= name.parse::<u32>().is_ok();
        }
        listing
    }

    /// The files of a version, the latest attempt last.
    pub(crate) fn files(&self, version: i64) -> impl DoubleEndedIterator<Item = FileId> + Send {
        self.attempts.get(&version).into_iter().flatten().map(move |&attempt| FileId { version, attempt })
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Directory {
    checkpoint: Store,
}

impl Directory {
    pub(crate) fn new(checkpoint: &Location) -> Self {
        Self { checkpoint: Store::new(checkpoint.clone()) }
    }

    pub(crate) fn location(&self) -> Location {
        self.checkpoint.root().join(STATE)
    }

    pub(crate) async fn list(&self) -> Result<Listing, SparkError> {
        Ok(Listing::new(&self.checkpoint.list(STATE).await?))
    }

    pub(crate) async fn read(&self, id: FileId) -> Result<StateFile, SparkError> {
        let content = self.checkpoint.open(&key(&id.name())).await?;
        let content = content.ok_or_else(|| errors::missing_file(&self.location(), id.version))?;
        let location = self.location().join(id.name());
        blocking(move || StateFile::parse(location, id.version, content)).await
    }

    pub(crate) fn new_file(&self, id: FileId) -> NewFile {
        self.checkpoint.new_file(&key(&id.name()))
    }

    /// Makes a new file durable. Fails if another run has created it.
    pub(crate) async fn publish(&self, id: FileId, file: NewFile) -> Result<(), SparkError> {
        let created = file.publish().await?;
        if created { Ok(()) } else { Err(errors::concurrent(id.version - 1)) }
    }

    /// Fails if another run has committed the batch.
    pub(crate) async fn check_uncommitted(&self, batch: i64) -> Result<(), SparkError> {
        let committed = self.checkpoint.try_exists(&format!("{COMMITS}/{batch}")).await?;
        if committed { Err(errors::concurrent(batch)) } else { Ok(()) }
    }

    pub(crate) async fn discard(&self, listing: &Listing) {
        let files = listing.attempts.keys().flat_map(|version| listing.files(*version));
        let keys: Vec<String> = files.map(|id| key(&id.name())).collect();
        self.checkpoint.discard_many(&keys).await;
    }

    /// Deletes the files that neither this version nor a later one needs.
    pub(crate) async fn prune(&self, version: i64) -> Result<(), SparkError> {
        let names = self.checkpoint.list(STATE).await?;

        // Later versions may descend from any attempt, and need no older file than it does.
        let mut needed = Vec::new();
        for id in Listing::new(&names).files(version) {
            needed.push(self.read(id).await?.manifest.oldest);
        }
        let Some(oldest) = needed.into_iter().min() else { return Ok(()) };

        let is_older = |id: FileId| id.version < oldest;
        let unneeded =
            names.iter().filter(|name| FileId::parse(name).or(FileId::parse_temporary(name)).is_some_and(is_older));
        let keys: Vec<String> = unneeded.map(|name| key(name)).collect();
        self.checkpoint.discard_many(&keys).await;
        Ok(())
    }
}
