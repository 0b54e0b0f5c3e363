//! Dead letters as records: Kafka's headers, and the key and value of the original if the group asks for them.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use andiron_broker_partitions::partition::Partition;
use andiron_coordinator::share_state::ShareKey;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{Batch, BatchBuilder, BatchOptions};

use super::destination::{Destination, Failure};
use crate::limits::DEAD_LETTER_BATCH_BYTES;

/// More than the lengths and deltas in a letter take.
const LETTER_OVERHEAD_BYTES: usize = 64;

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

/// A batch with as many of the first letters as fit. One that is too large for its topic has only its headers.
pub(super) fn batch(
    ranges: &[DeadLetters],
    source: &Partition,
    destination: &Destination,
    timestamp: i64,
) -> Result<(Bytes, Extent), Failure> {
    let build =
        |builder: &mut BatchBuilder| builder.build().map_err(|error| Failure::new(ErrorCode::InvalidRecord, error));
    let (mut builder, mut extent) = (BatchBuilder::new(BatchOptions::default()), Extent::default());
    let mut originals = Originals::default();
    let bytes_wanted = destination.batch_bytes_max.min(DEAD_LETTER_BATCH_BYTES);
    for letters in ranges {
        for offset in letters.offsets.clone() {
            let original = if destination.copies_records { originals.get(source, offset)? } else { None };
            let (key, value) = original.map_or((None, None), |(key, value)| (key.as_deref(), value.as_deref()));
            let headers = letters.headers(&source.topic, offset);
            let headers = headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            let parts = headers.clone().flat_map(|(name, value)| [Some(name), value]).chain([key, value]);
            let bytes = LETTER_OVERHEAD_BYTES + parts.flatten().map(<[u8]>::len).sum::<usize>();
            if !builder.is_empty() && builder.uncompressed_size() + bytes > bytes_wanted {
                extent.rest = (offset > *letters.offsets.start()).then_some(offset);
                extent.ranges += usize::from(extent.rest.is_some());
                return Ok((build(&mut builder)?, extent));
            }

            builder.append_with_headers(timestamp, key, value, headers.clone());
            if builder.uncompressed_size() > destination.batch_bytes_max {
                let (topic, partition) = (&*source.topic, source.index);
                tracing::warn!(
                    topic,
                    partition,
                    offset,
                    "a record is too large for its dead letter, which has only headers"
                );
                builder.clear();
                builder.append_with_headers(timestamp, None, None, headers);
            }
            extent.records += 1;
        }
        extent.ranges += 1;
    }
    Ok((build(&mut builder)?, extent))
}

type KeyAndValue = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The records of the batch that was read last.
#[derive(Default)]
struct Originals {
    offsets: Range<i64>,
    records: BTreeMap<i64, KeyAndValue>,
}

impl Originals {
    /// `None` for a record that was deleted or cannot be read. Fails, to be retried, while tiered storage is asked for it.
    fn get(&mut self, source: &Partition, offset: i64) -> Result<Option<&KeyAndValue>, Failure> {
        if !self.offsets.contains(&offset) && source.bounds().is_some_and(|bounds| bounds.log_start <= offset) {
            let batches = source.read_batches(offset, 1);
            if batches.as_ref().is_err_and(|error| error.is_loading()) {
                return Err(Failure::new(ErrorCode::ReplicaNotAvailable, "tiered storage has not sent a record"));
            }
            let batches = batches.map_err(|error| format!("{error:?}"));
            *self = batches.and_then(|batches| Originals::decode(&batches, offset)).unwrap_or_else(|error| {
                let (topic, partition) = (&*source.topic, source.index);
                tracing::warn!(
                    topic,
                    partition,
                    offset,
                    error,
                    "cannot read a record; its dead letter has only headers"
                );
                Originals::default()
            });
        }
        Ok(self.records.get(&offset))
    }

    fn decode(batches: &[u8], offset: i64) -> Result<Originals, String> {
        let batch = Batch::first(batches).map_err(|error| error.to_string())?;
        let (mut scratch, mut records) = (Vec::new(), BTreeMap::new());
        for record in batch.records(&mut scratch).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            if record.offset >= offset {
                records.insert(record.offset, (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec)));
            }
        }
        Ok(Originals { offsets: offset..batch.header.next_offset(), records })
    }
}
