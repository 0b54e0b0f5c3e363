//! Replica fetchers. Each copies partitions from one leader in a chain of callbacks: fetch, append, truncate where the logs
//! diverge, fetch again. A fetcher has no thread; truncations run on the sync threads.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::network::{Endpoint, LIST_OFFSETS_VERSION, NetworkError, error_code};
use andiron_metadata::config::Effective;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::fetch_request::ReplicaState;
use andiron_protocol::messages::fetch_response::PartitionData;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName};

use super::fetch_state::{FetchState, Progress, backoff_ms};
use super::throttle::Throttle;
use crate::limits::{FULL_FETCH_DELAY_MS_MAX, FULL_FETCH_PARTITIONS_PER_MS};
use crate::partition::{FetchPosition, Partition, PartitionId, Truncation};
use crate::replicas::ReplicaManager;

/// The first version that carries the follower's broker epoch (KIP-903).
pub(super) const FETCH_VERSION: i16 = 15;
const EARLIEST_TIMESTAMP: i64 = -2;
/// An error is logged when it has occurred this many times in a row, which takes a few seconds.
const FAILURES_TO_LOG: u32 = 10;

/// A leader and a number below `num.replica.fetchers`.
type FetcherId = (i32, u64);

/// A partition with its leader and leader epoch, or with `None` if it is not to be fetched.
type FetchSource = (Arc<Partition>, Option<(i32, i32)>);

/// All fetchers of a node.
pub struct Fetchers {
    assignments: Mutex<Assignments>,
    throttle: Arc<Throttle>,
}

#[derive(Default)]
struct Assignments {
    fetchers: BTreeMap<FetcherId, Arc<Fetcher>>,
    /// The fetcher and leader epoch of each followed partition.
    partitions: BTreeMap<PartitionId, (FetcherId, i32)>,
}

impl Fetchers {
    pub fn new(config: &BrokerConfig) -> Fetchers {
        let throttle = Arc::new(Throttle::new(config, "follower.replication.throttled.rate"));
        Fetchers { assignments: Mutex::default(), throttle }
    }

    /// Starts, moves or stops the fetching of partitions.
    pub fn assign(&self, replicas: &ReplicaManager, sources: Vec<FetchSource>, now: i64) {
        let count =
            Effective::new(&replicas.config().settings, &replicas.snapshot().image).broker_long("num.replica.fetchers");
        let Assignments { fetchers, partitions } = &mut *self.assignments.lock();
        for (partition, source) in sources {
            let id = partition.id();
            let number = id.0.as_u64_pair().1.wrapping_add(id.1 as u64) % count.unsigned_abs().max(1);
            let wanted = source.map(|(leader, epoch)| ((leader, number), epoch));
            if partitions.get(&id) == wanted.as_ref() {
                continue;
            }
            if let Some(old) = partitions.remove(&id).and_then(|(fetcher, _)| fetchers.get(&fetcher)) {
                old.state.lock().partitions.remove(id);
            }
            if let Some((fetcher, epoch)) = wanted {
                partitions.insert(id, (fetcher, epoch));
                let mut state = fetchers
                    .entry(fetcher)
                    .or_insert_with(|| Fetcher::new(replicas.config(), fetcher.0, &self.throttle))
                    .state
                    .lock();
                state.partitions.add(partition, epoch);
                state.has_new_partitions = true;
            }
        }

        fetchers.retain(|_, fetcher| {
            let state = fetcher.state.lock();
            if state.has_new_partitions {
                let resent = if state.phase == Phase::Polling { state.partitions.len() } else { 0 };
                let delay_ms = (resent / FULL_FETCH_PARTITIONS_PER_MS).min(FULL_FETCH_DELAY_MS_MAX);
                fetcher.wake_at(replicas, &state, now + delay_ms as i64);
            }
            state.partitions.len() > 0
        });
    }
}

struct Fetcher {
    leader: i32,
    wait_ms: i64,
    timeout_ms: i64,
    backoff_ms_max: i64,
    bytes_min: i32,
    partition_bytes_max: i32,
    response_bytes_max: i32,
    throttle: Arc<Throttle>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    partitions: FetchState,
    phase: Phase,
    /// Counts the attempts to fetch. Responses and timers of earlier ones are ignored.
    attempt: u64,
    has_new_partitions: bool,
    /// Looked up again after every failure.
    endpoint: Option<Endpoint>,
    /// Consecutive failures of whole requests.
    failures: u32,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// Not started, or backing off.
    #[default]
    Idle,
    /// The leader may hold the request in flight until it has records.
    Polling,
    /// The next fetch follows without a wait.
    Busy,
}

