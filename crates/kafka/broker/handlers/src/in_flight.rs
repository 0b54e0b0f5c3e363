//! The broker's side of [`andiron_protocol::in_flight`].

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::share_delivery::SharePartitionGauges;
use andiron_protocol::in_flight::{IN_FLIGHT_TAG, InFlight, InFlightGroup, InFlightPartition};
use andiron_protocol::messages::ListOffsetsResponse;
use andiron_protocol::schema::Message as _;

use crate::call::Call;

pub(crate) fn respond(call: &Call<'_>, responder: Responder) {
    let may_describe = |resource: Resource<'_>| call.permissions.allows(Operation::Describe, resource);
    let mut all = call.services.share_delivery.gauges();
    all.retain(|of| may_describe(Resource::Group(&of.group)) && may_describe(Resource::Topic(&of.topic)));

    let partition = |SharePartitionGauges { topic, partition, window, .. }: &SharePartitionGauges| InFlightPartition {
        topic: topic.to_string(),
        partition: *partition,
        records: window.in_flight as i64,
        acquired: window.acquired as i64,
        by_delivery_count: window.by_delivery_count.iter().map(|records| *records as i64).collect(),
    };
    let groups = all.chunk_by(|a, b| a.group == b.group).map(|of_group| InFlightGroup {
        group: of_group[0].group.to_string(),
        partitions: of_group.iter().map(partition).collect(),
    });
    let field = InFlight { groups: groups.collect() }.to_vec(0).map(|field| (IN_FLIGHT_TAG, field.into()));
    responder.send(&ListOffsetsResponse::default().with_unknown_tagged_fields(field.into_iter().collect()));
}
