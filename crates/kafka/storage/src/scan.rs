//! Scans the batches in a file: headers only (offset lookups) or in full (recovery, timestamp lookups, producer state).

use std::io;

use andiron_protocol::batch::{Batch, BatchHeader, HEADER_BYTES};

use crate::disk::DiskFile;
use crate::limits::SCAN_BUFFER_BYTES;

/// The read size for a lookup: one default index interval plus the next batch header.
const LOOKUP_BYTES: usize = 4_096 + HEADER_BYTES;

/// Returns the position and header of the first batch between `position` and `end` that satisfies `found`. Stops at an invalid
/// header.
pub(crate) fn find_header(
    file: &dyn DiskFile,
    mut position: u64,
    end: u64,
    mut found: impl FnMut(&BatchHeader, u64) -> bool,
) -> io::Result<Option<(u64, BatchHeader)>> {
    let mut window = [0u8; LOOKUP_BYTES];
    let (mut start, mut len) = (position, 0usize);
    while position + HEADER_BYTES as u64 <= end {
        if position < start || position + HEADER_BYTES as u64 > start + len as u64 {
            start = position;
            let want = LOOKUP_BYTES.min((end - position) as usize);
            len = 0;
            while len < want {
                match file.read_at(&mut window[len..want], start + len as u64)? {
                    0 => return Ok(None),
                    n => len += n,
                }
            }
        }
        let at = (position - start) as usize;
        let Ok(header) = BatchHeader::read(&window[at..len]) else {
            return Ok(None);
        };
        if position + header.size() as u64 > end {
            return Ok(None);
        }
        if found(&header, position) {
            return Ok(Some((position, header)));
        }
        position += header.size() as u64;
    }
    Ok(None)
}

/// An error that ends a batch scan early.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The file cannot be read.
    Io(io::Error),
    /// The batch is incomplete or its header is invalid.
    Torn,
}

/// Iterates over a file's complete batches, reusing one buffer.
pub(crate) struct Scan<'f> {
    file: &'f dyn DiskFile,
    position: u64,
    end: u64,
    buffer: Vec<u8>,
    start: usize,
    len: usize,
}

impl<'f> Scan<'f> {
    pub fn new(file: &'f dyn DiskFile, position: u64, end: u64) -> Self {
        Scan { file, position, end, buffer: Vec::new(), start: 0, len: 0 }
    }

    /// The file position of the next batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next batch and its position; None at the end.
    pub fn next(&mut self) -> Result<Option<(u64, Batch<'_>)>, ScanError> {
        let left = self.end - self.position;
        if left == 0 {
            return Ok(None);
        }
        if left < HEADER_BYTES as u64 {
            return Err(ScanError::Torn);
        }
        self.have(HEADER_BYTES)?;
        let header = BatchHeader::read(&self.buffer[self.start..self.start + self.len]).map_err(|_| ScanError::Torn)?;
        let size = header.size();
        if size as u64 > left {
            return Err(ScanError::Torn);
        }
        self.have(size)?;
        let at = self.position;
        let bytes = &self.buffer[self.start..self.start + size];
        self.position += size as u64;
        self.start += size;
        self.len -= size;
        Ok(Some((at, Batch { header, bytes })))
    }

    /// Buffers at least `need` bytes from the current position. The caller has checked that they are within the file.
    fn have(&mut self, need: usize) -> Result<(), ScanError> {
        if self.len >= need {
            return Ok(());
        }
        self.buffer.copy_within(self.start..self.start + self.len, 0);
        self.start = 0;
        let want = need.max(SCAN_BUFFER_BYTES).min((self.end - self.position) as usize);
        if self.buffer.len() < want {
            self.buffer.resize(want, 0);
        }
        while self.len < need {
            let at = self.position + self.len as u64;
            match self.file.read_at(&mut self.buffer[self.len..want], at).map_err(ScanError::Io)? {
                0 => return Err(ScanError::Torn),
                n => self.len += n,
            }
        }
        Ok(())
    }
}
