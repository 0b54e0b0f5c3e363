//! Appends records that the node itself has made to a topic without a coordinator, on this broker or on another.

use std::sync::Arc;

use bytes::Bytes;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_broker_context::network::error_code;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::ProduceRequest;
use andiron_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use andiron_storage::{AppendOrigin, TransactionProof};

use super::ReplicaManager;
use crate::errors;
use crate::limits::{OWN_COMMIT_MS_MAX, OWN_REQUEST_MS_MAX};
use crate::partition::{PartitionId, PendingAppend};

/// The first version that names topics by id.
const PRODUCE_VERSION: i16 = 13;

impl ReplicaManager {
    /// The leader of a partition, or -1.
    pub fn leader_of(&self, (topic_id, index): PartitionId) -> i32 {
        let snapshot = self.snapshot();
        snapshot.image.topic_by_id(topic_id).and_then(|topic| topic.partition(index)).map_or(-1, |it| it.leader)
    }

    /// Appends a batch with `acks=all`. `done` may be called before this returns. After an error the batch may still be committed.
    pub fn produce(&self, id: PartitionId, batch: Bytes, now: i64, done: impl FnOnce(ErrorCode) + Send + 'static) {
        let leader = self.leader_of(id);
        if leader == self.config().node_id {
            return self.append(id, &batch, now, done);
        }

        let Some(endpoint) = self.broker_endpoint(leader) else { return done(ErrorCode::LeaderNotAvailable) };
        let data = PartitionProduceData::default().with_index(id.1).with_records(Some(batch));
        let data = TopicProduceData::default().with_topic_id(id.0).with_partition_data(vec![data]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(OWN_COMMIT_MS_MAX).with_topic_data(vec![data]);
        self.send(&endpoint, PRODUCE_VERSION, &request, OWN_REQUEST_MS_MAX, move |_, response, _| {
            let topics = response.iter().flat_map(|response| &response.responses);
            let result = topics.flat_map(|topic| &topic.partition_responses).next();
            done(result.map_or(ErrorCode::NetworkException, |result| error_code(result.error_code)));
        });
    }

    fn append(
        &self,
        (topic_id, index): PartitionId,
        batch: &[u8],
        now: i64,
        done: impl FnOnce(ErrorCode) + Send + 'static,
    ) {
        let snapshot = self.snapshot();
        let partition =
            match snapshot.topic_by_id(topic_id).map_or(Err(ErrorCode::UnknownTopicId), |it| it.served(index)) {
                Ok(partition) => partition,
                Err(error) => return done(error),
            };
        let result =
            Gather::new(1, |mut errors: Vec<ErrorCode>| done(errors.pop().unwrap_or(ErrorCode::UnknownServerError)));
        let token = PendingAppend { waiter: Arc::new(result.clone()), slot: 0 };
        match partition.append_in_transaction(now, batch, AppendOrigin::Client, TransactionProof::None, Some(token)) {
            Ok(_) => partition.poll_followers(now),
            Err(refused) => result.put(0, errors::append(&refused).0),
        }
    }
}
