//! Applies the records of a streams group. A compacted log may have them in any order.

use std::sync::Arc;

use super::member::Member;
use super::tasks::{ROLES, listed};
use super::topology::Topology;
use super::{Group, LEAVING};
use crate::record::streams::{Change, StreamsGroupTargetAssignmentMetadataValue};

impl Group {
    /// Applies a record. False if it said that the group is gone.
    pub fn replay(&mut self, change: &Change) -> bool {
        match change {
            Change::Epoch(None) => return false,
            Change::Epoch(Some(value)) => self.metadata = value.clone(),
            Change::Topology(value) => {
                self.topology = value.clone().map(|value| Arc::new(Topology::new(value)));
                self.soft.configured = None;
            }
            Change::TargetEpoch(value) => {
                let none = StreamsGroupTargetAssignmentMetadataValue { assignment_epoch: -1, assignment_timestamp: 0 };
                self.target_metadata = value.clone().unwrap_or(none);
            }
            Change::Target(id, Some(value)) => {
                let lists = ROLES.into_iter().zip([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]);
                let entries = lists.flat_map(|(role, list)| list.iter().map(move |entry| (role, entry)));
                let replicas = entries.flat_map(|(role, entry)| listed(role, &entry.subtopology_id, &entry.partitions));
                self.target.insert(id.as_str().into(), Arc::new(replicas.collect()));
            }
            Change::Target(id, None) => _ = self.target.remove(id.as_str()),
            Change::Member(id, Some(value)) => {
                let member = self.take_or_new(id);
                self.put(Member { metadata: value.clone(), ..member });
            }
            Change::Member(id, None) => {
                self.take(id);
                self.soft.task_offsets.remove(id.as_str());
                self.soft.shutdown_by.take_if(|_| self.members.is_empty());
            }
            Change::Current(id, Some(value)) => {
                let member = self.take_or_new(id);
                self.put(member.with_current(value));
            }
            Change::Current(id, None) => {
                if let Some(Member { id, metadata, .. }) = self.take(id) {
                    self.put(Member { metadata, epoch: LEAVING, previous_epoch: LEAVING, ..Member::new(id) });
                }
            }
        }
        true
    }

    fn take_or_new(&mut self, id: &str) -> Member {
        self.take(id).unwrap_or_else(|| Member::new(id.into()))
    }

    fn take(&mut self, id: &str) -> Option<Member> {
        let member = Arc::unwrap_or_clone(self.members.remove(id)?);
        for replica in member.assigned.keys().chain(member.revoking.keys()) {
            let Some(processes) = self.holders.get_mut(replica) else { continue };
            if let Some(at) = processes.iter().position(|process| **process == member.metadata.process_id) {
                processes.swap_remove(at);
            }
            if processes.is_empty() {
                self.holders.remove(replica);
            }
        }
        if let Some(instance) = &member.metadata.instance_id
            && self.static_members.get(instance) == Some(&member.id)
        {
            self.static_members.remove(instance);
        }
        Some(member)
    }

    fn put(&mut self, member: Member) {
        let process: Arc<str> = member.metadata.process_id.as_str().into();
        for replica in member.assigned.keys().chain(member.revoking.keys()) {
            self.holders.entry(replica.clone()).or_default().push(process.clone());
        }
        if let Some(instance) = &member.metadata.instance_id {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        self.members.insert(member.id.clone(), Arc::new(member));
    }
}