/// What a response leaves to do before the next fetch.
#[derive(Default)]
struct Divergences {
    truncations: Vec<(Arc<Partition>, FetchPosition, Truncation)>,
    out_of_range: Vec<(Arc<Partition>, FetchPosition)>,
}

impl Fetcher {
    fn new(config: &BrokerConfig, leader: i32, throttle: &Arc<Throttle>) -> Arc<Fetcher> {
        let settings = &config.settings;
        Arc::new(Fetcher {
            leader,
            wait_ms: settings.long("replica.fetch.wait.max.ms"),
            timeout_ms: settings.long("replica.socket.timeout.ms"),
            backoff_ms_max: settings.long("replica.fetch.backoff.ms"),
            bytes_min: settings.int("replica.fetch.min.bytes"),
            partition_bytes_max: settings.int("replica.fetch.max.bytes"),
            response_bytes_max: settings.int("replica.fetch.response.max.bytes"),
            throttle: Arc::clone(throttle),
            state: Mutex::default(),
        })
    }

    /// Ends the current back-off or abandons the current long poll at `at`.
    fn wake_at(self: &Arc<Self>, replicas: &ReplicaManager, state: &State, at: i64) {
        let (fetcher, attempt) = (Arc::clone(self), state.attempt);
        replicas.schedule(at, move |replicas, now| {
            let mut state = fetcher.state.lock();
            if state.attempt == attempt && state.phase != Phase::Busy {
                state.partitions.reset_session();
                fetcher.fetch(replicas, state, now);
            }
        });
    }

    fn fetch(self: &Arc<Self>, replicas: &ReplicaManager, mut state: MutexGuard<'_, State>, now: i64) {
        state.attempt += 1;
        state.phase = Phase::Idle;
        state.partitions.resume_due(now);
        if replicas.scheduler().is_draining() || state.partitions.len() == 0 {
            return;
        }
        if self.sync_first(replicas, &state) {
            state.phase = Phase::Busy;
            return;
        }
        let Some(endpoint) = state.endpoint.take().or_else(|| replicas.broker_endpoint(self.leader)) else {
            return self.back_off(replicas, &mut state, &"the broker is not registered", now);
        };

        for partition in state.partitions.changed().filter(|partition| partition.has_gap()).cloned() {
            replicas.spawn_disk_job(move |replicas, now| {
                if let Some((position, truncation)) = partition.truncation_at_gap() {
                    replicas.truncate(&[(partition, position, truncation)], now);
                }
            });
        }
        let held_back = |partition: &Partition, progress| {
            let over_quota = || {
                progress != Progress::CaughtUp
                    && is_throttled(replicas, partition)
                    && self.throttle.is_exceeded(replicas, now)
            };
            partition.has_gap()
                || (!partition.follows_in_sync() && (over_quota() || partition.stepped_down_recently(now)))
        };
        let request = state.partitions.request(self.partition_bytes_max, held_back, now);
        let retry_at = state.partitions.next_retry();
        // A request with new partitions is answered at once and never abandoned, so that a stream of them cannot stall it.
        let immediate = std::mem::take(&mut state.has_new_partitions);
        let Some(request) = request else {
            return retry_at.into_iter().for_each(|at| self.wake_at(replicas, &state, at));
        };
        let wait_ms = if immediate { 0 } else { retry_at.map_or(self.wait_ms, |at| self.wait_ms.min(at - now)) };
        state.phase = if immediate { Phase::Busy } else { Phase::Polling };

        let replica = ReplicaState::default().with_replica_id(BrokerId(replicas.config().node_id));
        let request = request
            .with_replica_state(replica.with_replica_epoch(replicas.context().broker_epoch()))
            .with_max_wait_ms(wait_ms as i32)
            .with_min_bytes(self.bytes_min)
            .with_max_bytes(self.response_bytes_max);
        let (fetcher, attempt) = (Arc::clone(self), state.attempt);
        replicas.send(
            state.endpoint.insert(endpoint),
            FETCH_VERSION,
            &request,
            self.timeout_ms + wait_ms,
            move |replicas, response, now| fetcher.on_response(replicas, attempt, response, now),
        );
    }

