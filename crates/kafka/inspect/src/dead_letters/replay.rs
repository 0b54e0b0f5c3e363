//! Sends dead letters back. Records are sent in transactions, together with the offsets of their letters.

use std::collections::{BTreeMap, HashMap, HashSet};

use andiron_client::dead_letter::{BYTES_MAX, DeadLetter, REPLAYED_FROM, own_header_count};
use andiron_client::{
    Admin, Client, ClientConfig, Compression, ConsumerRecord, GroupMetadata, Header, ProduceError, Producer,
    ProducerRecord,
};
use andiron_protocol::error::ErrorCode;
use anyhow::{Context as _, bail};
use tokio::time::{Instant, timeout_at};

use crate::dead_letters::destination::{Destination, Obstacle};
use crate::dead_letters::limits::{ABORT_TIMEOUT, NAMED_LETTERS_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_LETTERS_MAX};
use crate::dead_letters::pending::{KEPT, Pending, Selection, group, size};

/// The program that replays.
pub trait Caller: Send + Sync {
    /// A client for a producer.
    fn client(&self, config: ClientConfig) -> Client;

    /// Asked before the brokers, which decide too.
    fn may_write(&self, topic: &str) -> bool;
}

/// A replay that reaches it commits the letters that it has read, and ends.
#[derive(Clone, Copy)]
pub struct Budget {
    pub deadline: Instant,
    /// Of the dead-letter topic, which is always read from its start.
    pub bytes_max: usize,
}

pub struct Replay {
    pub selection: Selection,
    /// Send the letters to this topic instead.
    pub to: Option<String>,
    pub is_dry_run: bool,
    /// Also send to a compacted topic, where a letter replaces any newer value of its key.
    pub force: bool,
    pub budget: Option<Budget>,
    pub caller: Box<dyn Caller>,
}

/// The one that a replay uses, unless its client has one.
pub fn transactional_id(topic: &str) -> String {
    format!("andiron-replay-{topic}")
}

struct Letter {
    record: ConsumerRecord,
    origin: DeadLetter,
    /// The value of [`REPLAYED_FROM`], unless the letter goes to another topic.
    place: Option<String>,
    /// Why the letter cannot be sent.
    send_error: Option<Obstacle>,
}

impl Letter {
    /// The first headers of the letter.
    fn headers(&self, count: usize) -> Vec<Header<'_>> {
        let headers = self.record.headers.iter().take(count);
        headers
            .map(|(key, value)| Header { key: str::from_utf8(key).unwrap_or("\u{fffd}"), value: value.as_deref() })
            .collect()
    }

    /// The record's own headers and its first place, which it has already if it was replayed before.
    fn replayed_headers(&self) -> Vec<Header<'_>> {
        let mut headers = self.headers(own_header_count(&self.record));
        let earlier = headers.pop_if(|header| header.key == REPLAYED_FROM);
        if let Some(place) = &self.place {
            headers.push(earlier.unwrap_or(Header { key: REPLAYED_FROM, value: Some(place.as_bytes()) }));
        }
        headers
    }

    fn with_headers<'a>(&'a self, topic: &'a str, headers: &'a [Header<'a>]) -> ProducerRecord<'a> {
        let (key, value) = (self.record.key.as_deref(), self.record.value.as_deref());
        ProducerRecord { topic, key, value, headers, ..ProducerRecord::default() }
    }
}

/// The letters of the committed transactions.
#[derive(Default)]
pub struct Report {
    /// By topic.
    pub sent: BTreeMap<String, u64>,
    /// The first letters that cannot be sent.
    pub unsendable: Vec<(DeadLetter, Obstacle)>,
    /// The records that lack the headers of a dead letter.
    pub other_records: u64,
    /// Whether the budget has ended the replay.
    pub is_partial: bool,
    /// The topic, partition, offset and timestamp of each record that cannot be sent.
    kept: HashSet<(String, i32, i64, i64)>,
}

impl Report {
    /// The number of letters that cannot be sent.
    pub fn kept(&self) -> u64 {
        self.kept.len() as u64
    }
}

impl Replay {
    /// After an error too, `report` has what was sent.
    pub async fn run(&self, admin: &Admin, report: &mut Report) -> anyhow::Result<()> {
        let mut compression = admin.client().config().compression;
        // A producer has one compression, so a letter that needs another one gets a new producer.
        while let Some(needed) = self.send_with_producer(admin, compression, report).await? {
            compression = needed;
        }
        Ok(())
    }

