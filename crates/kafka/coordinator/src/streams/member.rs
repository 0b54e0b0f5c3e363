//! A member of a streams group, which is one thread of the application, as the log knows it.

use std::sync::Arc;

use super::tasks::{Held, ROLES, Role, Task, listed, lists};
use super::{JOINING, LEAVING_FOR_A_WHILE};
use crate::record::streams::{
    Change, StreamsGroupCurrentMemberAssignmentTaskIds as TaskIds, StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataValue,
};

/// Where a member stands between what it has and what it is to have. The numbers are those of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberState {
    Stable = 1,
    /// It has to give tasks up first.
    Unrevoked = 2,
    /// It waits for tasks that others have to give up.
    Unreleased = 3,
    /// A state of a newer program.
    Unknown = 127,
}

/// One member. It changes by being replaced.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Member {
    pub id: Arc<str>,
    /// What it has said of itself.
    pub metadata: StreamsGroupMemberMetadataValue,
    pub epoch: i32,
    /// A member that missed the response with its epoch still asks with this one.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Arc<Held>,
    pub revoking: Arc<Held>,
}

impl Member {
    /// A member of which nothing is known yet.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: StreamsGroupMemberMetadataValue { topology_epoch: -1, ..Default::default() },
            epoch: JOINING,
            previous_epoch: JOINING,
            state: MemberState::Stable,
            assigned: Arc::default(),
            revoking: Arc::default(),
        }
    }

    pub fn must_revoke(&self) -> bool {
        self.state == MemberState::Unrevoked && self.epoch != LEAVING_FOR_A_WHILE
    }

    pub fn metadata_change(&self) -> Change {
        Change::Member(self.id.to_string(), Some(self.metadata.clone()))
    }

    pub fn current_change(&self) -> Change {
        let [active_tasks, standby_tasks, warmup_tasks] = stored(&self.assigned);
        let [active, standby, warmup] = stored(&self.revoking);
        let value = StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation: active,
            standby_tasks_pending_revocation: standby,
            warmup_tasks_pending_revocation: warmup,
        };
        Change::Current(self.id.to_string(), Some(value))
    }

    /// The member with the assignment of a record.
    pub fn with_current(self, value: &StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let known = [MemberState::Stable, MemberState::Unrevoked, MemberState::Unreleased];
        let revoking = [
            &value.active_tasks_pending_revocation,
            &value.standby_tasks_pending_revocation,
            &value.warmup_tasks_pending_revocation,
        ];
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: known.into_iter().find(|state| *state as i8 == value.state).unwrap_or(MemberState::Unknown),
            assigned: held([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks], value.member_epoch),
            revoking: held(revoking, value.member_epoch),
            ..self
        }
    }
}

fn stored(held: &Held) -> [Vec<TaskIds>; 3] {
    lists(held.keys(), |role, subtopology, partitions| {
        let since = |&partition: &i32| held.get(&Task { subtopology: subtopology.clone(), partition }.with(role));
        let epochs = partitions.iter().filter(|_| role == Role::Active).filter_map(since).copied().collect();
        TaskIds { subtopology_id: subtopology.to_string(), partitions, assignment_epochs: Some(epochs) }
    })
}

/// Active tasks for which the record has no epochs, as before Kafka 4.2, count from the member's.
fn held(lists: [&Vec<TaskIds>; 3], member_epoch: i32) -> Arc<Held> {
    let mut held = Held::new();
    for (role, list) in ROLES.into_iter().zip(lists) {
        let default = if role == Role::Active { member_epoch } else { 0 };
        for entry in list {
            let epochs = entry.assignment_epochs.iter().filter(|epochs| epochs.len() == entry.partitions.len());
            let epochs = epochs.flatten().copied().chain(std::iter::repeat(default));
            held.extend(listed(role, &entry.subtopology_id, &entry.partitions).zip(epochs));
        }
    }
    Arc::new(held)
}
