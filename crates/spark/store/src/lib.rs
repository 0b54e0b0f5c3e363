//! Where user data is and how it is written durably: tables, checkpoints and the catalog.

pub mod durable;
mod location;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use andiron_values::SparkError;

use self::durable::io_error;
pub use self::location::Location;

/// The files below a location, with only the operations that an object store has too: whole files are read, created
/// and deleted, and nothing is renamed or appended to. A key is a relative path with `/` between its parts.
#[derive(Debug, Clone)]
pub struct Store {
    root: Location,
}

impl Store {
    /// The location need not exist yet.
    pub fn new(root: Location) -> Self {
        Self { root }
    }

    /// The location that keys are relative to.
    pub fn root(&self) -> &Location {
        &self.root
    }

    fn path(&self, key: &str) -> PathBuf {
        self.root.path().join(key)
    }

    /// Whether there is a file or directory; false if that cannot be determined.
    pub async fn exists(&self, key: &str) -> bool {
        tokio::fs::try_exists(self.path(key)).await.unwrap_or(false)
    }

    /// Reads a file; none if it does not exist.
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, SparkError> {
        let path = self.path(key);
        match tokio::fs::read(&path).await {
            Ok(content) => Ok(Some(content)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error("read", &path, &error)),
        }
    }

    /// The names in a directory, in no order; empty if it does not exist.
    pub async fn list(&self, directory: &str) -> Result<Vec<String>, SparkError> {
        let path = self.path(directory);
        blocking(move || match std::fs::read_dir(&path) {
            Ok(entries) => Ok(entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(io_error("list", &path, &error)),
        })
        .await
    }

    /// Creates a file atomically and durably; false if it exists. The files that the content refers to are made durable
    /// first. After an error the file may exist.
    pub async fn put_if_absent(&self, key: &str, content: Vec<u8>, referred: &[String]) -> Result<bool, SparkError> {
        let referred: Vec<PathBuf> = referred.iter().map(|key| self.path(key)).collect();
        durable::create(&self.path(key), content, durable::with_directories(&referred, self.root.path())).await
    }

    /// Deletes a file that does no harm if it stays, or returns after a power loss; false if it was not deleted.
    pub async fn discard(&self, key: &str) -> bool {
        tokio::fs::remove_file(self.path(key)).await.is_ok()
    }

    /// Deletes the root and all below it, like [`Store::discard`].
    pub async fn discard_all(&self) -> bool {
        tokio::fs::remove_dir_all(self.root.path()).await.is_ok()
    }

    /// Makes the names in the root and in these directories durable. A process must do so before it relies on files of
    /// a process that was killed.
    pub async fn sync_directories(&self, directories: &[String]) -> Result<(), SparkError> {
        let above = self.root.path().ancestors().map(Path::to_owned);
        let paths: Vec<PathBuf> = directories.iter().map(|key| self.path(key)).chain(above).collect();
        let existing = blocking(move || Ok(paths.into_iter().filter(|path| path.is_dir()).collect()));
        durable::sync_all(existing.await?).await
    }
}

/// Runs file I/O away from the threads that serve connections.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SparkError> + Send + 'static,
) -> Result<T, SparkError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| SparkError::internal(format!("a task for file I/O ended: {e}")))?
}
