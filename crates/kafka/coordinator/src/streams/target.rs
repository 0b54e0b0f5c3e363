//! Decides when a streams group gets a new target assignment, and records it.

use std::sync::Arc;

use andiron_java::hash::{hash_order, string_hash};

use super::Group;
use super::assign::{self, Candidate};
use super::configure::Configured;
use super::member::Member;
use super::tasks::{Replicas, lists};
use crate::config::streams::Settings;
use crate::events::GroupEventKind;
use crate::group_kind::GroupKind;
use crate::modern::GroupContext;
use crate::record::streams::{
    Change, StreamsGroupTargetAssignmentMemberTaskIds, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue,
};
use crate::timers::Timer;

/// What a member is to reach.
pub(super) struct Goal {
    pub epoch: i32,
    pub target: Arc<Replicas>,
    /// The setting that holds back a newer one.
    pub delay: Option<&'static str>,
}

impl Group {
    /// The goal of a member that the group has under the id `known_as`, if at all; `epoch` is the group's from now on.
    pub(super) fn next_target(
        &self,
        epoch: i32,
        member: &Member,
        known_as: &Arc<str>,
        configured: &Configured,
        settings: &Settings,
        cx: &mut GroupContext<'_>,
    ) -> Goal {
        let last = |delay| Goal {
            epoch: self.target_epoch(),
            target: self.target.get(known_as).cloned().unwrap_or_default(),
            delay,
        };
        if cx.timers.has(&Timer::StreamsInitialDelay(self.id.clone())) {
            return last(Some("initial rebalance delay"));
        }
        if self.target_epoch() >= epoch {
            return last(None);
        }
        if !self.may_assign(cx) {
            return last(Some("assignment interval"));
        }
        let others = self.members.iter().filter(|(id, _)| *id != known_as).map(|(id, other)| (&**other, id));
        let targets = self.assign(epoch, others.chain([(member, known_as)]).collect(), configured, settings, cx);
        let own = targets.into_iter().find(|(id, _)| *id == member.id);
        Goal { epoch, target: Arc::new(own.map(|(_, target)| target).unwrap_or_default()), delay: None }
    }

    /// The first members have waited for others long enough. If no assignment can be made now, a heartbeat makes it.
    pub fn end_initial_delay(&self, cx: &mut GroupContext<'_>) {
        if let Some(configured) = &self.soft.configured
            && !self.members.is_empty()
            && self.target_epoch() < self.metadata.epoch
            && self.may_assign(cx)
        {
            let members = self.members.iter().map(|(id, member)| (&**member, id)).collect();
            let settings = cx.config.streams.of(cx.topics.image(), &self.id);
            self.assign(self.metadata.epoch, members, configured, &settings, cx);
        }
    }

    fn may_assign(&self, cx: &GroupContext<'_>) -> bool {
        cx.may_assign(GroupKind::Streams, &self.id, self.target_metadata.assignment_timestamp)
    }

    /// Computes and records the target of each member, which comes with the id that its last target has.
    fn assign(
        &self,
        epoch: i32,
        members: Vec<(&Member, &Arc<str>)>,
        configured: &Configured,
        settings: &Settings,
        cx: &mut GroupContext<'_>,
    ) -> Vec<(Arc<str>, Replicas)> {
        let members = hash_order(members, |(member, _)| string_hash(&member.id));
        let candidates = members.iter().map(|(member, _)| Candidate {
            id: &member.id,
            process: &member.metadata.process_id,
            assigned: &member.assigned,
            offsets: self.soft.task_offsets.get(&member.id).map(|offsets| &offsets.positions),
        });
        let standbys = usize::try_from(settings.standby_replicas).unwrap_or(0);
        let targets = assign::sticky(&candidates.collect::<Vec<_>>(), &configured.tasks, standbys);
        for ((member, known_as), target) in members.iter().zip(&targets) {
            if self.target.get(*known_as).is_none_or(|known| **known != *target) {
                cx.records.push(self.record(target_change(&member.id, target)));
            }
        }
        cx.records.push(self.record(target_epoch_change(epoch, cx.timers.timestamp(cx.now))));
        let assignor = Some(assign::NAME.into());
        cx.events.push(
            GroupEventKind::RebalanceCompleted { generation: epoch, members: members.len(), assignor }.of(&self.id),
        );
        members.iter().map(|(member, _)| member.id.clone()).zip(targets).collect()
    }
}

pub(super) fn target_change(member: &str, target: &Replicas) -> Change {
    let [active_tasks, standby_tasks, warmup_tasks] = lists(target, |_, subtopology, partitions| {
        StreamsGroupTargetAssignmentMemberTaskIds { subtopology_id: subtopology.to_string(), partitions }
    });
    Change::Target(
        member.to_owned(),
        Some(StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks }),
    )
}

pub(super) fn target_epoch_change(assignment_epoch: i32, assignment_timestamp: i64) -> Change {
    Change::TargetEpoch(Some(StreamsGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }))
}
