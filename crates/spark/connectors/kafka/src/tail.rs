//! Long polls at the end of a source's partitions. They wake a query that has read everything, and keep the records
//! for its next batch.
//!
//! They only save requests. After an error, or when the query falls behind, they end; the source then lists offsets
//! and reads ranges, which also reports errors and data loss.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use andiron_client::limits::{READ_AHEAD_BYTES_PER_PARTITION, READ_AHEAD_RUNS_PER_PARTITION};
use andiron_client::{BatchRun, Isolation};
use andiron_connector_api::kafka_access::{KafkaAccess, KafkaConnector, RunStream};
use andiron_streaming::kafka::{OffsetRange, Offsets, Position, TopicPartition};
use andiron_values::SparkError;
use futures::{FutureExt as _, StreamExt as _};
use indexmap::IndexMap;
use tokio::task::unconstrained;

use crate::scan::{FetchedRuns, read_range};

/// The default of `fetch.max.wait.ms` for long polls.
const FETCH_WAIT_MS: &str = "5000";

/// The least time between two starts. An abandoned poll holds its connection until the broker responds.
const START_INTERVAL_MIN: Duration = Duration::from_millis(250);

pub(crate) struct Tail {
    access: Arc<dyn KafkaAccess>,
    isolation: Isolation,
    /// None while no polls run.
    partitions: Option<BTreeMap<TopicPartition, Partition>>,
    started: Option<Instant>,
}

struct Partition {
    stream: RunStream,
    /// They have all records from `start` to `end`.
    runs: Vec<BatchRun>,
    start: i64,
    end: i64,
}

impl Partition {
    /// Keeps the runs that have arrived. Returns false after an error, and if the client's buffer was full: the client
    /// has then left the partition out of its current poll.
    fn receive(&mut self, context: &mut Context<'_>) -> bool {
        let (mut runs, mut bytes) = (0, 0);
        while runs < READ_AHEAD_RUNS_PER_PARTITION && bytes < READ_AHEAD_BYTES_PER_PARTITION {
            let Poll::Ready(next) = self.stream.poll_next_unpin(context) else { return true };
            let Some(Ok(run)) = next else { return false };

            runs += 1;
            bytes += run.records.len();
            self.end = run.until;
            self.runs.push(run);
        }
        false
    }

    fn take(&mut self, until: i64) -> Vec<BatchRun> {
        let rest = self.runs.iter().filter(|run| run.until > until).cloned().collect();
        self.start = until;
        std::mem::replace(&mut self.runs, rest)
    }
}

impl Tail {
    pub(crate) fn new(
        kafka: &dyn KafkaConnector,
        properties: &IndexMap<String, String>,
        isolation: Isolation,
    ) -> Result<Self, SparkError> {
        let mut properties = properties.clone();
        properties.entry("fetch.max.wait.ms".to_owned()).or_insert_with(|| FETCH_WAIT_MS.to_owned());
        Ok(Self { access: kafka.access(&properties)?, isolation, partitions: None, started: None })
    }

    /// Starts the polls at these offsets, unless they run already. Returns whether they run now.
    pub(crate) fn start(&mut self, Position { offsets, topic_ids }: &Position) -> bool {
        if self.partitions.is_none() && self.started.is_none_or(|at| at.elapsed() >= START_INTERVAL_MIN) {
            let ranges = offsets.iter().map(|(at, &start)| OffsetRange { at: at.clone(), start, end: i64::MAX });
            let streams =
                self.access.follow(ranges.map(|range| read_range(&range)).collect(), topic_ids, self.isolation);

            let partition = |(stream, &start)| Partition { stream, runs: Vec::new(), start, end: start };
            let partitions = streams.map(|streams| streams.into_iter().zip(offsets.values()).map(partition));
            self.partitions = partitions.map(|partitions| offsets.keys().cloned().zip(partitions).collect());
            self.started = Some(Instant::now());
        }
        self.partitions.is_some()
    }

    pub(crate) fn stop(&mut self) {
        self.partitions = None;
    }

    /// Stops the polls if they have returned records after the end of a new batch, as with a rate limit or a
    /// truncated log. That bounds the records that are kept.
    pub(crate) fn stop_if_beyond(&mut self, end: &Offsets) {
        self.partitions.take_if(|all| all.iter().any(|(at, partition)| end.get(at) < Some(&partition.end)));
    }

    /// Waits until there are records that were not taken yet, or the polls end.
    pub(crate) async fn wait(&mut self) {
        // Tokio's budget would hide that a buffer was full.
        unconstrained(poll_fn(|context| {
            self.partitions.take_if(|all| !all.values_mut().all(|partition| partition.receive(context)));
            match &self.partitions {
                Some(all) if all.values().all(|partition| partition.runs.is_empty()) => Poll::Pending,
                _ => Poll::Ready(()),
            }
        }))
        .await;
    }

    /// The partitions with all records that have arrived by now.
    fn received(&mut self) -> Option<&mut BTreeMap<TopicPartition, Partition>> {
        self.wait().now_or_never();
        self.partitions.as_mut()
    }

    /// The offsets after the records that have arrived.
    pub(crate) fn ends(&mut self) -> Option<Offsets> {
        Some(self.received()?.iter().map(|(at, partition)| (at.clone(), partition.end)).collect())
    }

    /// The runs that have the records between two offsets. If any is missing, the polls stop.
    pub(crate) fn take(&mut self, from: &Offsets, until: &Offsets) -> Option<FetchedRuns> {
        let all = self.received()?;
        let has_same_partitions = all.len() == until.len();
        let taken = all.iter_mut().map(|(at, partition)| {
            let (start, end) = (*from.get(at)?, *until.get(at)?);
            let is_complete = start == partition.start && (start..=partition.end).contains(&end);
            is_complete.then(|| (at.clone(), partition.take(end)))
        });

        let taken = taken.collect::<Option<FetchedRuns>>().filter(|_| has_same_partitions);
        if taken.is_none() {
            self.stop();
        }
        taken
    }
}
