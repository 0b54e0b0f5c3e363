//! Replaces files of a folder by those of a hidden subfolder, in steps that can be repeated after an interruption.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use andiron_values::{Exception, SparkError};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::ObjectStoreExt as _;
use serde::{Deserialize, Serialize};

use crate::durable::{self, io_error};
use crate::{
    Listing, Location, REQUESTS_IN_FLIGHT_MAX, Remote, SUCCESS_MARKER, Store, StoredFile, blocking, catalog,
    is_directory_marker, local, remote_error,
};

/// The start of the name of a folder in which plain files wait for their commit.
pub const STAGING_PREFIX: &str = "_temporary-";

/// Its paths are relative to the folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// Has the new files, and a [`SUCCESS_MARKER`] until all are in place.
    pub staging: String,
    pub old: Vec<PathBuf>,
    /// Whether the folder itself gets no [`SUCCESS_MARKER`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unmarked: bool,
}

impl Replacement {
    /// Takes the remaining steps, durably.
    pub async fn complete(&self, folder: &Location) -> Result<(), SparkError> {
        let staging = Store::new(folder.join(&self.staging));
        let marker = staging.root().join(SUCCESS_MARKER);
        if catalog::read(&marker).await?.is_some()
            && let Err(error) = self.replace_files(folder, &staging).await
            // Another process may have completed it meanwhile.
            && catalog::read(&marker).await?.is_some()
        {
            return Err(error);
        }
        // Readers skip what stays.
        staging.discard_all().await;
        Ok(())
    }

    async fn replace_files(&self, folder: &Location, staging: &Store) -> Result<(), SparkError> {
        let mut new = staging.files(Listing::ALL).await?;
        new.retain(|file| !is_directory_marker(&file.key));
        // Below the staging directory, a lost worker may have left files in one of its own.
        new.retain(|file| file.key.split('/').all(|name| !name.starts_with('_') || name.contains('=')));
        let mut old = self.old.clone();
        // A new directory may have taken the place of an old file or link already.
        old.retain(|file| !folder.local().is_some_and(|root| local::is_real_directory(&root.join(file))));
        Store::new(folder.clone()).delete(old).await?;

        match folder.clone() {
            Location::Local(root) => {
                let replacement = self.clone();
                blocking(move || replacement.move_files(&root, &new)).await?;
            }
            Location::Remote(root) => {
                let staged = root.join(&self.staging);
                let copies =
                    Vec::from_iter(new.iter().map(|it| copy(staged.join(&it.key), root.join(&it.key), it.size)));
                let copies = futures::stream::iter(copies).buffer_unordered(REQUESTS_IN_FLIGHT_MAX);
                copies.boxed().try_collect::<()>().await?;
            }
        }
        if self.is_unmarked {
            return Ok(());
        }
        catalog::replace(&folder.join(SUCCESS_MARKER), Vec::new()).await
    }

    /// Blocks.
    fn move_files(&self, root: &Path, new: &[StoredFile]) -> Result<(), SparkError> {
        let mut changed = Vec::from_iter(self.old.iter().map(|file| root.join(file)));
        for file in new {
            let staged = root.join(&self.staging).join(&file.key);
            match local::move_file(&staged, &root.join(&file.key)) {
                Err(error) if error.kind() == ErrorKind::NotFound && !local::exists(&staged) => {}
                moved => moved.map_err(|error| io_error("move", &staged, &error))?,
            }
        }
        changed.iter().for_each(|file| local::remove_empty_parents(file, root));
        changed.extend(new.iter().map(|file| root.join(&file.key)));
        let changed = durable::with_directories(&changed, root);
        durable::sync_names(&Vec::from_iter(changed.iter().map(PathBuf::as_path)))
    }
}

/// Copies an object of this size within its bucket. Its bytes do not leave the store.
pub async fn copy(from: Remote, to: Remote, size: u64) -> Result<(), SparkError> {
    to.client().copy(from.key(), to.key()).await.map_err(remote_error)?;
    // A store may respond before it has finished the copy.
    match to.client().head(to.key()).await.map_err(remote_error)?.size == size {
        true => Ok(()),
        false => Err(SparkError::plain(Exception::Spark, format!("The copy of {from} to {to} is incomplete."))),
    }
}
