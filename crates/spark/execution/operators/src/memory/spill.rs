//! Spill files. They are unlinked temporary files, so the OS reclaims them on close, even if the process is killed.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use andiron_values::limits::{SPILL_CHUNK_BYTES, SPILL_DISK_CHECK_BYTES, SPILL_DISK_FREE_BYTES_MIN};
use bytes::Bytes;
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::spill_file::{SpillFile, SpillWriter, TempFileFactory};
use futures::{Stream, StreamExt};

/// The spill directories, used round-robin. They are an extension of each session's configuration.
#[derive(Debug)]
pub struct SpillFolders {
    folders: Vec<PathBuf>,
    next: AtomicUsize,
}

impl SpillFolders {
    /// Defaults to the system temporary directory if `folders` is empty.
    pub(super) fn new(folders: &[PathBuf]) -> Self {
        let folders = if folders.is_empty() { vec![std::env::temp_dir()] } else { folders.to_vec() };
        Self { folders, next: AtomicUsize::new(0) }
    }

    #[expect(clippy::disallowed_methods, reason = "spill files are local and temporary")]
    pub fn create_file(&self) -> io::Result<File> {
        let folder = &self.folders[self.next.fetch_add(1, Ordering::Relaxed) % self.folders.len()];
        let created = std::fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
        created.map_err(|error| {
            let text = format!("cannot make a temporary file in {} (spark.local.dir): {error}", folder.display());
            io::Error::new(error.kind(), text)
        })
    }
}

impl TempFileFactory for SpillFolders {
    fn create_temp_file(&self, _description: &str) -> DataFusionResult<Arc<dyn SpillFile>> {
        Ok(Arc::new(UnlinkedFile { file: Arc::new(self.create_file()?), bytes: Arc::default() }))
    }
}

/// Fails if free space is low on the disk of a spill file, because the broker's logs may be on the same disk.
pub fn check_free_space(file: &File) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(file)?;
    let (free, total) = (disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize);
    if free < SPILL_DISK_FREE_BYTES_MIN.min(total / 20) {
        return Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!("No space left on device: a query that needs more than memory stops with {free} bytes free"),
        ));
    }
    Ok(())
}

struct UnlinkedFile {
    file: Arc<File>,
    bytes: Arc<AtomicU64>,
}

impl SpillFile for UnlinkedFile {
    fn size(&self) -> Option<u64> {
        Some(self.bytes.load(Ordering::Relaxed))
    }

    fn read_stream(&self) -> DataFusionResult<Pin<Box<dyn Stream<Item = DataFusionResult<Bytes>> + Send>>> {
        let file = Arc::clone(&self.file);
        let chunks = futures::stream::try_unfold(0, move |offset| {
            let file = Arc::clone(&file);
            async move {
                let read = tokio::task::spawn_blocking(move || chunk(&file, offset)).await;
                let chunk = read.map_err(|e| DataFusionError::External(Box::new(e)))??;
                let next = offset + chunk.len() as u64;
                Ok((!chunk.is_empty()).then_some((chunk, next)))
            }
        });
        Ok(chunks.boxed())
    }

    fn open_writer(&self) -> DataFusionResult<Box<dyn SpillWriter>> {
        let end = Appender { file: Arc::clone(&self.file), bytes: Arc::clone(&self.bytes), checked: None };
        Ok(Box::new(Writer(BufWriter::with_capacity(SPILL_CHUNK_BYTES, end))))
    }
}

/// Reads one chunk at position `offset`; empty at end of file.
fn chunk(file: &File, offset: u64) -> io::Result<Bytes> {
    let mut bytes = vec![0; SPILL_CHUNK_BYTES];
    let mut read = 0;
    while read < bytes.len() {
        match file.read_at(&mut bytes[read..], offset + read as u64) {
            Ok(0) => break,
            Ok(count) => read += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(read);
    Ok(bytes.into())
}

/// Appends to a spill file.
struct Appender {
    file: Arc<File>,
    bytes: Arc<AtomicU64>,
    /// The file size at the last successful free space check.
    checked: Option<u64>,
}

impl Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let offset = self.bytes.load(Ordering::Relaxed);
        if self.checked.is_none_or(|checked| offset >= checked + SPILL_DISK_CHECK_BYTES) {
            check_free_space(&self.file)?;
            self.checked = Some(offset);
        }

        self.file.write_all_at(bytes, offset)?;
        self.bytes.store(offset + bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Writer(BufWriter<Appender>);

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl SpillWriter for Writer {
    fn finish(&mut self) -> DataFusionResult<()> {
        Ok(self.0.flush()?)
    }
}
