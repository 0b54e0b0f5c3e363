//! Iterates over the batches of a file as Kafka's tool does: a truncated last batch is skipped, and an invalid length
//! is an error.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use andiron_protocol::batch::{Batch, BatchError};

use super::{JavaException, io_exception};

/// The size of a batch's header up to and including the magic byte.
const HEADER_SIZE_UP_TO_MAGIC: u64 = 17;
/// The size of the base offset and the length.
const LOG_OVERHEAD: u64 = 12;
/// The minimum batch length: the overhead of a record of magic 0.
const LENGTH_MIN: i32 = 14;
/// The size of the read buffer.
const WINDOW: usize = 1 << 20;

/// A range of a `.log` or `.checkpoint` file.
#[derive(Debug)]
pub(crate) struct Batches {
    file: File,
    path: PathBuf,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_at: u64,
}

#[derive(Debug)]
pub(crate) struct PositionedBatch<'a> {
    pub(crate) position: u64,
    pub(crate) batch: Batch<'a>,
}

impl Batches {
    /// Opens the first `limit` bytes of a file.
    pub(crate) fn open(path: &Path, limit: u64) -> Result<Batches, JavaException> {
        let opened = File::open(path).and_then(|file| file.metadata().map(|metadata| (file, metadata.len())));
        let (file, size) = opened.map_err(|error| io_exception(path, &error))?;
        let end = size.min(limit);
        Ok(Batches { file, path: path.to_path_buf(), position: 0, end, window: Vec::new(), window_at: 0 })
    }

    /// Restricts the range to `limit` bytes from `position`.
    pub(crate) fn seek(&mut self, position: u64, limit: u64) -> Result<(), JavaException> {
        let size = self.file.metadata().map_err(|error| io_exception(&self.path, &error))?.len();
        if position > size {
            let (file, end) = (self.path.display(), i32::MAX);
            return Err(JavaException::illegal_argument(format!(
                "Slice from position {position} exceeds end position of FileRecords(size={size}, file={file}, start=0, end={end})"
            )));
        }
        self.position = position;
        self.end = size.min(position.saturating_add(limit));
        Ok(())
    }

    /// The end position of the range.
    pub(crate) fn size(&self) -> u64 {
        self.end
    }

    pub(crate) fn next(&mut self) -> Result<Option<PositionedBatch<'_>>, JavaException> {
        let position = self.position;
        if position + HEADER_SIZE_UP_TO_MAGIC >= self.end {
            return Ok(None);
        }
        let head = self.bytes(position, HEADER_SIZE_UP_TO_MAGIC as usize)?;
        let length = match head.get(8..12) {
            Some(&[a, b, c, d]) => i32::from_be_bytes([a, b, c, d]),
            _ => 0,
        };
        if length < LENGTH_MIN {
            return Err(JavaException::new(
                "org.apache.kafka.common.errors.CorruptRecordException",
                format!(
                    "Found record size {length} smaller than minimum record overhead ({LENGTH_MIN}) in file {}.",
                    self.path.display()
                ),
            ));
        }

        let size = LOG_OVERHEAD + u64::from(length.unsigned_abs());
        if position + size > self.end {
            return Ok(None);
        }
        self.position = position + size;
        let bytes = self.bytes(position, size as usize)?;
        match Batch::first(bytes) {
            Ok(batch) => Ok(Some(PositionedBatch { position, batch })),
            Err(error) => Err(invalid_record(&error)),
        }
    }

    /// Reads bytes that are known to lie within the file.
    fn bytes(&mut self, at: u64, len: usize) -> Result<&[u8], JavaException> {
        let is_buffered = at >= self.window_at && at + len as u64 <= self.window_at + self.window.len() as u64;
        if !is_buffered {
            let left = usize::try_from(self.end - at).unwrap_or(usize::MAX);
            self.window.resize(len.max(WINDOW).min(left), 0);
            self.window_at = at;
            let read = self.file.read_exact_at(&mut self.window, at);
            read.map_err(|error: io::Error| io_exception(&self.path, &error))?;
        }
        let start = usize::try_from(at - self.window_at).unwrap_or(usize::MAX);
        Ok(self.window.get(start..start + len).unwrap_or_default())
    }
}

/// The exception for an unreadable batch, including those of magic 0 and 1, which brokers before 0.11 wrote.
pub(crate) fn invalid_record(error: &BatchError) -> JavaException {
    JavaException::new("org.apache.kafka.common.InvalidRecordException", error.to_string())
}
