//! Moves a member towards its target. It first gives up what it is to lose, and gets a replica only when that cannot
//! make the task active on two members, or put it twice into one process, whose threads share a directory of state.

use std::sync::Arc;

use super::member::{Member, MemberState};
use super::target::Goal;
use super::tasks::{Held, ROLES, Replica, Replicas, Role};
use super::{Group, StreamsGroupError};

impl Group {
    /// The member after one step. `owned` is what it reports to have, if it does.
    pub(super) fn reconcile(
        &self,
        member: &Member,
        goal: &Goal,
        owned: Option<&Replicas>,
    ) -> Result<Member, StreamsGroupError> {
        let epoch_while_revoking = match member.state {
            MemberState::Stable if member.epoch == goal.epoch => return Ok(member.clone()),
            MemberState::Stable | MemberState::Unreleased => member.epoch,
            MemberState::Unrevoked if may_have_any(owned, &member.revoking) => return Ok(member.clone()),
            MemberState::Unrevoked => member.epoch.saturating_add(1),
            MemberState::Unknown if owned.is_some_and(Replicas::is_empty) => goal.epoch,
            MemberState::Unknown => return Err(StreamsGroupError::UnknownState),
        };

        let held = member.assigned.iter().map(|(replica, since)| (replica.clone(), *since));
        let (mut kept, mut revoking): (Held, Held) = held.partition(|(replica, _)| goal.target.contains(replica));
        let wanted = goal.target.iter().filter(|replica| !member.assigned.contains_key(replica));
        let (blocked, free): (Vec<_>, Vec<_>) = wanted.partition(|replica| self.is_blocked(member, replica));

        // A task that only changes its role stays open in the member, with its state.
        for replica in free.iter().filter(|replica| replica.role != Role::Active) {
            for earlier in
                ROLES.map(|role| replica.task.with(role)).iter().filter(|it| member.assigned.contains_key(it))
            {
                kept.insert((*replica).clone(), 0);
                if earlier.role != Role::Active {
                    revoking.remove(earlier);
                }
            }
        }
        let is_promoted = |copy: &Replica| goal.target.contains(&copy.task.with(Role::Active));
        kept.extend(revoking.extract_if(.., |copy, _| is_promoted(copy)));

        let (epoch, state) = if !revoking.is_empty() && may_have_any(owned, &revoking) {
            (epoch_while_revoking, MemberState::Unrevoked)
        } else {
            revoking.clear();
            for replica in free {
                ROLES.iter().for_each(|role| _ = kept.remove(&replica.task.with(*role)));
                kept.insert(replica.clone(), if replica.role == Role::Active { goal.epoch } else { 0 });
            }
            (goal.epoch, if blocked.is_empty() { MemberState::Stable } else { MemberState::Unreleased })
        };
        let (assigned, revoking) = (Arc::new(kept), Arc::new(revoking));
        Ok(Member { epoch, previous_epoch: member.epoch, state, assigned, revoking, ..member.clone() })
    }

    /// Whether the member must wait for the replica until some member has given up its own.
    fn is_blocked(&self, member: &Member, wanted: &Replica) -> bool {
        ROLES.into_iter().any(|role| {
            let replica = wanted.task.with(role);
            let Some(processes) = self.holders.get(&replica) else { return false };
            let is_in_process = processes.iter().any(|process| **process == member.metadata.process_id);
            match (role, wanted.role) {
                (Role::Active, Role::Active) => true,
                (Role::Active, Role::Warmup) => is_in_process,
                _ => is_in_process && !member.assigned.contains_key(&replica),
            }
        })
    }
}

fn may_have_any(owned: Option<&Replicas>, replicas: &Held) -> bool {
    owned.is_none_or(|owned| replicas.keys().any(|replica| owned.contains(replica)))
}
