//! Removes the members of a streams group that leave, time out or fail to give up tasks.

use std::sync::Arc;

use andiron_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::member::Member;
use super::target::target_epoch_change;
use super::{Group, LEAVING_FOR_A_WHILE, StreamsGroupError};
use crate::effects::StreamsHeartbeat;
use crate::events::{GroupEventKind, RebalanceReason, RemovalReason};
use crate::modern::GroupContext;

impl Group {
    pub fn leave(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        cx: &mut GroupContext<'_>,
    ) -> Result<StreamsHeartbeat, StreamsGroupError> {
        // A member that has been fenced may ask for it too.
        if request.shutdown_application && !self.members.is_empty() {
            self.soft.shutdown_by.get_or_insert_with(|| request.member_id.as_str().into());
        }
        let member = self.member_of(request)?;
        if request.member_epoch == LEAVING_FOR_A_WHILE {
            // Its tasks wait until its session ends. The successor counts its epochs from 0.
            let assigned = Arc::new(member.assigned.keys().map(|replica| (replica.clone(), 0)).collect());
            let absent =
                Member { epoch: LEAVING_FOR_A_WHILE, assigned, revoking: Arc::default(), ..(**member).clone() };
            cx.records.push(self.record(absent.current_change()));
            cx.events.push(RemovalReason::LeftTemporarily.of(&self.id, &member.id));
        } else {
            self.remove(member, RemovalReason::Left, cx);
        }
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(request.member_id.clone())
            .with_member_epoch(request.member_epoch);
        Ok(StreamsHeartbeat { response, missing_topics: Vec::new() })
    }

    /// The session or the rebalance timeout of a member is over.
    pub fn time_out(&self, member: &str, reason: RemovalReason, cx: &mut GroupContext<'_>) {
        let member = self.members.get(member);
        if let Some(member) = member.filter(|member| reason == RemovalReason::SessionTimeout || member.must_revoke()) {
            self.remove(member, reason, cx);
        }
    }

    fn remove(&self, member: &Member, reason: RemovalReason, cx: &mut GroupContext<'_>) {
        self.forget(member, cx);
        cx.events.push(reason.of(&self.id, &member.id));
        let epoch = self.bump_epoch(self.metadata.clone(), RebalanceReason::MemberRemoved(reason), cx);
        if self.members.len() == 1 {
            cx.records.push(self.record(target_epoch_change(epoch, 0)));
            cx.events.push(
                GroupEventKind::RebalanceCompleted { generation: epoch, members: 0, assignor: None }.of(&self.id),
            );
        }
    }
}
