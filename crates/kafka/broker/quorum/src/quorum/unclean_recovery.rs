//! Asks brokers for their log end offsets, so that the active controller can elect the longest log of a partition whose
//! eligible replicas have all stopped uncleanly.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_broker_context::network::{DEBUGGING_REPLICA, Endpoint, LIST_OFFSETS_VERSION};
use andiron_metadata::controller::{ReplicaLogEnd, Request, recovery_candidates};
use andiron_metadata::image::{Broker, Image, Topic};
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, ListOffsetsRequest, ListOffsetsResponse, TopicName};

use super::{Driver, NEVER, Quorum};

const LATEST: i64 = -1;
const TIMEOUT_MS: i64 = 5_000;
const RETRY_MS: i64 = 500;

/// Runs one round of requests at a time.
#[derive(Default)]
pub(super) enum UncleanRecovery {
    #[default]
    Due,
    /// This image has nothing to recover.
    NotNeeded(Box<Image>),
    InFlight,
    RetryAt(i64),
}

impl UncleanRecovery {
    pub(super) fn next_deadline(&self) -> i64 {
        if let UncleanRecovery::RetryAt(at) = *self { at } else { NEVER }
    }
}

impl Driver {
    pub(super) fn poll_unclean_recovery(&mut self, quorum: &Quorum) {
        let image = self.loader.image();
        match &self.recovery {
            UncleanRecovery::InFlight => return,
            UncleanRecovery::NotNeeded(checked) if checked.offset() == image.offset() => return,
            UncleanRecovery::RetryAt(at) if self.now < *at => return,
            _ => {}
        }
        let previous = std::mem::take(&mut self.recovery);
        if self.controller.is_none() || !image.elr_enabled() {
            return;
        }

        let requests = match &previous {
            UncleanRecovery::NotNeeded(checked) if image.has_same_brokers(checked) => {
                requests(image, image.delta_since(checked).new_topics)
            }
            _ => requests(image, image.topics().collect()),
        };
        if requests.is_empty() {
            self.recovery = UncleanRecovery::NotNeeded(Box::new(image.clone()));
            return;
        }

        self.recovery = UncleanRecovery::InFlight;
        let weak = quorum.weak();
        let gather = Gather::new(requests.len(), move |ends: Vec<Vec<ReplicaLogEnd>>| {
            let Some(quorum) = weak.upgrade() else { return };
            quorum.post(move |driver, quorum| {
                driver.recovery = UncleanRecovery::RetryAt(driver.now + RETRY_MS);
                driver.call_own_controller(quorum, Request::ElectLongestLogs(ends.concat()), Box::new(drop));
            });
        });

        for (slot, (id, topics)) in requests.into_iter().enumerate() {
            let Some(broker) = image.broker(id).cloned() else {
                gather.put(slot, Vec::new());
                continue;
            };
            // Another broker's log end in place of this one's could elect a replica that lacks records.
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(DEBUGGING_REPLICA))
                .with_topics(topics)
                .with_unknown_tagged_fields(quorum.context().addressed_to(id));
            let (endpoints, gather, image) =
                (quorum.context().endpoints_to_try(image, &broker), gather.clone(), image.clone());
            send_to_first(quorum, endpoints.into_iter(), request, Vec::new(), move |quorum, result| {
                let ends = result.map(|response| log_ends(&image, &broker, &response)).unwrap_or_else(|errors| {
                    quorum.post(move |driver, _| {
                        driver.warn_rarely(format_args!("cannot compare logs, and partitions have no leader, until the controller reaches broker {id} at an address that no other broker has: {errors}"));
                    });
                    Vec::new()
                });
                gather.put(slot, ends);
            });
        }
    }
}

/// Sends a request to one endpoint after the other. `done` gets the first response, or all errors.
fn send_to_first(
    quorum: &Quorum,
    mut endpoints: std::vec::IntoIter<Endpoint>,
    request: ListOffsetsRequest,
    mut errors: Vec<String>,
    done: impl FnOnce(&Quorum, Result<ListOffsetsResponse, String>) + Send + 'static,
) {
    let Some(to) = endpoints.next() else { return done(quorum, Err(errors.join(", "))) };
    quorum.send(
        &to.clone(),
        LIST_OFFSETS_VERSION,
        &request.clone(),
        TIMEOUT_MS,
        move |quorum, result, _| match result {
            Ok(response) => done(quorum, Ok(response)),
            Err(error) => {
                errors.push(format!("{to}: {error}"));
                send_to_first(quorum, endpoints, request, errors, done);
            }
        },
    );
}

/// The partitions to ask each broker about.
fn requests(image: &Image, topics: Vec<&Arc<Topic>>) -> BTreeMap<i32, Vec<ListOffsetsTopic>> {
    let mut requests: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for topic in topics {
        let mut by_broker: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (index, partition) in (0..).zip(&topic.partitions) {
            for broker in recovery_candidates(image, partition) {
                let entry = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST);
                by_broker.entry(broker.id).or_default().push(entry.with_current_leader_epoch(partition.leader_epoch));
            }
        }
        for (id, partitions) in by_broker {
            let name = TopicName(StrBytes::from_string(topic.name.to_string()));
            requests
                .entry(id)
                .or_default()
                .push(ListOffsetsTopic::default().with_name(name).with_partitions(partitions));
        }
    }
    requests
}

/// Reads the response to a request that was built from `image`. A partition with an error is asked for again.
fn log_ends(image: &Image, broker: &Broker, response: &ListOffsetsResponse) -> Vec<ReplicaLogEnd> {
    let results = response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|result| (&topic.name, result)));
    let ends = results.filter(|(_, result)| result.error_code == 0).filter_map(|(name, result)| {
        let topic = image.topic(name)?;
        Some(ReplicaLogEnd {
            partition: (topic.id, result.partition_index),
            leader_epoch: topic.partition(result.partition_index)?.leader_epoch,
            broker: broker.id,
            broker_epoch: broker.epoch,
            offset: result.offset,
        })
    });
    ends.collect()
}
