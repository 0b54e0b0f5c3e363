//! `andiron dead-letters replay`. Records are sent in transactions, together with the offsets of their letters.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use andiron_client::dead_letter::{BYTES_MAX, DeadLetter, HEADERS};
use andiron_client::{
    Admin, Client, Compression, ConsumerRecord, GroupMetadata, Header, ProduceError, Producer, ProducerRecord,
};
use andiron_protocol::error::ErrorCode;
use anyhow::{Context as _, anyhow, bail};
use clap::Args;

use super::destination::Destination;
use super::pending::{KEPT, Pending, group};
use super::{Selection, counted, partitions};
use crate::print::print_line;
use crate::print::table::printable;

/// The maximum number of unsendable letters that are reported individually.
const NAMED_LETTERS_MAX: usize = 100;

/// An open transaction holds up the `read_committed` consumers of its partitions.
const TRANSACTION_LETTERS_MAX: usize = 10_000;
const TRANSACTION_BYTES_MAX: usize = 16 << 20;

const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct Replay {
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

struct Letter {
    record: ConsumerRecord,
    origin: DeadLetter,
    /// Why the letter cannot be sent.
    send_error: Option<anyhow::Error>,
}

impl Letter {
    /// The first headers of the letter.
    fn headers(&self, count: usize) -> Vec<Header<'_>> {
        let headers = self.record.headers.iter().take(count);
        headers
            .map(|(key, value)| Header { key: str::from_utf8(key).unwrap_or("\u{fffd}"), value: value.as_deref() })
            .collect()
    }

    fn original_headers(&self) -> Vec<Header<'_>> {
        self.headers(self.record.headers.iter().rposition(|(key, _)| key == HEADERS[0]).unwrap_or_default())
    }

    fn with_headers<'a>(&'a self, topic: &'a str, headers: &'a [Header<'a>]) -> ProducerRecord<'a> {
        let (key, value) = (self.record.key.as_deref(), self.record.value.as_deref());
        ProducerRecord { topic, key, value, headers, ..ProducerRecord::default() }
    }
}

/// The letters of the committed transactions.
#[derive(Default)]
struct Counts {
    /// By topic.
    sent: BTreeMap<String, u64>,
    /// The topic, partition, offset and timestamp of each record that cannot be sent.
    kept: HashSet<(String, i32, i64, i64)>,
}

impl Replay {
    pub async fn run(&self, admin: &Admin) -> anyhow::Result<()> {
        if let Some(topic) = &self.to {
            partitions(admin.client(), topic).await?;
        }
        let (mut counts, mut compression) = (Counts::default(), admin.client().config().compression);

        // A producer has one compression, so a letter that needs another one gets a new producer.
        let outcome = loop {
            match self.send_with_producer(admin, compression, &mut counts).await {
                Ok(Some(needed)) => compression = needed,
                outcome => break outcome,
            }
        };

        let verb = if self.dry_run { "Would send" } else { "Sent" };
        for (topic, count) in &counts.sent {
            print_line(format_args!("{verb} {} to {topic}", counted(*count, "record")));
        }
        outcome?;
        if !counts.kept.is_empty() {
            bail!(
                "cannot replay {}; `andiron dead-letters list {}` still has them",
                counted(counts.kept.len() as u64, "letter"),
                self.selection.topic
            );
        }

        if counts.sent.is_empty() {
            print_line(format_args!("No dead letters to replay in {}", self.selection.topic));
        }
        Ok(())
    }

    async fn send_with_producer(
        &self,
        admin: &Admin,
        compression: Compression,
        counts: &mut Counts,
    ) -> anyhow::Result<Option<Compression>> {
        if self.dry_run {
            return self.send_all(admin, None, compression, counts).await;
        }
        let mut config = admin.client().config().clone();
        config.transactional_id.get_or_insert_with(|| format!("andiron-replay-{}", self.selection.topic));
        config.max_request_size = config.max_request_size.max((BYTES_MAX + KEPT.len() * 2).try_into()?);
        config.compression = compression;
        let producer = Client::new(config).producer()?;
        // Fencing an earlier replay ends its transaction, and so must precede the reading of the offsets.
        producer.init_transactions().await?;
        let outcome = self.send_all(admin, Some(&producer), compression, counts).await;
        // The coordinator aborts a transaction that stays open.
        let _ = producer.close(ABORT_TIMEOUT).await;
        outcome
    }

