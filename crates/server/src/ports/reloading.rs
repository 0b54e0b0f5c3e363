//! A value that is read from files, and again after they have changed.

use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use parking_lot::Mutex;

/// A file's inode, size and time of change; none if it is missing.
type Version = Option<(u64, u64, i64, i64)>;

pub(crate) struct Reloading<T> {
    files: Vec<String>,
    load: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    current: Mutex<(Vec<Version>, Arc<T>)>,
}

impl<T> Reloading<T> {
    pub(crate) fn new(
        files: Vec<String>,
        load: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let current = Mutex::new((versions(&files), Arc::new(load()?)));
        Ok(Reloading { files, load: Box::new(load), current })
    }

    /// The value of the files as they are now, or the last valid one.
    pub(crate) fn get(&self) -> Arc<T> {
        let latest = versions(&self.files);
        let (loaded, value) = &mut *self.current.lock();
        if *loaded != latest {
            *loaded = latest;
            let files = self.files.join(",");
            match (self.load)() {
                Ok(new) => {
                    *value = Arc::new(new);
                    tracing::info!(files, "reloaded changed files");
                }
                Err(error) => {
                    tracing::error!(files, error, "cannot reload changed files; the previous content stays in use")
                }
            }
        }
        Arc::clone(value)
    }
}

fn versions(files: &[String]) -> Vec<Version> {
    let version = |file| std::fs::metadata(file).ok().map(|it| (it.ino(), it.size(), it.ctime(), it.ctime_nsec()));
    files.iter().map(version).collect()
}
