//! File operations that survive a power loss. Checkpoints and the logs of Delta tables and file sinks are written
//! through them.
//!
//! A file's content is durable after the file was synced, its name after its directory was synced; nothing else is
//! assumed. A process that finds a file of a killed process must sync the directory itself before it relies on the
//! file.

use std::collections::BTreeSet;
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use andiron_values::limits::CONCURRENT_SYNCS_MAX;
use andiron_values::{Exception, SparkError};
use futures::{StreamExt, TryStreamExt};

use super::blocking;

/// The modes of new files, before the umask.
const SHARED: u32 = 0o666;
const PRIVATE: u32 = 0o600;

/// An operation that determines which data survives a power loss.
#[derive(Debug, Clone, Copy)]
pub enum Operation {
    Sync,
    Rename,
}

#[cfg(feature = "tested")]
type Hook = fn(Operation, &Path) -> io::Result<()>;

/// Set only by crash tests. It is called before each operation, and may make it fail.
#[cfg(feature = "tested")]
pub static TEST_HOOK: std::sync::OnceLock<Hook> = std::sync::OnceLock::new();

#[cfg(feature = "tested")]
fn before(operation: Operation, path: &Path) -> io::Result<()> {
    TEST_HOOK.get().map_or(Ok(()), |hook| hook(operation, path))
}

#[cfg(not(feature = "tested"))]
fn before(_operation: Operation, _path: &Path) -> io::Result<()> {
    Ok(())
}

/// An I/O error as Spark reports it; `action` is a verb.
pub fn io_error(action: &str, path: &Path, error: &io::Error) -> SparkError {
    SparkError::plain(Exception::Spark, format!("java.io.IOException: cannot {action} {}: {error}", path.display()))
}

/// Syncs a file or directory. Blocks.
fn sync(path: &Path) -> Result<(), SparkError> {
    let run = || {
        before(Operation::Sync, path)?;
        File::open(path)?.sync_all()
    };

    // Some file systems cannot sync directories, and those above the user's own need not be readable.
    let is_refusal = |kind| {
        use ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
        matches!(kind, InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported)
    };
    match run() {
        Err(error) if is_refusal(error.kind()) && path.is_dir() => Ok(()),
        result => result.map_err(|error| io_error("sync", path, &error)),
    }
}

/// Syncs files and directories concurrently, so that the file system can commit them together.
pub async fn sync_all(paths: BTreeSet<PathBuf>) -> Result<(), SparkError> {
    let syncs: Vec<_> = paths.into_iter().map(|path| blocking(move || sync(&path))).collect();
    futures::stream::iter(syncs).buffer_unordered(CONCURRENT_SYNCS_MAX).try_collect().await
}

/// The files and the directories above them, up to and including `root`.
pub fn with_directories(files: &[PathBuf], root: &Path) -> BTreeSet<PathBuf> {
    let paths = files.iter().flat_map(|file| file.ancestors()).filter(|path| path.starts_with(root));
    paths.map(Path::to_owned).collect()
}

/// Creates a directory if it is missing, and makes its path and its present entries durable.
pub async fn open_directory(directory: &Path) -> Result<(), SparkError> {
    tokio::fs::create_dir_all(directory).await.map_err(|error| io_error("create", directory, &error))?;
    sync_all(directory.ancestors().map(Path::to_owned).collect()).await
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs the directory of a file.
pub async fn sync_name(path: &Path) -> Result<(), SparkError> {
    sync_all(BTreeSet::from([parent(path).to_owned()])).await
}

/// Creates a directory and those above it, if they are missing. Blocks.
pub fn create_directory(directory: &Path) -> Result<(), SparkError> {
    let missing: Vec<&Path> =
        directory.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.is_dir()).collect();
    if !missing.is_empty() {
        std::fs::create_dir_all(directory).map_err(|error| io_error("create", directory, &error))?;
    }
    missing.into_iter().try_for_each(|created| sync(parent(created)))
}

/// Removes a file, if it exists. Blocks.
pub fn remove_file(path: &Path) -> Result<(), SparkError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io_error("remove", path, &error)),
        Ok(()) => sync(parent(path)),
    }
}

/// Renames a file or directory atomically; false if the new name is taken. After an error it may have either name.
/// Blocks.
pub fn rename(from: &Path, to: &Path) -> Result<bool, SparkError> {
    create_directory(parent(to))?;
    match rename_if_absent(from, to) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(false),
        result => result.map_err(|error| io_error("rename", from, &error))?,
    }
    sync_names(&[to, from])?;
    // The old name stays if the new one is a hard link.
    remove_file(from).map(|()| true)
}

/// Syncs the directories of files, those that exist. Blocks.
pub fn sync_names(paths: &[&Path]) -> Result<(), SparkError> {
    let directories = BTreeSet::from_iter(paths.iter().map(|path| parent(path)));
    directories.into_iter().filter(|directory| directory.is_dir()).try_for_each(sync)
}

/// Content under a hidden name. It is removed on drop unless it was published.
pub struct StagedFile {
    path: PathBuf,
    mode: u32,
}