    /// Sends letters until one needs another compression, and returns that compression.
    async fn send_all(
        &self,
        admin: &Admin,
        producer: Option<&Producer>,
        compression: Compression,
        counts: &mut Counts,
    ) -> anyhow::Result<Option<Compression>> {
        let (mut pending, mut destinations) = (Pending::open(admin, &self.selection).await?, HashMap::new());
        let (mut letters, mut bytes) = (Vec::new(), 0);
        while let Some((record, origin)) = pending.next().await? {
            let topic = self.destination(&origin);
            if topic == self.selection.topic {
                bail!("{topic} is the dead-letter topic itself");
            }
            if !destinations.contains_key(topic) {
                // The name comes from a header, and may appear in an error.
                destinations.insert(topic.to_owned(), Destination::find(admin, &printable(topic), self.force).await?);
            }
            let destination = destinations[topic].as_ref().ok_or_else(|| anyhow!("there is no topic {topic}"));

            let mut letter = Letter { record, origin, send_error: None };
            let headers = letter.original_headers();
            match destination.and_then(|it| it.admit(&self.original(&letter, &headers), compression, self.force)) {
                Ok(needed) if needed != compression && producer.is_some() => {
                    self.commit(producer, &mut letters, counts).await?;
                    return Ok(Some(needed));
                }
                admitted => letter.send_error = admitted.err(),
            }
            bytes += letter.record.value.as_ref().map_or(0, |value| value.len());
            letters.push(letter);
            if letters.len() >= TRANSACTION_LETTERS_MAX || bytes >= TRANSACTION_BYTES_MAX {
                self.commit(producer, &mut letters, counts).await?;
                bytes = 0;
            }
        }

        // Unsendable letters at the end stay in place.
        let mut rest =
            letters.split_off(letters.iter().rposition(|letter| letter.send_error.is_none()).map_or(0, |at| at + 1));
        self.commit(producer, &mut letters, counts).await?;
        self.commit(None, &mut rest, counts).await?;
        pending.warn_of_other_records(&self.selection);
        Ok(None)
    }

    fn destination<'a>(&'a self, origin: &'a DeadLetter) -> &'a str {
        self.to.as_deref().unwrap_or(&origin.topic)
    }

    fn original<'a>(&'a self, letter: &'a Letter, headers: &'a [Header<'a>]) -> ProducerRecord<'a> {
        ProducerRecord {
            partition: self.to.is_none().then_some(letter.origin.partition),
            timestamp: Some(letter.origin.timestamp).filter(|timestamp| *timestamp >= 0),
            ..letter.with_headers(self.destination(&letter.origin), headers)
        }
    }

    /// Takes the letters, sends them if there is a producer, and counts them.
    async fn commit(
        &self,
        producer: Option<&Producer>,
        letters: &mut Vec<Letter>,
        counts: &mut Counts,
    ) -> anyhow::Result<()> {
        // After a refusal, each letter gets a transaction of its own.
        let mut size = letters.len();
        let mut rest = &mut letters[..];
        while !rest.is_empty() {
            if let Some(producer) = producer
                && let Err(error) = self.send(producer, &rest[..size]).await
            {
                if !is_refusal(&error) || size == 1 && rest[0].send_error.is_some() {
                    return Err(error.context("cannot replay the remaining letters"));
                }
                producer.abort_transaction().await.context("cannot replay the remaining letters")?;
                if size == 1 {
                    rest[0].send_error = Some(error);
                }
                size = 1;
                continue;
            }
            rest[..size].iter().for_each(|letter| self.count(letter, counts));
            rest = &mut rest[size..];
        }
        letters.clear();
        Ok(())
    }

    fn count(&self, Letter { origin, send_error, .. }: &Letter, counts: &mut Counts) {
        let Some(send_error) = send_error else {
            return *counts.sent.entry(self.destination(origin).to_owned()).or_default() += 1;
        };
        let DeadLetter { topic, partition, offset, timestamp, .. } = origin;
        if counts.kept.insert((topic.clone(), *partition, *offset, *timestamp))
            && counts.kept.len() <= NAMED_LETTERS_MAX
        {
            eprintln!(
                "andiron: {}",
                printable(&format!("cannot send the letter of {topic}-{partition} at offset {offset}: {send_error}"))
            );
        }
    }

    /// Sends the letters in one transaction. An unsendable letter is appended to the dead-letter topic again, because
    /// the committed offsets move past it.
    async fn send(&self, producer: &Producer, letters: &[Letter]) -> anyhow::Result<()> {
        producer.begin_transaction()?;
        let mut offsets: BTreeMap<&str, BTreeMap<_, _>> = BTreeMap::new();
        for letter in letters {
            let Letter { record, origin, send_error } = letter;
            let queued = if send_error.is_none() {
                producer.send(&self.original(letter, &letter.original_headers())).await
            } else {
                let mut headers = letter.headers(usize::MAX);
                headers.pop_if(|header| header.key == KEPT);
                headers.push(Header { key: KEPT, value: None });
                let partition = Some(record.partition.partition);
                producer
                    .send(&ProducerRecord { partition, ..letter.with_headers(&self.selection.topic, &headers) })
                    .await
            };
            if let Err(error) = queued {
                // The refusal of an earlier letter may be the cause.
                producer.flush().await?;
                return Err(error.into());
            }
            offsets.entry(&origin.reason).or_default().insert(record.partition.clone(), (record.offset + 1).into());
        }

        producer.flush().await?;
        for (reason, offsets) in &offsets {
            let group_id = group(&self.selection.topic, reason);
            let group =
                GroupMetadata { group_id, generation_id: -1, member_id: String::new(), group_instance_id: None };
            producer.send_offsets_to_transaction(offsets, &group).await?;
        }
        Ok(producer.commit_transaction().await?)
    }
}

/// Whether a broker rejected a record because of its content or its topic.
fn is_refusal(error: &anyhow::Error) -> bool {
    use ErrorCode::{InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge, TopicAuthorizationFailed};
    matches!(
        error.downcast_ref(),
        Some(ProduceError::Refused {
            code: InvalidRecord | InvalidTimestamp | MessageTooLarge | RecordListTooLarge | TopicAuthorizationFailed,
            ..
        })
    )
}
