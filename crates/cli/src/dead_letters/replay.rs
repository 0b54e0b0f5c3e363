//! `andiron dead-letters replay`. Records are sent in transactions, together with the offsets of their letters.

use std::collections::BTreeMap;
use std::time::Duration;

use andiron_client::dead_letter::{BYTES_MAX, DeadLetter, HEADERS};
use andiron_client::{Admin, Client, ConsumerRecord, GroupMetadata, Header, Producer, ProducerRecord};
use anyhow::{Context as _, bail};
use clap::Args;

use super::pending::{Pending, group};
use super::{Selection, counted, is_compacted, partitions};
use crate::status::table::printable;
use crate::tools::print::say;

/// An open transaction holds up the `read_committed` consumers of its partitions.
const TRANSACTION_LETTERS_MAX: usize = 10_000;
const TRANSACTION_BYTES_MAX: usize = 16 << 20;

const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct Replay {
    #[command(flatten)]
    selection: Selection,
    /// Send them to this topic instead
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Only show what would be sent
    #[arg(long)]
    dry_run: bool,
    /// Also send to a compacted topic, where a letter replaces any newer value of its key
    #[arg(long)]
    force: bool,
}

impl Replay {
    pub async fn run(&self, admin: &Admin) -> anyhow::Result<()> {
        // Fencing an earlier replay ends its transaction, and so must precede the reading of the offsets.
        let producer = if self.dry_run { None } else { Some(self.producer(admin).await?) };
        let mut sent = BTreeMap::new();
        let outcome = self.send_all(admin, producer.as_ref(), &mut sent).await;
        if let Some(producer) = producer {
            // The coordinator aborts a transaction that stays open.
            let _ = producer.close(ABORT_TIMEOUT).await;
        }

        let verb = if self.dry_run { "Would send" } else { "Sent" };
        for (topic, count) in &sent {
            say(format_args!("{verb} {} to {topic}", counted(*count, "record")));
        }
        if sent.is_empty() && outcome.is_ok() {
            say(format_args!("No dead letters to replay in {}", self.selection.topic));
        }
        outcome
    }

    async fn producer(&self, admin: &Admin) -> anyhow::Result<Producer> {
        let mut config = admin.client().config().clone();
        config.transactional_id.get_or_insert_with(|| format!("andiron-replay-{}", self.selection.topic));
        config.max_request_size = config.max_request_size.max(BYTES_MAX.try_into()?);
        let producer = Client::new(config).producer()?;
        producer.init_transactions().await?;
        Ok(producer)
    }

    fn destination<'a>(&'a self, letter: &'a DeadLetter) -> &'a str {
        self.to.as_deref().unwrap_or(&letter.topic)
    }

    /// `sent` counts the records of the committed transactions, by topic.
    async fn send_all(
        &self,
        admin: &Admin,
        producer: Option<&Producer>,
        sent: &mut BTreeMap<String, u64>,
    ) -> anyhow::Result<()> {
        let mut pending = Pending::open(admin, &self.selection).await?;
        loop {
            let (mut letters, mut bytes, mut counts) = (Vec::new(), 0, sent.clone());
            while letters.len() < TRANSACTION_LETTERS_MAX
                && bytes < TRANSACTION_BYTES_MAX
                && let Some((record, letter)) = pending.next().await?
            {
                let topic = self.destination(&letter);
                if !counts.contains_key(topic) {
                    self.check_destination(admin, topic).await?;
                }
                *counts.entry(topic.to_owned()).or_default() += 1;
                bytes += record.value.as_ref().map_or(0, |value| value.len());
                letters.push((record, letter));
            }
            if letters.is_empty() {
                pending.warn_of_other_records(&self.selection);
                return Ok(());
            }
            if let Some(producer) = producer {
                self.send(producer, &letters).await.context("cannot replay the remaining letters")?;
            }
            *sent = counts;
        }
    }

    async fn check_destination(&self, admin: &Admin, topic: &str) -> anyhow::Result<()> {
        if topic == self.selection.topic {
            bail!("{topic} is the dead-letter topic itself");
        }
        // The name comes from a header, and may appear in an error.
        partitions(admin.client(), &printable(topic)).await?;
        if !self.force && is_compacted(admin, topic).await? {
            bail!(
                "{topic} is compacted, so a letter would replace any newer value of its key; use --force, or --to another topic"
            );
        }
        Ok(())
    }

    async fn send(&self, producer: &Producer, letters: &[(ConsumerRecord, DeadLetter)]) -> anyhow::Result<()> {
        producer.begin_transaction()?;
        let mut offsets: BTreeMap<&str, BTreeMap<_, _>> = BTreeMap::new();
        for (record, letter) in letters {
            let own = record.headers.iter().rposition(|(key, _)| key == HEADERS[0]).unwrap_or_default();
            let headers = record.headers[..own]
                .iter()
                .map(|(key, value)| Ok(Header { key: str::from_utf8(key)?, value: value.as_deref() }));
            let original = ProducerRecord {
                topic: self.destination(letter),
                partition: self.to.is_none().then_some(letter.partition),
                timestamp: Some(letter.timestamp).filter(|timestamp| *timestamp >= 0),
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers.collect::<anyhow::Result<Vec<_>>>()?,
            };
            producer.send(&original).await?;
            offsets.entry(&letter.reason).or_default().insert(record.partition.clone(), (record.offset + 1).into());
        }
        for (reason, offsets) in &offsets {
            let group_id = group(&self.selection.topic, reason);
            let group =
                GroupMetadata { group_id, generation_id: -1, member_id: String::new(), group_instance_id: None };
            producer.send_offsets_to_transaction(offsets, &group).await?;
        }
        Ok(producer.commit_transaction().await?)
    }
}
