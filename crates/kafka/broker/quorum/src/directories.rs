//! Tells the controller which log directory has which replica (KIP-858).

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::network::by_topic;
use andiron_broker_partitions::limits::OPEN_RETRY_MS;
use andiron_broker_partitions::replicas::Assignment;
use andiron_metadata::controller::{PARTITION_EPOCH_TAG, Request, Response};
use andiron_protocol::Uuid;
use andiron_protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use andiron_protocol::messages::{AssignReplicasToDirsRequest, BrokerId};

use crate::quorum::Quorum;

/// Corrects the directories that the metadata has for this node's replicas, and repeats that until none differs.
pub fn report(quorum: &Quorum, now: i64) {
    if quorum.replicas.begin_directory_report() {
        quorum.schedule(now, report_misplaced);
    }
}

fn report_misplaced(quorum: &Arc<Quorum>, now: i64) {
    let repeat = |quorum: &Quorum| quorum.schedule(quorum.now() + OPEN_RETRY_MS, report_misplaced);
    match quorum.replicas.misplaced_replicas() {
        Some(misplaced) if misplaced.is_empty() => repeat(quorum),
        Some(misplaced) => assign(quorum, misplaced, now, repeat),
        None => {}
    }
}

/// Sends assignments to the controller.
pub fn assign(quorum: &Quorum, assignments: Vec<Assignment>, now: i64, done: fn(&Quorum)) {
    let mut by_directory: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
    for Assignment { partition: (topic, index), directory, partition_epoch } in assignments {
        let field = partition_epoch.map(|epoch| (PARTITION_EPOCH_TAG, epoch.to_be_bytes().to_vec().into()));
        let mut partition = PartitionData::default().with_partition_index(index);
        partition.unknown_tagged_fields.extend(field);
        by_directory.entry(directory).or_default().push((topic, partition));
    }
    let directories = by_directory.into_iter().map(|(directory, partitions)| {
        let topics = by_topic(partitions).map(|(id, all)| TopicData::default().with_topic_id(id).with_partitions(all));
        DirectoryData::default().with_id(directory).with_topics(topics.collect())
    });
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(BrokerId(quorum.config().node_id))
        .with_broker_epoch(quorum.context().broker_epoch())
        .with_directories(directories.collect());
    let weak = quorum.weak();
    let waiter = Box::new(move |response| {
        if !matches!(&response, Ok(Response::AssignReplicasToDirs(response)) if response.error_code == 0) {
            tracing::warn!(?response, "failed to report a partition's log directory to the controller");
        }
        weak.upgrade().iter().for_each(|quorum| done(quorum));
    });
    quorum.submit_to_controller(now, Request::AssignReplicasToDirs(request), waiter);
}
