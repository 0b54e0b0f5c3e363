//! Dead letters as records: Kafka's headers, and the key and value of the original if the group asks for them.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use andiron_broker_partitions::errors;
use andiron_broker_partitions::partition::Partition;
use andiron_coordinator::share_state::ShareKey;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{Batch, BatchBuilder, BatchOptions};

use super::destination::{Destination, Failure};
use crate::limits::DEAD_LETTER_BATCH_BYTES;

/// More than the lengths and deltas in a letter take.
const LETTER_OVERHEAD_BYTES: usize = 64;

/// The header of a letter that should have the key and value of its record, and has not. Its value says why.
const INCOMPLETE: &str = "andiron.dlq.incomplete";
const DELETED: &str = "deleted";
const UNREADABLE: &str = "unreadable";
const TOO_LARGE: &str = "too-large";

/// Why a group gave a record up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected,
    DeliveryCountExceeded,
}

/// Consecutive records that a group gave up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub key: ShareKey,
    pub offsets: RangeInclusive<i64>,
    pub delivery_count: i16,
    pub cause: Cause,
}

impl DeadLetters {
    fn headers(&self, topic: &str, offset: i64) -> [(&'static str, String); 6] {
        let message = match self.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryCountExceeded => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", topic.to_owned()),
            ("__dlq.errors.partition", self.key.partition.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", self.key.group.to_string()),
            ("__dlq.errors.delivery.count", self.delivery_count.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ]
    }
}

/// How much of a queue a batch has.
#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    pub(super) ranges: usize,
    /// The first offset that is missing from the last of these ranges.
    pub(super) rest: Option<i64>,
    pub(super) records: u64,
}

/// Why there is no batch.
pub(super) enum Unready {
    /// The record of the first letter could not be read, which may pass.
    Unread,
    Failed(Failure),
}

/// A batch with as many of the first letters as fit and can be read. One that is too large for its topic has only its headers.
/// With `is_split`, the batch has only the first letter.
pub(super) fn batch(
    ranges: &[DeadLetters],
    mut originals: Originals<'_>,
    destination: &Destination,
    is_split: bool,
    timestamp: i64,
) -> Result<(Bytes, Extent), Unready> {
    let build = |builder: &mut BatchBuilder| {
        builder.build().map_err(|error| Unready::Failed(Failure::new(ErrorCode::InvalidRecord, error)))
    };
    let (mut builder, mut extent) = (BatchBuilder::new(BatchOptions::default()), Extent::default());
    let source = originals.source;
    let bytes_wanted = if is_split { 0 } else { destination.batch_bytes_max.min(DEAD_LETTER_BATCH_BYTES) };
    for letters in ranges {
        for offset in letters.offsets.clone() {
            let original = if destination.copies_records { originals.get(offset) } else { Original::Found(None, None) };
            let (key, value, lack) = match original {
                Original::Found(key, value) => (key, value, None),
                Original::Lacking(reason) => (None, None, Some(reason)),
                Original::Unread if builder.is_empty() => return Err(Unready::Unread),
                Original::Unread => return Ok((build(&mut builder)?, extent.ending_at(letters, offset))),
            };
            let own = letters.headers(&source.topic, offset);
            let headers = |lack: Option<&'static str>| {
                let all = own.iter().map(|(name, value)| (*name, value.as_str()));
                let all = all.chain(lack.map(|reason| (INCOMPLETE, reason)));
                all.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect::<Vec<_>>()
            };
            let complete = headers(lack);
            let parts = complete.iter().flat_map(|(name, value)| [Some(*name), *value]).chain([key, value]);
            let bytes = LETTER_OVERHEAD_BYTES + parts.flatten().map(<[u8]>::len).sum::<usize>();
            if !builder.is_empty() && builder.uncompressed_size() + bytes > bytes_wanted {
                return Ok((build(&mut builder)?, extent.ending_at(letters, offset)));
            }

            builder.append_with_headers(timestamp, key, value, complete);
            if builder.uncompressed_size() > destination.batch_bytes_max && key.or(value).is_some() {
                let (topic, partition) = (&*source.topic, source.index);
                tracing::warn!(
                    topic,
                    partition,
                    offset,
                    "a record is too large for its dead letter, which has only headers"
                );
                builder.clear();
                builder.append_with_headers(timestamp, None, None, headers(Some(TOO_LARGE)));
            }
            extent.records += 1;
        }
        extent.ranges += 1;
    }
    Ok((build(&mut builder)?, extent))
}