    /// With `andiron.fsync=always` a fetch may report only what is durable, and otherwise less than `flush.messages`
    /// beyond that. Returns true if the fetch must wait for a sync.
    fn sync_first(self: &Arc<Self>, replicas: &ReplicaManager, state: &State) -> bool {
        let is_due = |partition: &Partition| {
            if replicas.config().fsync_always {
                partition.has_unsynced_records()
            } else {
                partition.is_flush_due() || partition.must_sync_first()
            }
        };
        let mut unsynced = state.partitions.changed().filter(|partition| is_due(partition)).peekable();
        let waits = unsynced.peek().is_some();
        if waits {
            unsynced.for_each(Partition::request_sync);
            let fetcher = Arc::clone(self);
            replicas.after_sync_round(move |replicas, now| fetcher.fetch(replicas, fetcher.state.lock(), now));
        }
        waits
    }

    fn back_off(
        self: &Arc<Self>,
        replicas: &ReplicaManager,
        state: &mut State,
        error: &dyn std::fmt::Display,
        now: i64,
    ) {
        (state.phase, state.endpoint) = (Phase::Idle, None);
        let failures = if state.has_new_partitions { state.failures.min(1) } else { state.failures };
        self.wake_at(replicas, state, now + backoff_ms(failures, self.backoff_ms_max));
        state.has_new_partitions = false;
        state.failures = failures.saturating_add(1);
        if state.failures == FAILURES_TO_LOG {
            tracing::warn!(leader = self.leader, %error, "cannot fetch from the leader; retrying");
        }
    }

    fn on_response(
        self: Arc<Self>,
        replicas: &ReplicaManager,
        attempt: u64,
        response: Result<FetchResponse, NetworkError>,
        now: i64,
    ) {
        let mut state = self.state.lock();
        if state.attempt != attempt {
            return;
        }
        let response = match response {
            Ok(response) if response.error_code == 0 => response,
            Ok(response) => return self.back_off(replicas, &mut state, &error_code(response.error_code), now),
            Err(error) => return self.back_off(replicas, &mut state, &error, now),
        };
        (state.phase, state.failures) = (Phase::Busy, 0);
        state.partitions.advance_session(response.session_id);
        drop(state);

        let mut divergences = Divergences::default();
        for topic in response.responses {
            for data in &topic.partitions {
                self.on_partition(replicas, (topic.topic_id, data.partition_index), data, &mut divergences, now);
            }
        }
        if divergences.out_of_range.is_empty() {
            self.truncate(replicas, divergences, now);
        } else {
            self.find_log_starts(replicas, divergences, now);
        }
    }

