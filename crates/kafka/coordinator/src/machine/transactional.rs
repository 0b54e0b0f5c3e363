//! TxnOffsetCommit, and how the transactions end that offsets were committed in.

use andiron_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use andiron_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use andiron_replication::machine::Ticket;

use super::GroupCoordinator;
use crate::classic::State;
use crate::effects::{Effects, Response};
use crate::error::{CommitError, MemberError};
use crate::modern::{Commit, ModernGroup};
use crate::record::classic::{OffsetCommitKey, OffsetCommitValue};
use crate::record::{EndOfTransaction, Record};

/// From this version on a producer knows the codes of stale epochs and missing groups (KIP-1319).
const KNOWS_GROUP_ERRORS_VERSION: i16 = 6;

impl GroupCoordinator {
    /// Offsets that count when the producer's transaction commits.
    pub(super) fn commit_offsets_in_transaction(
        &mut self,
        now: i64,
        ticket: Ticket,
        version: i16,
        request: &TxnOffsetCommitRequest,
        out: &mut Effects,
    ) {
        let allowed = self.check_commit_in_transaction(version, request).map_err(|error| match error {
            // A share group is not found in any version.
            CommitError::GroupNotFound if self.modern(&request.group_id).is_some() => error,
            CommitError::StaleEpoch | CommitError::GroupNotFound if version < KNOWS_GROUP_ERRORS_VERSION => {
                MemberError::IllegalGeneration.into()
            }
            error => error,
        });
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let key = OffsetCommitKey::new(&request.group_id, &topic.name, partition.partition_index);
                let value = OffsetCommitValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default().to_owned(),
                    commit_timestamp: self.timers.timestamp(now),
                    topic_id: topic.topic_id,
                    ..OffsetCommitValue::default()
                };
                let code = self.code_of_commit(allowed, &value);
                if code == 0 {
                    let (producer_id, producer_epoch) = (request.producer_id.0, request.producer_epoch);
                    out.records.push(Record::OffsetInTransaction { producer_id, producer_epoch, key, value });
                }
                partitions.push(
                    TxnOffsetCommitResponsePartition::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(code),
                );
            }
            topics.push(
                TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions),
            );
        }
        out.parked.push((ticket, Response::TxnOffsetCommit(TxnOffsetCommitResponse::default().with_topics(topics))));
    }

    /// A producer need not say for which member it commits; if it does, that member must be of this generation or epoch.
    fn check_commit_in_transaction(&self, version: i16, request: &TxnOffsetCommitRequest) -> Result<(), CommitError> {
        let generation = request.generation_id_or_member_epoch;
        if let Some(group) = self.modern(&request.group_id) {
            return self.check_commit_of_member(group, version, request);
        }
        let Some(group) = self.groups.get(&**request.group_id) else {
            return if generation < 0 { Ok(()) } else { Err(CommitError::GroupNotFound) };
        };
        if generation < 0 && group.state == State::Empty {
            return Ok(());
        }
        let (member, instance) = (&*request.member_id, request.group_instance_id.as_deref());
        if generation >= 0 || !member.is_empty() || instance.is_some() {
            group.check_generation(member, instance, generation)?;
        }
        Ok(())
    }

    fn check_commit_of_member(
        &self,
        group: &dyn ModernGroup,
        version: i16,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), CommitError> {
        let (member, instance) = (&*request.member_id, request.group_instance_id.as_deref());
        let commit =
            Commit { member, instance, epoch: request.generation_id_or_member_epoch, version, transactional: true };
        let mut partitions = request.topics.iter().flat_map(|topic| {
            let id = self.topics.id(&topic.name).unwrap_or_default();
            topic.partitions.iter().map(move |at| (id, at.partition_index))
        });
        group.check_commit(&commit, &mut partitions, &self.topics)
    }

    /// A marker is to be written into the log of this coordinator.
    pub(super) fn end_transaction(ticket: Ticket, end: EndOfTransaction, out: &mut Effects) {
        out.records.push(Record::EndOfTransaction(end));
        out.parked.push((ticket, Response::EndOfTransaction));
    }
}