impl StagedFile {
    /// Writes the content durably beside `target`, while it syncs the files and directories that the content refers to.
    pub async fn new(target: &Path, content: Vec<u8>, referred: BTreeSet<PathBuf>) -> Result<Self, SparkError> {
        let target = target.to_owned();
        let write = blocking(move || Self::write(&target, &content, SHARED));
        let (staged, synced) = futures::join!(write, sync_all(referred));
        synced.and(staged)
    }

    fn write(target: &Path, content: &[u8], mode: u32) -> Result<Self, SparkError> {
        let mut staged = Self::beside(target)?;
        staged.mode = mode;
        staged.append(target, content)?;
        sync(&staged.path)?;
        Ok(staged)
    }

    /// Chooses the hidden name; the first append creates the file. Blocks.
    pub(crate) fn beside(target: &Path) -> Result<Self, SparkError> {
        let directory = parent(target);
        create_directory(directory)?;

        let name = target.file_name().unwrap_or_default().to_string_lossy();
        Ok(Self { path: directory.join(format!(".{name}.{}.tmp", uuid::Uuid::new_v4())), mode: SHARED })
    }

    /// Does not sync. Blocks.
    pub(crate) fn append(&self, target: &Path, content: &[u8]) -> Result<(), SparkError> {
        let file = File::options().create(true).append(true).mode(self.mode).open(&self.path);
        file.and_then(|mut file| file.write_all(content)).map_err(|error| io_error("write", target, &error))
    }

    /// Appends the rest of the content, and makes the file durable under its name; false if the name is taken.
    pub(crate) async fn finish(self, target: &Path, rest: Vec<u8>) -> Result<bool, SparkError> {
        let path = target.to_owned();
        let staged = blocking(move || self.append(&path, &rest).and_then(|()| sync(&self.path)).map(|()| self)).await?;
        staged.publish_durably(target).await
    }

    /// Publishes the file and syncs its name; false if the name is taken.
    pub async fn publish_durably(self, target: &Path) -> Result<bool, SparkError> {
        let created = self.publish(target)?;
        drop(self);
        sync_name(target).await?;
        Ok(created)
    }

    /// Gives the file a name in its directory, atomically; false if the name is taken. The caller syncs the name.
    /// After an error the file may have the name.
    ///
    /// It runs on the caller's thread, so that a task that was cancelled cannot publish a file afterwards.
    pub fn publish(&self, target: &Path) -> Result<bool, SparkError> {
        match rename_if_absent(&self.path, target) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(io_error("write", target, &error)),
        }
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        // Readers skip hidden files, so one that stays does no harm.
        let _ = std::fs::remove_file(&self.path);
    }
}

fn rename_if_absent(from: &Path, to: &Path) -> io::Result<()> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    let is_unsupported = |result: &io::Result<()>| {
        use ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
        result.as_ref().is_err_and(|error| matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported))
    };
    before(Operation::Rename, to)?;

    let renamed = renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).map_err(io::Error::from);
    if !is_unsupported(&renamed) {
        return renamed;
    }

    // NFS has only hard links.
    let linked = std::fs::hard_link(from, to);
    if !is_unsupported(&linked) {
        return linked;
    }

    // Some FUSE file systems have neither; like Hadoop's local file system, this does not exclude another process.
    if to.try_exists()? { Err(ErrorKind::AlreadyExists.into()) } else { std::fs::rename(from, to) }
}

/// Creates a file atomically, after the files and directories that it refers to are durable; false if it exists.
pub async fn create(path: &Path, content: Vec<u8>, referred: BTreeSet<PathBuf>) -> Result<bool, SparkError> {
    StagedFile::new(path, content, referred).await?.publish_durably(path).await
}

/// Creates a file that only its owner may read, atomically; false if it exists.
pub(crate) async fn create_private(path: &Path, content: &[u8]) -> Result<bool, SparkError> {
    StagedFile::write(path, content, PRIVATE)?.publish_durably(path).await
}

/// Creates or replaces a file atomically. Blocks.
pub fn replace(path: &Path, content: &[u8]) -> Result<(), SparkError> {
    replace_with(path, StagedFile::write(path, content, SHARED)?)
}

/// The same for a file that only its owner may read, from its first byte.
pub fn replace_private(path: &Path, content: &[u8]) -> Result<(), SparkError> {
    replace_with(path, StagedFile::write(path, content, PRIVATE)?)
}

/// Creates or replaces a file atomically, but not durably. Blocks.
pub(crate) fn replace_unsynced(path: &Path, content: &[u8]) -> Result<(), SparkError> {
    let staged = StagedFile::beside(path)?;
    staged.append(path, content)?;
    std::fs::rename(&staged.path, path).map_err(|error| io_error("write", path, &error))
}

/// Takes the permissions of other users from the files in a directory, if it exists. A failure is logged. Blocks.
pub fn make_files_private(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let is_shared = entry.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o077 != 0);
        if is_shared && let Err(error) = std::fs::set_permissions(entry.path(), Permissions::from_mode(PRIVATE)) {
            let path = entry.path().display().to_string();
            tracing::warn!(path, %error, "cannot make the file private; other users may read its secrets");
        }
    }
}

fn replace_with(path: &Path, staged: StagedFile) -> Result<(), SparkError> {
    let rename = || {
        before(Operation::Rename, path)?;
        std::fs::rename(&staged.path, path)
    };
    rename().map_err(|error| io_error("write", path, &error))?;
    sync(parent(path))
}
