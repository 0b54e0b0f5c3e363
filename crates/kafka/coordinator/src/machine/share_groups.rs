//! The heartbeats, sessions, descriptions and records of share groups.

use andiron_protocol::messages::share_group_describe_response::DescribedGroup;
use andiron_protocol::messages::{GroupId, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use andiron_replication::machine::Ticket;

use super::GroupCoordinator;
use super::share_states::Purpose;
use crate::effects::{Effects, Partitions, RequestContext, Response, text};
use crate::events::RemovalReason;
use crate::group_kind::GroupKind;
use crate::modern::GroupContext;
use crate::record::share::GroupChange;
use crate::share_group::{self, Group, ShareGroupError};

impl GroupCoordinator {
    /// The partitions for which a share group has share state.
    pub fn share_partitions(&self, id: &str) -> Partitions {
        self.share_groups.get(id).map(|group| group.states.initialized.clone()).unwrap_or_default()
    }

    /// Why there is no such share group.
    pub(super) fn no_share_group(&self, id: &str) -> ShareGroupError {
        ShareGroupError::NotFound(GroupKind::Share.missing(id, self.kind_of(id)))
    }

    pub(super) fn share_group_heartbeat(
        &mut self,
        now: i64,
        ticket: Ticket,
        context: &RequestContext,
        request: &ShareGroupHeartbeatRequest,
        out: &mut Effects,
    ) {
        let response = self.try_share_heartbeat(now, context, request, out).unwrap_or_else(|error| {
            ShareGroupHeartbeatResponse::default()
                .with_error_code(error.code().code())
                .with_error_message(Some(text(&error.to_string())))
        });
        out.parked.push((ticket, Response::ShareGroupHeartbeat(response)));
    }

    fn try_share_heartbeat(
        &mut self,
        now: i64,
        context: &RequestContext,
        request: &ShareGroupHeartbeatRequest,
        out: &mut Effects,
    ) -> Result<ShareGroupHeartbeatResponse, ShareGroupError> {
        share_group::check(request)?;
        let id = request.group_id.as_str();
        let new = match (self.kind_of(id), request.member_epoch) {
            (Some(GroupKind::Share), _) | (None, 0) => Group::new(id.into()),
            (None, 1..) => return Err(ShareGroupError::NotFound(format!("Share group {id} not found."))),
            _ => return Err(self.no_share_group(id)),
        };
        let group = self.share_groups.get(id).unwrap_or(&new);
        let mut cx = GroupContext::new(now, &self.config, &self.topics, &mut self.timers);
        let (response, changes) = group.heartbeat(context, request, !self.state_work.contains_key(id), &mut cx)?;
        cx.finish(out);
        if !changes.is_empty() {
            self.begin_state_work(id, changes, Purpose::Assignment, out);
        }
        Ok(response)
    }

    pub(super) fn share_session_due(&mut self, group: &str, member: &str, now: i64, out: &mut Effects) {
        let Some(group) = self.share_groups.get(group) else { return };
        let mut cx = GroupContext::new(now, &self.config, &self.topics, &mut self.timers);
        group.remove(member, RemovalReason::SessionTimeout, &mut cx);
        cx.finish(out);
    }

    pub(super) fn describe_share_group(&self, id: GroupId) -> DescribedGroup {
        if let Some(group) = self.share_groups.get(id.as_str()) {
            return group.describe(&self.topics);
        }
        let error = self.no_share_group(&id);
        let described = DescribedGroup::default().with_group_id(id).with_error_code(error.code().code());
        described.with_error_message(Some(text(&error.to_string())))
    }

    pub(super) fn replay_share_group(&mut self, said: &GroupChange) {
        let id = said.group.as_str();
        if said.change.has_value() && !self.share_groups.contains_key(id) {
            let id = self.displace_classic(id);
            self.share_groups.insert(id.clone(), Group::new(id));
        }
        if self.share_groups.get_mut(id).is_some_and(|group| !group.replay(&said.change)) {
            self.share_groups.remove(id);
        }
    }
}
