//! The OS file system, with a bounded pool of descriptors. A handle reopens its file if its descriptor was evicted.
//!
//! Running out of descriptors is never reported as an error of the disk: the pool closes files of its own and tries again, and
//! if it has none the operation waits, as it would for a slow disk.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use rustix::fs::FlockOperation;

use super::shortage::{ShortageLog, is_shortage, open_files_limit};
use super::{DirEntry, DirLock, Disk, DiskFile, OpenMode, Space, file_system, secrets};
use crate::limits::{OPEN_FILES_MAX, OPEN_FILES_RESERVED, OPEN_FILES_SHARE, OPEN_RETRY_MS};

/// The maximum number of buffers per `pwritev` (`IOV_MAX` on Linux).
const PARTS_MAX: usize = 1_024;

static SYNCS: AtomicBool = AtomicBool::new(true);

fn if_syncing(sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    if SYNCS.load(Ordering::Relaxed) { sync() } else { Ok(()) }
}

/// The machine's file system.
#[derive(Clone, Debug)]
pub struct RealDisk {
    pool: Arc<OpenFilePool>,
}

impl RealDisk {
    /// A disk whose pool is sized by the process's limit of open files. Clones share the pool.
    pub fn new() -> Self {
        Self::with_open_files_max(OPEN_FILES_RESERVED.min(open_files_limit() / OPEN_FILES_SHARE))
    }

    /// A disk whose pool holds up to `max` descriptors.
    pub fn with_open_files_max(max: usize) -> Self {
        let reserved = max.max(1);
        let pool = OpenFilePool { reserved, max: reserved.into(), clock: AtomicU64::new(0), open: Mutex::default() };
        RealDisk { pool: Arc::new(pool) }
    }

    /// From now on, no disk of this process makes anything durable. For logs that are deleted when it ends.
    pub fn stop_syncing() {
        SYNCS.store(false, Ordering::Relaxed);
    }

    /// The size of the pool without borrowed descriptors.
    pub fn open_files_max(&self) -> usize {
        self.pool.reserved
    }

    /// Lets the pool use so many further descriptors from now on. It closes files if it has more.
    pub fn lend_descriptors(&self, count: usize) {
        let max = self.pool.reserved.saturating_add(count).min(OPEN_FILES_MAX).max(self.pool.reserved);
        let mut open = self.pool.open.lock();
        self.pool.max.store(max, Ordering::Relaxed);
        while open.len() > max {
            self.pool.make_room(&mut open);
        }
    }

    /// Descriptors open now.
    pub fn open_files(&self) -> usize {
        self.pool.open.lock().iter().filter(|file| is_open(file)).count()
    }
}

impl Default for RealDisk {
    fn default() -> Self {
        Self::new()
    }
}

/// An LRU pool of open descriptors. A descriptor in use by sendfile stays open after eviction until it is released.
#[derive(Debug)]
pub struct OpenFilePool {
    reserved: usize,
    /// With the borrowed descriptors.
    max: AtomicUsize,
    clock: AtomicU64,
    open: Mutex<Vec<Weak<PooledFile>>>,
}

impl OpenFilePool {
    /// Adds a newly opened file, evicting the least recently used ones if the pool is full.
    fn admit(&self, file: &Arc<PooledFile>) {
        let mut open = self.open.lock();
        if open.len() >= self.max.load(Ordering::Relaxed) {
            self.make_room(&mut open);
        }
        open.push(Arc::downgrade(file));
    }

    /// Frees at least a sixteenth of the pool, so that the next files are admitted without a search.
    fn make_room(&self, open: &mut Vec<Weak<PooledFile>>) {
        open.retain(is_open);
        let max = self.max.load(Ordering::Relaxed);
        if open.len() >= max - max / 16 {
            self.evict(open);
        }
    }

