//! Requests, deadlines and records of streams groups: finds the group, or makes it.

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::streams_group_describe_response::DescribedGroup;
use andiron_protocol::messages::{
    GroupId, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
};
use andiron_replication::machine::Ticket;

use super::GroupCoordinator;
use crate::classic::State;
use crate::effects::{Effects, RequestContext, Response, StreamsHeartbeat, text};
use crate::error::ConsumerGroupError;
use crate::events::GroupEventKind;
use crate::group_kind::GroupKind;
use crate::modern::GroupContext;
use crate::record::Record;
use crate::record::streams::GroupChange;
use crate::streams::{self, Group, JOINING, LEAVING, StreamsGroupError};
use crate::timers::Timer;

impl GroupCoordinator {
    pub(super) fn streams_group_heartbeat(
        &mut self,
        now: i64,
        ticket: Ticket,
        context: &RequestContext,
        request: &StreamsGroupHeartbeatRequest,
        out: &mut Effects,
    ) {
        let result = streams::check(request).and_then(|()| self.try_streams_heartbeat(now, context, request, out));
        let response = result.unwrap_or_else(|error| StreamsHeartbeat::failed(error.code(), Some(&error.to_string())));
        out.parked.push((ticket, Response::StreamsGroupHeartbeat(Box::new(response))));
    }

    fn try_streams_heartbeat(
        &mut self,
        now: i64,
        context: &RequestContext,
        request: &StreamsGroupHeartbeatRequest,
        out: &mut Effects,
    ) -> Result<StreamsHeartbeat, StreamsGroupError> {
        let (id, epoch) = (request.group_id.as_str(), request.member_epoch);
        let kind = self.kind_of(id);
        let Self { groups, streams_groups, config, topics, timers, .. } = self;
        let mut cx = GroupContext::new(now, config, topics, timers);
        let classic = groups.get_mut(id).filter(|classic| classic.state == State::Empty);
        let response = match streams_groups.get_mut(id) {
            Some(group) if epoch <= LEAVING => group.leave(request, &mut cx)?,
            Some(group) => group.heartbeat(context, request, &mut cx)?,
            None if epoch == JOINING && (kind.is_none() || classic.is_some()) => {
                // The offsets of an empty classic group stay; only its own record goes.
                if classic.is_some() {
                    cx.records.push(Record::group_tombstone(id));
                    cx.events.push(GroupEventKind::Migrated { protocol: GroupKind::Streams.name() }.of(id));
                }
                let response = Group::new(id.into()).heartbeat(context, request, &mut cx)?;
                out.replies.extend(classic.into_iter().flat_map(|classic| classic.fail_all_pending()));
                response
            }
            None if epoch > JOINING && kind.is_none() => {
                return Err(ConsumerGroupError::NotFound(format!("Streams group {id} not found.")).into());
            }
            None => return Err(ConsumerGroupError::NotFound(GroupKind::Streams.missing(id, kind)).into()),
        };
        cx.finish(out);
        Ok(response)
    }

    /// A deadline of a streams group has come.
    pub(super) fn streams_due(
        &mut self,
        id: &str,
        now: i64,
        out: &mut Effects,
        act: impl FnOnce(&Group, &mut GroupContext<'_>),
    ) {
        if let Some(group) = self.streams_groups.get(id) {
            let mut cx = GroupContext::new(now, &self.config, &self.topics, &mut self.timers);
            act(group, &mut cx);
            cx.finish(out);
        }
    }

    pub(super) fn describe_streams_groups(
        &self,
        ticket: Ticket,
        context: &RequestContext,
        request: &StreamsGroupDescribeRequest,
        out: &mut Effects,
    ) {
        let describe = |id: &GroupId| {
            let described = match self.streams_groups.get(id.as_str()) {
                Some(group) => group.describe(context.api_version, request.include_topology_description),
                None => DescribedGroup::default()
                    .with_error_code(ErrorCode::GroupIdNotFound.code())
                    .with_error_message(Some(text(&GroupKind::Streams.missing(id, self.kind_of(id))))),
            };
            described.with_group_id(id.clone())
        };
        let response =
            StreamsGroupDescribeResponse::default().with_groups(request.group_ids.iter().map(describe).collect());
        out.parked.push((ticket, Response::StreamsGroupDescribe(response)));
    }

    pub(super) fn replay_streams_group(&mut self, GroupChange { group: id, change }: &GroupChange) {
        if change.has_value() && !self.streams_groups.contains_key(id.as_str()) {
            let id = self.displace_classic(id);
            self.streams_groups.insert(id.clone(), Group::new(id));
        }
        if self.streams_groups.get_mut(id.as_str()).is_some_and(|group| !group.replay(change)) {
            self.streams_groups.remove(id.as_str());
            self.timers.cancel(&Timer::StreamsInitialDelay(id.as_str().into()));
        }
    }
}
