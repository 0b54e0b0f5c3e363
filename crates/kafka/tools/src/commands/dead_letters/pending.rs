//! Reads the dead letters that have not been replayed. One consumer group for each reason stores the progress of
//! replays.

use std::collections::HashMap;

use andiron_client::admin::CommittedOffset;
use andiron_client::dead_letter::{DeadLetter, Reason};
use andiron_client::{Admin, ConsumerRecord, Isolation, ReadRange, RecordReader, TopicPartition};
use anyhow::anyhow;

use super::{DEFAULT_SUFFIX, Selection, counted, partitions};

/// The header of a copy that `replay` has appended in place of a letter which it could not send.
pub(super) const KEPT: &str = "andiron.dead.letter.kept";

pub(super) fn group(topic: &str, reason: &str) -> String {
    format!("andiron-replay-{topic}-{reason}")
}

/// Whether `next` has returned a letter for a record, by the record's offset and timestamp.
type Returned = HashMap<(i64, i64), bool>;

/// The selected letters, up to the end that the topic had when it was opened.
pub(super) struct Pending {
    /// The offsets up to which letters were replayed, by selected reason.
    replayed: HashMap<&'static str, HashMap<TopicPartition, CommittedOffset>>,
    records: RecordReader,
    /// The original records of the letters read so far, by topic and partition. Several queries may reject the same
    /// record.
    origins: HashMap<(String, i32), Returned>,
    other_records: u64,
}

impl Pending {
    pub async fn open(admin: &Admin, selection: &Selection) -> anyhow::Result<Self> {
        let (client, mut replayed) = (admin.client(), HashMap::new());
        let partitions = partitions(client, &selection.topic).await?;
        for reason in Reason::ALL.map(Reason::name) {
            if selection.reason.as_ref().is_none_or(|wanted| wanted == reason) {
                let group = group(&selection.topic, reason);
                let offsets = admin.group_offsets(&group).await?;
                replayed
                    .insert(reason, offsets.map_err(|(code, _)| anyhow!("cannot read the group {group}: {code:?}"))?);
            }
        }
        let ranges = client.offset_ranges(&partitions, Isolation::ReadCommitted).await?;
        let ranges = partitions.into_iter().zip(ranges);
        let ranges = ranges.map(|(partition, range)| ReadRange { partition, start: range.start, end: range.end });
        let records = client.read_records(ranges.collect(), Isolation::ReadCommitted);
        Ok(Self { replayed, records, origins: HashMap::new(), other_records: 0 })
    }

    pub async fn next(&mut self) -> anyhow::Result<Option<(ConsumerRecord, DeadLetter)>> {
        while let Some(record) = self.records.next().await? {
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

    pub fn warn_of_other_records(&self, Selection { topic, .. }: &Selection) {
        if self.other_records > 0 {
            let records = counted(self.other_records, "record");
            eprintln!(
                "andiron: skipped {records} without the headers of a dead letter; a mirror of {topic} uses {topic}{DEFAULT_SUFFIX}"
            );
        }
    }
}
