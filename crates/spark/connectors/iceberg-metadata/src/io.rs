//! The files of a table, by the absolute paths that its metadata has.

mod cache;
pub(crate) mod settings;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use andiron_store::{Location, Remote, Router, Store};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use self::cache::ManifestCache;
use self::settings::{FileSettings, Operation};
use crate::errors::damaged;

/// The credentials that a catalog vends for the files of a table.
pub(crate) trait CredentialProvider: Send + Sync {
    /// The settings with the present credentials for a file or folder.
    fn settings(&self, path: &str) -> Arc<FileSettings>;

    /// Fetches new credentials if that is due.
    fn renew(&self) -> BoxFuture<'_, Result<(), SparkError>>;
}

/// The access to a table's stores.
#[derive(Clone)]
pub struct FileIo {
    settings: Arc<FileSettings>,
    provider: Option<Arc<dyn CredentialProvider>>,
    manifests: Arc<Mutex<ManifestCache>>,
}

impl Router for FileIo {
    fn route(&self, object: Remote) -> BoxFuture<'_, Result<Remote, SparkError>> {
        Box::pin(async move {
            self.renew().await?;
            Ok(self.with_present_credentials(&object.to_string())?.remote().cloned().unwrap_or(object))
        })
    }
}

impl fmt::Debug for FileIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileIo")
    }
}

impl FileIo {
    pub fn new(conf: Conf) -> Self {
        Self::with_settings(Arc::new(FileSettings::of_session(conf)))
    }

    pub(crate) fn with_settings(settings: Arc<FileSettings>) -> Self {
        Self { settings, provider: None, manifests: Arc::default() }
    }

    pub(crate) fn with_provider(self, provider: Arc<dyn CredentialProvider>) -> Self {
        Self { provider: Some(provider), ..self }
    }

    /// Goes on with the manifests that an earlier access to the same table has cached.
    pub(crate) fn share_cache(&mut self, earlier: &Self) {
        self.manifests = Arc::clone(&earlier.manifests);
    }

    /// The session's settings, with the lease of its job. They may lack the credentials for the table's files.
    pub fn conf(&self) -> &Conf {
        &self.settings.conf
    }

    async fn renew(&self) -> Result<(), SparkError> {
        match &self.provider {
            Some(provider) => provider.renew().await,
            None => Ok(()),
        }
    }

    fn settings(&self, path: &str) -> Arc<FileSettings> {
        match &self.provider {
            Some(provider) => provider.settings(path),
            None => Arc::clone(&self.settings),
        }
    }

    fn with_present_credentials(&self, path: &str) -> Result<Location, SparkError> {
        let settings = self.settings(path);
        settings.check(path, Operation::Read)?;
        Location::parse_catalog(path, &settings.conf)
    }

    /// Fails if the catalog has a property for writes or deletions at a path that is not supported. A caller that writes
    /// to a [`Self::location`] itself must call this first.
    pub fn check_write(&self, path: &str) -> Result<(), SparkError> {
        self.settings(path).check(path, Operation::Write)
    }

    /// Whether the catalog lets its clients delete a file, or the files in a folder.
    pub fn deletes(&self, path: &str) -> bool {
        self.settings(path).deletes(path)
    }

    /// For an action that has no effect unless it deletes files.
    pub fn check_deletion(&self, path: &str, action: &str) -> Result<(), SparkError> {
        self.check_write(path)?;
        if self.deletes(path) {
            return Ok(());
        }
        Err(SparkError::illegal_argument(format!(
            "Cannot {action}: the Iceberg catalog has `s3.delete-enabled`=false, so no file in {path} may be deleted. \
             If its server allows deletions, set the property to true."
        )))
    }

    /// As in Hadoop, a path is not percent-decoded.
    pub fn location(&self, path: &str) -> Result<Location, SparkError> {
        Ok(match self.with_present_credentials(path)? {
            Location::Remote(object) if self.provider.is_some() => object.routed(Arc::new(self.clone())).into(),
            location => location,
        })
    }

    /// A location that may be sent to workers, which cannot renew its credentials.
    pub async fn location_for_tasks(&self, path: &str) -> Result<Location, SparkError> {
        self.renew().await?;
        self.location(path)
    }

    /// The folder of a file, and its name there.
    pub(crate) fn folder<'a>(&self, path: &'a str) -> Result<(Store, &'a str), SparkError> {
        let (folder, name) = split(path);
        Ok((Store::new(self.location(folder)?), name))
    }

    /// Reads a file that the metadata names, which must exist.
    pub async fn read(&self, path: &str) -> Result<Vec<u8>, SparkError> {
        let (folder, name) = self.folder(path)?;
        folder.get(name).await?.ok_or_else(|| damaged(path, "the file does not exist"))
    }

    pub fn is_remote(&self, path: &str) -> bool {
        self.location(path).is_ok_and(|location| location.remote().is_some())
    }

    /// [`Self::read`] for a manifest or a manifest list.
    pub(crate) async fn read_manifest(&self, path: &str) -> Result<Vec<u8>, SparkError> {
        if let Some(content) = self.manifests.lock().get(path) {
            return Ok(content);
        }
        let content = self.read(path).await?;
        self.cache_manifest(path, &content);
        Ok(content)
    }

    pub(crate) fn cache_manifest(&self, path: &str, content: &[u8]) {
        if self.is_remote(path) {
            self.manifests.lock().insert(path, content);
        }
    }

    /// Creates a file with a unique name, durably. An object store needs no conditional writes for that.
    pub async fn create(&self, path: &str, content: Vec<u8>) -> Result<(), SparkError> {
        self.check_write(path)?;
        let (folder, name) = self.folder(path)?;
        if folder.root().remote().is_some() {
            return andiron_store::catalog::replace(&folder.root().join(name), content).await;
        }
        match folder.put_if_absent(name, content, &[]).await? {
            true => Ok(()),
            false => Err(SparkError::internal(format!("The new file {path} exists already."))),
        }
    }

    /// Deletes files that nothing refers to, and returns how many are gone. Those that stay are orphans, as are
    /// all if the catalog has disabled deletion.
    pub async fn discard(&self, paths: &[String]) -> usize {
        let mut folders = BTreeMap::<_, Vec<_>>::new();
        for (folder, name) in paths.iter().filter(|path| self.deletes(path)).map(|path| split(path)) {
            folders.entry(folder).or_default().push(name.to_owned());
        }
        let Some(first) = folders.keys().find_map(|folder| self.location(folder).ok()) else { return 0 };
        let mut deletions = Vec::new();
        for (folder, names) in folders {
            if let Ok(folder) = self.location(folder) {
                deletions.push(async move { Store::new(folder).discard_many(&names).await });
            }
        }
        first.overlapped(deletions).collect::<Vec<_>>().await.iter().sum()
    }
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or((".", path))
}

pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}
