//! Deletes files that readers would otherwise go on reading, in an order that may be interrupted anywhere.

use std::cmp::Reverse;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use andiron_values::SparkError;
use futures::StreamExt;

use crate::durable::io_error;
use crate::{Listing, Location, Store, blocking, found, is_directory_marker, local};

/// The file by which Hadoop marks a directory as a complete result.
pub const SUCCESS_MARKER: &str = "_SUCCESS";

impl Store {
    /// Deletes files by their relative paths; one that does not exist is no error. Does not sync.
    ///
    /// Nothing else is deleted until the [`SUCCESS_MARKER`]s among them are gone. Logs come next, oldest entry first, so
    /// that an earlier version of a table does not reappear. The markers of directories come last, deepest first,
    /// because Azure deletes a directory only if it is empty.
    pub async fn delete(&self, files: Vec<PathBuf>) -> Result<(), SparkError> {
        let (mut directories, files): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| is_directory_marker(file));
        let (markers, mut rest): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| file.ends_with(SUCCESS_MARKER));
        let is_data = |file: &Path| !file.iter().any(|name| name.as_encoded_bytes().starts_with(b"_"));
        rest.sort_by_cached_key(|file| (is_data(file), file.clone()));

        self.delete_in_order(markers).await?;
        self.delete_in_order(rest).await?;

        directories.sort_by_key(|marker| Reverse(depth(marker)));
        let levels: Vec<_> = directories.chunk_by(|a, b| depth(a) == depth(b)).map(<[PathBuf]>::to_vec).collect();
        for level in levels {
            self.delete_in_order(level).await?;
        }
        Ok(())
    }

    /// On an object store, reports the first error after it has tried all files.
    async fn delete_in_order(&self, files: Vec<PathBuf>) -> Result<(), SparkError> {
        match self.root.clone() {
            Location::Local(root) => blocking(move || files.iter().try_for_each(|file| remove(&root.join(file)))).await,
            Location::Remote(root) => {
                let keys: Vec<_> =
                    files.iter().map(|file| Ok(root.join(&file.to_string_lossy()).key().clone())).collect();
                let results: Vec<_> = root.client().delete_stream(futures::stream::iter(keys).boxed()).collect().await;
                results.into_iter().try_for_each(|result| found(result).map(drop))
            }
        }
    }

    /// The relative paths of everything that [`Store::delete`] must delete to empty the root, which must exist if it is
    /// local. A symbolic link counts as a file.
    pub async fn contents(&self) -> Result<Vec<PathBuf>, SparkError> {
        let Location::Local(root) = self.root.clone() else {
            return Ok(self.files(Listing::ALL).await?.into_iter().map(|file| file.key.into()).collect());
        };
        blocking(move || {
            let files = local::all_files(&root).map_err(|error| io_error("list", &root, &error))?;
            Ok(files.iter().filter_map(|file| Some(file.strip_prefix(&root).ok()?.to_owned())).collect())
        })
        .await
    }
}

fn depth(path: &Path) -> usize {
    path.iter().count()
}

fn remove(file: &Path) -> Result<(), SparkError> {
    match local::remove_file(file) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error("remove", file, &error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_interrupted_deletion_has_taken_the_markers_and_then_the_oldest_entries_of_a_log() {
        let order = ["_SUCCESS", "k=1/_SUCCESS", "_delta_log/0", "_delta_log/1", "A/part", "k=1/part"];
        for interrupted in 2..order.len() {
            let root = tempfile::tempdir().unwrap();
            let paths = order.map(|name| root.path().join(name));
            for (index, path) in paths.iter().enumerate() {
                // A directory cannot be deleted as a file.
                local::write(&if index == interrupted { path.join("a") } else { path.clone() }, b"").unwrap();
            }

            let files = order.iter().rev().chain(&["_absent"]).map(PathBuf::from).collect();
            Store::new(root.path().to_owned().into()).delete(files).await.unwrap_err();
            assert!(paths.iter().enumerate().all(|(index, path)| path.exists() == (index >= interrupted)));
        }
    }
}
