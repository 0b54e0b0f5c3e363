//! The `_SUCCESS` files of earlier writes. Each is removed before a new file appears in or below its folder, so that none
//! is ever beside a part of a result.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_store::{SUCCESS_MARKER, Store, catalog, is_denied};
use andiron_values::SparkError;
use tokio::sync::Mutex;

/// The default has no markers.
#[derive(Default)]
pub(super) struct Markers {
    folder: Option<Store>,
    is_append: bool,
    state: Arc<Mutex<State>>,
}

/// Paths are relative to the folder of the write.
#[derive(Default)]
struct State {
    /// The markers that may exist.
    remaining: BTreeSet<PathBuf>,
    /// With their content.
    removed: Vec<(PathBuf, Vec<u8>)>,
}

impl Markers {
    /// The folder's own marker, because an append does not list the folder.
    pub(super) fn of_append(folder: &Store) -> Self {
        Self { is_append: true, ..Self::among(folder, &[SUCCESS_MARKER.into()]) }
    }

    pub(super) fn among(folder: &Store, files: &[PathBuf]) -> Self {
        let remaining = files.iter().filter(|file| file.ends_with(SUCCESS_MARKER)).cloned().collect();
        let state = Arc::new(Mutex::new(State { remaining, removed: Vec::new() }));
        Self { folder: Some(folder.clone()), is_append: false, state }
    }

    /// Removes the markers of a subfolder and of the folders above it.
    pub(super) async fn remove_above(&self, subfolder: &Path) -> Result<(), SparkError> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let mut state = Arc::clone(&self.state).lock_owned().await;
        let mut markers: Vec<_> = subfolder.ancestors().map(|above| above.join(SUCCESS_MARKER)).collect();
        markers.retain(|marker| state.remaining.contains(marker));
        if markers.is_empty() {
            return Ok(());
        }

        // The task outlives a cancelled caller and holds the lock, so that no deletion takes effect after `restore`.
        let (folder, is_append) = (folder.clone(), self.is_append);
        let task = tokio::spawn(async move {
            for marker in markers {
                let content = remove(&folder, &marker, is_append).await?;
                state.remaining.remove(&marker);
                state.removed.extend(content.map(|content| (marker, content)));
            }
            Ok(())
        });
        task.await.map_err(|error| SparkError::internal(format!("the removal of _SUCCESS ended: {error}")))?
    }

    /// Puts the removed markers back, after a failed write has deleted all its files.
    pub(super) async fn restore(&self) {
        let Some(folder) = &self.folder else { return };
        for (marker, content) in self.state.lock().await.removed.drain(..) {
            if let Err(error) = catalog::replace(&folder.root().join(marker), content).await {
                tracing::warn!(folder = %folder.root(), %error, "cannot restore _SUCCESS after a failed write");
            }
        }
    }
}

/// Returns the content of the marker, if there was one that could be read.
async fn remove(folder: &Store, marker: &Path, is_append: bool) -> Result<Option<Vec<u8>>, SparkError> {
    let delete = || folder.delete(vec![marker.to_owned()]);
    let removal = async {
        let content = folder.get(&marker.to_string_lossy()).await?;
        if content.is_some() {
            delete().await?;
        }
        Ok(content)
    };
    match removal.await {
        // Credentials that may only add objects suffice for an append. One refusal does not prove that these are such.
        Err(error) if is_append && is_denied(&error) => match delete().await {
            Err(error) if is_denied(&error) => {
                tracing::warn!(folder = %folder.root(), %error, "cannot remove _SUCCESS; it stays during the append");
                Ok(None)
            }
            result => result.map(|()| None),
        },
        result => result,
    }
}
