//! An idempotent producer with acks=all and several batches in flight.

use std::collections::BTreeMap;

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::compression::Codec;
use andiron_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use andiron_protocol::messages::{InitProducerIdRequest, ProduceRequest, TransactionalId};
use anyhow::{Result, ensure};

use super::Phase;
use super::connection::{Client, Route, TIMEOUT_MS, check_error};
use crate::cluster::START_MS;
use crate::cluster::invariants::{Observation, RecordId};
use crate::wire;

/// The errors after which a transactional producer starts again as a new instance.
pub(super) const FENCED: [ErrorCode; 4] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

/// The state of a producer of any kind.
pub(super) struct Producer {
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// The number of the current transaction; 0 without transactions.
    pub(super) transaction: i64,
    version: i16,
    serial: i64,
    sequences: BTreeMap<(&'static str, i32), i32>,
}

impl Producer {
    /// A producer without an id that sends Produce requests of this version.
    pub(super) fn new(version: i16) -> Producer {
        Producer { id: -1, epoch: -1, transaction: 0, version, serial: 0, sequences: BTreeMap::new() }
    }

    pub(super) fn begin_epoch(&mut self, id: i64, epoch: i16) {
        (self.id, self.epoch) = (id, epoch);
        self.sequences.clear();
    }

    /// Builds the request for the next batch of a partition.
    pub(super) fn next_batch(
        &mut self,
        client: &mut Client,
        (topic, index): (&'static str, i32),
    ) -> Result<(ProduceRequest, Vec<RecordId>)> {
        let sequence = self.sequences.entry((topic, index)).or_default();
        let mut builder = BatchBuilder::new(BatchOptions {
            codec: if client.random.one_in(20) { Codec::Snappy } else { Codec::None },
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: if self.id < 0 { -1 } else { *sequence },
            transactional: self.transaction > 0,
            ..BatchOptions::default()
        });
        let mut records = Vec::new();
        for _ in 0..client.random.between(1, 3) {
            self.serial += 1;
            *sequence += 1;
            let record = RecordId { producer: client.name.clone(), serial: self.serial, transaction: self.transaction };
            let key = [b'a' + client.random.below(4) as u8];
            builder.append(START_MS + client.now(), Some(&key), Some(record.to_string().as_bytes()));
            records.push(record);
        }
        let data = PartitionProduceData::default().with_index(index).with_records(Some(builder.build()?));
        let data = TopicProduceData::default()
            .with_name(wire::topic(topic))
            .with_topic_id(client.topic_id(topic))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id((self.transaction > 0).then(|| TransactionalId(wire::text(&client.name))))
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![data]);
        Ok((request, records))
    }

    /// Sends a few batches at once and retries until all are written. Returns false if the producer was fenced.
    pub(super) async fn produce(&mut self, client: &mut Client, partition: (&'static str, i32)) -> Result<bool> {
        // A broker accepts any first sequence number of a producer, so nothing may overtake the first batch.
        let count = if self.sequences.contains_key(&partition) { client.random.pick(&[1, 1, 2, 4]) } else { 1 };
        let mut batches = (0..count).map(|_| self.next_batch(client, partition)).collect::<Result<Vec<_>>>()?;
        let route = Route::Leader(partition);
        let fenced: &[ErrorCode] = if self.transaction > 0 { &FENCED } else { &[] };
        let expected = [fenced, &[ErrorCode::OutOfOrderSequenceNumber]].concat();
        while !batches.is_empty() {
            let Some(leader) = client.find(&route).await? else {
                client.back_off(&route).await;
                continue;
            };
            let calls: Vec<_> = batches.iter().map(|(request, _)| client.send(leader, self.version, request)).collect();
            let mut written = 0;
            for (at, call) in calls.into_iter().enumerate() {
                let Some(response) = call.await? else { continue };
                let response = &response.responses[0].partition_responses[0];
                let error = check_error::<ProduceRequest>(response.error_code, &expected)?;
                if fenced.contains(&error) {
                    return Ok(false);
                } else if error.is_none() {
                    let (partition, records) = ((client.topic_id(partition.0), partition.1), batches[at].1.clone());
                    client.report(Observation::Acknowledgement { partition, offset: response.base_offset, records });
                    written = at + 1;
                }
            }
            batches.drain(..written);
            if written == 0 {
                client.back_off(&route).await;
            }
        }
        Ok(true)
    }
}

pub(super) async fn run(mut client: Client, partition: (&'static str, i32)) -> Result<()> {
    let mut producer = Producer::new(9);
    loop {
        let is_last = client.phase() == Phase::Finish;
        if producer.id < 0 || client.random.one_in(40) {
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            let (_, response) = client.call(&Route::Any, 4, &request, &[], |response| response.error_code).await?;
            producer.begin_epoch(response.producer_id.0, response.producer_epoch);
            client.report(Observation::ProducerEpoch { id: producer.id, epoch: producer.epoch });
        }
        ensure!(producer.produce(&mut client, partition).await?, "an idempotent producer is fenced");
        if is_last {
            return Ok(());
        }
        // During a long pause, compaction overtakes the producer's last batch.
        let pause_ms_max = if client.random.one_in(40) { 8_000 } else { 400 };
        client.sleep(pause_ms_max).await;
    }
}
