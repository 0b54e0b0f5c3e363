//! The assignors of Java's consumer, which divide partitions among the members of a classic group. Only the group's
//! leader runs one; the others need only its name. Pure.
//!
//! Racks (KIP-881) are sent in the subscription, and ignored when this member is the leader.

mod sticky;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_protocol::schema::{Bytes, SchemaError};

use super::protocol::{self, Subscription};
use crate::cluster::TopicPartition;
pub(super) use crate::config::Assignor;

/// One member as the leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) topics: Vec<Arc<str>>,
    /// The partitions that it owns (cooperative) or owned before (sticky).
    pub(crate) owned: Vec<TopicPartition>,
    /// The generation in which it got them.
    pub(crate) generation: i32,
}

/// How many partitions each topic has; topics that do not exist are not in it.
pub(crate) type PartitionCounts = BTreeMap<Arc<str>, i32>;
/// Partitions by member id.
pub(crate) type GroupAssignment = BTreeMap<String, Vec<TopicPartition>>;

impl Assignor {
    /// Encodes a member's subscription for this assignor.
    pub(crate) fn subscription(
        self,
        topics: &[Arc<str>],
        owned: &[TopicPartition],
        last_assignment: &[TopicPartition],
        generation: i32,
        rack: &str,
    ) -> Result<Bytes, SchemaError> {
        let user_data = match self {
            Assignor::Range | Assignor::RoundRobin => None,
            // Java's assignor has no user data before its first assignment.
            Assignor::Sticky if last_assignment.is_empty() => None,
            Assignor::Sticky => Some(protocol::write_sticky(last_assignment, generation)?),
            Assignor::CooperativeSticky => Some(protocol::write_generation(generation)),
        };
        protocol::write(&Subscription {
            topics: topics.iter().map(|topic| topic.to_string()).collect(),
            user_data,
            owned_partitions: protocol::by_topic(owned),
            generation_id: generation,
            rack_id: (!rack.is_empty()).then(|| rack.to_owned()),
        })
    }

    /// Reads a member's subscription as its leader.
    pub(crate) fn member(
        self,
        id: String,
        instance_id: Option<String>,
        subscription: &[u8],
    ) -> Result<Member, SchemaError> {
        let read = protocol::read::<Subscription>(subscription)?;
        let user_data = read.user_data.unwrap_or_default();
        let (owned, generation) = match self {
            Assignor::Sticky => protocol::read_sticky(&user_data),
            _ => {
                let generation = match read.generation_id {
                    -1 => protocol::read_generation(&user_data).filter(|_| self.is_cooperative()).unwrap_or(-1),
                    generation => generation,
                };
                (protocol::flatten(&read.owned_partitions), generation)
            }
        };
        let topics = read.topics.iter().map(|topic| Arc::from(topic.as_str())).collect();
        Ok(Member { id, instance_id, topics, owned, generation })
    }

    /// Assigns the partitions of `layout`. The result has every member.
    pub(crate) fn assign(self, members: &[Member], counts: &PartitionCounts) -> GroupAssignment {
        let mut members: Vec<&Member> = members.iter().collect();
        // Sort static members by instance id and first, so that new member ids after a restart move no partition.
        members.sort_by_key(|m| (m.instance_id.is_none(), m.instance_id.clone(), m.id.clone()));
        let mut assigned: GroupAssignment = members.iter().map(|member| (member.id.clone(), Vec::new())).collect();
        match self {
            Assignor::Range => range(&members, counts, &mut assigned),
            Assignor::RoundRobin => round_robin(&members, counts, &mut assigned),
            Assignor::Sticky => assigned = sticky::assign(&members, counts),
            Assignor::CooperativeSticky => {
                assigned = sticky::assign(&members, counts);
                remove_moving_partitions(&members, &mut assigned);
            }
        }
        assigned.values_mut().for_each(|partitions| partitions.sort());
        assigned
    }
}

fn give(assigned: &mut GroupAssignment, member: &Member, topic: &Arc<str>, partition: i32) {
    if let Some(partitions) = assigned.get_mut(&member.id) {
        partitions.push(TopicPartition::new(topic.clone(), partition));
    }
}

fn range(members: &[&Member], counts: &PartitionCounts, assigned: &mut GroupAssignment) {
    for (topic, count) in counts {
        let subscribers: Vec<&&Member> = members.iter().filter(|member| member.topics.contains(topic)).collect();
        let (count, subscriber_count) = (*count as usize, subscribers.len().max(1));
        let (quota, extra) = (count / subscriber_count, count % subscriber_count);
        let mut next = 0;
        for (at, member) in subscribers.into_iter().enumerate() {
            let end = next + quota + usize::from(at < extra);
            (next..end).for_each(|partition| give(assigned, member, topic, partition as i32));
            next = end;
        }
    }
}

fn round_robin(members: &[&Member], counts: &PartitionCounts, assigned: &mut GroupAssignment) {
    let mut turn = 0;
    for (topic, count) in counts {
        if !members.iter().any(|member| member.topics.contains(topic)) {
            continue;
        }
        for partition in 0..*count {
            // Terminates because at least one member subscribes to the topic.
            while let Some(member) = members.get(turn % members.len()) {
                turn += 1;
                if member.topics.contains(topic) {
                    give(assigned, member, topic, partition);
                    break;
                }
            }
        }
    }
}

/// Leaves out the partitions that another member must revoke first. Their new owner gets them in the next rebalance.
fn remove_moving_partitions(members: &[&Member], assigned: &mut GroupAssignment) {
    let mut owners: BTreeMap<TopicPartition, BTreeSet<&str>> = BTreeMap::new();
    for member in members {
        for partition in &member.owned {
            owners.entry(partition.clone()).or_default().insert(&member.id);
        }
    }
    for (id, partitions) in assigned.iter_mut() {
        let is_free = |partition: &TopicPartition| {
            owners.get(partition).is_none_or(|ids| ids.len() == 1 && ids.contains(id.as_str()))
        };
        partitions.retain(is_free);
    }
}
