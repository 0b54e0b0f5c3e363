//! The client's side of [`andiron_protocol::in_flight`].

use std::collections::BTreeMap;

use andiron_protocol::in_flight::{IN_FLIGHT_TAG, InFlight};
use andiron_protocol::messages::{BrokerId, ListOffsetsRequest};
use andiron_protocol::schema::Message as _;
use bytes::Bytes;

use super::Admin;
use super::routing::call_node;
use crate::cluster::TopicPartition;
use crate::error::AdminError;

const CALL: &str = "listRecordsInFlight";

/// The records that a share group works on, in one partition or in several.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordsInFlight {
    /// The offsets from the start offset to the end of the last batch that was delivered.
    pub records: i64,
    /// Those that members hold.
    pub acquired: i64,
    /// Those that are acquired or wait for another delivery: first the ones delivered once, then twice, and so on.
    pub by_delivery_count: Vec<i64>,
}

impl RecordsInFlight {
    /// Adds up partitions; `None` if there are none.
    pub fn total<'a>(partitions: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        partitions.into_iter().cloned().reduce(|mut total, next| {
            total.records = total.records.saturating_add(next.records);
            total.acquired = total.acquired.saturating_add(next.acquired);
            let counts = &mut total.by_delivery_count;
            counts.resize(counts.len().max(next.by_delivery_count.len()), 0);
            counts.iter_mut().zip(next.by_delivery_count).for_each(|(sum, count)| *sum = sum.saturating_add(count));
            total
        })
    }
}

impl Admin {
    /// The records in flight of the share groups that the user may describe, by group. A partition is known while the group
    /// has a session at its leader, unless that is Apache Kafka.
    pub async fn records_in_flight(
        &self,
    ) -> Result<BTreeMap<String, BTreeMap<TopicPartition, RecordsInFlight>>, AdminError> {
        let request = |_| {
            let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1));
            request.with_unknown_tagged_field(IN_FLIGHT_TAG, Bytes::new())
        };

        let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for broker in self.brokers(CALL).await? {
            let response = call_node(&self.client, CALL, &broker.address, request).await?;
            let Some(field) = response.unknown_tagged_fields.get(&IN_FLIGHT_TAG) else { continue };
            let reported = InFlight::decode(0, &mut &field[..])
                .map_err(|error| AdminError::Protocol(format!("invalid records in flight: {error}")))?;
            for group in reported.groups {
                groups.entry(group.group).or_default().extend(group.partitions.into_iter().map(|p| {
                    let (records, acquired, by_delivery_count) = (p.records, p.acquired, p.by_delivery_count);
                    (
                        TopicPartition::new(p.topic, p.partition),
                        RecordsInFlight { records, acquired, by_delivery_count },
                    )
                }));
            }
        }
        Ok(groups)
    }
}
