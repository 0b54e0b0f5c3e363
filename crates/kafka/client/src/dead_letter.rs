//! The headers of a dead letter: a copy of a record that a streaming query could not decode.

pub use andiron_registry_client::dead_letter::Reason;

use crate::consumer::ConsumerRecord;

/// The headers that follow the record's own. Their values are text.
pub const HEADERS: [&str; 9] = [
    "andiron.dead.letter.topic",
    "andiron.dead.letter.partition",
    "andiron.dead.letter.offset",
    "andiron.dead.letter.timestamp",
    "andiron.dead.letter.reason",
    "andiron.dead.letter.message",
    "andiron.dead.letter.query.id",
    "andiron.dead.letter.batch.id",
    "andiron.dead.letter.source",
];

/// The header of a record that was replayed into its own topic: `PARTITION:OFFSET` of its first copy.
pub const REPLAYED_FROM: &str = "andiron.replayed.from";

/// The largest dead letter that is sent, and the `max.message.bytes` of a topic that is created for them. A letter is
/// larger than its record, which may also have been compressed.
pub const BYTES_MAX: usize = 16 << 20;

/// How many of a dead letter's first headers are those of its record.
pub fn own_header_count(letter: &ConsumerRecord) -> usize {
    letter.headers.iter().rposition(|(key, _)| key == HEADERS[0]).unwrap_or_default()
}

/// What the headers of a dead letter say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The topic of the original record.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, in ms since the epoch.
    pub timestamp: i64,
    /// The name of a [`Reason`].
    pub reason: String,
    /// The decoder's message.
    pub message: String,
    /// The id in the query's checkpoint.
    pub query_id: String,
    /// The batch that read the record.
    pub batch_id: i64,
    /// The position of the source in the query.
    pub source: usize,
}

impl DeadLetter {
    /// None if a header is missing or invalid. Of a repeated header the last counts.
    pub fn of(record: &ConsumerRecord) -> Option<Self> {
        let [topic, partition, offset, timestamp, reason, message, query_id, batch_id, source] = HEADERS.map(|name| {
            let (_, value) = record.headers.iter().rfind(|(key, _)| key == name.as_bytes())?;
            str::from_utf8(value.as_deref()?).ok()
        });
        Some(Self {
            topic: topic?.to_owned(),
            partition: partition?.parse().ok()?,
            offset: offset?.parse().ok()?,
            timestamp: timestamp?.parse().ok()?,
            reason: reason?.to_owned(),
            message: message?.to_owned(),
            query_id: query_id?.to_owned(),
            batch_id: batch_id?.parse().ok()?,
            source: source.unwrap_or("0").parse().ok()?,
        })
    }

    /// The values of [`HEADERS`].
    pub fn into_values(self) -> [String; HEADERS.len()] {
        let Self { topic, partition, offset, timestamp, reason, message, query_id, batch_id, source } = self;
        let [partition, offset, timestamp, batch_id] =
            [partition.into(), offset, timestamp, batch_id].map(|number| number.to_string());
        [topic, partition, offset, timestamp, reason, message, query_id, batch_id, source.to_string()]
    }
}
