//! The files of a table, by the absolute paths that its metadata has.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use andiron_store::{Location, Store};
use andiron_values::SparkError;
use andiron_values::conf::Conf;

use crate::errors::damaged;

/// Settings with the credentials of a table's store, and the lease of the session's job.
#[derive(Clone)]
pub struct FileIo(Arc<Conf>);

impl fmt::Debug for FileIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileIo")
    }
}

impl FileIo {
    pub fn new(conf: Conf) -> Self {
        Self(Arc::new(conf))
    }

    pub fn conf(&self) -> &Conf {
        &self.0
    }

    /// As in Hadoop, a path is not percent-decoded.
    pub fn location(&self, path: &str) -> Result<Location, SparkError> {
        Location::parse_catalog(path, &self.0)
    }

    /// The folder of a file, and its name there.
    fn folder<'a>(&self, path: &'a str) -> Result<(Store, &'a str), SparkError> {
        let (folder, name) = split(path);
        Ok((Store::new(self.location(folder)?), name))
    }

    /// Reads a file that the metadata names, which must exist.
    pub async fn read(&self, path: &str) -> Result<Vec<u8>, SparkError> {
        let (folder, name) = self.folder(path)?;
        folder.get(name).await?.ok_or_else(|| damaged(path, "the file does not exist"))
    }

    /// Creates a file with a unique name, durably.
    pub async fn create(&self, path: &str, content: Vec<u8>) -> Result<(), SparkError> {
        let (folder, name) = self.folder(path)?;
        match folder.put_if_absent(name, content, &[]).await? {
            true => Ok(()),
            false => Err(SparkError::internal(format!("The new file {path} exists already."))),
        }
    }

    /// Deletes files that nothing refers to, and returns how many are gone. Those that stay are orphans.
    pub async fn discard(&self, paths: &[String]) -> usize {
        let (mut folders, mut deleted) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for (folder, name) in paths.iter().map(|path| split(path)) {
            folders.entry(folder).or_default().push(name.to_owned());
        }
        for (folder, names) in folders {
            if let Ok(folder) = self.location(folder) {
                deleted += Store::new(folder).discard_many(&names).await;
            }
        }
        deleted
    }
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or((".", path))
}
