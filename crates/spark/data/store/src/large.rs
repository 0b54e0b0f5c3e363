//! Files that are written and read piece by piece. A local one is never in memory as a whole; an object is, because a
//! conditional write is one request.

use std::fs::File;
use std::io::{BufReader, Cursor, ErrorKind, Read, Seek};

use andiron_values::SparkError;

use crate::durable::{StagedFile, io_error};
use crate::{Location, Store, blocking};

/// A local file is written whenever this much has been appended.
const BUFFER_BYTES: usize = 1 << 20;

/// Its methods block.
pub trait Reader: Read + Seek + Send {}

impl<T: Read + Seek + Send> Reader for T {}

/// A file that does not exist until it is published.
pub struct NewFile {
    store: Store,
    key: String,
    staged: Option<StagedFile>,
    buffer: Vec<u8>,
}

impl Store {
    pub fn new_file(&self, key: &str) -> NewFile {
        NewFile { store: self.clone(), key: key.to_owned(), staged: None, buffer: Vec::new() }
    }

    /// Opens a file for reading; none if it does not exist.
    pub async fn open(&self, key: &str) -> Result<Option<Box<dyn Reader>>, SparkError> {
        let Location::Local(path) = self.root.join(key) else {
            return Ok(self.get(key).await?.map(|content| Box::new(Cursor::new(content)) as _));
        };

        blocking(move || match File::open(&path) {
            Ok(file) => Ok(Some(Box::new(BufReader::new(file)) as _)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error("read", &path, &error)),
        })
        .await
    }
}

impl NewFile {
    /// Blocks.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), SparkError> {
        self.buffer.extend_from_slice(bytes);
        let Some(root) = self.store.root.local().filter(|_| self.buffer.len() >= BUFFER_BYTES) else { return Ok(()) };

        let target = root.join(&self.key);
        let staged = match &self.staged {
            Some(staged) => staged,
            None => self.staged.insert(StagedFile::beside(&target)?),
        };
        staged.append(&target, &self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    /// Creates the file as [`Store::put_if_absent`] does.
    pub async fn publish(self) -> Result<bool, SparkError> {
        match self.staged.zip(self.store.root.local()) {
            Some((staged, root)) => staged.finish(&root.join(&self.key), self.buffer).await,
            None => self.store.put_if_absent(&self.key, self.buffer, &[]).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_appears_whole_and_only_once() {
        for pieces in [1, 7] {
            let directory = tempfile::tempdir().unwrap();
            let store = Store::new(Location::Local(directory.path().to_owned()));
            let piece = |number: u8| vec![number; BUFFER_BYTES / 3 + 1];
            let [mut first, mut second, mut dropped] = ["a/f"; 3].map(|key| store.new_file(key));
            for number in 0..pieces {
                first.append(&piece(number)).unwrap();
                second.append(&piece(9)).unwrap();
                dropped.append(&piece(9)).unwrap();
            }

            assert!(store.open("a/f").await.unwrap().is_none());
            assert!(first.publish().await.unwrap());
            assert!(!second.publish().await.unwrap());
            drop(dropped);

            let mut content = Vec::new();
            store.open("a/f").await.unwrap().unwrap().read_to_end(&mut content).unwrap();
            assert!(content == (0..pieces).map(piece).collect::<Vec<_>>().concat());
            assert_eq!(store.list("a").await.unwrap(), ["f"]);
        }
    }
}
