//! A version of a table, and loading it from the log.

use std::fmt;
use std::sync::Arc;

use andiron_store::durable::io_error;
use andiron_store::{Location, local};
use andiron_values::SparkError;
use andiron_values::limits::DELTA_DAMAGED_CHECKPOINTS_MAX;
use delta_kernel::{Engine, KernelResult, Snapshot};
use futures::FutureExt;
use url::Url;

use super::engine::with_engine;
use super::recent::{self, Replayed};
use super::store::{LogFileStore, LogView};
use super::{Log, checkpoints, replay, snapshot};
use crate::commit::TableState;
use crate::data_file::DataFile;
use crate::not_a_table;

/// A version of a table, or a table that has none yet.
#[derive(Clone)]
pub struct Table {
    pub log: Log,
    url: Url,
    version: Option<u64>,
    state: Option<Arc<TableState>>,
    /// None also for a large table that was not loaded.
    files: Option<Arc<[Arc<DataFile>]>>,
    /// None unless the version was loaded from the log.
    snapshot: Option<Arc<Snapshot>>,
    view: LogView,
}

impl fmt::Debug for Table {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Table({}, {:?})", self.url, self.version)
    }
}

impl Table {
    /// The URL of the table's directory. It ends in a slash, and has no symbolic links.
    pub fn table_url(&self) -> &Url {
        &self.url
    }

    pub fn version(&self) -> Option<u64> {
        self.version
    }

    pub fn state(&self) -> Result<&TableState, SparkError> {
        self.state.as_deref().ok_or_else(|| self.not_loaded())
    }

    /// The active files. In a loaded version those of the newest commit come first.
    pub fn files(&self) -> Result<&[Arc<DataFile>], SparkError> {
        self.files.as_deref().ok_or_else(|| self.not_loaded())
    }

    /// Whether an earlier write has kept the version, so that it was not loaded from the log.
    pub fn is_cached(&self) -> bool {
        self.version.is_some() && self.snapshot.is_none()
    }

    /// Another version of the table.
    pub async fn at_version(&self, version: u64) -> Result<Self, SparkError> {
        if self.version == Some(version) {
            return Ok(self.clone());
        }
        self.log.open_at(version).await
    }

    /// The files that were removed at or after a time.
    pub async fn removed_files(&self, since_ms: i64) -> Result<Vec<DataFile>, SparkError> {
        let version = self.version.ok_or_else(|| self.not_loaded())?;
        self.with_snapshot(version, move |snapshot, engine| replay::removed_files(&snapshot, engine, since_ms)).await
    }

    /// Runs blocking work on the kernel's snapshot of this or another version.
    pub async fn with_snapshot<T: Send + 'static>(
        &self,
        version: u64,
        work: impl FnOnce(Arc<Snapshot>, &dyn Engine) -> KernelResult<T> + Send + 'static,
    ) -> Result<T, SparkError> {
        let (url, loaded) = (self.url.clone(), self.snapshot.clone().filter(|loaded| loaded.version() == version));
        with_engine(self.store(), move |engine| {
            work(loaded.map_or_else(|| snapshot::load(&url, Some(version), engine).map(|it| it.0), Ok)?, engine)
        })
        .await
    }

    /// The configuration of a metadata domain at this or another version.
    pub async fn domain(&self, version: u64, name: &'static str) -> Result<Option<String>, SparkError> {
        self.with_snapshot(version, move |snapshot, engine| super::replay::domain(&snapshot, engine, name)).await
    }

    fn store(&self) -> Arc<LogFileStore> {
        Arc::new(LogFileStore::new(self.log.clone(), self.view))
    }

    fn not_loaded(&self) -> SparkError {
        SparkError::internal(format!("the Delta table {} is not loaded", self.url))
    }

    /// Replays the log as this store shows it, up to a version or to its end.
    async fn replay(&self, store: Arc<LogFileStore>, version: Option<u64>) -> Result<Replayed, SparkError> {
        let url = self.url.clone();
        with_engine(store, move |engine| {
            let (snapshot, state) = snapshot::load(&url, version, engine)?;
            Ok(Replayed { files: replay::active_files(&snapshot, engine)?.into(), state: Arc::new(state), snapshot })
        })
        .await
    }

    fn loaded(self, Replayed { snapshot, state, files }: Replayed) -> Self {
        Self {
            version: Some(snapshot.version()),
            state: Some(state),
            files: Some(files),
            snapshot: Some(snapshot),
            ..self
        }
    }
}

