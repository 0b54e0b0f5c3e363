//! Reads the dead letters that have not been replayed. One consumer group for each reason stores the progress of
//! replays.

use std::collections::HashMap;

use andiron_client::admin::CommittedOffset;
use andiron_client::dead_letter::{DeadLetter, Reason};
use andiron_client::{Admin, ConsumerRecord, Isolation, ReadRange, RecordReader, TopicPartition};
use anyhow::anyhow;

/// The header of a copy that `replay` has appended in place of a letter which it could not send.
pub(crate) const KEPT: &str = "andiron.dead.letter.kept";

pub struct Selection {
    pub topic: String,
    /// All of the topic.
    pub partitions: Vec<TopicPartition>,
    /// Only the letters with this reason.
    pub reason: Option<String>,
}

impl Selection {
    pub fn reasons(&self) -> Vec<&'static str> {
        let names = Reason::ALL.map(Reason::name).into_iter();
        names.filter(|name| self.reason.as_ref().is_none_or(|wanted| wanted == name)).collect()
    }
}

/// The bytes of the key, the value and the headers.
pub(crate) fn size(record: &ConsumerRecord) -> usize {
    let headers = record.headers.iter().flat_map(|(key, value)| value.iter().chain([key]));
    record.key.iter().chain(&record.value).chain(headers).map(|bytes| bytes.len()).sum()
}

/// The group that remembers which letters with this reason were replayed.
pub fn group(topic: &str, reason: &str) -> String {
    format!("andiron-replay-{topic}-{reason}")
}

/// Whether `next` has returned a letter for a record, by the record's offset and timestamp.
type Returned = HashMap<(i64, i64), bool>;

/// The selected letters, up to the end that the topic had when it was opened.
pub struct Pending {
    /// The offsets up to which letters were replayed, by selected reason.
    replayed: HashMap<&'static str, HashMap<TopicPartition, CommittedOffset>>,
    records: RecordReader,
    /// The original records of the letters read so far, by topic and partition. Several queries may reject the same
    /// record.
    origins: HashMap<(String, i32), Returned>,
    other_records: u64,
    /// How much more may be read, including letters that were replayed.
    pub(crate) bytes_left: usize,
}

impl Pending {
    pub async fn open(admin: &Admin, selection: &Selection) -> anyhow::Result<Self> {
        let (client, mut replayed) = (admin.client(), HashMap::new());
        for reason in selection.reasons() {
            let group = group(&selection.topic, reason);
            let offsets = admin.group_offsets(&group).await?;
            replayed.insert(reason, offsets.map_err(|(code, _)| anyhow!("cannot read the group {group}: {code:?}"))?);
        }
        let ranges = client.offset_ranges(&selection.partitions, Isolation::ReadCommitted).await?;
        let ranges = selection.partitions.iter().cloned().zip(ranges);
        let ranges = ranges.map(|(partition, range)| ReadRange { partition, start: range.start, end: range.end });
        let records = client.read_records(ranges.collect(), Isolation::ReadCommitted);
        Ok(Self { replayed, records, origins: HashMap::new(), other_records: 0, bytes_left: usize::MAX })
    }

    pub async fn next(&mut self) -> anyhow::Result<Option<(ConsumerRecord, DeadLetter)>> {
        while self.bytes_left > 0
            && let Some(record) = self.records.next().await?
        {
            self.bytes_left = self.bytes_left.saturating_sub(size(&record));
            let Some(letter) = DeadLetter::of(&record) else {
                self.other_records += 1;
                continue;
            };
            let seen = self.origins.entry((letter.topic.clone(), letter.partition)).or_default();
            let origin = (letter.offset, letter.timestamp);
            let is_kept = record.headers.last().is_some_and(|(key, _)| key == KEPT);
            if seen.get(&origin).is_some_and(|was_returned| *was_returned || !is_kept) {
                continue;
            }
            let is_pending = self.replayed.get(&*letter.reason).is_some_and(|replayed| {
                replayed.get(&record.partition).is_none_or(|until| record.offset >= until.offset)
            });
            seen.insert(origin, is_pending);
            if is_pending {
                return Ok(Some((record, letter)));
            }
        }
        Ok(None)
    }

    /// The records so far that lack the headers of a dead letter.
    pub fn other_records(&self) -> u64 {
        self.other_records
    }
}
