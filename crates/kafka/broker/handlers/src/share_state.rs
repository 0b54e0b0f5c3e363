//! Initialize-, Read-, Write- and DeleteShareGroupState, and ReadShareGroupStateSummary: another broker calls the share
//! coordinators of this one.

use std::collections::BTreeMap;

use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_coordinator::share_state::wire::StateRequest;
use andiron_coordinator::share_state::{self, Reply, ShareKey};
use andiron_protocol::kafka::protocol::{Request, StrBytes};
use andiron_protocol::messages::{self, ApiKey};
use andiron_protocol::{ErrorCode, Uuid};

use crate::call::Call;
use crate::error_response::ErrorResponse;

pub(crate) fn handle<R: StateRequest>(call: &Call<'_>, request: R, responder: Responder) {
    let topics = request.operations();
    let has_empty_topic = topics.iter().any(|(_, partitions)| partitions.is_empty());
    if request.group().is_empty() || (has_empty_topic && R::KEY != ApiKey::InitializeShareGroupState as i16) {
        return responder.send(&R::response(Vec::new()));
    }

    // A partition that is named twice has the reply to its last entry.
    let count = topics.iter().map(|(_, partitions)| partitions.len()).sum();
    let gather = Gather::new(count, move |replies: Vec<(Uuid, i32, Reply)>| {
        let mut topics: BTreeMap<Uuid, BTreeMap<i32, Reply>> = BTreeMap::new();
        replies.into_iter().for_each(|(id, index, reply)| _ = topics.entry(id).or_default().insert(index, reply));
        let topics = topics.into_iter().map(|(id, replies)| (id, replies.into_iter().collect()));
        responder.send(&R::response(topics.collect()));
    });
    let group: std::sync::Arc<str> = request.group().into();
    let partitions = topics.into_iter().flat_map(|(id, partitions)| partitions.into_iter().map(move |one| (id, one)));
    for (slot, (topic_id, (partition, operation))) in partitions.enumerate() {
        let (key, gather) = (ShareKey { group: group.clone(), topic_id, partition }, gather.clone());
        let done = move |reply| gather.put(slot, (topic_id, partition, reply));
        call.services.coordinators.share_states.submit(share_state::Call { key, operation }, call.now, done);
    }
}

fn refusal<R: StateRequest>(request: &R, error: ErrorCode) -> <R as Request>::Response {
    let refuse =
        |partitions: Vec<(i32, _)>| partitions.into_iter().map(|(index, _)| (index, Err(error.into()))).collect();
    R::response(request.operations().into_iter().map(|(id, partitions)| (id, refuse(partitions))).collect())
}

macro_rules! error_responses {
    ($($request:ident),+) => {$(
        impl ErrorResponse for messages::$request {
            fn error_response(&self, _: i16, error: ErrorCode, _: Option<StrBytes>) -> Self::Response {
                refusal(self, error)
            }
        }
    )+};
}

error_responses!(
    InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest,
    WriteShareGroupStateRequest,
    DeleteShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest
);
