//! The sticky assignor: balanced, with as few moves as possible.
//!
//! Each member keeps the partitions it owned in the newest generation. The rest go to the least loaded members; then
//! partitions move from the most to the least loaded until the balance stops improving.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{GroupAssignment, Member, PartitionCounts};
use crate::cluster::TopicPartition;

pub(super) fn assign(members: &[&Member], counts: &PartitionCounts) -> GroupAssignment {
    let mut owned = kept(members, counts);
    let taken: BTreeSet<TopicPartition> = owned.iter().flatten().cloned().collect();
    let subscribers: BTreeMap<&Arc<str>, Vec<usize>> = counts
        .keys()
        .map(|topic| {
            let wants = |(at, member): (usize, &&Member)| member.topics.contains(topic).then_some(at);
            (topic, members.iter().enumerate().filter_map(wants).collect())
        })
        .collect();

    let mut free: Vec<(usize, TopicPartition)> = Vec::new();
    for (topic, count) in counts {
        let candidates = subscribers.get(topic).map_or(0, Vec::len);
        if candidates > 0 {
            let all = (0..*count).map(|partition| TopicPartition::new(topic.clone(), partition));
            free.extend(all.filter(|partition| !taken.contains(partition)).map(|partition| (candidates, partition)));
        }
    }

    // Assign the partitions with the fewest candidates first; members that can take any even out the load afterwards.
    free.sort();
    if subscribers.values().all(|of| of.is_empty() || of.len() == members.len()) {
        let mut by_load: BTreeSet<(usize, usize)> = owned.iter().enumerate().map(|(at, h)| (h.len(), at)).collect();
        for (_, partition) in free {
            let Some((load, at)) = by_load.pop_first() else { break };
            owned[at].push(partition);
            by_load.insert((load + 1, at));
        }
        balance_uniform(&mut owned, by_load);
    } else {
        for (_, partition) in free {
            let least =
                subscribers.get(&partition.topic).into_iter().flatten().min_by_key(|at| (owned[**at].len(), **at));
            if let Some(at) = least {
                owned[*at].push(partition);
            }
        }
        balance(&mut owned, &subscribers);
    }
    members.iter().zip(owned).map(|(member, partitions)| (member.id.clone(), partitions)).collect()
}

/// What each member may keep. If two members claim a partition, the newer generation wins; if their generations are
/// equal, neither keeps it.
fn kept(members: &[&Member], counts: &PartitionCounts) -> Vec<Vec<TopicPartition>> {
    let mut claims: BTreeMap<&TopicPartition, (i32, Option<usize>)> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        for partition in &member.owned {
            let exists = counts.get(&partition.topic).is_some_and(|count| (0..*count).contains(&partition.partition));
            if !exists || !member.topics.contains(&partition.topic) {
                continue;
            }
            let claim = claims.entry(partition).or_insert((i32::MIN, None));
            if member.generation > claim.0 {
                *claim = (member.generation, Some(at));
            } else if member.generation == claim.0 && claim.1 != Some(at) {
                claim.1 = None;
            }
        }
    }
    let mut kept = vec![Vec::new(); members.len()];
    for (partition, (_, owner)) in claims {
        if let Some(at) = owner {
            kept[at].push(partition.clone());
        }
    }
    kept
}

/// Balances members that all have the same subscription.
fn balance_uniform(owned: &mut [Vec<TopicPartition>], mut by_load: BTreeSet<(usize, usize)>) {
    while let (Some(least), Some(most)) = (by_load.first().copied(), by_load.last().copied()) {
        if most.0 < least.0 + 2 {
            return;
        }
        let Some(moved) = owned[most.1].pop() else { return };
        owned[least.1].push(moved);
        by_load.remove(&least);
        by_load.remove(&most);
        by_load.insert((least.0 + 1, least.1));
        by_load.insert((most.0 - 1, most.1));
    }
}

/// Moves partitions from the most loaded member to one with at least two fewer. This ends, because each move lowers the
/// sum of the squared loads.
fn balance(owned: &mut [Vec<TopicPartition>], subscribers: &BTreeMap<&Arc<str>, Vec<usize>>) {
    loop {
        let mut from: Vec<usize> = (0..owned.len()).collect();
        from.sort_by_key(|at| std::cmp::Reverse(owned[*at].len()));
        let found = from.iter().find_map(|source| {
            let load = owned[*source].len();
            owned[*source].iter().enumerate().rev().find_map(|(place, partition)| {
                let targets = subscribers.get(&partition.topic)?;
                let target = targets.iter().min_by_key(|at| (owned[**at].len(), **at))?;
                (owned[*target].len() + 2 <= load).then_some((*source, place, *target))
            })
        });
        let Some((source, place, target)) = found else { return };
        let moved = owned[source].remove(place);
        owned[target].push(moved);
    }
}
