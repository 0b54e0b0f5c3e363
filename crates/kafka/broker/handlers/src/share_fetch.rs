//! ShareFetch: applies a member's acknowledgements and acquires records for it. Responds when the former are committed and
//! the latter are found, or `fetch.max.wait.ms` has passed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_broker_context::purgatory::DelayedOperation;
use andiron_broker_context::quotas::Flow;
use andiron_broker_context::response::{FramePart, Responder, ResponseFrame};
use andiron_broker_coordinators::share_delivery::{
    CLOSING_EPOCH, FetchLimits, FetchedPartitions, Member, OPENING_EPOCH, SessionView,
};
use andiron_broker_partitions::partition::PartitionId;
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_coordinator::share_partition::AcquireLimits;
use andiron_protocol::ErrorCode;
use andiron_protocol::frame::share_fetch::{ShareFetchPartition, ShareFetchResponseData, encode};
use andiron_protocol::messages::{ShareFetchRequest, ShareFetchResponse};

use crate::call::Call;
use crate::replica_choice::LeaderHints;
use crate::share_acknowledge::{self, Acknowledged, Acknowledgements, current_leader, find_partition};

/// The values of `ShareAcquireMode`.
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

/// One of the two things that a response waits for.
enum Outcome {
    Fetched(FetchedPartitions),
    Acknowledged(Vec<Acknowledged>),
}

/// A refusal that waits, so that the client does not ask again at once.
struct DelayedRefusal(Mutex<Option<Responder>>);

impl DelayedOperation for DelayedRefusal {
    fn expire(&self, _: i64) {
        let responder = self.0.lock().take();
        responder.into_iter().for_each(|responder| refuse(ErrorCode::ShareSessionLimitReached, responder));
    }
}

fn refuse(error: ErrorCode, responder: Responder) {
    let response = ShareFetchResponse::default().with_throttle_time_ms(responder.throttle_ms);
    responder.send(&response.with_error_code(error.code()));
}

pub(crate) fn handle(call: &Call<'_>, request: ShareFetchRequest, responder: Responder) {
    let acknowledgements = acknowledgements(&request);
    let (member, session) = match find_session(call, &request, !acknowledgements.is_empty()) {
        Ok(found) => found,
        Err(ErrorCode::ShareSessionLimitReached) => {
            let refusal = Arc::new(DelayedRefusal(Mutex::new(Some(responder))));
            call.context().scheduler.wait_until(call.now + i64::from(request.max_wait_ms), refusal);
            return;
        }
        Err(error) => return refuse(error, responder),
    };

    // A throttled member acquires nothing, and a renewal does not wait for records.
    let partitions = if responder.throttle_ms > 0 || request.is_renew_ack { Vec::new() } else { session.partitions };
    let (replicas, listener) = (Arc::clone(&call.services.replicas), call.session.listener.clone());
    let gather =
        Gather::new(2, move |outcomes| respond(&replicas, &listener, session.lock_duration_ms, outcomes, responder));
    let acknowledged = gather.clone();
    share_acknowledge::acknowledge(call, &member, acknowledgements, move |outcomes| {
        acknowledged.put(1, Outcome::Acknowledged(outcomes));
    });
    if request.share_session_epoch == CLOSING_EPOCH {
        call.services.share_delivery.close_session(&member, call.now);
    }
    fetch(call, &request, &member, partitions, move |fetched| gather.put(0, Outcome::Fetched(fetched)));
}

/// If any partition of the request has acknowledgements, all of them get an outcome.
fn acknowledgements(request: &ShareFetchRequest) -> Acknowledgements {
    let mut all = Acknowledgements::new();
    let partitions = request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one)));
    if partitions.clone().any(|(_, partition)| !partition.acknowledgement_batches.is_empty()) {
        for (topic, partition) in partitions {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            all.insert((topic, partition.partition_index), share_acknowledge::parse(batches, request.is_renew_ack));
        }
    }
    all
}

