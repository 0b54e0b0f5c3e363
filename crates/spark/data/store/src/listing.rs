//! Lists the files below a location, on disk and on an object store alike.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use andiron_values::SparkError;
use futures::TryStreamExt;
use object_store::{ObjectMeta, ObjectStoreExt};

use crate::durable::io_error;
use crate::{Location, Remote, Store, aliases, blocking, found, local, remote_error};

/// Which of the files below a store's root are listed.
#[derive(Debug, Clone, Copy)]
pub struct Listing<'a> {
    /// Whether the files of directories are listed too. Symbolic links to directories are not followed.
    pub is_recursive: bool,
    /// Only keys that sort after this one are listed.
    pub after: &'a str,
    /// Tests a key. A local file that fails the test costs no system call.
    pub accepts: fn(&str) -> bool,
}

impl Listing<'_> {
    /// The files at any depth. The marker of a directory is a hidden file in it.
    pub const ALL: Self = Self { is_recursive: true, after: "", accepts: |_| true };

    fn includes(&self, key: &str) -> bool {
        key > self.after && (self.is_recursive || !key.contains('/')) && (self.accepts)(key)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// That of an object may be an alias: see [`crate::unaliased`].
    pub key: String,
    pub size: u64,
    pub modified: SystemTime,
    /// The version of an object.
    pub e_tag: Option<String>,
}

impl StoredFile {
    pub fn modified_ms(&self) -> i64 {
        let since_epoch = self.modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        since_epoch.as_millis().try_into().unwrap_or(i64::MAX)
    }
}

impl Store {
    /// The files in the order of their keys; none if the root is no directory. A file that is removed meanwhile may be left out.
    pub async fn files(&self, listing: Listing<'_>) -> Result<Vec<StoredFile>, SparkError> {
        let mut files = match self.root.clone() {
            Location::Remote(root) => objects(&root, listing).await?,
            Location::Local(root) => {
                let (Listing { is_recursive, accepts, .. }, after) = (listing, listing.after.to_owned());
                let list = move || local_files(&root, Listing { is_recursive, after: &after, accepts });
                blocking(list).await?
            }
        };
        files.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(files)
    }

    /// One file; none if it does not exist. A local one is looked up on the caller's thread.
    pub async fn file(&self, key: &str) -> Result<Option<StoredFile>, SparkError> {
        Ok(match &self.root {
            Location::Local(root) => local_file(root, key.to_owned()),
            Location::Remote(root) => {
                found(root.client().head(root.join(key).key()).await)?.map(|object| stored(key.to_owned(), object))
            }
        })
    }

    /// The names of the files and directories in a directory, in no order; empty if it does not exist.
    pub async fn list(&self, directory: &str) -> Result<Vec<String>, SparkError> {
        match self.root.join(directory) {
            Location::Local(path) => {
                blocking(move || match local::names(&path) {
                    Ok(names) => Ok(names.flatten().filter_map(|name| name.into_string().ok()).collect()),
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
                    Err(error) => Err(io_error("list", &path, &error)),
                })
                .await
            }
            Location::Remote(remote) => {
                let listed = remote.client().list_with_delimiter(Some(remote.key())).await.map_err(remote_error)?;
                let keys = listed.objects.iter().map(|object| &object.location).chain(&listed.common_prefixes);
                let names = keys.filter_map(|key| key.filename()).filter(|name| *name != aliases::EMPTY_NAME);
                Ok(names.map(str::to_owned).collect())
            }
        }
    }
}

async fn objects(root: &Remote, listing: Listing<'_>) -> Result<Vec<StoredFile>, SparkError> {
    let (client, prefix) = (root.client(), Some(root.key()));
    let objects = match listing.after {
        "" => client.list(prefix),
        after => client.list_with_offset(prefix, root.join(after).key()),
    };

    let file = |object: ObjectMeta| {
        let parts: Vec<_> = object.location.prefix_match(root.key())?.map(|part| part.as_ref().to_owned()).collect();
        let key = parts.join("/");
        listing.includes(&key).then(|| stored(key, object))
    };
    objects.try_filter_map(|object| std::future::ready(Ok(file(object)))).try_collect().await.map_err(remote_error)
}

fn stored(key: String, object: ObjectMeta) -> StoredFile {
    StoredFile { key, size: object.size, modified: object.last_modified.into(), e_tag: object.e_tag }
}

fn local_file(root: &Path, key: String) -> Option<StoredFile> {
    let metadata = local::metadata(&root.join(&key)).ok().filter(std::fs::Metadata::is_file)?;
    Some(StoredFile { key, size: metadata.len(), modified: metadata.modified().ok()?, e_tag: None })
}

fn local_files(root: &Path, listing: Listing<'_>) -> Result<Vec<StoredFile>, SparkError> {
    let keys: io::Result<Vec<PathBuf>> = match listing.is_recursive {
        true => local::all_files(root)
            .map(|paths| paths.iter().filter_map(|path| Some(path.strip_prefix(root).ok()?.to_owned())).collect()),
        false => local::names(root).and_then(|names| names.map(|name| name.map(PathBuf::from)).collect()),
    };
    let keys = match keys {
        Ok(keys) => keys,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) && !root.is_dir() => {
            Vec::new()
        }
        Err(error) => return Err(io_error("list", root, &error)),
    };

    let keys = keys.into_iter().filter_map(|key| key.into_os_string().into_string().ok());
    Ok(keys.filter(|key| listing.includes(key)).filter_map(|key| local_file(root, key)).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn a_disk_and_an_object_store_list_the_same_files() {
        let disk = tempfile::tempdir().unwrap();
        let bucket = Remote::new("s3a://bucket/".parse().unwrap(), Arc::new(object_store::memory::InMemory::new()));

        for root in [Location::from(disk.path().to_owned()), bucket.into()] {
            for key in ["t/2.json", "t/1.json", "t/3.crc", "t/k=1/4.json", "t2/5.json"] {
                crate::catalog::create_directory(&root.join(Path::new(key).parent().unwrap())).await.unwrap();
                crate::catalog::replace(&root.join(key), key.into()).await.unwrap();
            }
            let keys = async |directory: &str, listing| -> Vec<String> {
                let files = Store::new(root.join(directory)).files(listing).await.unwrap();
                files.into_iter().filter(|file| file.size > 0).map(|file| file.key).collect()
            };

            assert_eq!(keys("t", Listing::ALL).await, ["1.json", "2.json", "3.crc", "k=1/4.json"]);
            let later = Listing { after: "1.json", accepts: |key| key.ends_with(".json"), ..Listing::ALL };
            assert_eq!(keys("t", later).await, ["2.json", "k=1/4.json"]);
            assert_eq!(keys("t", Listing { is_recursive: false, ..later }).await, ["2.json"]);
            assert!(keys("absent", Listing::ALL).await.is_empty() && keys("t/1.json", Listing::ALL).await.is_empty());
        }
    }
}
