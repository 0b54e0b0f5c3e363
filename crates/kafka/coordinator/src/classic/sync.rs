//! Handing out the assignment that the leader made, once it is stored.

use std::collections::HashMap;

use andiron_protocol::messages::SyncGroupRequest;
use bytes::Bytes;

use super::{ClassicContext, Group, PendingRequest, State, sync_error};
use crate::error::SyncError;
use crate::timers::Timer;

impl Group {
    /// Gives the member its assignment, or keeps it waiting for the leader's.
    pub fn sync(&mut self, to: PendingRequest, request: &SyncGroupRequest, cx: &mut ClassicContext<'_>) {
        if let Err(error) = self.try_sync(to, request, cx) {
            cx.out.replies.push(sync_error(to, error.code().code()));
        }
    }

    fn try_sync(
        &mut self,
        to: PendingRequest,
        request: &SyncGroupRequest,
        cx: &mut ClassicContext<'_>,
    ) -> Result<(), SyncError> {
        let id = &*request.member_id;
        self.check_generation(id, request.group_instance_id.as_deref(), request.generation_id)?;
        let differs = |asked: Option<&str>, ours: Option<&str>| asked.is_some() && asked != ours;
        if differs(request.protocol_type.as_deref(), self.protocol_type.as_deref())
            || differs(request.protocol_name.as_deref(), self.protocol.as_deref())
        {
            return Err(SyncError::InconsistentProtocol);
        }
        match self.state {
            State::Empty => return Err(crate::error::MemberError::UnknownMember.into()),
            State::PreparingRebalance => return Err(SyncError::RebalanceInProgress),
            State::CompletingRebalance => {
                self.has_asked(id, cx);
                let Some(member) = self.members.get_mut(id) else { return Ok(()) };
                if let Some(before) = member.syncing.replace(to) {
                    cx.out.replies.push(sync_error(before, SyncError::RebalanceInProgress.code().code()));
                }
                if self.is_leader(id) {
                    self.store_assignment(request, cx);
                }
            }
            State::Stable => {
                self.has_asked(id, cx);
                let assignment = self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default();
                // What it is told may still be on its way to the log.
                let reply = self.synced(to, assignment);
                cx.out.parked.push(reply);
            }
        }
        Ok(())
    }

    fn has_asked(&mut self, id: &str, cx: &mut ClassicContext<'_>) {
        self.pending_sync.remove(id);
        if self.pending_sync.is_empty() {
            cx.timers.cancel(&Timer::Sync(self.id.clone()));
        }
    }

    /// Writes the leader's assignment to the log; pending SyncGroup requests complete once it is committed.
    fn store_assignment(&mut self, request: &SyncGroupRequest, cx: &mut ClassicContext<'_>) {
        let given: HashMap<&str, &Bytes> =
            request.assignments.iter().map(|one| (one.member_id.as_str(), &one.assignment)).collect();
        let assigned = |id: &str| given.get(id).map(|bytes| Bytes::copy_from_slice(bytes)).unwrap_or_default();
        cx.out.records.push(self.record(Some(&assigned)));
        cx.out.events.push(self.completed_event());
        let mut told = Vec::new();
        for (id, member) in &mut self.members {
            if let Some(waiting) = member.syncing.take() {
                told.push((id.clone(), waiting));
            }
        }
        for (id, waiting) in told {
            let reply = self.synced(waiting, assigned(&id));
            cx.out.parked.push(reply);
            self.reset_session(&id, cx);
        }
    }
}
