//! The join phase of a rebalance, up to the announcement of the new generation.

use std::sync::Arc;

use super::{ClassicContext, Group, InitialDelay, Member, PendingRequest, State, join_error, sync_error};
use crate::error::{JoinError, MemberError, SyncError};
use crate::events::{GroupEvent, GroupEventKind, RebalanceReason, RemovalReason};
use crate::limits::REBALANCE_REST_MS;
use crate::timers::Timer;

impl Group {
    /// Something has changed: begin to rebalance, or, if that is going on, see whether it can end.
    pub(super) fn rebalance_or_complete(&mut self, reason: RebalanceReason, cx: &mut ClassicContext<'_>) {
        if self.state == State::PreparingRebalance {
            self.complete_if_all_joined(cx);
        } else {
            self.prepare_rebalance(reason, cx);
        }
    }

    /// The first rebalance of an empty group ends by time only, so that members which start together are shared out once.
    pub(super) fn complete_if_all_joined(&mut self, cx: &mut ClassicContext<'_>) {
        if self.state == State::PreparingRebalance && self.previous != State::Empty && self.all_joined() {
            self.complete_join(cx);
        }
    }

    /// Calls all members to join again.
    pub fn prepare_rebalance(&mut self, reason: RebalanceReason, cx: &mut ClassicContext<'_>) {
        let generation = self.generation.wrapping_add(1);
        cx.out.events.push(GroupEventKind::RebalanceStarted { generation, reason }.of(&self.id));
        if self.state == State::CompletingRebalance {
            self.drop_assignments(SyncError::RebalanceInProgress, cx);
        }
        self.pending_sync.clear();
        cx.timers.cancel(&Timer::Sync(self.id.clone()));
        let initial = self.state == State::Empty;
        self.enter(State::PreparingRebalance, cx.timers.timestamp(cx.now));
        if initial {
            let delay_ms = i64::from(cx.config.initial_rebalance_delay_ms);
            let remaining_ms = (self.rebalance_timeout_ms() - delay_ms).max(0);
            self.initial = Some(InitialDelay { delay_ms, remaining_ms });
            cx.timers.set(Timer::Join(self.id.clone()), cx.now.saturating_add(delay_ms));
        } else if self.all_joined() {
            self.complete_join(cx);
        } else {
            self.wait_for_members(cx);
        }
    }

    fn wait_for_members(&mut self, cx: &mut ClassicContext<'_>) {
        self.initial = None;
        let at = cx.now.saturating_add(self.rebalance_timeout_ms());
        cx.timers.set(Timer::Join(self.id.clone()), at);
    }

    /// Time is up for joining. The initial rebalance is delayed again if a member joined meanwhile and time remains.
    pub fn join_timed_out(&mut self, cx: &mut ClassicContext<'_>) {
        if self.state != State::PreparingRebalance {
            return;
        }
        match self.initial {
            Some(InitialDelay { delay_ms, remaining_ms }) if self.new_member_added && remaining_ms > 0 => {
                self.new_member_added = false;
                let next_ms = i64::from(cx.config.initial_rebalance_delay_ms).min(remaining_ms);
                self.initial = Some(InitialDelay { delay_ms: next_ms, remaining_ms: (remaining_ms - delay_ms).max(0) });
                cx.timers.set(Timer::Join(self.id.clone()), cx.now.saturating_add(next_ms));
            }
            _ => self.complete_join(cx),
        }
    }

    /// Completes the join phase: removes dynamic members that did not rejoin and sends the new generation to the
    /// others. Static members stay until their session expires.
    fn complete_join(&mut self, cx: &mut ClassicContext<'_>) {
        cx.timers.cancel(&Timer::Join(self.id.clone()));
        self.initial = None;
        self.new_member_added = false;
        let absent = |member: &Member| member.joining.is_none() && member.instance_id.is_none();
        let gone: Vec<Arc<str>> =
            self.members.iter().filter(|(_, member)| absent(member)).map(|(id, _)| id.clone()).collect();
        for id in gone {
            self.remove(&id, cx.timers);
            cx.out.events.push(RemovalReason::RebalanceTimeout.of(&self.id, &id));
        }
        if !self.members.is_empty() && !self.elect_leader() {
            // Static members only, and none of them here: their sessions decide.
            let at = cx.now.saturating_add(self.rebalance_timeout_ms().max(REBALANCE_REST_MS));
            cx.timers.set(Timer::Join(self.id.clone()), at);
            return;
        }
        self.generation = self.generation.wrapping_add(1);
        self.pending_sync.clear();
        self.protocol = self.select_protocol();
        self.read_subscriptions();
        if self.members.is_empty() {
            self.enter(State::Empty, cx.timers.timestamp(cx.now));
            cx.out.records.push(self.record(None));
            cx.out.events.push(self.completed_event());
            return;
        }
        self.enter(State::CompletingRebalance, cx.timers.timestamp(cx.now));
        self.announce_generation(cx);
    }