impl Extent {
    /// With the part of one more range that is below `offset`.
    fn ending_at(self, letters: &DeadLetters, offset: i64) -> Extent {
        let rest = (offset > *letters.offsets.start()).then_some(offset);
        Extent { ranges: self.ranges + usize::from(rest.is_some()), rest, ..self }
    }
}

/// What a letter gets of its record.
enum Original<'a> {
    Found(Option<&'a [u8]>, Option<&'a [u8]>),
    /// Nothing, for this reason.
    Lacking(&'static str),
    /// A later read may succeed.
    Unread,
}

/// Which failed reads are final.
#[derive(Clone, Copy, PartialEq)]
enum GivenUp {
    None,
    /// All but those that have only just asked tiered storage.
    Errors,
    All,
}

type KeyAndValue = (Option<Vec<u8>>, Option<Vec<u8>>);

/// Reads the records for one batch of letters, and keeps those of the batch that was read last.
pub(super) struct Originals<'a> {
    source: &'a Partition,
    given_up: GivenUp,
    offsets: Range<i64>,
    records: BTreeMap<i64, KeyAndValue>,
}

impl<'a> Originals<'a> {
    /// With `is_last_attempt`, the first record is given up if it cannot be read, and with it those that follow and fail too.
    pub(super) fn new(source: &'a Partition, is_last_attempt: bool) -> Self {
        let given_up = if is_last_attempt { GivenUp::All } else { GivenUp::None };
        Originals { source, given_up, offsets: 0..0, records: BTreeMap::new() }
    }

    fn get(&mut self, offset: i64) -> Original<'_> {
        if !self.offsets.contains(&offset)
            && let Err(instead) = self.read(offset)
        {
            return instead;
        }
        match self.records.get(&offset) {
            Some((key, value)) => Original::Found(key.as_deref(), value.as_deref()),
            None => Original::Lacking(DELETED),
        }
    }

    fn read(&mut self, offset: i64) -> Result<(), Original<'static>> {
        let source = self.source;
        if source.bounds().is_some_and(|bounds| offset < bounds.log_start) {
            return Err(Original::Lacking(DELETED));
        }
        let error = match source.read_batches(offset, 1) {
            Ok(batches) => {
                self.given_up = GivenUp::None;
                // Compaction may have removed all later records.
                let decoded = if batches.is_empty() { Ok(()) } else { self.decode(&batches, offset) };
                let Err(error) = decoded else { return Ok(()) };
                error
            }
            Err(error) if errors::read(&error) == ErrorCode::OffsetOutOfRange => {
                return Err(Original::Lacking(DELETED));
            }
            Err(error) => {
                match (self.given_up, error.is_loading()) {
                    (GivenUp::None, _) | (GivenUp::Errors, true) => return Err(Original::Unread),
                    (_, false) => self.given_up = GivenUp::Errors,
                    (GivenUp::All, true) => {}
                }
                format!("{error:?}")
            }
        };
        let (topic, partition) = (&*source.topic, source.index);
        tracing::warn!(topic, partition, offset, error, "cannot read a record; its dead letter has only headers");
        Err(Original::Lacking(UNREADABLE))
    }

    fn decode(&mut self, batches: &[u8], offset: i64) -> Result<(), String> {
        let batch = Batch::first(batches).map_err(|error| error.to_string())?;
        batch.check_crc().map_err(|error| error.to_string())?;
        let (mut scratch, mut records) = (Vec::new(), BTreeMap::new());
        for record in batch.records(&mut scratch).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            if record.offset >= offset {
                records.insert(record.offset, (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec)));
            }
        }
        self.offsets = offset..batch.header.next_offset();
        self.records = records;
        Ok(())
    }
}
