//! WriteTxnMarkers: a coordinator ends a transaction in this broker's partitions, or an administrator aborts a hanging
//! one.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::transactions::markers::{self, Marker};
use andiron_coordinator::transactions::effects::TopicPartition;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use andiron_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use andiron_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::call::Call;
use crate::duplicates;

pub(crate) fn handle(call: &Call<'_>, mut request: WriteTxnMarkersRequest, responder: Responder) {
    request.markers.retain_mut(|marker| {
        duplicates::keep_last(&mut marker.topics, |t| (t.name.clone(), &mut t.partition_indexes), |index| *index);
        !marker.topics.is_empty()
    });
    let allowed = call.permissions.allows(Operation::Alter, Resource::Cluster)
        || call.permissions.check(Operation::ClusterAction, Resource::Cluster).is_ok();

    let gather = Gather::new(request.markers.len(), move |results| {
        responder.send(&WriteTxnMarkersResponse::default().with_markers(results));
    });
    for (slot, marker) in request.markers.into_iter().enumerate() {
        let gather = gather.clone();
        let partitions = partitions(&marker);
        let refusal = if !allowed {
            Some(ErrorCode::ClusterAuthorizationFailed)
        } else if marker.producer_id.0 == -1 || marker.producer_epoch == -1 {
            Some(ErrorCode::UnknownServerError)
        } else if !call.transactions().channels.received_retries.admit(&marker) {
            Some(ErrorCode::RequestTimedOut)
        } else {
            None
        };
        if let Some(error) = refusal {
            let codes = vec![error; partitions.len()];
            gather.put(slot, result(&marker, codes));
            continue;
        }

        markers::write(call.groups(), call.now, Marker::from_wire(&marker), &partitions, move |codes| {
            gather.put(slot, result(&marker, codes));
        });
    }
}

fn partitions(marker: &WritableTxnMarker) -> Vec<TopicPartition> {
    let of_topic = |topic: &andiron_protocol::messages::write_txn_markers_request::WritableTxnMarkerTopic| {
        let name: Arc<str> = Arc::from(topic.name.as_str());
        topic.partition_indexes.iter().map(|index| (name.clone(), *index)).collect::<Vec<_>>()
    };
    marker.topics.iter().flat_map(of_topic).collect()
}

/// The codes come in the order of the partitions.
fn result(marker: &WritableTxnMarker, codes: Vec<ErrorCode>) -> WritableTxnMarkerResult {
    let mut codes = codes.into_iter();
    let mut topics = Vec::with_capacity(marker.topics.len());
    for topic in &marker.topics {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let code = codes.next().unwrap_or(ErrorCode::UnknownServerError);
            WritableTxnMarkerPartitionResult::default().with_partition_index(*index).with_error_code(code.code())
        });
        topics.push(
            WritableTxnMarkerTopicResult::default().with_name(topic.name.clone()).with_partitions(partitions.collect()),
        );
    }
    WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics)
}
