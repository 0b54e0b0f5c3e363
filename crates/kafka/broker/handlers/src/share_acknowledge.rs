//! ShareAcknowledge, and what ShareFetch shares with it: the checks of the member, and its acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::share_delivery::{CLOSING_EPOCH, Member};
use andiron_broker_partitions::partition::{Partition, PartitionId};
use andiron_broker_partitions::topics::MetadataCache;
use andiron_coordinator::share_partition::{AcknowledgeType, Acknowledgement};
use andiron_coordinator::share_state::StateError;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use andiron_protocol::messages::{GroupId, ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use crate::call::Call;
use crate::groups::{check_share_groups_enabled, is_share_member_id};
use crate::replica_choice::LeaderHints;

/// The acknowledgements of a request, by partition; `None` if they are invalid.
pub(crate) type Acknowledgements = BTreeMap<PartitionId, Option<Vec<Acknowledgement>>>;

/// The outcome of one partition's acknowledgements.
pub(crate) struct Acknowledged {
    pub(crate) id: PartitionId,
    pub(crate) error: ErrorCode,
    pub(crate) message: Option<String>,
}

/// Checks the feature, the right to the group and the member's id.
pub(crate) fn member(call: &Call<'_>, group: Option<&GroupId>, id: Option<&StrBytes>) -> Result<Member, ErrorCode> {
    check_share_groups_enabled(call)?;
    let group = group.ok_or(ErrorCode::InvalidRequest)?.as_str();
    call.permissions.check(Operation::Read, Resource::Group(group))?;
    let id = id.filter(|id| is_share_member_id(id));
    Ok(Member { group: group.into(), id: id.ok_or(ErrorCode::InvalidRequest)?.as_str().into() })
}

/// Reads one partition's batches of first offset, last offset and types, which must ascend.
pub(crate) fn parse<'a>(
    batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
    may_renew: bool,
) -> Option<Vec<Acknowledgement>> {
    let mut previous = -1;
    let parse_type =
        |id: &i8| AcknowledgeType::from_id(*id).filter(|kind| may_renew || *kind != AcknowledgeType::Renew);
    let parsed = batches.map(|(first, last, types)| {
        let types = types.iter().map(parse_type).collect::<Option<_>>()?;
        Acknowledgement::new(first, last, types).filter(|_| first >= std::mem::replace(&mut previous, last))
    });
    parsed.collect()
}

/// Fails unless the partition exists and the client may read it. The inner result is this node's replica.
pub(crate) fn find_partition(
    call: &Call<'_>,
    snapshot: &MetadataCache,
    (topic, index): PartitionId,
) -> Result<Result<Arc<Partition>, ErrorCode>, ErrorCode> {
    match snapshot.authorized_topic("", Some(topic), &call.permissions, Operation::Read)?.served(index) {
        Err(error @ ErrorCode::UnknownTopicOrPartition) => Err(error),
        served => Ok(served.cloned()),
    }
}

/// Applies acknowledgements, and calls `done` when all are committed or have failed.
pub(crate) fn acknowledge(
    call: &Call<'_>,
    member: &Member,
    all: Acknowledgements,
    done: impl FnOnce(Vec<Acknowledged>) + Send + 'static,
) {
    let (snapshot, gather) = (call.snapshot(), Gather::new(all.len(), done));
    for (slot, (id, acknowledgements)) in all.into_iter().enumerate() {
        let gather = gather.clone();
        let put = move |error, message| gather.put(slot, Acknowledged { id, error, message });
        match (find_partition(call, &snapshot, id), acknowledgements) {
            (Err(error @ ErrorCode::UnknownTopicId), _) | (Err(error), Some(_)) => put(error, None),
            (_, None) => put(ErrorCode::InvalidRequest, None),
            (Ok(_), Some(acknowledgements)) if acknowledgements.is_empty() => put(ErrorCode::None, None),
            (Ok(_), Some(acknowledgements)) => {
                call.services.share_delivery.acknowledge(member, id, &acknowledgements, call.now, move |result| {
                    match result {
                        Ok(()) => put(ErrorCode::None, None),
                        Err(StateError { code, message }) => put(code, Some(message)),
                    }
                });
            }
        }
    }
}

/// The leader to name with a partition's error.
pub(crate) fn current_leader(
    hints: &mut LeaderHints,
    image: &Image,
    (topic, index): PartitionId,
    error: ErrorCode,
) -> Option<(i32, i32)> {
    let has_moved = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
    has_moved.then(|| image.topic_by_id(topic).and_then(|topic| hints.add(topic, index)).unwrap_or((-1, -1)))
}

pub(crate) fn handle(call: &Call<'_>, request: ShareAcknowledgeRequest, responder: Responder) {
    let (delivery, epoch) = (&call.services.share_delivery, request.share_session_epoch);
    let session = member(call, request.group_id.as_ref(), request.member_id.as_ref())
        .and_then(|member| Ok((delivery.continue_session(&member, epoch, &[], &[])?, member)));
    let (session, member) = match session {
        Ok(session) => session,
        Err(error) => return responder.send(&ShareAcknowledgeResponse::default().with_error_code(error.code())),
    };

    let mut all = Acknowledgements::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            all.insert((topic.topic_id, partition.partition_index), parse(batches, request.is_renew_ack));
        }
    }
    let (replicas, listener) = (Arc::clone(&call.services.replicas), call.session.listener.clone());
    acknowledge(call, &member, all, move |outcomes| {
        let response = response(&outcomes, &replicas.snapshot().image, &listener);
        let lock_duration_ms = if responder.version >= 2 { session.lock_duration_ms } else { 0 };
        responder.send(&response.with_acquisition_lock_timeout_ms(lock_duration_ms));
    });
    if epoch == CLOSING_EPOCH {
        delivery.close_session(&member, call.now);
    }
}

fn response(outcomes: &[Acknowledged], image: &Image, listener: &str) -> ShareAcknowledgeResponse {
    let mut hints = LeaderHints::default();
    let topics = outcomes.chunk_by(|a, b| a.id.0 == b.id.0).map(|of_topic| {
        let partitions = of_topic.iter().map(|Acknowledged { id, error, message }| {
            let (leader, epoch) = current_leader(&mut hints, image, *id, *error).unwrap_or_default();
            PartitionData::default()
                .with_partition_index(id.1)
                .with_error_code(error.code())
                .with_error_message(message.clone().map(StrBytes::from_string))
                .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch))
        });
        ShareAcknowledgeTopicResponse::default().with_topic_id(of_topic[0].id.0).with_partitions(partitions.collect())
    });
    let response = ShareAcknowledgeResponse::default().with_responses(topics.collect());
    let endpoints = hints.endpoints(image, listener).into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(node.node_id)
            .with_host(node.host)
            .with_port(node.port)
            .with_rack(node.rack)
    });
    response.with_node_endpoints(endpoints.collect())
}
