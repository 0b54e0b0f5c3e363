//! The task behind the [`PartitionReader`]s of one `read`: it fetches every partition whose reader has room.
//!
//! It asks again as soon as a response is handed out, so the network works while the readers' owners do. A partition whose
//! reader is full is left out of the next request, and the time that it spends so does not count against it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use andiron_backoff::Backoff;
use andiron_protocol::error::ErrorCode;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::client::Client;
use crate::cluster::TopicIds;
use crate::config::Isolation;
use crate::consume::{BatchRun, Fetched, PartitionReader, ReadAhead, ReadRange};
use crate::error::{FetchError, MetadataError};
use crate::fetch;
use crate::fetcher::{Fetcher, Outcome, Plan, Refresh, RefreshResult, Response, Route, refused};
use crate::limits::{
    OTHER_TOPIC_ID_WHILE_READ_MAX, READ_AHEAD_BYTES_PER_PARTITION, READ_AHEAD_RUNS_PER_PARTITION,
    UNKNOWN_TOPIC_WHILE_READ_MS_MAX,
};
use crate::visible::visible_runs;

type Run = Result<BatchRun, FetchError>;

/// One partition on its way through its range.
struct Part {
    range: ReadRange,
    position: i64,
    runs: mpsc::Sender<Run>,
    /// Fetched and not taken by the channel yet. The task never waits for one reader: its owner may be waiting for another.
    pending: VecDeque<Run>,
    failed: bool,
    ahead: Arc<ReadAhead>,
    route: Route,
    /// Since when its leader could have sent records and has not.
    waiting_since: Option<Instant>,
    /// Since when the cluster has not known the topic.
    unknown_since: Option<Instant>,
    /// Since when the topic's name has had another id than the wanted one.
    replaced_since: Option<Instant>,
    not_before: Option<Instant>,
    failures: u32,
    last: String,
    /// The error that ends it is being put together.
    is_ending: bool,
}

enum Event {
    Fetched(Response),
    Refreshed(RefreshResult),
    /// What is in the log of a partition that was read outside of it.
    OutOfRange(u64, FetchError),
}

struct ReadLoop {
    client: Client,
    topic_ids: TopicIds,
    isolation: Isolation,
    /// How long a partition may wait for records before it fails.
    stall_timeout: Duration,
    backoff: Backoff,
    fetcher: Fetcher,
    refresh: Refresh,
    parts: BTreeMap<u64, Part>,
    events: FuturesUnordered<BoxFuture<'static, Event>>,
}

pub(crate) fn start(
    client: &Client,
    ranges: Vec<ReadRange>,
    topic_ids: TopicIds,
    isolation: Isolation,
    stall_timeout: Duration,
) -> Vec<PartitionReader> {
    let taken = Arc::new(watch::Sender::new(0));
    let mut readers = Vec::with_capacity(ranges.len());
    let mut parts = BTreeMap::new();
    for (number, range) in (0..).zip(ranges) {
        let (sender, runs) = mpsc::channel(READ_AHEAD_RUNS_PER_PARTITION);
        let ahead = Arc::new(ReadAhead { bytes: 0.into(), taken: taken.clone() });
        let position = range.start;
        if position < range.end {
            parts.insert(number, Part::new(range.clone(), sender, ahead.clone()));
        }
        readers.push(PartitionReader { range, position, runs, ahead });
    }
    if !parts.is_empty() {
        let reading = ReadLoop {
            client: client.clone(),
            topic_ids,
            isolation,
            stall_timeout,
            backoff: client.metadata().backoff(),
            // Reads of a bounded range are too short to benefit from a fetch session.
            fetcher: Fetcher::new(client, isolation, false),
            refresh: Refresh::new(client),
            parts,
            events: FuturesUnordered::new(),
        };
        tokio::spawn(reading.run(taken.subscribe()));
    }
    readers
}

