//! The temporary file of a table, and which parts of it are free.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use andiron_values::SparkError;
use parking_lot::Mutex;

use super::segment::Content;
use crate::errors;
use crate::resources::Resources;

/// Creates the file when it is first written.
#[derive(Debug, Default)]
pub(super) struct SpillFile(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    file: File,
    space: Mutex<Space>,
}

impl SpillFile {
    pub(super) fn write(&mut self, bytes: &[u8], resources: &dyn Resources) -> Result<Extent, SparkError> {
        let shared = match &self.0 {
            Some(shared) => shared,
            None => {
                let file = resources.create_file().map_err(errors::cannot_spill)?;
                self.0.insert(Arc::new(Shared { file, space: Mutex::default() }))
            }
        };

        let offset = shared.space.lock().allocate(bytes.len() as u64);
        let extent = Extent { shared: Arc::clone(shared), offset, length: bytes.len() };
        resources.check_free_space(&shared.file).map_err(errors::cannot_spill)?;
        shared.file.write_all_at(bytes, offset).map_err(errors::cannot_spill)?;
        Ok(extent)
    }

    /// The size of the file, with its free parts.
    pub(super) fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |shared| shared.space.lock().end)
    }
}

/// A part of the file, which is free again when this is dropped.
#[derive(Debug)]
pub(super) struct Extent {
    shared: Arc<Shared>,
    offset: u64,
    length: usize,
}

impl Content for Extent {
    fn length(&self) -> usize {
        self.length
    }

    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, SparkError> {
        let mut bytes = vec![0; range.len()];
        let read = self.shared.file.read_exact_at(&mut bytes, self.offset + range.start as u64);
        read.map_err(errors::cannot_read_spill)?;
        Ok(Cow::Owned(bytes))
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        let mut space = self.shared.space.lock();
        let end = space.end;
        space.free(self.offset, self.length as u64);
        if space.end < end {
            // A file that stays longer does no harm.
            let _ = self.shared.file.set_len(space.end);
        }
    }
}

#[derive(Debug, Default)]
struct Space {
    /// The offsets and lengths of the free parts. None touches another or the end.
    gaps: BTreeMap<u64, u64>,
    end: u64,
}

impl Space {
    /// Takes the first gap that is large enough, so that the end of the file becomes free.
    fn allocate(&mut self, length: u64) -> u64 {
        let Some((&offset, &gap)) = self.gaps.iter().find(|(_, gap)| **gap >= length) else {
            self.end += length;
            return self.end - length;
        };

        self.gaps.remove(&offset);
        if gap > length {
            self.gaps.insert(offset + length, gap - length);
        }
        offset
    }

    fn free(&mut self, offset: u64, length: u64) {
        let end = offset + length + self.gaps.remove(&(offset + length)).unwrap_or(0);
        let before = self.gaps.range(..offset).next_back().filter(|(start, gap)| *start + *gap == offset);
        let start = before.map_or(offset, |(start, _)| *start);

        if end == self.end {
            self.gaps.remove(&start);
            self.end = start;
        } else {
            self.gaps.insert(start, end - start);
        }
    }
}
