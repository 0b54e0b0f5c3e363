//! Operations that only the local file system has, or that callers need without a task of the runtime. All of them
//! block, and none syncs: [`crate::durable`] does that when a commit names the files.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// False also if that cannot be determined. Like [`is_file`] and [`is_directory`], it follows symbolic links.
pub fn exists(path: &Path) -> bool {
    path.exists()
}

pub fn is_file(path: &Path) -> bool {
    path.is_file()
}

pub fn is_directory(path: &Path) -> bool {
    path.is_dir()
}

/// False for a symbolic link to a directory.
pub(crate) fn is_real_directory(path: &Path) -> bool {
    path.is_dir() && !path.is_symlink()
}

pub fn metadata(path: &Path) -> io::Result<Metadata> {
    path.metadata()
}

pub fn canonicalize(path: &Path) -> io::Result<PathBuf> {
    path.canonicalize()
}

/// Opens a file for reading.
pub fn open(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Waits until no other thread or process has the lock of a directory, and holds it until the result is dropped. A file
/// system without locks excludes nothing.
pub fn lock(directory: &Path) -> io::Result<File> {
    let file = File::open(directory)?;
    if let Err(error) = file.lock() {
        tracing::debug!(%error, "cannot lock a directory; other processes are not excluded");
    }
    Ok(file)
}

pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    std::fs::read(path)
}

/// The names in a directory, in no order.
pub fn names(directory: &Path) -> io::Result<impl Iterator<Item = io::Result<OsString>> + use<>> {
    Ok(std::fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name())))
}

/// The files at any depth below a directory, without hidden files and directories. Follows symbolic links.
pub fn visible_files(directory: &Path, is_hidden: fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    walk(directory, &|name| is_hidden(&name.to_string_lossy()), Path::is_dir)
}

/// All files at any depth below a directory. A symbolic link counts as a file, so that deleting the result deletes
/// nothing outside the directory.
pub fn all_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    walk(directory, &|_| false, is_real_directory)
}

fn walk(directory: &Path, skips: &dyn Fn(&OsStr) -> bool, descends: fn(&Path) -> bool) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for name in names(directory)? {
        let name = name?;
        if skips(&name) {
            continue;
        }

        let path = directory.join(name);
        if descends(&path) { files.extend(walk(&path, skips, descends)?) } else { files.push(path) }
    }
    Ok(files)
}

/// Creates a directory and its ancestors, if they are missing.
pub fn create_directory(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)
}

fn create_parent(file: &Path) -> io::Result<()> {
    file.parent().map_or(Ok(()), create_directory)
}

/// Creates or truncates a file, and creates its directory if that is missing. Not atomic.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    create_parent(path)?;
    std::fs::write(path, content)
}

/// Creates a file and its directories below `directory`, which must exist, and returns it with its full path.
pub fn create_below(directory: &Path, name: &str) -> io::Result<(File, PathBuf)> {
    metadata(directory)?;
    let path = directory.join(name);
    create_parent(&path)?;
    Ok((File::create(&path)?, path))
}

/// Creates the target's directory if that is missing. The file appears in one piece, also if a symbolic link leads to
/// another file system.
pub(crate) fn move_file(from: &Path, to: &Path) -> io::Result<()> {
    create_parent(to)?;
    match std::fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            let hidden = to.with_file_name(format!(".{}.tmp", uuid::Uuid::new_v4()));
            std::fs::copy(from, &hidden)?;
            // The original may be durable.
            File::open(&hidden)?.sync_all()?;
            std::fs::rename(hidden, to)?;
            remove_file(from)
        }
        renamed => renamed,
    }
}

pub fn remove_file(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)
}

/// Removes the directories between a deleted file and `root` that are empty now.
pub fn remove_empty_parents(file: &Path, root: &Path) {
    for directory in file.ancestors().skip(1) {
        if directory == root || std::fs::remove_dir(directory).is_err() {
            return;
        }
    }
}

/// A hidden directory that holds the files of a write until all are complete. Dropping it removes the files that were
/// not published.
pub struct StagingDirectory {
    path: PathBuf,
    target: PathBuf,
}

impl StagingDirectory {
    /// Creates it in `target`, which is created too if it is missing. Does not block.
    pub async fn create(target: &Path, name: &str) -> io::Result<Self> {
        let staging = Self { path: target.join(name), target: target.to_owned() };
        tokio::fs::create_dir_all(&staging.path).await?;
        Ok(staging)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Moves a file to the same relative path in the target directory.
    pub fn publish(&self, name: &str) -> io::Result<()> {
        move_file(&self.path.join(name), &self.target.join(name))
    }
}

impl Drop for StagingDirectory {
    fn drop(&mut self) {
        // Readers skip it if it stays.
        let _ = std::fs::remove_dir_all(&self.path);
    }
}

/// Distinguishes a directory from one that is later created at the same path. It keeps the directory open, so that a
/// new one cannot get its inode number.
pub struct DirectoryIdentity(File);

impl DirectoryIdentity {
    pub fn of(directory: &Path) -> io::Result<Self> {
        File::open(directory).map(Self)
    }

    /// Whether the path still leads to this directory.
    pub fn is_at(&self, path: &Path) -> io::Result<bool> {
        let inode = self.0.metadata()?.ino();
        Ok(path.metadata().is_ok_and(|present| present.ino() == inode))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_published_files_outlive_a_staging_directory() {
        let root = tempfile::tempdir().unwrap();
        let target = root.path().join("out");
        let staging = StagingDirectory::create(&target, "_temporary").await.unwrap();
        for name in ["k=1/a", "k=2/b"] {
            create_below(staging.path(), name).unwrap();
        }

        staging.publish("k=1/a").unwrap();
        drop(staging);
        assert_eq!(all_files(&target).unwrap(), [target.join("k=1/a")]);

        remove_file(&target.join("k=1/a")).unwrap();
        remove_empty_parents(&target.join("k=1/a"), &target);
        assert_eq!(names(&target).unwrap().count(), 0);
    }

    #[test]
    fn symbolic_links_are_followed_only_for_reading() {
        let root = tempfile::tempdir().unwrap();
        let (table, other) = (root.path().join("table"), root.path().join("other"));
        write(&table.join(".hidden"), b"").unwrap();
        write(&other.join("file"), b"").unwrap();
        std::os::unix::fs::symlink(&other, table.join("link")).unwrap();

        assert_eq!(visible_files(&table, |name| name.starts_with('.')).unwrap(), [table.join("link/file")]);
        let mut all = all_files(&table).unwrap();
        all.sort();
        assert_eq!(all, [table.join(".hidden"), table.join("link")]);
    }
}
