//! Validates batches before an append and assigns offsets; timestamps and compression change only if the topic requires
//! it. Records are not copied unless they change.

use andiron_protocol::batch::{
    Attributes, Batch, BatchBuilder, BatchError, BatchHeader, BatchOptions, Batches, HEADER_BYTES, NO_TIMESTAMP,
    Record, RecordFacts, TimestampType, patch_crc, walk_records,
};
use andiron_protocol::compression::{Codec, CompressionError};
use bytes::Bytes;

use crate::config::{CompressionType, LogConfig};
use crate::types::{AppendError, AppendOrigin, RecordErrors, TopicPartition};

/// The batches of one append.
#[derive(Clone, Copy, Debug)]
pub struct AppendData<'a> {
    /// The batches as they came.
    pub bytes: &'a [u8],
    /// The result of `walk_records` for the first batch, if the caller has it; the batch is then not decompressed again.
    pub facts: Option<RecordFacts>,
}

impl<'a, T: AsRef<[u8]> + ?Sized> From<&'a T> for AppendData<'a> {
    fn from(bytes: &'a T) -> Self {
        AppendData { bytes: bytes.as_ref(), facts: None }
    }
}

/// A batch ready to append: its header, still to be patched, and its original or re-encoded records.
#[derive(Debug)]
pub(crate) struct ValidatedBatch<'a> {
    pub header: BatchHeader,
    body: Body<'a>,
}

#[derive(Debug)]
enum Body<'a> {
    AsCame(&'a [u8]),
    Rebuilt(Bytes),
}

impl ValidatedBatch<'_> {
    pub fn body(&self) -> &[u8] {
        match &self.body {
            Body::AsCame(bytes) => bytes,
            Body::Rebuilt(bytes) => &bytes[HEADER_BYTES..],
        }
    }
}

fn invalid(message: impl Into<String>) -> AppendError {
    AppendError::InvalidRecord { message: message.into(), records: Vec::new() }
}

fn broken(error: BatchError) -> AppendError {
    match error {
        BatchError::Records(message) => invalid(message),
        BatchError::Compression(CompressionError::UnknownCodec(id)) => {
            AppendError::UnsupportedCompression(CompressionError::UnknownCodec(id).to_string())
        }
        BatchError::Compression(CompressionError::TooLarge { limit }) => {
            invalid(CompressionError::TooLarge { limit }.to_string())
        }
        other => AppendError::Corrupt(other),
    }
}

/// Checks the batches of one append.
pub(crate) fn check<'a>(
    AppendData { bytes, mut facts }: AppendData<'a>,
    partition: &TopicPartition,
    config: &LogConfig,
    origin: AppendOrigin,
    end_offset: i64,
    now: i64,
) -> Result<Vec<ValidatedBatch<'a>>, AppendError> {
    let mut checked = Vec::with_capacity(1);
    let mut batches = Batches::new(bytes);
    let mut offset = end_offset;
    for batch in batches.by_ref() {
        let batch = batch.map_err(broken)?;
        let one = check_one(&batch, facts.take(), partition, config, origin, offset, now)?;
        offset += i64::from(one.header.last_offset_delta) + 1;
        checked.push(one);
    }
    if !batches.rest().is_empty() {
        let (have, need) = (batches.rest().len(), HEADER_BYTES);
        return Err(AppendError::Corrupt(
            Batch::first(batches.rest()).err().unwrap_or(BatchError::Short { have, need }),
        ));
    }
    if checked.is_empty() {
        return Err(invalid("there must be at least one record batch per partition"));
    }
    if checked.len() > 1 && checked.iter().any(|c| c.header.has_producer_id()) {
        return Err(invalid("an idempotent append may hold exactly one record batch per partition"));
    }
    Ok(checked)
}

