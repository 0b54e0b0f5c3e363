//! Reads the letters that have not been replayed. For each reason, a consumer group has the offsets up to which they were.

use std::collections::{HashMap, HashSet};

use andiron_client::admin::CommittedOffset;
use andiron_client::dead_letter::{DeadLetter, Reason};
use andiron_client::{Admin, ConsumerRecord, Isolation, ReadRange, RecordReader, TopicPartition};
use anyhow::anyhow;

use super::{DEFAULT_SUFFIX, Selection, counted, partitions};

pub(super) fn group(topic: &str, reason: &str) -> String {
    format!("andiron-replay-{topic}-{reason}")
}

/// The selected letters, up to the end that the topic had when it was opened.
pub(super) struct Pending {
    /// By selected reason.
    replayed: HashMap<&'static str, HashMap<TopicPartition, CommittedOffset>>,
    records: RecordReader,
    /// By topic and partition, the offsets and timestamps of the letters so far. Several queries may reject one record.
    origins: HashMap<(String, i32), HashSet<(i64, i64)>>,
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
            if seen.insert((letter.offset, letter.timestamp))
                && let Some(replayed) = self.replayed.get(&*letter.reason)
                && replayed.get(&record.partition).is_none_or(|until| record.offset >= until.offset)
            {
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