impl Part {
    fn new(range: ReadRange, runs: mpsc::Sender<Run>, ahead: Arc<ReadAhead>) -> Self {
        Part {
            position: range.start,
            range,
            runs,
            pending: VecDeque::new(),
            failed: false,
            ahead,
            route: Route::default(),
            waiting_since: None,
            unknown_since: None,
            replaced_since: None,
            not_before: None,
            failures: 0,
            last: String::new(),
            is_ending: false,
        }
    }

    /// Ends the part with an error, behind what is pending.
    fn fail(&mut self, error: FetchError) {
        self.failed = true;
        self.pending.push_back(Err(error));
        self.hand_over();
    }

    /// Gives the reader's channel what it takes.
    fn hand_over(&mut self) {
        while let Some(run) = self.pending.pop_front() {
            if let Err(mpsc::error::TrySendError::Full(run)) = self.runs.try_send(run) {
                self.pending.push_front(run);
                return;
            }
        }
    }

    fn is_read(&self) -> bool {
        self.failed || self.position >= self.range.end
    }

    fn has_room(&self) -> bool {
        self.pending.is_empty() && self.ahead.bytes.load(Ordering::Acquire) < READ_AHEAD_BYTES_PER_PARTITION
    }

    fn is_over(&self) -> bool {
        self.runs.is_closed() || self.is_read() && self.pending.is_empty()
    }

    /// Whether it has waited too long. One that follows its partition for ever waits for records as long as there are none.
    fn is_late(&self, now: Instant, stall_timeout: Duration) -> bool {
        let waited = self.waiting_since.is_some_and(|since| now.saturating_duration_since(since) >= stall_timeout);
        waited && (self.range.end != i64::MAX || self.failures > 0)
    }

    fn later(&mut self, reason: String, now: Instant, backoff: Backoff) {
        self.failed_once_more(reason, now);
        self.not_before = Some(now + backoff.jittered(self.failures));
    }

    /// The metadata may be stale, so the part fails only if the other id stays.
    fn found_other_topic(&mut self, now: Instant, backoff: Backoff) {
        let code = ErrorCode::InconsistentTopicId;
        if now.saturating_duration_since(*self.replaced_since.get_or_insert(now)) >= OTHER_TOPIC_ID_WHILE_READ_MAX {
            return self.fail(FetchError::Refused { partition: self.range.partition.clone(), code });
        }
        self.waiting_since = None;
        self.later(code.to_string(), now, backoff);
    }

    /// Who follows a partition for ever may have waited for long without anything being wrong: that time does not count.
    fn failed_once_more(&mut self, reason: String, now: Instant) {
        if self.failures == 0 && self.range.end == i64::MAX {
            self.waiting_since = Some(now);
        }
        self.failures = self.failures.saturating_add(1);
        self.last = reason;
    }
}

