//! The locations of user data (tables, checkpoints and the catalog), and all access to them.
#![allow(clippy::disallowed_methods, reason = "this crate is the one that accesses user data")]

mod aliases;
pub mod catalog;
mod client;
pub mod durable;
mod large;
mod launch;
mod limits;
mod listing;
pub mod local;
mod location;
mod overlap;
mod region;
mod remote;
mod removal;
pub mod replacement;
mod serialized;
mod settings;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use andiron_values::SparkError;
use futures::{StreamExt, TryStreamExt};
use object_store::{ObjectStoreExt, PutMode};

pub use self::aliases::{is_directory_marker, unaliased};
pub use self::client::{Cause, aws_error, is_denied, remote_error, with_retry_period};
use self::durable::io_error;
pub use self::large::{NewFile, Reader};
pub use self::launch::{VARIABLE_PREFIXES, aws_environment, aws_variables};
pub use self::limits::REQUESTS_IN_FLIGHT_MAX;
pub use self::listing::{Listing, StoredFile};
pub use self::location::Location;
pub use self::overlap::reads_within;
#[cfg(feature = "tested")]
pub use self::remote::TEST_CLIENTS;
pub use self::remote::{Remote, Router};
pub use self::removal::SUCCESS_MARKER;
pub use self::serialized::Locations;
pub use self::settings::kept::{StoreSettings, is_endpoint_setting, replace_settings};
pub use self::settings::server::{is_store_setting, withhold_secrets};
pub use self::settings::{Service, hadoop_value};

/// The files below a location, with only the operations that an object store has too: files appear and are
/// deleted in one piece, and nothing is renamed or appended to. A key is a relative path with `/` between its parts.
#[derive(Debug, Clone)]
pub struct Store {
    root: Location,
}

impl Store {
    /// The location need not exist yet.
    pub fn new(root: Location) -> Self {
        Self { root }
    }

    pub fn root(&self) -> &Location {
        &self.root
    }

    /// Whether there is a file or directory; false if that cannot be determined.
    pub async fn exists(&self, key: &str) -> bool {
        self.try_exists(key).await.unwrap_or(false)
    }

    /// Whether there is a file or directory. On an object store, a directory exists if an object is below it, and a
    /// request that fails is an error.
    pub async fn try_exists(&self, key: &str) -> Result<bool, SparkError> {
        let remote = match self.root.join(key) {
            Location::Local(path) => return Ok(tokio::fs::try_exists(path).await.unwrap_or(false)),
            Location::Remote(remote) => remote,
        };

        // The listing comes first because its errors have a body that gives the reason.
        let client = remote.client();
        if client.list(Some(remote.key())).try_next().await.map_err(remote_error)?.is_some() {
            return Ok(true);
        }
        Ok(remote.key().as_ref().is_empty() || found(client.head(remote.key()).await)?.is_some())
    }

    /// Reads a file; none if it does not exist.
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, SparkError> {
        match self.root.join(key) {
            Location::Local(path) => match tokio::fs::read(&path).await {
                Ok(content) => Ok(Some(content)),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(io_error("read", &path, &error)),
            },
            Location::Remote(remote) => {
                let content = async { remote.client().get(remote.key()).await?.bytes().await };
                Ok(found(content.await)?.map(Vec::from))
            }
        }
    }

    /// Creates a file atomically and durably; false if it exists. The files that the content refers to are made durable
    /// first. After an error the file may exist.
    pub async fn put_if_absent(&self, key: &str, content: Vec<u8>, referred: &[String]) -> Result<bool, SparkError> {
        match &self.root {
            Location::Local(root) => {
                let referred: Vec<PathBuf> = referred.iter().map(|key| root.join(key)).collect();
                durable::create(&root.join(key), content, durable::with_directories(&referred, root)).await
            }
            Location::Remote(root) => {
                match root.client().put_opts(root.join(key).key(), content.into(), PutMode::Create.into()).await {
                    Ok(_) => Ok(true),
                    Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
                    Err(error) => Err(remote_error(error)),
                }
            }
        }
    }

    /// Creates or replaces a file atomically. After a power loss it may be empty, or have an earlier content.
    pub async fn put_hint(&self, key: &str, content: Vec<u8>) -> Result<(), SparkError> {
        match self.root.join(key) {
            Location::Local(path) => blocking(move || durable::replace_unsynced(&path, &content)).await,
            remote => catalog::replace(&remote, content).await,
        }
    }

    /// Deletes a file that does no harm if it stays or reappears after a power loss; false if it was not deleted. An
    /// object store may return true for a file that did not exist.
    pub async fn discard(&self, key: &str) -> bool {
        match self.root.join(key) {
            Location::Local(path) => tokio::fs::remove_file(path).await.is_ok(),
            Location::Remote(remote) => remote.client().delete(remote.key()).await.is_ok(),
        }
    }

    /// Deletes files like [`Store::discard`], on an object store many with one request. Returns how many are gone.
    pub async fn discard_many(&self, keys: &[String]) -> usize {
        let Some(root) = self.root.remote() else {
            let mut deleted = 0;
            for key in keys {
                deleted += usize::from(self.discard(key).await);
            }
            return deleted;
        };

        let keys: Vec<_> = keys.iter().map(|key| Ok(root.join(key).key().clone())).collect();
        let results = root.client().delete_stream(Box::pin(futures::stream::iter(keys)));
        results.filter(|result| std::future::ready(result.is_ok())).count().await
    }

    /// Deletes files like [`Store::discard`], for callers that cannot wait. Local files are deleted at once, objects by
    /// a task of the runtime, if there is one.
    pub fn discard_detached(self, keys: Vec<String>) {
        if let Some(root) = self.root.local() {
            keys.iter().for_each(|key| drop(local::remove_file(&root.join(key))));
        } else if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { self.discard_many(&keys).await });
        }
    }

    /// Deletes the root and all below it, like [`Store::discard`].
    pub async fn discard_all(&self) -> bool {
        catalog::remove_tree(&self.root).await.is_ok()
    }

    /// Makes the names in the root and in these directories durable. A process must do so before it relies on files of
    /// a process that was killed. Does nothing on an object store.
    pub async fn sync_directories(&self, directories: &[String]) -> Result<(), SparkError> {
        let Some(root) = self.root.local() else { return Ok(()) };
        let above = root.ancestors().map(Path::to_owned);
        let paths: Vec<PathBuf> = directories.iter().map(|key| root.join(key)).chain(above).collect();
        let existing = blocking(move || Ok(paths.into_iter().filter(|path| path.is_dir()).collect()));
        durable::sync_all(existing.await?).await
    }
}

/// [`Store::try_exists`] for a location, which may be a file. A local one is checked on the caller's thread.
pub async fn exists(location: &Location) -> Result<bool, SparkError> {
    match location {
        Location::Local(path) => Ok(local::exists(path)),
        Location::Remote(_) => Store::new(location.clone()).try_exists("").await,
    }
}

/// None for an object that does not exist.
fn found<T>(result: object_store::Result<T>) -> Result<Option<T>, SparkError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        Err(error) => Err(remote_error(error)),
    }
}

/// Runs file I/O away from the threads that serve connections.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SparkError> + Send + 'static,
) -> Result<T, SparkError> {
    tokio::task::spawn_blocking(work).await.map_err(SparkError::unexpected)?
}
