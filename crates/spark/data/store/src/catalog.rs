//! The operations that the catalog needs on the warehouse. Unlike a [`Store`]'s, they replace files, delete durably and
//! keep empty directories. In the local file system the short ones run on the caller's thread.
//!
//! The requests to an object store are boxed, because the resolver's recursive futures contain these.

use std::io::ErrorKind;
use std::path::Path;

use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::TryStreamExt;
use object_store::ObjectStoreExt;

use crate::aliases::EMPTY_NAME;
use crate::settings::Service;
use crate::{Cause, Location, Store, durable, found, remote_error};

/// Followed by the name of a catalog that `andiron run --local-catalog` replaces. The value is the folder of its Iceberg tables, or
/// empty for one in the warehouse.
pub const LOCAL_CATALOG_PREFIX: &str = "spark.andiron.iceberg.localCatalog.";

/// The empty object that keeps a directory in existence on an object store. Readers skip it as a hidden file.
const DIRECTORY_MARKER: &str = "_andiron_directory";

/// The value of [`LOCAL_CATALOG_PREFIX`] for a catalog; none unless a local one is in its place.
pub fn local_folder(conf: &Conf, catalog: &str) -> Option<String> {
    conf.get(&format!("{LOCAL_CATALOG_PREFIX}{catalog}"))
}

/// Reads a file; none if it does not exist.
pub async fn read(file: &Location) -> Result<Option<Vec<u8>>, SparkError> {
    match file.local().map(std::fs::read) {
        Some(Err(error)) if error.kind() == ErrorKind::NotFound => Ok(None),
        Some(content) => Ok(Some(content?)),
        None => Box::pin(Store::new(file.clone()).get("")).await,
    }
}

/// Whether a file exists. Its content is not read. Only an object store reports errors.
pub async fn is_file(file: &Location) -> Result<bool, SparkError> {
    let remote = match file {
        Location::Local(path) => return Ok(path.is_file()),
        Location::Remote(remote) => remote,
    };

    let client = remote.client();
    if let Ok(object) = found(Box::pin(client.head(remote.key())).await) {
        return Ok(object.is_some());
    }
    // The response to HEAD has no body that would give the reason of an error.
    let response = found(Box::pin(client.get(remote.key())).await)?;
    Ok(response.is_some())
}

/// Whether a directory exists. Only an object store reports errors.
pub async fn is_directory(directory: &Location) -> Result<bool, SparkError> {
    match directory {
        Location::Local(path) => Ok(path.is_dir()),
        Location::Remote(remote) => {
            Ok(remote.client().list(Some(remote.key())).try_next().await.map_err(remote_error)?.is_some())
        }
    }
}

/// Creates or replaces a file atomically and durably.
pub async fn replace(file: &Location, content: Vec<u8>) -> Result<(), SparkError> {
    match file {
        Location::Local(path) => durable::replace(path, &content),
        Location::Remote(remote) => {
            Box::pin(remote.client().put(remote.key(), content.into())).await.map(drop).map_err(remote_error)
        }
    }
}

/// Creates a file atomically and durably; false if it exists. Only its owner may read a local one.
pub async fn create_private(file: &Location, content: Vec<u8>) -> Result<bool, SparkError> {
    if let Some(path) = file.local() {
        return durable::create_private(path, &content).await;
    }
    match Box::pin(Store::new(file.clone()).put_if_absent("", content.clone(), &[])).await {
        // Tables of plain files must work on such a store too, although it cannot decide between two writers.
        Err(error) if Cause::of(&error) == Some(Cause::Unconditional) => {
            if is_file(file).await? {
                return Ok(false);
            }
            replace(file, content).await.map(|()| true)
        }
        created => created,
    }
}

/// Removes a file durably, if it exists.
pub async fn remove_file(file: &Location) -> Result<(), SparkError> {
    match file {
        Location::Local(path) => durable::remove_file(path),
        Location::Remote(remote) => found(Box::pin(remote.client().delete(remote.key())).await).map(drop),
    }
}

