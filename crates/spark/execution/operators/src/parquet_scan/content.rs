//! The bytes from which the pages of a column chunk are read.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};

/// The size of one read for the header of a page.
const HEADER_BYTES: usize = 256;

/// An extension of a scan's file on a local disk, which opens it.
pub struct LocalFile(pub Box<dyn Fn() -> io::Result<File> + Send + Sync>);

pub(super) enum Content {
    /// A whole chunk of an object, and its position there.
    Fetched { start: u64, bytes: Bytes },
    /// Each page is read by the task that decodes it. A chunk, which can have a hundred megabytes, is then never in
    /// memory, and a page stays in the processor's cache.
    Local(Arc<File>),
}

impl Length for Content {
    fn len(&self) -> u64 {
        match self {
            Self::Fetched { start, bytes } => start + bytes.len() as u64,
            Self::Local(file) => file.len(),
        }
    }
}

impl ChunkReader for Content {
    type T = Box<dyn Read>;

    fn get_read(&self, position: u64) -> Result<Self::T> {
        Ok(match self {
            Self::Fetched { .. } => {
                Box::new(self.get_bytes(position, self.len().saturating_sub(position) as usize)?.reader())
            }
            Self::Local(file) => {
                Box::new(BufReader::with_capacity(HEADER_BYTES, Cursor { file: Arc::clone(file), position }))
            }
        })
    }

    fn get_bytes(&self, position: u64, length: usize) -> Result<Bytes> {
        match self {
            Self::Fetched { start, bytes } => {
                let offset = position.checked_sub(*start);
                bytes.get_bytes(offset.ok_or_else(|| ParquetError::EOF(format!("no page at {position}")))?, length)
            }
            Self::Local(file) => {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, position)?;
                Ok(bytes.into())
            }
        }
    }
}

struct Cursor {
    file: Arc<File>,
    position: u64,
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.position)?;
        self.position += length as u64;
        Ok(length)
    }
}
