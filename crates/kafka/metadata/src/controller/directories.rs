//! The log directories of replicas (KIP-858): assignments, failures and replaced disks.

use std::collections::BTreeSet;

use andiron_protocol::messages::assign_replicas_to_dirs_request::PartitionData as Assignment;
use andiron_protocol::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use andiron_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use andiron_protocol::{ErrorCode, Uuid};

use super::brokers::{no_change, registered};
use super::partition_change::{BrokerChange, PartitionChangeBuilder, elect_where};
use super::placement::sole_directory;
use crate::config::BrokerConfig;
use crate::features::DIRECTORIES_SINCE;
use crate::image::{Broker, DATA_LOSS_DIRECTORY, Image, Partition};
use crate::records::{BrokerRegistrationChangeRecord, PartitionChangeRecord, Record};

/// A tagged field of a partition in AssignReplicasToDirs: its partition epoch in the sender's metadata. Kafka ignores it.
pub const PARTITION_EPOCH_TAG: i32 = 32_006;

/// AssignReplicasToDirs: a broker reports the directories of its replicas.
pub(super) fn assign(
    image: &Image,
    config: &BrokerConfig,
    request: &AssignReplicasToDirsRequest,
) -> (Vec<Record>, AssignReplicasToDirsResponse) {
    let (mut records, mut response) = (Vec::new(), AssignReplicasToDirsResponse::default());
    if image.metadata_version() < DIRECTORIES_SINCE {
        return (records, response.with_error_code(ErrorCode::UnsupportedVersion.code()));
    }
    let broker = match registered(image, request.broker_id.0, request.broker_epoch) {
        Ok(broker) => broker,
        Err(code) => return (records, response.with_error_code(code.code())),
    };
    let mut seen = BTreeSet::new();
    let mut assign_one = |topic: Uuid, asked: &Assignment, directory: Uuid| {
        let index = asked.partition_index;
        let topic = image.topic_by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let directories = with_directory(partition, broker.id, directory).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if !seen.insert((topic.id, index)) {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut builder = PartitionChangeBuilder::new(image, config, topic);
        if directory == DATA_LOSS_DIRECTORY {
            // A delayed report may find the replica caught up, and by then the only one with all records.
            let seen_epoch = asked.unknown_tagged_fields.get(&PARTITION_EPOCH_TAG);
            if seen_epoch.is_some_and(|epoch| **epoch != partition.partition_epoch.to_be_bytes()) {
                return Err(ErrorCode::InvalidUpdateVersion);
            }
            builder = builder.with_broker_change(BrokerChange::LostDisk(broker.id));
        } else if !broker.has_online_directory(directory) {
            builder = builder.with_broker_change(BrokerChange::Stopped(broker.id));
        }
        records.extend(builder.build(index, |target| target.directories = directories).map(Record::from));
        Ok(())
    };
    for directory in &request.directories {
        let topics = directory.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let error = assign_one(topic.topic_id, asked, directory.id).err();
                let result = PartitionData::default().with_partition_index(asked.partition_index);
                result.with_error_code(error.map_or(0, ErrorCode::code))
            });
            TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
        });
        response.directories.push(DirectoryData::default().with_id(directory.id).with_topics(topics.collect()));
    }
    (records, response)
}

/// The partition's directories with that of one replica replaced; `None` if the broker has no replica.
pub(super) fn with_directory(partition: &Partition, broker: i32, directory: Uuid) -> Option<Vec<Uuid>> {
    let position = partition.replicas.iter().position(|id| *id == broker)?;
    let mut directories = partition.directories.clone();
    *directories.get_mut(position)? = directory;
    Some(directories)
}

/// Removes failed directories from a registration, and their replicas from the ISRs. A record cannot say that no
/// directory is left; the caller fences such a broker.
pub(super) fn take_offline(image: &Image, config: &BrokerConfig, broker: &Broker, failed: &[Uuid]) -> Vec<Record> {
    let (failed, log_dirs): (Vec<Uuid>, Vec<Uuid>) = broker.log_dirs.iter().partition(|id| failed.contains(id));
    if failed.is_empty() || log_dirs.is_empty() {
        return Vec::new();
    }
    let is_affected = |partition: &Partition| partition.directory(broker.id).is_some_and(|id| failed.contains(&id));
    let change = BrokerChange::Stopped(broker.id);
    let builder = |topic| PartitionChangeBuilder::new(image, config, topic).with_broker_change(change);
    let registration = BrokerRegistrationChangeRecord { log_dirs, ..no_change(broker) };
    elect_where(image, is_affected, builder).chain([registration.into()]).collect()
}

/// Moves a broker's replicas from directories that it no longer has to `log_dirs`, where it creates them again.
pub(super) fn relocate(image: &Image, old: &Broker, log_dirs: &[Uuid]) -> Vec<Record> {
    let new = Broker { log_dirs: log_dirs.to_vec(), ..old.clone() };
    let mut records = Vec::new();
    for topic in image.topics() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            if partition.replicas.contains(&new.id) && !new.has_online_replica(partition) {
                let directories = with_directory(partition, new.id, sole_directory(log_dirs));
                records.push(PartitionChangeRecord { directories, ..Partition::no_change(topic.id, index) }.into());
            }
        }
    }
    records
}