/// The names in a directory, in no order. A local one that cannot be read counts as empty.
pub async fn names(directory: &Location) -> Result<Vec<String>, SparkError> {
    let Some(path) = directory.local() else {
        let names = Box::pin(Store::new(directory.clone()).list("")).await?;
        return Ok(names.into_iter().filter(|name| name != DIRECTORY_MARKER).collect());
    };
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    Ok(entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
}

/// Whether a directory has no entries.
pub async fn is_empty(directory: &Location) -> Result<bool, SparkError> {
    match directory {
        Location::Local(path) => Ok(std::fs::read_dir(path)?.next().is_none()),
        Location::Remote(remote) => {
            // The directories of dropped tables may remain, in a hierarchical namespace or as markers, so only files count.
            let mut objects = remote.client().list(Some(remote.key()));
            let marker = remote.join(DIRECTORY_MARKER);
            while let Some(object) = objects.try_next().await.map_err(remote_error)? {
                if object.location != *marker.key() && object.location.filename() != Some(EMPTY_NAME) {
                    return Ok(false);
                }
            }
            Ok(true)
        }
    }
}

/// Creates a directory durably, if it is missing.
pub async fn create_directory(directory: &Location) -> Result<(), SparkError> {
    match directory {
        Location::Local(path) => durable::create_directory(path),
        Location::Remote(_) if Box::pin(Store::new(directory.clone()).try_exists("")).await? => Ok(()),
        Location::Remote(_) => replace(&directory.join(DIRECTORY_MARKER), Vec::new()).await,
    }
}

/// Removes a directory and all below it, durably.
pub async fn remove_directory(directory: &Location) -> Result<(), SparkError> {
    remove_tree(directory).await?;
    match directory {
        Location::Local(path) => durable::sync_name(path).await,
        Location::Remote(_) => Ok(()),
    }
}

/// Replaces a directory with an empty one, durably.
pub async fn clear_directory(directory: &Location) -> Result<(), SparkError> {
    if directory.local().is_some() {
        remove_tree(directory).await?;
        return create_directory(directory).await;
    }

    // The marker comes first, so that the directory exists whichever request fails.
    replace(&directory.join(DIRECTORY_MARKER), Vec::new()).await?;
    let store = Store::new(directory.clone());
    let mut files = Box::pin(store.contents()).await?;
    files.retain(|file| file.as_os_str() != DIRECTORY_MARKER);
    Box::pin(store.delete(files)).await
}

pub(crate) async fn remove_tree(directory: &Location) -> Result<(), SparkError> {
    // Of a symbolic link, only the link is removed.
    if !directory.local().is_some_and(Path::is_symlink) {
        remove_contents(directory).await?;
    }
    match directory {
        Location::Local(path) => Ok(tokio::fs::remove_dir_all(path).await?),
        // Azure lists the marker of the directory itself only once the directory is empty.
        Location::Remote(remote) if Service::of(remote.bucket.scheme()) == Some(Service::Azure) => {
            remove_contents(directory).await
        }
        Location::Remote(_) => Ok(()),
    }
}

async fn remove_contents(directory: &Location) -> Result<(), SparkError> {
    let store = Store::new(directory.clone());
    Box::pin(async { store.delete(store.contents().await?).await }).await
}

#[cfg(test)]
mod tests {

    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn directories_behave_alike_on_disk_and_on_an_object_store() {
        let disk = tempfile::tempdir().unwrap();
        let client = Arc::new(object_store::memory::InMemory::new());
        let bucket = crate::Remote::new("s3a://bucket/".parse().unwrap(), client);

        for root in [Location::from(disk.path().to_owned()), bucket.into()] {
            let (directory, file, sibling) = (root.join("a"), root.join("a/b"), root.join("ab"));
            create_directory(&directory).await.unwrap();
            assert!(is_directory(&directory).await.unwrap() && is_empty(&directory).await.unwrap());

            for (file, content) in [(&file, "old"), (&file, "new"), (&sibling, "")] {
                replace(file, content.into()).await.unwrap();
            }
            assert_eq!(read(&file).await.unwrap().unwrap(), b"new");
            assert_eq!(names(&directory).await.unwrap(), ["b"]);
            assert!(is_file(&sibling).await.unwrap() && !is_file(&directory).await.unwrap());

            clear_directory(&directory).await.unwrap();
            remove_file(&file).await.unwrap();
            assert!(is_directory(&directory).await.unwrap() && !is_file(&file).await.unwrap());

            remove_directory(&directory).await.unwrap();
            assert_eq!(names(&root).await.unwrap(), ["ab"]);
        }
    }
}