fn check_one<'a>(
    batch: &Batch<'a>,
    facts: Option<RecordFacts>,
    partition: &TopicPartition,
    config: &LogConfig,
    origin: AppendOrigin,
    offset: i64,
    now: i64,
) -> Result<ValidatedBatch<'a>, AppendError> {
    let mut header = batch.header;
    let size = batch.bytes.len();
    let too_large = |size| AppendError::TooLarge { partition: partition.clone(), size, max: config.max_message_bytes };
    if origin == AppendOrigin::Client && header.base_offset != 0 {
        let base = header.base_offset;
        return Err(invalid(format!(
            "The baseOffset of the record batch in the append to {partition} should be 0, but it is {base}"
        )));
    }
    if origin == AppendOrigin::Client && size > config.max_message_bytes as usize {
        return Err(too_large(size));
    }
    // The CRC check makes one pass over the batch.
    batch.check_crc().map_err(broken)?;
    let attributes = header.attributes;
    let codec = attributes.codec().map_err(|e| broken(e.into()))?;
    if origin == AppendOrigin::Client {
        check_header_of_client(&header)?;
    }
    let facts = facts.map_or_else(|| walk_records(batch), Ok).map_err(broken)?;
    if facts.count <= 0 {
        return Err(invalid(format!(
            "Record batch for partition {partition} at offset {offset} has invalid base offset or record count {}",
            facts.count
        )));
    }
    let (longest, max) = (facts.decompressed_record_bytes_max, config.max_decompressed_message_bytes);
    if origin == AppendOrigin::Client && longest > max as usize {
        return Err(invalid(format!(
            "Invalid record size: {longest} exceeds the configured maximum record size of {max}."
        )));
    }
    let rules = RecordRules::new(config, partition, origin, attributes, now);
    if rules.may_refuse(&facts) {
        rules.check(batch)?;
    }
    let target = match config.compression_type {
        CompressionType::Codec(target, level) if target != codec && !attributes.is_control() => Some((target, level)),
        _ => None,
    };
    let append_time = config.message_timestamp_type == TimestampType::LogAppendTime && origin == AppendOrigin::Client;
    let mut stale_crc = false;
    if append_time {
        header.max_timestamp = now;
        header.attributes = attributes.with_timestamp_type(TimestampType::LogAppendTime);
        stale_crc = true;
    } else if facts.max_timestamp != header.max_timestamp || attributes.timestamp_type() != TimestampType::CreateTime {
        header.max_timestamp = facts.max_timestamp;
        header.attributes = attributes.with_timestamp_type(TimestampType::CreateTime);
        stale_crc = true;
    }
    if let Some((target, level)) = target {
        let rebuilt = rebuild(batch, &header, target, level).map_err(broken)?;
        if rebuilt.len() > config.max_message_bytes as usize {
            return Err(too_large(rebuilt.len()));
        }
        let header = BatchHeader::read(&rebuilt).map_err(broken)?;
        return Ok(ValidatedBatch { header, body: Body::Rebuilt(rebuilt) });
    }
    if stale_crc {
        header.crc = crc_of(&header, batch.body());
    }
    Ok(ValidatedBatch { header, body: Body::AsCame(batch.body()) })
}

fn check_header_of_client(header: &BatchHeader) -> Result<(), AppendError> {
    let attributes = header.attributes;
    if attributes.is_control() {
        return Err(invalid("Clients are not allowed to write control records"));
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(invalid(format!(
            "Invalid sequence number {} in record batch with producerId {}",
            header.base_sequence, header.producer_id
        )));
    }
    if attributes.is_transactional() && !header.has_producer_id() {
        return Err(invalid("Transactional messages need a producer id"));
    }
    if attributes.has_delete_horizon() {
        return Err(invalid("Clients are not allowed to set a delete horizon"));
    }
    Ok(())
}

/// A topic's per-record validation rules.
struct RecordRules<'a> {
    partition: &'a TopicPartition,
    /// Whether records must have a key.
    keyed: bool,
    /// The allowed timestamp range, for client appends to a CreateTime topic.
    times: Option<(i64, i64)>,
    /// Whether a client set the timestamp type to LogAppendTime.
    claims_append_time: bool,
}