    async fn send_with_producer(
        &self,
        admin: &Admin,
        compression: Compression,
        report: &mut Report,
    ) -> anyhow::Result<Option<Compression>> {
        if self.is_dry_run {
            return self.send_all(admin, None, compression, report).await;
        }
        let mut config = admin.client().config().clone();
        config.transactional_id.get_or_insert_with(|| transactional_id(&self.selection.topic));
        config.max_request_size = config.max_request_size.max((BYTES_MAX + KEPT.len() * 2).try_into()?);
        config.compression = compression;
        let producer = self.caller.client(config).producer()?;
        // Fencing an earlier replay ends its transaction, and so must precede the reading of the offsets.
        producer.init_transactions().await?;
        let outcome = self.send_all(admin, Some(&producer), compression, report).await;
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
        report: &mut Report,
    ) -> anyhow::Result<Option<Compression>> {
        let (mut pending, mut destinations) = (Pending::open(admin, &self.selection).await?, HashMap::new());
        let (mut letters, mut bytes) = (Vec::new(), 0);
        pending.bytes_left = self.budget.map_or(usize::MAX, |budget| budget.bytes_max);
        while let Some((record, origin)) = self.next(&mut pending, report).await? {
            let topic = self.destination(&origin);
            if topic == self.selection.topic {
                bail!("{topic} is the dead-letter topic itself");
            }
            if !destinations.contains_key(topic) {
                destinations.insert(topic.to_owned(), self.find(admin, topic).await?);
            }
            let destination = destinations[topic].as_ref().map_err(Obstacle::clone);

            let place = (topic == origin.topic).then(|| format!("{}:{}", origin.partition, origin.offset));
            let mut letter = Letter { record, origin, place, send_error: None };
            let headers = letter.replayed_headers();
            match destination.and_then(|it| it.admit(&self.original(&letter, &headers), compression, self.force)) {
                Ok(needed) if needed != compression && producer.is_some() => {
                    self.commit(producer, &mut letters, report).await?;
                    return Ok(Some(needed));
                }
                admitted => letter.send_error = admitted.err(),
            }
            bytes += size(&letter.record);
            letters.push(letter);
            if letters.len() >= TRANSACTION_LETTERS_MAX || bytes >= TRANSACTION_BYTES_MAX {
                self.commit(producer, &mut letters, report).await?;
                bytes = 0;
            }
        }

        // Unsendable letters at the end stay in place.
        let mut rest =
            letters.split_off(letters.iter().rposition(|letter| letter.send_error.is_none()).map_or(0, |at| at + 1));
        self.commit(producer, &mut letters, report).await?;
        self.commit(None, &mut rest, report).await?;
        report.other_records = pending.other_records();
        Ok(None)
    }

    /// The next letter within the budget.
    async fn next(
        &self,
        pending: &mut Pending,
        report: &mut Report,
    ) -> anyhow::Result<Option<(ConsumerRecord, DeadLetter)>> {
        let next = match self.budget {
            None => Some(pending.next().await?),
            Some(Budget { deadline, .. }) if deadline <= Instant::now() => None,
            Some(Budget { deadline, .. }) => timeout_at(deadline, pending.next()).await.ok().transpose()?,
        };
        report.is_partial = next.is_none() || pending.bytes_left == 0;
        Ok(next.flatten())
    }

    async fn find(&self, admin: &Admin, topic: &str) -> anyhow::Result<Result<Destination, Obstacle>> {
        if !self.caller.may_write(topic) {
            return Ok(Err(Obstacle::new(format_args!("the user lacks the permission Write on the topic {topic}"))));
        }
        let found = Destination::find(admin, topic, self.force).await?;
        Ok(found.ok_or_else(|| Obstacle::new(format_args!("there is no topic {topic}"))))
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
        report: &mut Report,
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
                    rest[0].send_error = Some(Obstacle::new(error));
                }
                size = 1;
                continue;
            }
            rest[..size].iter().for_each(|letter| self.count(letter, report));
            rest = &mut rest[size..];
        }
        letters.clear();
        Ok(())
    }

    fn count(&self, Letter { origin, send_error, .. }: &Letter, report: &mut Report) {
        let Some(send_error) = send_error else {
            return *report.sent.entry(self.destination(origin).to_owned()).or_default() += 1;
        };
        let DeadLetter { topic, partition, offset, timestamp, .. } = origin;
        if report.kept.insert((topic.clone(), *partition, *offset, *timestamp))
            && report.kept.len() <= NAMED_LETTERS_MAX
        {
            report.unsendable.push((origin.clone(), send_error.clone()));
        }
    }

    /// Sends the letters in one transaction. An unsendable letter is appended to the dead-letter topic again, because
    /// the committed offsets move past it.
    async fn send(&self, producer: &Producer, letters: &[Letter]) -> anyhow::Result<()> {
        producer.begin_transaction()?;
        let mut offsets: BTreeMap<&str, BTreeMap<_, _>> = BTreeMap::new();
        for letter in letters {
            let Letter { record, origin, send_error, .. } = letter;
            let queued = if send_error.is_none() {
                producer.send(&self.original(letter, &letter.replayed_headers())).await
            } else if !self.caller.may_write(&self.selection.topic) {
                bail!("keeping a letter that cannot be sent needs the permission Write on {}", self.selection.topic);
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
