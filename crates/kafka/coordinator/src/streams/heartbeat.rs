//! StreamsGroupHeartbeat of a member that joins or stays: what it means for the group's epoch, target and the member.

use std::sync::Arc;

use andiron_protocol::messages::StreamsGroupHeartbeatRequest;

use super::StreamsGroupError::{self, InvalidRequest};
use super::configure::{Configured, configure};
use super::member::Member;
use super::response::Outcome;
use super::tasks::Replicas;
use super::topology::Topology;
use super::{Group, JOINING, LEAVING_FOR_A_WHILE, request};
use crate::config::streams::Settings;
use crate::effects::{RequestContext, StreamsHeartbeat};
use crate::error::ConsumerGroupError;
use crate::events::{GroupEventKind, RebalanceReason};
use crate::modern::GroupContext;
use crate::record::streams::{Change, StreamsGroupMetadataValue};
use crate::timers::Timer;

type Refusable<T> = Result<T, StreamsGroupError>;

impl Group {
    /// The group may be one that exists only when the records of this heartbeat are replayed.
    pub fn heartbeat(
        &mut self,
        context: &RequestContext,
        request: &StreamsGroupHeartbeatRequest,
        cx: &mut GroupContext<'_>,
    ) -> Refusable<StreamsHeartbeat> {
        let (owned, settings) = (request::owned(request), cx.config.streams.of(cx.topics.image(), &self.id));
        let (before, known_as) = if request.member_epoch == JOINING {
            self.joiner(request, cx)?
        } else {
            let member = self.member_of(request)?;
            check_epoch(member, request.member_epoch, owned.as_ref())?;
            ((**member).clone(), member.id.clone())
        };
        let member =
            Member { metadata: request::updated_metadata(&before.metadata, context, request), ..before.clone() };
        let reason = self.note_metadata(&before, &member, request.instance_id.is_some(), cx);
        let topology = self.settle_topology(request, cx)?;
        let configured = self.configured(&topology, cx)?;
        check_tasks(request, &configured)?;
        self.note_task_offsets(&member.id, request)?;

        let epoch = self.next_epoch(reason, &topology, &configured, &settings, cx);
        if self.members.is_empty() && settings.initial_rebalance_delay_ms > 0 {
            let at = cx.now.saturating_add(settings.initial_rebalance_delay_ms.into());
            cx.timers.set_if_absent(Timer::StreamsInitialDelay(self.id.clone()), at);
        }
        let goal = self.next_target(epoch, &member, &known_as, &configured, &settings, cx);
        let after = self.reconcile(&member, &goal, owned.as_ref())?;
        if after != member {
            cx.records.push(self.record(after.current_change()));
            self.time_revocation(&after, cx.now, cx.timers);
        }
        self.start_session(&after, cx.now, cx.config, cx.topics, cx.timers);
        if request.shutdown_application {
            self.soft.shutdown_by.get_or_insert_with(|| after.id.clone());
        }
        let outcome = Outcome { before, after, known_as, owned, topology, configured, settings, delay: goal.delay };
        Ok(self.respond(context.api_version, request, &outcome, cx))
    }

    /// The member that a request other than a join is from.
    pub(super) fn member_of(&self, request: &StreamsGroupHeartbeatRequest) -> Result<&Arc<Member>, ConsumerGroupError> {
        let member = request.member_id.to_string();
        let Some(instance) = request.instance_id.as_deref() else {
            let known = self.members.get(member.as_str());
            return known.ok_or_else(|| ConsumerGroupError::UnknownMember { member, group: self.id.to_string() });
        };
        match self.static_member(instance) {
            Some(known) if *known.id == member => Ok(known),
            Some(known) => Err(ConsumerGroupError::FencedInstance {
                member,
                instance: instance.into(),
                owner: known.id.to_string(),
            }),
            None => Err(ConsumerGroupError::UnknownInstance(instance.into())),
        }
    }

