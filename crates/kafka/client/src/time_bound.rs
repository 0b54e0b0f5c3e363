//! The client's side of [`andiron_protocol::time_bound`].

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, ListOffsetsRequest};
use andiron_protocol::time_bound::{TIME_BOUND_TAG, TimeBound, TimeBoundRequest};

use crate::client::Client;
use crate::cluster::TopicPartition;
use crate::consume::ReadRange;
use crate::pool::Purpose;

/// The cheapest lookup for a broker that ignores the extension.
const EARLIEST: i64 = -2;

impl Client {
    /// An offset from which on all records of the range are later than `timestamp`. It is the end of the range if the
    /// leader cannot tell, as with Apache Kafka.
    pub async fn end_of_time(&self, range: &ReadRange, timestamp: i64) -> i64 {
        let (mut from, mut end) = (range.start, range.start);
        while from < range.end {
            let bound = self.time_bound(&range.partition, TimeBoundRequest { timestamp, from, until: range.end }).await;
            let Some(bound) = bound.filter(|bound| bound.examined > from) else { return range.end };
            if bound.end > from {
                end = bound.end;
            }
            from = bound.examined;
        }
        end.min(range.end)
    }

    async fn time_bound(&self, at: &TopicPartition, request: TimeBoundRequest) -> Option<TimeBound> {
        let partition = ListOffsetsPartition::default().with_partition_index(at.partition).with_timestamp(EARLIEST);
        let name = StrBytes::from_string(at.topic.to_string());
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![ListOffsetsTopic::default().with_name(name.into()).with_partitions(vec![partition])])
            .with_unknown_tagged_field(TIME_BOUND_TAG, request.encode());

        let leader = self.leader(at).await.ok()??;
        let connection = self.pool().shared(&leader.address, Purpose::Control).await.ok()?;
        let version = connection.version::<ListOffsetsRequest>().ok()?;
        let response = connection.call_in(version, &request).await.ok()?;
        TimeBound::decode(response.unknown_tagged_fields.get(&TIME_BOUND_TAG)?)
    }
}