impl Log {
    /// The table without a version. Creates a local directory.
    pub fn unloaded(&self) -> Result<Table, SparkError> {
        let (log, mut url) = match &self.root {
            Location::Remote(root) => (self.clone(), root.url()),
            Location::Local(root) => {
                let created = || local::create_directory(root).and_then(|()| local::canonicalize(root));
                let found = local::canonicalize(root).or_else(|_| created());
                let root = found.map_err(|error| io_error("create", root, &error))?;
                let url = Url::from_file_path(&root).map_err(|()| not_a_table(&self.root.plain()))?;
                (Self::new(root.into()), url)
            }
        };
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("");
        }
        Ok(Table { log, url, version: None, state: None, files: None, snapshot: None, view: LogView::All })
    }

    /// A version whose definition, and perhaps whose files, are known. The log is not read.
    pub fn cached_table(
        &self,
        version: u64,
        state: Arc<TableState>,
        files: Option<Arc<[Arc<DataFile>]>>,
    ) -> Result<Table, SparkError> {
        self.check_expected(Some(&state))?;
        Ok(Table { version: Some(version), state: Some(state), files, ..self.unloaded()? })
    }

    /// The newest version; none if there is no table.
    pub async fn open(&self) -> Result<Option<Table>, SparkError> {
        let is_missing = self.root.local().is_some_and(|root| !local::is_directory(root));
        let table = if is_missing { None } else { self.load(None).await? };
        self.check_expected(table.as_ref().and_then(|table| table.state.as_deref()))?;
        Ok(table)
    }

    pub async fn open_at(&self, version: u64) -> Result<Table, SparkError> {
        self.load(Some(version)).await?.ok_or_else(|| not_a_table(&self.root.plain()))
    }

    /// Loads the table. If the checkpoint that `_last_checkpoint` names is missing or damaged, an earlier one or the
    /// whole log is replayed, as in Delta's `SnapshotManagement`.
    async fn load(&self, version: Option<u64>) -> Result<Option<Table>, SparkError> {
        let mut table = self.unloaded()?;
        let is_newest = version.is_none();
        if is_newest && let Some(replayed) = recent::newest(&table.log).boxed().await? {
            return Ok(Some(table.loaded(replayed)));
        }

        let store = table.store();
        let error = match table.replay(Arc::clone(&store), version).await {
            Ok(replayed) => {
                if is_newest && let Some(listed) = store.take_listing() {
                    recent::keep(&table.log, &replayed, listed).await?;
                }
                return Ok(Some(table.loaded(replayed)));
            }
            Err(_) if is_newest && store.was_empty() => return Ok(None),
            Err(error) => store.take_failure().map_or(Ok(error), Err)?,
        };

        let is_wanted = |found: u64| version.is_none_or(|version| found <= version);
        let mut files = table.log.list("").await?;
        files.retain(|file| is_wanted(file.version));
        let usable = checkpoints(&files);
        let last = table.log.last_checkpoint().await?.filter(|last| is_wanted(last.version));
        if usable.is_empty() && last.is_none() && !files.iter().any(|file| file.is_commit()) {
            return Ok(None);
        }

        // Without a checkpoint, a log that has lost its first commits would be mistaken for the whole history.
        let from_start = files.iter().any(|file| file.is_commit() && file.version == 0).then_some(0);
        let limits = usable.iter().rev().map(|found| found + 1).chain(from_start);
        for below in Vec::from_iter(limits.take(DELTA_DAMAGED_CHECKPOINTS_MAX + 1)) {
            table.view = LogView::CheckpointsBelow(below);
            let Ok(replayed) = table.replay(table.store(), version).await else { continue };
            if usable.is_empty() && last.is_none() {
                // Another writer has just created the table.
                table.view = LogView::All;
            } else {
                tracing::warn!(table = self.root.plain(), %error, "last checkpoint unusable; table loaded without it");
            }
            return Ok(Some(table.loaded(replayed)));
        }
        Err(error)
    }
}
