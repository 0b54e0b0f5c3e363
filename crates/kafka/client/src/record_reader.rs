//! Reads ranges of offsets record by record, without a consumer group.

use std::collections::VecDeque;

use crate::{Client, ConsumerRecord, FetchError, Isolation, PartitionReader, ReadRange};

/// The records of some ranges, one range after the other.
pub struct RecordReader {
    readers: VecDeque<PartitionReader>,
    records: Box<dyn Iterator<Item = Result<ConsumerRecord, FetchError>> + Send>,
}

impl Client {
    /// As [`Client::read`], with the batches decoded.
    pub fn read_records(&self, ranges: Vec<ReadRange>, isolation: Isolation) -> RecordReader {
        RecordReader { readers: self.read(ranges, isolation).into(), records: Box::new(std::iter::empty()) }
    }
}

impl RecordReader {
    /// The next record, or `None` after the last range.
    ///
    /// # Errors
    /// When a fetch fails or a batch is corrupt. The caller stops there.
    pub async fn next(&mut self) -> Result<Option<ConsumerRecord>, FetchError> {
        while let Some(reader) = self.readers.front_mut() {
            if let Some(record) = self.records.next() {
                return record.map(Some);
            }
            match reader.next().await {
                Some(run) => self.records = Box::new(run?.decode(&reader.range().partition)),
                None => _ = self.readers.pop_front(),
            }
        }
        Ok(None)
    }
}