impl ReadLoop {
    async fn run(mut self, mut taken: watch::Receiver<u64>) {
        loop {
            // Marked before looking: what is taken in between must not be missed.
            taken.mark_unchanged();
            self.parts.values_mut().for_each(Part::hand_over);
            self.parts.retain(|_, part| !part.is_over());
            if self.parts.is_empty() {
                return self.finish().await;
            }
            let wake_at = self.ask(Instant::now());
            tokio::select! {
                Some(event) = self.events.next(), if !self.events.is_empty() => self.handle(event),
                _ = taken.changed() => {}
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }

    /// Lets the last responses come, so that their connections can be used again.
    async fn finish(mut self) {
        while let Some(event) = self.events.next().await {
            if let Event::Fetched(response) = event {
                drop(self.fetcher.settle(response));
            }
        }
    }

    /// Sends the requests that can be sent now; when there may be others.
    fn ask(&mut self, now: Instant) -> Instant {
        let mut wake_at = now + Duration::from_secs(3_600);
        let mut plan = Plan::default();
        for (number, part) in &mut self.parts {
            if part.is_read() || part.is_ending || !part.has_room() {
                part.waiting_since = None;
                continue;
            }
            let since = *part.waiting_since.get_or_insert(now);
            if part.is_late(now, self.stall_timeout) {
                let (partition, offset) = (part.range.partition.clone(), part.position);
                let last = if part.last.is_empty() { "no records".to_owned() } else { part.last.clone() };
                part.fail(FetchError::TimedOut { partition, offset, last });
                wake_at = now;
                continue;
            }
            wake_at = wake_at.min(since.max(now) + self.stall_timeout);
            if let Some(at) = part.not_before.filter(|at| *at > now) {
                wake_at = wake_at.min(at);
                continue;
            }
            let wanted = (*number, part.position);
            self.fetcher.want(&mut plan, &part.range.partition, wanted, &mut part.route, now);
        }
        let leaderless = plan.leaderless.iter().map(|topic| topic.to_string()).collect();
        if let Some(asked) = self.refresh.start(leaderless, now, &mut wake_at) {
            self.events.push(asked.map(Event::Refreshed).boxed());
        }
        for request in self.fetcher.send(plan) {
            self.events.push(request.map(Event::Fetched).boxed());
        }
        wake_at
    }

    fn handle(&mut self, event: Event) {
        let now = Instant::now();
        match event {
            Event::Fetched(response) => self.fetched(response, now),
            Event::Refreshed(refreshed) => {
                self.refresh.done(&refreshed, now);
                self.refreshed(&refreshed, now);
            }
            Event::OutOfRange(number, error) => {
                if let Some(part) = self.parts.get_mut(&number) {
                    part.fail(error);
                }
            }
        }
    }

    fn fetched(&mut self, response: Response, now: Instant) {
        let settled = self.fetcher.settle(response);
        let has_records = |part: &crate::fetcher::Part| match part {
            Ok(Some(fetch::PartitionResult::Data(fetched))) => !fetched.records.is_empty(),
            _ => false,
        };
        let is_busy = !settled.throttled.is_zero() || settled.parts.iter().any(|(_, part)| has_records(part));
        for (entry, got) in settled.parts {
            let Some(part) = self.parts.get_mut(&entry.number).filter(|part| part.position == entry.want.offset) else {
                continue;
            };
            if is_busy {
                // The broker served other partitions or throttled the client, so restart this partition's timeout.
                part.waiting_since = Some(now + settled.throttled);
            }
            let (partition, found_id) = (&entry.want.partition, entry.want.leader.topic_id);
            if !found_id.is_nil() && self.topic_ids.get(&partition.topic).is_some_and(|id| *id != found_id) {
                self.client.metadata().invalidate(&partition.topic);
                part.found_other_topic(now, self.backoff);
                continue;
            }
            part.replaced_since = None;
            let got = match got {
                Ok(None) => continue,
                Ok(Some(got)) => Ok(got),
                Err(reason) => Err(reason),
            };
            match self.fetcher.handle_partition(&entry.want, got, &mut part.route, now) {
                Outcome::Data(fetched) => match keep(&self.client, part, fetched, self.isolation) {
                    Ok(moved) => {
                        part.failures = 0;
                        part.not_before = None;
                        part.last.clear();
                        if moved {
                            part.waiting_since = None;
                        }
                    }
                    Err(error) => part.fail(error),
                },
                Outcome::Moved => {}
                Outcome::Later(reason) => part.later(reason, now, self.backoff),
                Outcome::OutOfRange => {
                    part.is_ending = true;
                    let (client, number) = (self.client.clone(), entry.number);
                    let (partition, offset) = (partition.clone(), entry.want.offset);
                    self.events.push(Box::pin(async move {
                        Event::OutOfRange(number, fetch::out_of_range(&client, &partition, offset).await)
                    }));
                }
                Outcome::Refused(code) => part.fail(refused(partition, entry.want.offset, code)),
            }
        }
    }

    /// Tells the partitions without a leader what the cluster said of their topics.
    fn refreshed(&mut self, refreshed: &RefreshResult, now: Instant) {
        let certain = Duration::from_millis(UNKNOWN_TOPIC_WHILE_READ_MS_MAX).min(self.stall_timeout);
        for part in self.parts.values_mut().filter(|part| !part.is_read()) {
            let partition = &part.range.partition;
            let view = match &refreshed.view {
                Ok(view) => view,
                Err(error) if error.is_final() => {
                    part.fail(MetadataError::from(error.clone()).into());
                    continue;
                }
                Err(error) => {
                    if self.client.metadata().leader(partition).is_none() {
                        part.failed_once_more(error.to_string(), now);
                    }
                    continue;
                }
            };
            let code = match view.topics.get(&partition.topic) {
                None => continue,
                Some(Ok(topic)) => {
                    match usize::try_from(partition.partition).ok().and_then(|at| topic.partitions.get(at)) {
                        Some(_) => {
                            part.unknown_since = None;
                            continue;
                        }
                        None => ErrorCode::UnknownTopicOrPartition,
                    }
                }
                Some(Err(code)) => *code,
            };
            let topic = partition.topic.to_string();
            part.failed_once_more(code.to_string(), now);
            if code == ErrorCode::UnknownTopicOrPartition {
                let since = *part.unknown_since.get_or_insert(now);
                if now.saturating_duration_since(since) >= certain {
                    part.fail(MetadataError::UnknownTopic { topic }.into());
                }
            } else if !code.is_retriable() {
                part.fail(MetadataError::Refused { topic, code }.into());
            }
        }
    }
}

/// Queues what came for the reader; true if the position moved.
fn keep(client: &Client, part: &mut Part, fetched: Fetched, isolation: Isolation) -> Result<bool, FetchError> {
    let corrupt = |part: &Part, reason: String| FetchError::Corrupt {
        partition: part.range.partition.clone(),
        offset: part.position,
        reason,
    };
    let (records, check) = (&fetched.records, client.config().check_crcs);
    let runs = visible_runs(records, part.position, part.range.end, isolation, &fetched.aborted, check)
        .map_err(|error| corrupt(part, error.to_string()))?;
    if runs.is_empty() {
        let Some(base) = records.first_chunk::<8>().map(|base| i64::from_be_bytes(*base)) else { return Ok(false) };
        if base < part.range.end {
            return Err(corrupt(part, "the batch is cut short".to_owned()));
        }
        // Compaction has taken everything from here to the end.
        part.position = part.range.end;
        return Ok(true);
    }
    for run in runs {
        let records = records.slice(run.bytes.clone());
        part.ahead.bytes.fetch_add(records.len(), Ordering::AcqRel);
        let from = part.position;
        part.position = run.until;
        let high_watermark = fetched.high_watermark;
        part.pending.push_back(Ok(BatchRun { records, from, until: run.until, high_watermark }));
    }
    part.hand_over();
    Ok(true)
}

impl Client {
    /// One reader per range, in the order given, fed by one fetch loop per leader which asks for all its partitions at once
    /// and reads ahead within `limits`. The readers may be awaited by different tasks. Must be called within a runtime.
    pub fn read(&self, ranges: Vec<ReadRange>, isolation: Isolation) -> Vec<PartitionReader> {
        let stall_timeout = Duration::from_millis(u64::from(self.config().default_api_timeout_ms.unsigned_abs()));
        self.read_within(ranges, isolation, stall_timeout)
    }

    /// As [`Client::read`], with the time after which a partition whose records do not come fails.
    pub fn read_within(
        &self,
        ranges: Vec<ReadRange>,
        isolation: Isolation,
        stall_timeout: Duration,
    ) -> Vec<PartitionReader> {
        start(self, ranges, TopicIds::new(), isolation, stall_timeout)
    }

    /// As [`Client::read_within`], but only from the topics with these ids. If one was deleted and created again, its readers
    /// get [`FetchError::Refused`] with [`ErrorCode::InconsistentTopicId`], and no record of the new topic.
    pub fn read_by_id(
        &self,
        ranges: Vec<ReadRange>,
        topic_ids: TopicIds,
        isolation: Isolation,
        stall_timeout: Duration,
    ) -> Vec<PartitionReader> {
        start(self, ranges, topic_ids, isolation, stall_timeout)
    }
}
