//! The results of a request about a group's offsets. The broker refuses the partitions that are denied or unknown, and
//! the coordinator answers the others; the response keeps the request's order.

use std::collections::BTreeMap;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_partitions::topics::MetadataCache;
use andiron_protocol::messages::TopicName;
use andiron_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use andiron_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use andiron_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use andiron_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use andiron_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use andiron_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use andiron_protocol::{ErrorCode, Uuid};

use crate::call::Call;

/// A topic of such a request.
pub trait RequestTopic: Clone {
    /// The matching topic of the response.
    type ResponseTopic;

    fn name(&self) -> &str;
    /// Keeps the partitions that `keep` is true of.
    fn retain(&mut self, keep: &mut dyn FnMut(i32) -> bool);
    fn is_empty(&self) -> bool;
    /// The response's topic, with a code for each partition.
    fn response(&self, code: &dyn Fn(i32) -> i16) -> Self::ResponseTopic;
    /// Calls `put` with the topic, partition and code of each result.
    fn read(response: &Self::ResponseTopic, put: &mut dyn FnMut(&str, i32, i16));
}

macro_rules! request_topic {
    ($topic:ident, $response:ident, $partition:ident $(, $id:ident)?) => {
        impl RequestTopic for $topic {
            type ResponseTopic = $response;

            fn name(&self) -> &str {
                &self.name
            }

            fn retain(&mut self, keep: &mut dyn FnMut(i32) -> bool) {
                self.partitions.retain(|partition| keep(partition.partition_index));
            }

            fn is_empty(&self) -> bool {
                self.partitions.is_empty()
            }

            fn response(&self, code: &dyn Fn(i32) -> i16) -> $response {
                let partitions = self.partitions.iter().map(|partition| {
                    let index = partition.partition_index;
                    $partition::default().with_partition_index(index).with_error_code(code(index))
                });
                let response = $response::default().with_name(self.name.clone()).with_partitions(partitions.collect());
                $(let response = response.with_topic_id(self.$id);)?
                response
            }

            fn read(response: &$response, put: &mut dyn FnMut(&str, i32, i16)) {
                for partition in &response.partitions {
                    put(&response.name, partition.partition_index, partition.error_code);
                }
            }
        }
    };
}

request_topic!(OffsetCommitRequestTopic, OffsetCommitResponseTopic, OffsetCommitResponsePartition, topic_id);
request_topic!(TxnOffsetCommitRequestTopic, TxnOffsetCommitResponseTopic, TxnOffsetCommitResponsePartition, topic_id);
request_topic!(OffsetDeleteRequestTopic, OffsetDeleteResponseTopic, OffsetDeleteResponsePartition);

/// Completes a topic that a request gives by its name or by its id. The name of an unknown id stays empty.
pub(crate) fn resolve_topic(snapshot: &MetadataCache, name: &mut TopicName, id: &mut Uuid) {
    if id.is_nil() {
        *id = snapshot.topic(name).map(|known| known.id).unwrap_or_default();
    } else if let Some(known) = snapshot.image.topic_by_id(*id) {
        *name = TopicName(known.name.to_string().into());
    }
}

/// The partitions of a request in its order, and the codes that are known so far.
pub struct PartitionResults<T> {
    topics: Vec<T>,
    codes: BTreeMap<String, BTreeMap<i32, i16>>,
    is_by_id: bool,
}

impl<T: RequestTopic> PartitionResults<T> {
    pub fn of(topics: &[T]) -> PartitionResults<T> {
        PartitionResults {
            topics: topics.iter().filter(|topic| !topic.is_empty()).cloned().collect(),
            codes: BTreeMap::new(),
            is_by_id: false,
        }
    }

    /// Says whether the request has topic ids, so that an empty name stands for an unknown id.
    pub(crate) fn by_id(self, is_by_id: bool) -> PartitionResults<T> {
        PartitionResults { is_by_id, ..self }
    }

    /// Removes the denied and the unknown partitions from `topics`, and records their errors.
    pub fn remove_refused(&mut self, call: &Call<'_>, snapshot: &MetadataCache, topics: &mut Vec<T>) {
        for topic in &mut *topics {
            let name = topic.name().to_owned();
            let allowed = if self.is_by_id && name.is_empty() {
                Err(ErrorCode::UnknownTopicId)
            } else {
                call.permissions.check(Operation::Read, Resource::Topic(&name))
            };
            topic.retain(&mut |partition| {
                let error = if let Err(error) = allowed {
                    error
                } else if snapshot.image.partition(&name, partition).is_some() {
                    return true;
                } else {
                    ErrorCode::UnknownTopicOrPartition
                };
                self.put(&name, partition, error.code());
                false
            });
        }
        topics.retain(|topic| !topic.is_empty());
    }

    fn put(&mut self, topic: &str, partition: i32, code: i16) {
        match self.codes.get_mut(topic) {
            Some(codes) => drop(codes.insert(partition, code)),
            None => drop(self.codes.insert(topic.to_owned(), BTreeMap::from([(partition, code)]))),
        }
    }

    /// The response's topics, with `error` for every partition that has no code yet.
    pub fn with_error(&self, error: ErrorCode) -> Vec<T::ResponseTopic> {
        let known = |topic: &T, partition| self.codes.get(topic.name())?.get(&partition).copied();
        let result = |topic: &T| topic.response(&|partition| known(topic, partition).unwrap_or(error.code()));
        self.topics.iter().map(result).collect()
    }

    /// The response's topics, with the coordinator's codes added.
    pub fn merged(mut self, of_coordinator: &[T::ResponseTopic]) -> Vec<T::ResponseTopic> {
        for topic in of_coordinator {
            T::read(topic, &mut |name, partition, code| self.put(name, partition, code));
        }
        self.with_error(ErrorCode::UnknownServerError)
    }
}