    /// Closes the least recently used files, a sixteenth of the pool at a time to amortize the search.
    fn evict(&self, open: &mut Vec<Weak<PooledFile>>) {
        let mut by_age: Vec<(u64, Arc<PooledFile>)> =
            open.iter().filter_map(|f| f.upgrade().map(|f| (f.used.load(Ordering::Relaxed), f))).collect();
        by_age.sort_unstable_by_key(|(used, _)| *used);
        by_age.iter().take(open.len() / 16 + 1).for_each(|(_, old)| old.close());
        open.retain(is_open);
    }

    /// Repeats an operation that needs a descriptor until it gets one. The caller holds no file's lock.
    fn with_descriptor<T>(&self, mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        static SHORTAGE: ShortageLog = ShortageLog::new();
        loop {
            match operation() {
                Err(error) if is_shortage(&error) => SHORTAGE.warn(format_args!(
                    "cannot open a file: {error}; closing others and trying again. The limit of open files is {}",
                    open_files_limit()
                )),
                result => return result,
            }

            let mut open = self.open.lock();
            if open.is_empty() {
                drop(open);
                std::thread::sleep(Duration::from_millis(OPEN_RETRY_MS));
            } else {
                self.evict(&mut open);
            }
        }
    }
}

fn is_open(file: &Weak<PooledFile>) -> bool {
    file.upgrade().is_some_and(|file| file.state.lock().file.is_some())
}

#[derive(Debug)]
struct PooledFile {
    pool: Arc<OpenFilePool>,
    used: AtomicU64,
    writable: bool,
    me: Weak<PooledFile>,
    state: Mutex<FileState>,
}

#[derive(Debug)]
struct FileState {
    path: PathBuf,
    file: Option<Arc<File>>,
}

impl PooledFile {
    fn file(&self) -> io::Result<Arc<File>> {
        self.pool.with_descriptor(|| self.try_file())
    }

