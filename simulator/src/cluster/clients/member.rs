//! A group member, of the classic or the consumer protocol (KIP-848). It commits the current time as the offset of the
//! partitions that it owns, so that committed offsets only grow. Sometimes it stalls for longer than its session.

use andiron_protocol::ErrorCode;
use andiron_protocol::Uuid;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use andiron_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use andiron_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use andiron_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use andiron_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest, consumer_group_heartbeat_request,
};
use anyhow::Result;

use super::Phase;
use super::connection::{Client, Route, TIMEOUT_MS};
use crate::cluster::invariants::{Observation, Ownership};
use crate::cluster::plan::{ORDERS, ORDERS_PARTITIONS};
use crate::wire;

const GROUP: &str = "readers";
const SESSION_TIMEOUT_MS: i32 = 4_000;

const MEMBERSHIP_ERRORS: [ErrorCode; 7] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::MemberIdRequired,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::GroupIdNotFound,
];

struct Member {
    client: Client,
    coordinator: Route,
    id: StrBytes,
    /// The generation or member epoch; 0 while it has to join.
    epoch: i32,
    topic_id: Uuid,
    owned: Vec<i32>,
}

pub(super) async fn run(client: Client, classic: bool) -> Result<()> {
    let coordinator = Route::Group(GROUP.to_owned());
    let mut member =
        Member { client, coordinator, id: StrBytes::default(), epoch: 0, topic_id: Uuid::nil(), owned: Vec::new() };
    loop {
        let is_last = member.client.phase() == Phase::Finish;
        let error = match (classic, member.epoch) {
            (true, 0) => member.join().await?,
            (true, _) => member.classic_heartbeat().await?,
            (false, _) => member.consumer_heartbeat().await?,
        };
        if !error.is_none() {
            (member.epoch, member.owned) = (0, Vec::new());
            if error == ErrorCode::UnknownMemberId {
                member.id = StrBytes::default();
            }
            member.client.sleep(100).await;
            continue;
        }
        for partition in &member.owned {
            member.client.report(Observation::Assignment(member.ownership(*partition)));
        }
        let pause_ms_max = if !is_last && member.client.random.one_in(40) { 9_000 } else { 900 };
        member.client.sleep(pause_ms_max).await;
        for partition in member.owned.clone() {
            fetch_offset(&mut member.client, GROUP, partition).await?;
            member.commit(partition).await?;
        }
        if is_last {
            return Ok(());
        }
    }
}

/// Fetches and reports the stable offset of a group for a partition of `ORDERS`.
pub(super) async fn fetch_offset(client: &mut Client, group: &str, partition: i32) -> Result<()> {
    let topic =
        OffsetFetchRequestTopic::default().with_name(wire::topic(ORDERS)).with_partition_indexes(vec![partition]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(wire::text(group)))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let code = |response: &OffsetFetchResponse| match response.error_code {
        0 => response.topics[0].partitions[0].error_code,
        code => code,
    };
    let (_, response) = client.call(&Route::Group(group.to_owned()), 7, &request, &[], code).await?;
    let ((broker, sent_at), offset) = (client.last_request, response.topics[0].partitions[0].committed_offset);
    client.report(Observation::OffsetFetch { group: group.to_owned(), partition, offset, broker, sent_at });
    Ok(())
}

fn group_id() -> GroupId {
    GroupId(wire::text(GROUP))
}

impl Member {
    fn ownership(&self, partition: i32) -> Ownership {
        Ownership { member: self.client.name.clone(), epoch: self.epoch, partition }
    }

    async fn join(&mut self) -> Result<ErrorCode> {
        let request = JoinGroupRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_protocol_type(wire::text("simulation"))
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(wire::text("random"))]);
        let (error, joined) = self
            .client
            .call(&self.coordinator, 5, &request, &MEMBERSHIP_ERRORS, |response| response.error_code)
            .await?;
        if matches!(error, ErrorCode::None | ErrorCode::MemberIdRequired) {
            self.id = joined.member_id;
        }
        if !error.is_none() {
            return Ok(error);
        }
        // Only the group's leader is given the members. An assignment has one byte for each partition.
        let owners: Vec<u64> =
            (0..ORDERS_PARTITIONS).map(|_| self.client.random.below(joined.members.len() as u64)).collect();
        let assignments = (0..).zip(joined.members).map(|(at, member)| {
            let owned = (0..).zip(&owners).filter(|(_, owner)| **owner == at).map(|(partition, _)| partition);
            SyncGroupRequestAssignment::default().with_member_id(member.member_id).with_assignment(owned.collect())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_generation_id(joined.generation_id)
            .with_assignments(assignments.collect());
        let (error, synced) = self
            .client
            .call(&self.coordinator, 3, &request, &MEMBERSHIP_ERRORS, |response| response.error_code)
            .await?;
        (self.epoch, self.owned) = (joined.generation_id, synced.assignment.into_iter().map(i32::from).collect());
        Ok(error)
    }

    async fn classic_heartbeat(&mut self) -> Result<ErrorCode> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_generation_id(self.epoch);
        Ok(self
            .client
            .call(&self.coordinator, 3, &request, &MEMBERSHIP_ERRORS, |response| response.error_code)
            .await?
            .0)
    }

    async fn consumer_heartbeat(&mut self) -> Result<ErrorCode> {
        if self.id.is_empty() {
            self.id = wire::text(&format!("{}-{}", self.client.name, self.client.now()));
        }
        let owned = consumer_group_heartbeat_request::TopicPartitions::default()
            .with_topic_id(self.topic_id)
            .with_partitions(self.owned.clone());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![wire::topic(ORDERS)]))
            .with_topic_partitions(Some(if self.owned.is_empty() { Vec::new() } else { vec![owned] }));
        let (error, response) = self
            .client
            .call(&self.coordinator, 1, &request, &MEMBERSHIP_ERRORS, |response| response.error_code)
            .await?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topic = assignment.topic_partitions.into_iter().next().unwrap_or_default();
            (self.topic_id, self.owned) = (topic.topic_id, topic.partitions);
        }
        Ok(error)
    }

    async fn commit(&mut self, partition: i32) -> Result<()> {
        let offset = self.client.now();
        let committed =
            OffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default().with_name(wire::topic(ORDERS)).with_partitions(vec![committed]);
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
        if self.client.call(&self.coordinator, 9, &request, &MEMBERSHIP_ERRORS, code).await?.0.is_none() {
            let sent_at = self.client.last_request.1;
            self.client.report(Observation::OwnerCommit { ownership: self.ownership(partition), sent_at });
            self.client.report(Observation::OffsetCommit { group: GROUP.to_owned(), partition, offset });
        }
        Ok(())
    }
}