impl<'a> RecordRules<'a> {
    fn new(
        config: &LogConfig,
        partition: &'a TopicPartition,
        origin: AppendOrigin,
        attributes: Attributes,
        now: i64,
    ) -> RecordRules<'a> {
        let is_client = origin == AppendOrigin::Client;
        let earliest = now.saturating_sub(config.message_timestamp_before_max_ms);
        let latest = now.saturating_add(config.message_timestamp_after_max_ms);
        let of_producer = config.message_timestamp_type == TimestampType::CreateTime;
        RecordRules {
            partition,
            keyed: config.compact && !attributes.is_control(),
            times: (is_client && of_producer).then_some((earliest, latest)),
            claims_append_time: is_client && attributes.timestamp_type() == TimestampType::LogAppendTime,
        }
    }

    /// A cheap check of whether any record may violate the rules.
    fn may_refuse(&self, facts: &RecordFacts) -> bool {
        let out_of_range = |(earliest, latest)| {
            facts.min_timestamp != NO_TIMESTAMP && (facts.min_timestamp < earliest || facts.max_timestamp > latest)
        };
        (self.keyed && facts.first_without_key.is_some())
            || self.times.is_some_and(out_of_range)
            || self.claims_append_time
    }

    /// Checks each record and reports all violations.
    fn check(&self, batch: &Batch<'_>) -> Result<(), AppendError> {
        let (mut scratch, mut errors, mut is_time) = (Vec::new(), RecordErrors::default(), false);
        for (batch_index, record) in (0..).zip(batch.records(&mut scratch).map_err(broken)?) {
            if let Some((message, of_time)) = self.objection(&record.map_err(broken)?) {
                errors.add(batch_index, &message);
                is_time |= of_time;
            }
        }
        match errors.refusal() {
            Some(AppendError::InvalidRecord { records, .. }) if is_time => {
                let message = "One or more records have been rejected due to invalid timestamp".to_owned();
                Err(AppendError::InvalidTimestamp { message, records })
            }
            refusal => refusal.map_or(Ok(()), Err),
        }
    }

    /// The error message for an invalid record, and whether it is a timestamp error.
    fn objection(&self, record: &Record<'_>) -> Option<(String, bool)> {
        let (offset, timestamp) = (record.offset, record.timestamp);
        if self.keyed && record.key.is_none() {
            let partition = self.partition;
            let message = format!("Compacted topic cannot accept message without key in topic partition {partition}");
            return Some((message, false));
        }
        match self.times.filter(|_| timestamp != NO_TIMESTAMP) {
            Some((earliest, latest)) if !(earliest..=latest).contains(&timestamp) => Some((
                format!(
                    "Timestamp {timestamp} of message with offset {offset} is out of range. The timestamp should be within [{earliest}, {latest}]"
                ),
                true,
            )),
            None if self.claims_append_time => {
                let bytes = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
                let (key, value) = (bytes(record.key), bytes(record.value));
                Some((
                    format!(
                        "Invalid timestamp type in message DefaultRecord(offset={offset}, timestamp={timestamp}, key={key} bytes, value={value} bytes). Producer should not set timestamp type to LogAppendTime."
                    ),
                    true,
                ))
            }
            _ => None,
        }
    }
}

/// Computes the CRC of a patched header and a body in a separate buffer.
fn crc_of(header: &BatchHeader, body: &[u8]) -> u32 {
    let mut digest = andiron_protocol::crc::Crc32c::new();
    digest.update(&header.to_bytes()[21..]);
    digest.update(body);
    digest.finish()
}

/// Re-encodes a batch with another codec.
fn rebuild(batch: &Batch<'_>, header: &BatchHeader, codec: Codec, level: Option<i32>) -> Result<Bytes, BatchError> {
    let mut scratch = Vec::new();
    let mut builder = BatchBuilder::new(BatchOptions {
        codec,
        level,
        base_offset: header.base_offset,
        partition_leader_epoch: header.partition_leader_epoch,
        timestamp_type: header.attributes.timestamp_type(),
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        transactional: header.attributes.is_transactional(),
        control: false,
    });
    for record in batch.records(&mut scratch)? {
        let record = record?;
        let headers = record.headers.clone().collect::<Result<Vec<_>, _>>()?;
        builder.append_with_headers(record.timestamp, record.key, record.value, headers);
    }
    let mut bytes = builder.build()?.to_vec();
    if header.attributes.timestamp_type() == TimestampType::LogAppendTime {
        andiron_protocol::batch::patch_max_timestamp(&mut bytes, header.max_timestamp, TimestampType::LogAppendTime);
        patch_crc(&mut bytes);
    }
    Ok(Bytes::from(bytes))
}