    /// The member that joins, and the id under which the group has it so far: a static one takes its predecessor's place.
    fn joiner(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        cx: &mut GroupContext<'_>,
    ) -> Refusable<(Member, Arc<str>)> {
        let (id, instance): (Arc<str>, _) = (request.member_id.as_str().into(), request.instance_id.as_deref());
        let Some(predecessor) = instance.and_then(|instance| self.static_member(instance)) else {
            let max_size = cx.config.streams.max_size;
            return match self.members.get(&id) {
                Some(known) => Ok(((**known).clone(), id)),
                None if self.members.len() >= usize::try_from(max_size).unwrap_or(0) => {
                    Err(StreamsGroupError::Full(max_size))
                }
                None => Ok((Member::new(id.clone()), id)),
            };
        };
        if predecessor.epoch != LEAVING_FOR_A_WHILE {
            let (member, instance) = (id.to_string(), instance.unwrap_or_default().to_owned());
            return Err(
                ConsumerGroupError::UnreleasedInstance { member, instance, owner: predecessor.id.to_string() }.into()
            );
        }
        if id != predecessor.id && self.members.contains_key(&id) {
            return Err(InvalidRequest(format!("Member {id} is in the group already, with another instance id.")));
        }
        let member = Member { id, epoch: JOINING, previous_epoch: JOINING, ..(**predecessor).clone() };
        let target = self.target.get(&predecessor.id).cloned().unwrap_or_default();
        let successor =
            [member.metadata_change(), super::target::target_change(&member.id, &target), member.current_change()];
        self.forget(predecessor, cx);
        cx.records.extend(successor.map(|change| self.record(change)));
        Ok((member, predecessor.id.clone()))
    }

    /// Records what the member says of itself, if that is new, and returns the reason if it calls for a rebalance.
    fn note_metadata(
        &self,
        before: &Member,
        member: &Member,
        is_static: bool,
        cx: &mut GroupContext<'_>,
    ) -> Option<RebalanceReason> {
        let (old, new, is_known) = (&before.metadata, &member.metadata, self.members.contains_key(&member.id));
        if !is_known {
            let joined = GroupEventKind::MemberJoined {
                member: member.id.clone(),
                instance_id: new.instance_id.as_deref().map(Into::into),
                client_id: new.client_id.as_str().into(),
                client_host: new.client_host.as_str().into(),
            };
            cx.events.push(joined.of(&self.id));
        }
        if old == new {
            return None;
        }
        cx.records.push(self.record(member.metadata_change()));
        let same_to_assignors = (old.topology_epoch, &old.rack_id, &old.client_tags, &old.process_id)
            == (new.topology_epoch, &new.rack_id, &new.client_tags, &new.process_id);
        match is_known {
            _ if is_static && same_to_assignors => None,
            true => Some(RebalanceReason::MemberRejoined { member: member.id.clone(), client_reason: None }),
            false => Some(RebalanceReason::MemberJoined),
        }
    }

    /// The group's topology, which is that of its first member for as long as the group exists.
    fn settle_topology(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        cx: &mut GroupContext<'_>,
    ) -> Refusable<Arc<Topology>> {
        match (&self.topology, request.topology.as_ref().map(request::stored_topology)) {
            (Some(known), Some(sent)) if sent.epoch >= known.epoch => {
                if sent.epoch == known.epoch && Topology::new(sent).by_id() == known.by_id() {
                    Ok(known.clone())
                } else {
                    Err(InvalidRequest("Topology updates are not supported yet.".into()))
                }
            }
            (Some(known), _) => Ok(known.clone()),
            (None, Some(sent)) => {
                cx.records.push(self.record(Change::Topology(Some(sent.clone()))));
                Ok(Arc::new(Topology::new(sent)))
            }
            // Joining again brings it.
            (None, None) => Err(StreamsGroupError::UnknownState),
        }
    }

