//! OffsetCommit, OffsetFetch and OffsetDelete, and the offsets that expire.

use std::collections::BTreeSet;

use andiron_protocol::Uuid;
use andiron_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use andiron_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use andiron_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use andiron_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};
use andiron_replication::machine::Ticket;

use super::GroupCoordinator;
use crate::classic::{ClassicContext, State};
use crate::effects::{Effects, GroupOffsets, RequestContext, Response};
use crate::error::{CommitError, GroupError, MemberError};
use crate::events::GroupEventKind;
use crate::limits::EXPIRED_OFFSETS_PER_CALL_MAX;
use crate::modern::Commit;
use crate::offsets::CommittedOffset;
use crate::record::Record;
use crate::record::classic::{OffsetCommitKey, OffsetCommitValue};
use crate::timers::Timer;

/// From this version on a client knows that a group may not exist.
const COMMIT_KNOWS_GROUP_NOT_FOUND_VERSION: i16 = 9;

/// No expiry, or no retention of its own.
const DEFAULT_TIMESTAMP: i64 = -1;

impl GroupCoordinator {
    pub(super) fn commit_offsets(
        &mut self,
        now: i64,
        ticket: Ticket,
        context: &RequestContext,
        request: &OffsetCommitRequest,
        out: &mut Effects,
    ) {
        let allowed = self.check_commit(now, context, request, out);
        let expire_timestamp = match request.retention_time_ms {
            DEFAULT_TIMESTAMP => DEFAULT_TIMESTAMP,
            retention_ms => self.timers.timestamp(now).saturating_add(retention_ms),
        };
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            // The record version with an expiry timestamp has no topic id, so the id would be lost at a restart.
            let topic_id = if expire_timestamp == DEFAULT_TIMESTAMP { topic.topic_id } else { Uuid::nil() };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let key = OffsetCommitKey::new(&request.group_id, &topic.name, partition.partition_index);
                let value = OffsetCommitValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default().to_owned(),
                    commit_timestamp: self.timers.timestamp(now),
                    expire_timestamp,
                    topic_id,
                };
                let code = self.code_of_commit(allowed, &value);
                if code == 0 {
                    out.records.push(Record::OffsetCommit { key, value: Some(value) });
                }
                partitions.push(
                    OffsetCommitResponsePartition::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(code),
                );
            }
            topics.push(OffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions));
        }
        out.parked.push((ticket, Response::OffsetCommit(OffsetCommitResponse::default().with_topics(topics))));
    }

    /// What an offset that a group may or may not commit is answered with; 0 when it is to be written.
    pub(super) fn code_of_commit(&self, allowed: Result<(), CommitError>, value: &OffsetCommitValue) -> i16 {
        let limit = usize::try_from(self.config.offset_metadata_max_bytes).unwrap_or(0);
        let outcome = match allowed {
            // Java counts UTF-16 units.
            Ok(()) if value.metadata.encode_utf16().count() > limit => Err(CommitError::MetadataTooLarge),
            allowed => allowed,
        };
        outcome.err().map_or(0, |error| error.code().code())
    }

    /// A group that is not there comes to be by the commit of a client that takes no part in sharing out.
    fn check_commit(
        &mut self,
        now: i64,
        context: &RequestContext,
        request: &OffsetCommitRequest,
        out: &mut Effects,
    ) -> Result<(), CommitError> {
        let generation = request.generation_id_or_member_epoch;
        let (member, instance) = (&*request.member_id, request.group_instance_id.as_deref());
        if let Some(group) = self.modern(&request.group_id) {
            let commit =
                Commit { member, instance, epoch: generation, version: context.api_version, transactional: false };
            let topics = request.topics.iter();
            let mut partitions =
                topics.flat_map(|topic| topic.partitions.iter().map(|at| (topic.topic_id, at.partition_index)));
            return group.check_commit(&commit, &mut partitions, &self.topics);
        }
        let Self { groups, config, timers, .. } = self;
        let Some(group) = groups.get_mut(&**request.group_id) else {
            return if generation < 0 {
                Ok(())
            } else if context.api_version >= COMMIT_KNOWS_GROUP_NOT_FOUND_VERSION {
                Err(CommitError::GroupNotFound)
            } else {
                Err(MemberError::IllegalGeneration.into())
            };
        };
        if generation < 0 && group.state == State::Empty {
            return Ok(());
        }
        if generation < 0 && member.is_empty() && instance.is_none() {
            return Err(MemberError::UnknownMember.into());
        }
        group.check_generation(member, instance, generation)?;
        if group.state == State::CompletingRebalance {
            return Err(CommitError::RebalanceInProgress);
        }
        group.seen_committing(member, &mut ClassicContext { now, config, timers, out });
        Ok(())
    }

    /// The answer to OffsetFetch. Members of consumer groups say who they are, and must be.
    pub(super) fn fetch_offsets(&self, asked: &GroupOffsets) -> OffsetFetchResponseGroup {
        let group = &asked.group;
        let checked = self
            .modern(&group.group_id)
            .map_or(Ok(()), |known| known.check_fetch(group.member_id.as_deref(), group.member_epoch));
        match checked {
            Ok(()) => self.offsets.fetch(asked, |name| self.topics.id(name)),
            Err(error) => OffsetFetchResponseGroup::default()
                .with_group_id(group.group_id.clone())
                .with_error_code(error.code().code()),
        }
    }

    pub(super) fn delete_offsets(&mut self, ticket: Ticket, request: &OffsetDeleteRequest, out: &mut Effects) {
        let response = match self.check_offset_delete(request) {
            Err(error) => OffsetDeleteResponse::default().with_error_code(error.code().code()),
            Ok(()) => {
                let group = request.group_id.as_str();
                let mut topics = Vec::with_capacity(request.topics.len());
                let mut seen = BTreeSet::new();
                for topic in &request.topics {
                    let subscribed = self.is_subscribed_to(group, &topic.name);
                    let mut partitions = Vec::with_capacity(topic.partitions.len());
                    for partition in &topic.partitions {
                        let at = partition.partition_index;
                        let exists = self.offsets.get(group, &topic.name, at).is_some()
                            || self.offsets.is_open(group, &topic.name, at);
                        if !subscribed && exists && seen.insert((&*topic.name, at)) {
                            out.records.push(Record::offset_tombstone(group, &topic.name, at));
                        }
                        let code = if subscribed { GroupError::Subscribed.code().code() } else { 0 };
                        partitions.push(
                            OffsetDeleteResponsePartition::default().with_partition_index(at).with_error_code(code),
                        );
                    }
                    topics.push(
                        OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions),
                    );
                }
                OffsetDeleteResponse::default().with_topics(topics)
            }
        };
        out.parked.push((ticket, Response::OffsetDelete(response)));
    }

    fn is_subscribed_to(&self, group: &str, topic: &str) -> bool {
        match self.modern(group) {
            Some(group) => group.is_subscribed_to(topic),
            None => self.groups.get(group).is_some_and(|group| group.is_subscribed_to(topic)),
        }
    }

    /// Consumers block deletion only for their subscribed topics; for other protocol types the subscription is unknown.
    fn check_offset_delete(&self, request: &OffsetDeleteRequest) -> Result<(), GroupError> {
        if request.group_id.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        if let Some(group) = self.modern(&request.group_id) {
            return if group.kind().has_offsets() { Ok(()) } else { Err(GroupError::NotFound) };
        }
        let group = self.groups.get(&**request.group_id).ok_or(GroupError::NotFound)?;
        if group.state != State::Empty && !group.uses_consumer_protocol() {
            return Err(GroupError::NotEmpty);
        }
        Ok(())
    }

    /// Writes off what has expired. An empty group without offsets goes with its last one.
    pub(super) fn clean_up(&mut self, now: i64, out: &mut Effects) {
        let mut again_at = now.saturating_add(self.config.offsets_retention_check_interval_ms);
        let all = self.groups.keys().chain(self.modern_groups().map(|group| group.id()));
        for id in all {
            if out.records.len() >= EXPIRED_OFFSETS_PER_CALL_MAX {
                again_at = now;
                break;
            }
            let before = out.records.len();
            let mut kept = self.offsets.has_open(id);
            for (topic, partition, offset) in self.offsets.of_group(id) {
                if out.records.len() < EXPIRED_OFFSETS_PER_CALL_MAX
                    && self.has_expired(id, topic, offset, self.timers.timestamp(now))
                    // What a transaction is about to replace stays so long.
                    && !self.offsets.is_open(id, topic, partition)
                {
                    out.records.push(Record::offset_tombstone(id, topic, partition));
                } else {
                    kept = true;
                }
            }
            let partitions = out.records.len() - before;
            if partitions > 0 {
                out.events.push(GroupEventKind::OffsetsExpired { partitions }.of(id));
            }
            if !kept {
                self.tombstone_if_empty(id, out);
            }
        }
        self.timers.set(Timer::Cleanup, again_at);
    }

    fn tombstone_if_empty(&self, id: &str, out: &mut Effects) {
        let before = out.records.len();
        out.records.append(&mut self.tombstones_if_empty(id));
        if self.groups.get(id).is_some_and(|group| group.state == State::Empty && group.pending.is_empty()) {
            out.records.push(Record::group_tombstone(id));
        }
        if out.records.len() > before {
            out.events.push(GroupEventKind::Expired.of(id));
        }
    }

    fn has_expired(&self, group: &str, topic: &str, offset: &CommittedOffset, now: i64) -> bool {
        if self.is_subscribed_to(group, topic) {
            return false;
        }
        // Retention counts from when the group became empty. For unsubscribed topics and for groups without membership
        // it counts from the commit.
        let since = match self.groups.get(group) {
            None => offset.commit_timestamp,
            Some(group) => match group.state {
                State::Empty if group.protocol_type.is_some() && group.state_since >= 0 => group.state_since,
                State::Empty => offset.commit_timestamp,
                State::Stable if group.uses_consumer_protocol() && group.knows_subscriptions() => {
                    offset.commit_timestamp
                }
                State::Stable | State::PreparingRebalance | State::CompletingRebalance => return false,
            },
        };
        if offset.expire_timestamp != DEFAULT_TIMESTAMP {
            return now >= offset.expire_timestamp;
        }
        now.saturating_sub(since) >= self.config.offsets_retention_ms
    }
}
