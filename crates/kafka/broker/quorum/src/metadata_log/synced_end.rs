//! `synced-end-checkpoint`: how far the metadata log was durable, and so may have been acknowledged to a leader.
//!
//! A log that ends before this position has lost records; damage after it is an incomplete write. The file is overwritten after
//! each sync of the log, so it is never too high. Only a voter that has peers syncs it; elsewhere a power loss may leave it too low.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_replication::quorum::LogPosition;
use andiron_storage::disk::read_small;
use andiron_storage::{Disk, DiskFile, OpenMode};

const FILE: &str = "synced-end-checkpoint";

pub(super) struct SyncedEnd {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Option<Arc<dyn DiskFile>>,
    has_durable_name: bool,
    /// `None` if the file is missing or invalid.
    pub(super) position: Option<LogPosition>,
}

/// The position is written twice. After a partial write or a flipped bit, the lower copy is not too high.
fn format(LogPosition { epoch, offset }: LogPosition) -> String {
    format!("{epoch:010} {offset:020}\n").repeat(2)
}

fn parse(text: &str) -> Option<LogPosition> {
    let mut copies = text.lines().map(|line| {
        let (epoch, offset) = line.split_once(' ')?;
        Some(LogPosition { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? })
    });
    Some(copies.next()??.min(copies.next()??))
}

impl SyncedEnd {
    pub(super) fn read(disk: &Arc<dyn Disk>, dir: &Path) -> io::Result<SyncedEnd> {
        let path = dir.join(FILE);
        let position = read_small(&**disk, &path)?.and_then(|bytes| parse(&String::from_utf8_lossy(&bytes)));
        Ok(SyncedEnd { disk: Arc::clone(disk), path, file: None, has_durable_name: false, position })
    }

    /// Raises the position.
    pub(super) fn advance(&mut self, end: LogPosition, durably: bool) {
        if self.position.unwrap_or_default() < end {
            // A failure leaves a lower position or none, as a power loss does.
            let _ = if durably { self.store(end) } else { self.write(end) };
        }
    }

    /// Sets the position durably.
    pub(super) fn store(&mut self, end: LogPosition) -> io::Result<()> {
        self.write(end)?;
        self.file()?.sync_data()?;
        if let Some(dir) = self.path.parent().filter(|_| !self.has_durable_name) {
            self.disk.sync_dir(dir)?;
            self.has_durable_name = true;
        }
        Ok(())
    }

    /// Durably forgets the position, before the log is truncated. This needs no free space.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.position = None;
        if !self.disk.exists(&self.path) {
            return Ok(());
        }
        let file = self.file()?;
        file.set_len(0).and_then(|()| file.sync_data())
    }

    fn write(&mut self, end: LogPosition) -> io::Result<()> {
        self.position = Some(end);
        self.file()?.write_at(&[IoSlice::new(format(end).as_bytes())], 0)
    }

    fn file(&mut self) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.file.take().map_or_else(|| self.disk.open(&self.path, OpenMode::Create), Ok)?;
        Ok(Arc::clone(self.file.insert(file)))
    }
}
