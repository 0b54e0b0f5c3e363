//! Preferred and unclean leader elections: on request (ElectLeaders) and periodically.

use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use andiron_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};

use super::partition_change::{Election, PartitionChangeBuilder, elect_where};
use super::{Refusal, words};
use crate::config::BrokerConfig;
use crate::image::{Image, NO_LEADER, Partition};
use crate::limits::{ELECTION_PAUSE_MS, ELECTIONS_PER_ROUND_MAX};
use crate::records::{PartitionChangeRecord, Record};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(super) fn elect(
    image: &Image,
    config: &BrokerConfig,
    request: &ElectLeadersRequest,
) -> (Vec<Record>, ElectLeadersResponse) {
    let mut records = Vec::new();
    let mut results = Vec::new();
    let is_known = matches!(request.election_type, PREFERRED | UNCLEAN);
    let error = if is_known { ErrorCode::None } else { ErrorCode::InvalidRequest };
    let mut ask = |topic: &str, number: i32| {
        let (code, message) = match elect_one(image, config, topic, number, request.election_type) {
            Ok(change) => {
                records.push(change.into());
                (ErrorCode::None, None)
            }
            Err((code, message)) => (code, message.or_else(|| Some(code.message()))),
        };
        (
            code,
            PartitionResult::default()
                .with_partition_id(number)
                .with_error_code(code.code())
                .with_error_message(words(message)),
        )
    };
    let result = |topic: TopicName, partitions: Vec<PartitionResult>| {
        ReplicaElectionResult::default().with_topic(topic).with_partition_result(partitions)
    };
    match &request.topic_partitions {
        Some(topics) => {
            for topic in topics {
                let partitions = topic.partitions.iter().map(|number| ask(&topic.topic, *number).1).collect();
                results.push(result(topic.topic.clone(), partitions));
            }
        }
        None if !is_known => {}
        // A request for all partitions omits those that need no election.
        None => {
            for topic in image.topics() {
                let numbers = 0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                let told = numbers.map(|number| ask(&topic.name, number));
                let told: Vec<PartitionResult> = told
                    .filter(|(code, _)| *code != ErrorCode::ElectionNotNeeded)
                    .map(|(_, partition)| partition)
                    .collect();
                results.push(result(TopicName(StrBytes::from_string(topic.name.to_string())), told));
            }
        }
    }
    (records, ElectLeadersResponse::default().with_error_code(error.code()).with_replica_election_results(results))
}

fn elect_one(
    image: &Image,
    config: &BrokerConfig,
    name: &str,
    number: i32,
    kind: i8,
) -> Result<PartitionChangeRecord, Refusal> {
    if !matches!(kind, PREFERRED | UNCLEAN) {
        return Err((ErrorCode::InvalidRequest, Some(format!("Unknown election type {kind}"))));
    }
    let unknown = |message: String| (ErrorCode::UnknownTopicOrPartition, Some(message));
    let topic = image.topic(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let partition = topic.partition(number).ok_or_else(|| unknown(format!("No such partition as {name}-{number}")))?;
    let (election, unavailable) = match kind {
        PREFERRED if lacks_preferred_leader(partition) => (Election::Preferred, ErrorCode::PreferredLeaderNotAvailable),
        UNCLEAN if lacks_leader(partition) => (Election::Unclean, ErrorCode::EligibleLeadersNotAvailable),
        _ => return Err((ErrorCode::ElectionNotNeeded, None)),
    };
    let change = PartitionChangeBuilder::new(image, config, topic).with_election(election).build(number, |_| {});
    change.filter(|change| change.leader >= 0).ok_or((unavailable, None))
}

fn lacks_preferred_leader(partition: &Partition) -> bool {
    partition.replicas.first() != Some(&partition.leader)
}

fn lacks_leader(partition: &Partition) -> bool {
    partition.leader == NO_LEADER
}

/// The timers that restore preferred leaders, and that elect unclean leaders for topics which have come to allow them.
#[derive(Debug, Default)]
pub(super) struct PeriodicElections(Vec<Timer>);

#[derive(Debug)]
struct Timer {
    election: Election,
    interval_ms: i64,
    due_at: i64,
}

impl PeriodicElections {
    pub(super) fn start(config: &BrokerConfig, now: i64) -> Self {
        let timer = |election, interval_ms: i64| {
            let interval_ms = interval_ms.max(ELECTION_PAUSE_MS);
            Timer { election, interval_ms, due_at: now.saturating_add(interval_ms) }
        };
        let mut timers = vec![timer(Election::Unclean, config.long("unclean.leader.election.interval.ms"))];
        if config.bool("auto.leader.rebalance.enable") {
            let seconds = config.long("leader.imbalance.check.interval.seconds");
            timers.push(timer(Election::Preferred, seconds.saturating_mul(1_000)));
        }
        Self(timers)
    }

    /// A cluster of one broker has no deadline, so that it stays idle.
    pub(super) fn next_deadline(&self, image: &Image) -> Option<i64> {
        image.brokers().nth(1)?;
        self.0.iter().map(|timer| timer.due_at).min()
    }

    pub(super) fn run_due(&mut self, image: &Image, config: &BrokerConfig, now: i64) -> Option<Vec<Record>> {
        let timer = self.0.iter_mut().find(|timer| timer.due_at <= now)?;
        let builder = |topic| PartitionChangeBuilder::new(image, config, topic);
        let records: Vec<Record> = if timer.election == Election::Preferred {
            let builder = |topic| builder(topic).with_election(Election::Preferred);
            elect_where(image, lacks_preferred_leader, builder).take(ELECTIONS_PER_ROUND_MAX).collect()
        } else {
            elect_where(image, lacks_leader, builder).take(ELECTIONS_PER_ROUND_MAX).collect()
        };
        let is_finished = records.len() < ELECTIONS_PER_ROUND_MAX;
        timer.due_at = now.saturating_add(if is_finished { timer.interval_ms } else { ELECTION_PAUSE_MS });
        Some(records)
    }
}