    pub(super) fn completed_event(&self) -> GroupEvent {
        let (generation, members) = (self.generation, self.members.len());
        GroupEventKind::RebalanceCompleted { generation, members, assignor: self.protocol.clone() }.of(&self.id)
    }

    fn elect_leader(&mut self) -> bool {
        let joins = |id: &Arc<str>| self.members.get(id).is_some_and(|member| member.joining.is_some());
        if self.leader.as_ref().is_some_and(joins) {
            return true;
        }
        let first = self.members.keys().find(|id| joins(id)).cloned();
        let found = first.is_some();
        if found {
            self.leader = first;
        }
        found
    }

    fn announce_generation(&mut self, cx: &mut ClassicContext<'_>) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let waiting = self.members.get_mut(&id).and_then(|member| {
                member.is_new = false;
                member.joining.take()
            });
            if let Some(waiting) = waiting {
                let reply = self.joined(waiting, &id, self.is_leader(&id));
                cx.out.replies.push(reply);
            }
            self.reset_session(&id, cx);
            self.pending_sync.insert(id);
        }
        let at = cx.now.saturating_add(self.rebalance_timeout_ms());
        cx.timers.set(Timer::Sync(self.id.clone()), at);
    }

    /// Members joined and never asked for their assignment: they are out, and the others share out again.
    pub fn sync_timed_out(&mut self, cx: &mut ClassicContext<'_>) {
        if !matches!(self.state, State::CompletingRebalance | State::Stable) || self.pending_sync.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.pending_sync) {
            self.remove(&id, cx.timers);
            cx.out.events.push(RemovalReason::RebalanceTimeout.of(&self.id, &id));
        }
        self.prepare_rebalance(RebalanceReason::MemberRemoved(RemovalReason::RebalanceTimeout), cx);
    }

    /// Forgets the assignments of a generation that will not become stable, and tells those who wait for theirs.
    pub(super) fn drop_assignments(&mut self, error: SyncError, cx: &mut ClassicContext<'_>) {
        let mut told = Vec::new();
        for (id, member) in &mut self.members {
            member.assignment = bytes::Bytes::new();
            if let Some(waiting) = member.syncing.take() {
                cx.out.replies.push(sync_error(waiting, error.code().code()));
                told.push(id.clone());
            }
        }
        for id in told {
            self.reset_session(&id, cx);
        }
    }

    /// Fails the pending requests of a group that is being removed, so that its members rejoin.
    pub fn fail_all_pending(&mut self) -> Vec<crate::effects::Reply> {
        let replies = self.outstanding(JoinError::Superseded.code(), SyncError::RebalanceInProgress.code());
        for member in self.members.values_mut() {
            member.joining = None;
            member.syncing = None;
        }
        replies
    }

    /// Answers what a member that is put out was waiting for.
    pub(super) fn fail_pending(
        &self,
        id: &str,
        joining: Option<PendingRequest>,
        syncing: Option<PendingRequest>,
        error: MemberError,
        cx: &mut ClassicContext<'_>,
    ) {
        if let Some(waiting) = joining {
            cx.out.replies.push(join_error(waiting, id, error.code().code()));
        }
        if let Some(waiting) = syncing {
            cx.out.replies.push(sync_error(waiting, error.code().code()));
        }
    }

    /// Fails the pending requests of a member that exceeds the group's maximum size.
    pub(super) fn reject_pending(
        &self,
        joining: Option<PendingRequest>,
        syncing: Option<PendingRequest>,
        error: JoinError,
        cx: &mut ClassicContext<'_>,
    ) {
        if let Some(waiting) = joining {
            cx.out.replies.push(join_error(waiting, "", error.code().code()));
        }
        if let Some(waiting) = syncing {
            cx.out.replies.push(sync_error(waiting, MemberError::UnknownMember.code().code()));
        }
    }
}