fn find_session(
    call: &Call<'_>,
    request: &ShareFetchRequest,
    acknowledges: bool,
) -> Result<(Member, SessionView), ErrorCode> {
    let member = share_acknowledge::member(call, request.group_id.as_ref(), request.member_id.as_ref())?;
    let (delivery, epoch) = (&call.services.share_delivery, request.share_session_epoch);
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if (request.is_renew_ack && limits != [0; 4]) || (epoch == OPENING_EPOCH && acknowledges) {
        return Err(ErrorCode::InvalidRequest);
    }
    if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&request.share_acquire_mode) {
        return Err(ErrorCode::UnknownServerError);
    }

    let mut seen = BTreeSet::new();
    let added = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, p.partition_index)));
    let added: Vec<PartitionId> = added.filter(|id| seen.insert(*id)).collect();
    let forgotten = request.forgotten_topics_data.iter().flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, *p)));
    let session = match epoch {
        OPENING_EPOCH => delivery.open_session(&member, call.session, &added, call.now),
        _ => delivery.continue_session(&member, epoch, &added, &forgotten.collect::<Vec<_>>()),
    };
    Ok((member, session?))
}

/// Authorizes the session's partitions again, acquires records of them, and counts their bytes against the client's quota.
fn fetch(
    call: &Call<'_>,
    request: &ShareFetchRequest,
    member: &Member,
    ids: Vec<PartitionId>,
    done: impl FnOnce(FetchedPartitions) + Send + 'static,
) {
    let snapshot = call.snapshot();
    let (mut partitions, mut refused) = (Vec::with_capacity(ids.len()), Vec::new());
    for id in ids {
        match find_partition(call, &snapshot, id) {
            Ok(replica) => partitions.push((id, replica)),
            Err(error) => refused.push(ShareFetchPartition::empty(id, error)),
        }
    }

    let (delivery, replicas) = (Arc::downgrade(&call.services.share_delivery), Arc::clone(&call.services.replicas));
    let (reader, epoch) = (member.clone(), request.share_session_epoch);
    // Copied: the decoded client id would keep the whole request frame in memory.
    let (user, client) = (Arc::clone(&call.session.principal.name), call.client_id.to_string());
    let done = move |mut fetched: FetchedPartitions, now| {
        let bytes: usize = fetched.iter().flat_map(|partition| &partition.records).map(FramePart::len).sum();
        replicas.context().quotas.record(&replicas.snapshot().image, Flow::Fetch, &user, &client, bytes as f64, now);
        fetched.append(&mut refused);
        delivery.upgrade().iter().for_each(|delivery| delivery.note_response(&reader, epoch, &mut fetched));
        done(fetched);
    };

    let size = |number: i32| usize::try_from(number).unwrap_or(0);
    let acquire = AcquireLimits {
        records_max: size(request.max_records),
        is_exact: request.share_acquire_mode == RECORD_LIMIT,
        batch_size: request.batch_size.into(),
        bytes_max: size(request.max_bytes).min(call.config().fetch_max_bytes),
        at_least_one: true,
    };
    if partitions.is_empty() || acquire.records_max == 0 || acquire.bytes_max == 0 {
        return done(Vec::new(), call.now);
    }
    let bytes_min = size(request.min_bytes).min(acquire.bytes_max);
    let limits = FetchLimits { acquire, bytes_min, wait_ms: request.max_wait_ms.into() };
    call.services.share_delivery.fetch(member, partitions, limits, call.now, done);
}

fn respond(replicas: &ReplicaManager, listener: &str, lock_duration_ms: i32, outcomes: Vec<Outcome>, to: Responder) {
    let (snapshot, mut hints) = (replicas.snapshot(), LeaderHints::default());
    let mut partitions = BTreeMap::new();
    for outcome in outcomes {
        match outcome {
            Outcome::Fetched(fetched) => {
                for mut partition in fetched {
                    partition.current_leader =
                        current_leader(&mut hints, &snapshot.image, partition.id, partition.error);
                    partitions.insert(partition.id, partition);
                }
            }
            Outcome::Acknowledged(all) => {
                for Acknowledged { id, error, message } in all {
                    let partition = partitions.entry(id).or_insert(ShareFetchPartition::empty(id, ErrorCode::None));
                    (partition.acknowledge_error, partition.acknowledge_message) = (error, message);
                }
            }
        }
    }
    let response = ShareFetchResponseData {
        throttle_time_ms: to.throttle_ms,
        lock_duration_ms,
        partitions: partitions.into_values().collect(),
        node_endpoints: hints.endpoints(&snapshot.image, listener),
    };
    to.reply.send(ResponseFrame::Frame(encode(to.correlation_id, response)));
}
