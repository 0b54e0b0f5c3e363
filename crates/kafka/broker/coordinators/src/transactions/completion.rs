//! Completes a prepared transaction: has the leader of each of its partitions write a marker, retries until all markers
//! are committed, and then tells the coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_coordinator::EndOfTransaction;
use andiron_coordinator::transactions::effects::TopicPartition;
use andiron_coordinator::transactions::{Markers, Request, Response};
use andiron_protocol::ErrorCode;

use super::attempts::Attempt;
use super::channel::{self, PartitionResults};
use super::markers::{self, Marker};
use super::{Coordinator, Transactions};
use crate::limits::MARKER_RETRY_MS;

pub(super) struct TransactionCompletion {
    pub(super) transactions: Weak<Transactions>,
    /// The coordinator's partition of `__transaction_state`.
    pub(super) state_partition: i32,
    /// The leader epoch of that partition.
    pub(super) coordinator_epoch: i32,
    /// Its partitions are those that still lack a committed marker.
    pub(super) markers: Markers,
    pub(super) retries: i64,
}

impl TransactionCompletion {
    /// `None` once the coordinator is unloaded: the next one finds the transaction prepared and completes it.
    fn coordinator(&self) -> Option<(Arc<Transactions>, Coordinator)> {
        let transactions = self.transactions.upgrade()?;
        let coordinator = transactions.runtimes.get(self.state_partition).ok()?;
        (coordinator.leader_epoch() == self.coordinator_epoch).then_some((transactions, coordinator))
    }

    pub(super) fn write_markers(mut self) {
        let Some((transactions, coordinator)) = self.coordinator() else { return };
        if self.markers.needs_confirmation && coordinator.is_replicated() {
            return self.confirm(&transactions, &coordinator);
        }
        let attempt = Attempt { log_end: coordinator.end(), retries: self.retries };
        let Markers { producer, commit, transaction_version, .. } = self.markers;
        let end = EndOfTransaction {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            coordinator_epoch: self.coordinator_epoch,
            committed: commit,
        };
        let marker = Marker { end, transaction_version };

        let snapshot = transactions.replicas.snapshot();
        let mut by_leader: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
        // A partition that is not in the image was deleted: this image is newer than any in which it was added.
        self.markers.partitions.retain(|name| match snapshot.image.partition(&name.0, name.1) {
            Some(partition) => by_leader.entry(partition.leader).or_default().insert(name.clone()),
            None => false,
        });

        let gather = Gather::new(by_leader.len(), move |results| self.on_results(results));
        for (slot, (leader, partitions)) in by_leader.into_iter().enumerate() {
            let gather = gather.clone();
            if leader == transactions.config().node_id {
                let listed: Vec<TopicPartition> = partitions.iter().cloned().collect();
                let written = move |codes| gather.put(slot, partitions.into_iter().zip(codes).collect());
                markers::write(&transactions.groups, transactions.now(), marker, &listed, written);
            } else {
                let marker = attempt.tag(marker.to_wire(&partitions));
                channel::send(&transactions.channels, leader, marker, move |results| gather.put(slot, results));
            }
        }
    }

    fn confirm(mut self, transactions: &Transactions, coordinator: &Coordinator) {
        let request = Request::Confirm(self.markers.transactional_id.clone());
        let confirmed = move |response: Result<Response, ErrorCode>| {
            self.markers.needs_confirmation = response.is_err();
            if response.is_ok() { self.write_markers() } else { self.retry() }
        };
        transactions.submit_to(coordinator, transactions.now(), request, Box::new(confirmed));
    }

    fn on_results(mut self, results: Vec<PartitionResults>) {
        let Some((transactions, coordinator)) = self.coordinator() else { return };
        for (partition, code) in results.into_iter().flatten() {
            match code {
                ErrorCode::None => _ = self.markers.partitions.remove(&partition),
                ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => {
                    let (topic, partition) = partition;
                    tracing::warn!(transactional_id = &*self.markers.transactional_id, %topic, partition, error = %code.name(),
                        "transaction marker fenced; this coordinator does not complete the transaction");
                    return;
                }
                // This includes an unknown partition: its leader's metadata may lag.
                _ => {}
            }
        }
        if !self.markers.partitions.is_empty() {
            return self.retry();
        }

        let (transactional_id, producer) = (self.markers.transactional_id.clone(), self.markers.producer);
        let completed = move |response: Result<Response, ErrorCode>| match response {
            // After a timeout the record is in the log. A retry could complete the producer's next transaction, which
            // may have the same epoch.
            Ok(_) | Err(ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator) => {}
            Err(_) => self.retry(),
        };
        transactions.submit_to(
            &coordinator,
            transactions.now(),
            Request::Completed { transactional_id, producer },
            Box::new(completed),
        );
    }

    fn retry(mut self) {
        self.retries += 1;
        if let Some(transactions) = self.transactions.upgrade() {
            transactions.schedule(transactions.now().saturating_add(MARKER_RETRY_MS), move |_, _| self.write_markers());
        }
    }
}