    fn on_partition(
        &self,
        replicas: &ReplicaManager,
        id: PartitionId,
        data: &PartitionData,
        divergences: &mut Divergences,
        now: i64,
    ) {
        let Some((partition, position)) = self.state.lock().partitions.responded(id) else { return };
        match error_code(data.error_code) {
            ErrorCode::None if data.diverging_epoch.epoch >= 0 => {
                // The response's high watermark does not apply to a log that diverges.
                let truncation = partition.truncation_for(data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
                self.partition_failed(&partition, &"the logs diverge", now);
                divergences.truncations.push((partition, position, truncation));
            }
            ErrorCode::None if partition.has_unverifiable_tail(position, data.log_start_offset) => {
                self.partition_failed(&partition, &"the leader has deleted the records to compare with", now);
                divergences.truncations.push((partition, position, Truncation::RestartAt(position.offset)));
            }
            ErrorCode::None => {
                let records = data.records.as_deref().unwrap_or_default();
                replicas.context().metrics.replication_bytes_in.add(records.len() as u64);
                if is_throttled(replicas, &partition) {
                    self.throttle.record(records.len(), now);
                }
                match partition.append_fetched(position, records, data.high_watermark, data.log_start_offset, now) {
                    Ok(()) => {
                        let caught_up = partition.log_end() >= data.high_watermark;
                        self.state.lock().partitions.succeeded(id, !records.is_empty(), caught_up);
                    }
                    Err(error) => {
                        if error.is_no_space() {
                            self.state.lock().partitions.ran_out_of_space(id);
                        }
                        self.partition_failed(&partition, &error, now);
                    }
                }
            }
            error => {
                self.partition_failed(&partition, &error, now);
                if error == ErrorCode::OffsetOutOfRange {
                    self.state.lock().partitions.fell_out_of_range(id);
                    divergences.out_of_range.push((partition, position));
                } else if error == ErrorCode::OffsetMovedToTieredStorage {
                    self.state.lock().partitions.fell_out_of_range(id);
                    replicas.restart_behind_tier(partition, position, self.leader);
                }
            }
        }
    }

    fn partition_failed(&self, partition: &Partition, error: &dyn std::fmt::Display, now: i64) {
        let failures = self.state.lock().partitions.failed(partition.id(), self.backoff_ms_max, now);
        let (topic, partition, leader) = (&*partition.topic, partition.index, self.leader);
        if failures == FAILURES_TO_LOG {
            tracing::warn!(topic, partition, leader, %error, "cannot replicate the partition; retrying");
        } else {
            tracing::debug!(topic, partition, leader, %error, "replica fetch failed");
        }
    }

    /// Asks for the leader's log start offsets, which an OFFSET_OUT_OF_RANGE response does not carry.
    fn find_log_starts(self: Arc<Self>, replicas: &ReplicaManager, mut divergences: Divergences, now: i64) {
        let Some(endpoint) = replicas.broker_endpoint(self.leader) else {
            return self.truncate(replicas, divergences, now);
        };
        divergences.out_of_range.sort_by_key(|(partition, _)| partition.id());
        let topics = divergences.out_of_range.chunk_by(|(a, _), (b, _)| a.topic == b.topic).map(|same_topic| {
            let partitions = same_topic.iter().map(|(partition, position)| {
                ListOffsetsPartition::default()
                    .with_partition_index(partition.index)
                    .with_current_leader_epoch(position.leader_epoch)
                    .with_timestamp(EARLIEST_TIMESTAMP)
            });
            let name = TopicName(StrBytes::from_string(same_topic[0].0.topic.to_string()));
            ListOffsetsTopic::default().with_name(name).with_partitions(partitions.collect())
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(replicas.config().node_id))
            .with_topics(topics.collect());
        replicas.send(&endpoint, LIST_OFFSETS_VERSION, &request, self.timeout_ms, move |replicas, response, now| {
            divergences.restart_at_log_starts(&response.unwrap_or_default());
            self.truncate(replicas, divergences, now);
        });
    }

    /// Carries out the truncations, and then fetches again.
    fn truncate(self: Arc<Self>, replicas: &ReplicaManager, Divergences { truncations, .. }: Divergences, now: i64) {
        if truncations.is_empty() {
            return self.fetch(replicas, self.state.lock(), now);
        }
        replicas.spawn_disk_job(move |replicas, now| {
            replicas.truncate(&truncations, now);
            self.fetch(replicas, self.state.lock(), replicas.now());
        });
    }
}

impl ReplicaManager {
    /// Cuts the logs of followers, unless they have moved from these positions. This waits for the disk.
    pub(crate) fn truncate(&self, truncations: &[(Arc<Partition>, FetchPosition, Truncation)], now: i64) {
        let mut checkpoints_too_high = false;
        for (partition, _, truncation) in truncations {
            checkpoints_too_high |= partition.prepare_truncation(truncation);
        }
        if checkpoints_too_high {
            self.renew_checkpoints();
        }
        for (partition, position, truncation) in truncations {
            if partition.truncate(*position, truncation, now) && self.cleaned_to(partition) > Some(partition.log_end())
            {
                self.note_cleaned(partition, None);
            }
        }
    }
}

impl Divergences {
    fn restart_at_log_starts(&mut self, response: &ListOffsetsResponse) {
        let mut starts = BTreeMap::new();
        for topic in &response.topics {
            let found = topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0);
            starts.extend(found.map(|found| ((topic.name.as_str(), found.partition_index), found.offset)));
        }
        for (partition, position) in self.out_of_range.drain(..) {
            let start = starts.get(&(&*partition.topic, partition.index)).copied();
            // Without a valid epoch the leader cannot tell where the logs diverge.
            let comparable = (0..=position.leader_epoch).contains(&position.last_epoch);
            if let Some(start) = start.filter(|start| *start > position.offset || !comparable) {
                self.truncations.push((partition, position, Truncation::RestartAt(start)));
            }
        }
    }
}

fn is_throttled(replicas: &ReplicaManager, partition: &Partition) -> bool {
    replicas
        .snapshot()
        .topic_by_id(partition.id().0)
        .is_some_and(|topic| topic.throttled_followers.contains(partition.index))
}