    fn try_file(&self) -> io::Result<Arc<File>> {
        self.used.store(self.pool.clock.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
        let mut state = self.state.lock();
        if let Some(file) = &state.file {
            return Ok(file.clone());
        }
        let file = Arc::new(OpenOptions::new().read(true).write(self.writable).open(&state.path)?);
        state.file = Some(file.clone());
        drop(state);
        if let Some(me) = self.me.upgrade() {
            self.pool.admit(&me);
        }
        Ok(file)
    }
}

impl DiskFile for PooledFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        loop {
            match self.file()?.read_at(buf, at) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn write_at(&self, parts: &[IoSlice<'_>], mut at: u64) -> io::Result<()> {
        let file = self.file()?;
        for parts in parts.chunks(PARTS_MAX) {
            let whole: usize = parts.iter().map(|p| p.len()).sum();
            let mut written = 0;
            while written == 0 && whole > 0 {
                match rustix::io::pwritev(&*file, parts, at) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(n) => written = n,
                    Err(rustix::io::Errno::INTR) => {}
                    Err(e) => return Err(e.into()),
                }
            }
            // After a short write (a nearly full disk), write the remaining buffers one at a time.
            if written < whole {
                let mut skip = written;
                let mut place = at + written as u64;
                for part in parts {
                    let part: &[u8] = part;
                    if skip >= part.len() {
                        skip -= part.len();
                        continue;
                    }
                    file.write_all_at(&part[skip..], place)?;
                    place += (part.len() - skip) as u64;
                    skip = 0;
                }
            }
            at += whole as u64;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        if_syncing(|| self.file()?.sync_data())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.file()?.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file()?.set_len(len)
    }

    fn moved(&self, to: &Path) {
        self.state.lock().path = to.to_path_buf();
    }

    fn close(&self) {
        self.state.lock().file = None;
    }

    fn lend(&self) -> io::Result<Option<Arc<File>>> {
        self.file().map(Some)
    }
}

/// Lock files held by this process. `fcntl` locks are per process: locking twice would succeed, and closing either descriptor
/// would release the lock.
static HELD: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct HeldLock {
    path: PathBuf,
    _file: File,
}

impl DirLock for HeldLock {}

impl Drop for HeldLock {
    fn drop(&mut self) {
        HELD.lock().retain(|held| *held != self.path);
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).mode(secrets::mode(path));
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => _ = options.write(true),
            OpenMode::Create => _ = options.write(true).create(true).truncate(false),
            OpenMode::Truncate => _ = options.write(true).create(true).truncate(true),
        }
        let file = Arc::new(self.pool.with_descriptor(|| options.open(path))?);
        let pooled = Arc::new_cyclic(|me| PooledFile {
            pool: self.pool.clone(),
            used: AtomicU64::new(self.pool.clock.fetch_add(1, Ordering::Relaxed)),
            writable: mode != OpenMode::Read,
            me: me.clone(),
            state: Mutex::new(FileState { path: path.to_path_buf(), file: Some(file) }),
        });
        self.pool.admit(&pooled);
        Ok(pooled)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in self.pool.with_descriptor(|| std::fs::read_dir(dir))? {
            let entry = entry?;
            // Skip names that are not UTF-8; the broker creates none.
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
            }
        }
        entries.sort_unstable();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        std::fs::create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.pool.with_descriptor(|| std::fs::remove_dir_all(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if_syncing(|| self.pool.with_descriptor(|| File::open(dir))?.sync_all())
    }

    fn sync_file_systems(&self, dirs: &[PathBuf]) -> io::Result<()> {
        let by_device = dirs.iter().map(|dir| Ok((std::fs::metadata(dir)?.dev(), dir)));
        let by_device = by_device.collect::<io::Result<BTreeMap<_, _>>>()?;
        let sync = |dir| if_syncing(|| file_system::sync(&self.pool.with_descriptor(|| File::open(dir))?));
        by_device.into_values().try_for_each(sync)
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn space(&self, dir: &Path) -> Option<Space> {
        let found = rustix::fs::statvfs(dir).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Some(Space { total: bytes(found.f_blocks), usable: bytes(found.f_bavail) })
    }

    fn make_secrets_private(&self, log_dir: &Path) {
        secrets::make_private(log_dir);
    }

    fn file_size(&self, path: &Path) -> io::Result<u64> {
        Ok(std::fs::metadata(path)?.len())
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        let modified = std::fs::metadata(path)?.modified()?;
        Ok(modified.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis().min(i64::MAX as u128) as i64))
    }

    fn set_modified_ms(&self, path: &Path, ms: i64) -> io::Result<()> {
        let modified = UNIX_EPOCH + Duration::from_millis(ms.max(0).unsigned_abs());
        self.pool.with_descriptor(|| OpenOptions::new().write(true).open(path))?.set_modified(modified)
    }

    fn try_lock(&self, path: &Path) -> io::Result<Option<Box<dyn DirLock>>> {
        let path = std::path::absolute(path)?;
        let mut held = HELD.lock();
        if held.contains(&path) {
            return Ok(None);
        }
        let open = || OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
        let file = self.pool.with_descriptor(open)?;
        match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {
                held.push(path.clone());
                Ok(Some(Box::new(HeldLock { path, _file: file })))
            }
            Err(rustix::io::Errno::ACCESS | rustix::io::Errno::AGAIN) => Ok(None),
            Err(e) => Err(e.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_keeps_files_open_with_borrowed_descriptors_and_returns_them() {
        let (folder, disk) = (tempfile::tempdir().unwrap(), RealDisk::with_open_files_max(8));
        disk.lend_descriptors(92);
        let open = |number: u8| disk.open(&folder.path().join(number.to_string()), OpenMode::Create).unwrap();
        let files: Vec<_> = (0..100).map(open).collect();
        assert_eq!(disk.open_files(), 100);

        disk.lend_descriptors(2);
        assert!(files.iter().all(|file| disk.open_files() <= 10 && file.size().is_ok()));
    }
}