    /// The topology fitted to the present topics.
    fn configured(&mut self, topology: &Topology, cx: &GroupContext<'_>) -> Refusable<Arc<Configured>> {
        let known = self.soft.configured.as_ref().filter(|_| self.topology.is_some());
        if let Some(known) = known.filter(|_| !self.soft.topics_changed) {
            return Ok(known.clone());
        }
        let hash = cx.topics.hash(topology.required_topics.iter().map(String::as_str));
        let configured = match known.filter(|known| known.metadata_hash == hash) {
            Some(known) => known.clone(),
            None => Arc::new(configure(topology, hash, &|topic| cx.topics.partition_count(cx.topics.id(topic)?))?),
        };
        self.soft.topics_changed = false;
        Ok(self.soft.configured.insert(configured).clone())
    }

    fn note_task_offsets(&mut self, member: &Arc<str>, request: &StreamsGroupHeartbeatRequest) -> Refusable<()> {
        let positions = request.task_offsets.as_deref().map(request::task_offsets).transpose()?;
        let ends = request.task_end_offsets.as_deref().map(request::task_offsets).transpose()?;
        if positions.is_none() && ends.is_none() {
            return Ok(());
        }
        if !self.members.contains_key(member) {
            // Those of members whose join could not be written.
            self.soft.task_offsets.retain(|id, _| self.members.contains_key(id));
        }
        let known = self.soft.task_offsets.entry(member.clone()).or_default();
        known.positions = positions.unwrap_or_else(|| std::mem::take(&mut known.positions));
        known.ends = ends.unwrap_or_else(|| std::mem::take(&mut known.ends));
        Ok(())
    }

    /// The group's epoch: a new one if there is a `reason`, or if topics or settings have changed.
    fn next_epoch(
        &self,
        reason: Option<RebalanceReason>,
        topology: &Topology,
        configured: &Configured,
        settings: &Settings,
        cx: &mut GroupContext<'_>,
    ) -> i32 {
        let metadata = StreamsGroupMetadataValue {
            metadata_hash: configured.metadata_hash,
            validated_topology_epoch: if configured.obstacle.is_none() { topology.epoch } else { -1 },
            last_assignment_configs: Some(settings.assignment_configs()),
            ..self.metadata
        };
        let reason = match reason {
            Some(reason) => reason,
            None if metadata == self.metadata => return metadata.epoch,
            None if metadata.last_assignment_configs == self.metadata.last_assignment_configs => {
                RebalanceReason::TopicsChanged
            }
            None => RebalanceReason::SettingsChanged,
        };
        self.bump_epoch(metadata, reason, cx)
    }
}

/// A member names its epoch, or the one before if the response with its own was lost.
fn check_epoch(member: &Member, asked: i32, owned: Option<&Replicas>) -> Refusable<()> {
    let has_no_more = || owned.is_some_and(|owned| owned.iter().all(|replica| member.assigned.contains_key(replica)));
    if asked == member.epoch || (asked < member.epoch && asked == member.previous_epoch && has_no_more()) {
        return Ok(());
    }
    let than = if asked > member.epoch { "greater" } else { "smaller" };
    Err(StreamsGroupError::FencedEpoch { than, asked, known: member.epoch })
}

fn check_tasks(request: &StreamsGroupHeartbeatRequest, configured: &Configured) -> Refusable<()> {
    let entries = request::task_lists(request).into_iter().flatten().flatten();
    for entry in entries.filter(|_| configured.obstacle.is_none()) {
        let id = entry.subtopology_id.as_str();
        let Some(count) = configured.tasks.get(id).map(|tasks| tasks.count) else {
            return Err(InvalidRequest(format!("Subtopology {id} does not exist in the topology.")));
        };
        if let Some(task) = entry.partitions.iter().find(|partition| !(0..count).contains(partition)) {
            return Err(InvalidRequest(format!(
                "Task {task} for subtopology {id} is invalid. Number of tasks for this subtopology: {count}"
            )));
        }
    }
    Ok(())
}
