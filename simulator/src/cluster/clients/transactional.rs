//! A transactional producer. It writes to several partitions and commits the number of the transaction as the offset of a
//! group with its own name. Then it commits, aborts, or abandons the transaction and comes back as a new instance.

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use andiron_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use andiron_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest, GroupId,
    InitProducerIdRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use anyhow::Result;

use super::Phase;
use super::connection::{Client, Route};
use super::member::fetch_offset;
use super::producer::{FENCED, Producer};
use crate::cluster::invariants::Observation;
use crate::cluster::plan::{ORDERS, PARTITIONS};
use crate::wire;

const TRANSACTION_TIMEOUT_MS: i32 = 8_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionVersion {
    One,
    /// The broker adds the partitions, and every transaction has a new epoch (KIP-890).
    Two,
}

struct Transactional {
    client: Client,
    producer: Producer,
    version: TransactionVersion,
    id: TransactionalId,
    coordinator: Route,
}

pub(super) async fn run(client: Client, version: TransactionVersion) -> Result<()> {
    let mut this = Transactional {
        producer: Producer::new(if version == TransactionVersion::One { 11 } else { 12 }),
        id: TransactionalId(wire::text(&client.name)),
        coordinator: Route::Transaction(client.name.clone()),
        client,
        version,
    };
    this.initialize().await?;
    loop {
        let is_last = this.client.phase() == Phase::Finish;
        if !this.transact().await? {
            this.initialize().await?;
        } else if is_last || this.client.random.one_in(4) {
            let group = this.client.name.clone();
            fetch_offset(&mut this.client, &group, 0).await?;
            if is_last {
                return Ok(());
            }
        }
        let pause_ms_max = this.client.random.pick(&[1, 800]);
        this.client.sleep(pause_ms_max).await;
    }
}

/// The methods that return a boolean return false when this instance cannot continue.
impl Transactional {
    /// The version of EndTxn and TxnOffsetCommit.
    fn request_version(&self) -> i16 {
        if self.version == TransactionVersion::One { 3 } else { 5 }
    }

    async fn initialize(&mut self) -> Result<()> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        let (_, response) =
            self.client.call(&self.coordinator, 5, &request, &[], |response| response.error_code).await?;
        self.producer.begin_epoch(response.producer_id.0, response.producer_epoch);
        self.client.report(Observation::ProducerEpoch { id: self.producer.id, epoch: self.producer.epoch });
        Ok(())
    }

    async fn transact(&mut self) -> Result<bool> {
        self.producer.transaction += 1;
        for _ in 0..self.client.random.between(1, 3) {
            let partition = self.client.random.pick(&PARTITIONS);
            if !self.add_partition(partition).await? || !self.producer.produce(&mut self.client, partition).await? {
                return Ok(false);
            }
        }
        let has_offset = self.client.random.one_in(3);
        if (has_offset && !self.commit_offset().await?) || self.client.random.one_in(20) {
            return Ok(false);
        }
        let commit = !self.client.random.one_in(4);
        let (name, number) = (self.client.name.clone(), self.producer.transaction);
        if commit {
            self.client.report(Observation::CommitRequest { transaction: (name.clone(), number) });
        }
        if !self.end(commit).await? {
            return Ok(false);
        }
        self.client.report(Observation::TransactionEnd { transaction: (name.clone(), number), committed: commit });
        if commit && has_offset {
            self.client.report(Observation::OffsetCommit { group: name, partition: 0, offset: number });
        }
        Ok(true)
    }

    async fn add_partition(&mut self, (topic, index): (&str, i32)) -> Result<bool> {
        if self.version == TransactionVersion::Two {
            return Ok(true);
        }
        let topic = AddPartitionsToTxnTopic::default().with_name(wire::topic(topic)).with_partitions(vec![index]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(ProducerId(self.producer.id))
            .with_v3_and_below_producer_epoch(self.producer.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let code = |response: &AddPartitionsToTxnResponse| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        Ok(self.client.call(&self.coordinator, 3, &request, &FENCED, code).await?.0.is_none())
    }

    async fn commit_offset(&mut self) -> Result<bool> {
        let group_id = GroupId(wire::text(&self.client.name));
        if self.version == TransactionVersion::One {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.id.clone())
                .with_producer_id(ProducerId(self.producer.id))
                .with_producer_epoch(self.producer.epoch)
                .with_group_id(group_id.clone());
            let added = self.client.call(&self.coordinator, 3, &request, &FENCED, |response| response.error_code);
            if added.await?.0 != ErrorCode::None {
                return Ok(false);
            }
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(self.producer.transaction);
        let topic =
            TxnOffsetCommitRequestTopic::default().with_name(wire::topic(ORDERS)).with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_group_id(group_id)
            .with_producer_id(ProducerId(self.producer.id))
            .with_producer_epoch(self.producer.epoch)
            .with_topics(vec![topic]);
        let (route, version) = (Route::Group(self.client.name.clone()), self.request_version());
        let code = |response: &TxnOffsetCommitResponse| response.topics[0].partitions[0].error_code;
        Ok(self.client.call(&route, version, &request, &FENCED, code).await?.0.is_none())
    }

    async fn end(&mut self, commit: bool) -> Result<bool> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(self.producer.id))
            .with_producer_epoch(self.producer.epoch)
            .with_committed(commit);
        let version = self.request_version();
        let (error, response) =
            self.client.call(&self.coordinator, version, &request, &FENCED, |response| response.error_code).await?;
        if error.is_none() && self.version == TransactionVersion::Two {
            self.producer.begin_epoch(response.producer_id.0, response.producer_epoch);
        }
        Ok(error.is_none())
    }
}
