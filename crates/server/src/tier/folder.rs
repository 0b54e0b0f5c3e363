//! Objects as files below a folder, which all brokers of a cluster must share.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use bytes::Bytes;

use andiron_broker::Content;

use super::{Objects, blocking};

pub(super) struct Folder {
    root: PathBuf,
}

impl Folder {
    /// `path` follows `file:`. The folder must exist: one that is created here could hide a disk that is not mounted.
    pub(super) fn new(path: &str) -> Result<Folder, String> {
        let root = PathBuf::from(path.strip_prefix("//").unwrap_or(path));
        match root.canonicalize() {
            Ok(root) if root.is_dir() => Ok(Folder { root }),
            _ => Err(format!("{} is not a folder; create it first", root.display())),
        }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.root.join(key.trim_start_matches('/'))
    }
}

/// The folders between the root and a file, the innermost first.
fn folders<'a>(root: &'a Path, file: &'a Path) -> impl Iterator<Item = &'a Path> {
    file.ancestors().skip(1).take_while(move |folder| *folder != root)
}

fn write(root: &Path, path: &Path, mut content: Content) -> io::Result<()> {
    for folder in folders(root, path).collect::<Vec<_>>().into_iter().rev() {
        fs::create_dir(folder)
            .or_else(|error| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })?;
    }
    let mut file = File::create(path)?;
    content.try_for_each(|piece| file.write_all(&piece?))?;
    file.sync_data()?;
    folders(root, path).chain([root]).try_for_each(|folder| File::open(folder)?.sync_all())
}

fn read(path: &Path, range: Option<Range<u64>>) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let Range { start, end } = range.unwrap_or(0..size);
    let mut bytes = Vec::with_capacity(end.min(size).saturating_sub(start) as usize);
    file.seek(SeekFrom::Start(start))?;
    file.take(end - start).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

fn remove(root: &Path, paths: &[PathBuf]) -> io::Result<()> {
    // Without the root, a missing file says nothing.
    fs::metadata(root)?;
    for path in paths {
        fs::remove_file(path).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    // The keys of one request are in one folder. The first one that is not empty records the removals.
    let is_left = |folder: &&Path| fs::remove_dir(folder).is_err_and(|error| error.kind() != ErrorKind::NotFound);
    let left = paths.first().and_then(|path| folders(root, path).find(is_left));
    File::open(left.unwrap_or(root))?.sync_all()
}

#[async_trait]
impl Objects for Folder {
    async fn put(&self, key: String, content: Content) -> Result<(), String> {
        let (root, path) = (self.root.clone(), self.path(&key));
        blocking(move || write(&root, &path, content)).await
    }

    async fn get(&self, key: String, range: Option<Range<u64>>) -> Result<Bytes, String> {
        let path = self.path(&key);
        blocking(move || read(&path, range)).await
    }

    async fn delete(&self, keys: Vec<String>) -> Result<(), String> {
        let (root, paths) = (self.root.clone(), keys.iter().map(|key| self.path(key)).collect::<Vec<_>>());
        blocking(move || remove(&root, &paths)).await
    }
}
