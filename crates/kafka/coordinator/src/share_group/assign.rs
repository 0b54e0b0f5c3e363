//! The `simple` assignor. Every partition gets the same number of members, the least with which every member has a
//! partition. The members' counts differ by one at most, and they keep what they had where that allows. Members with the
//! same topics are balanced over all of them together, others topic by topic.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use uuid::Uuid;

use super::{Partitions, each};

/// A member that is to be given partitions.
pub(super) struct MemberSpec {
    pub topics: BTreeSet<Uuid>,
    /// Its previous target.
    pub had: Partitions,
}

/// The target of each member, in their order.
pub(super) fn assign(members: &[MemberSpec], assignable: &Partitions) -> Vec<Partitions> {
    let all: Vec<(Uuid, i32)> = each(assignable).collect();
    let uniform = members.windows(2).all(|pair| pair[0].topics == pair[1].topics);
    let mut targets = vec![Partitions::new(); members.len()];
    for pool in all.chunk_by(|a, b| uniform || a.0 == b.0) {
        let readers = members.iter().zip(&mut targets).filter(|(member, _)| member.topics.contains(&pool[0].0));
        let (had, targets): (Vec<_>, Vec<_>) = readers
            .map(|(member, target)| {
                (each(&member.had).filter_map(|had| pool.binary_search(&had).ok()).collect(), target)
            })
            .unzip();
        for (target, held) in targets.into_iter().zip(balance(had, pool.len())) {
            held.into_iter().for_each(|at| _ = target.entry(pool[at].0).or_default().insert(pool[at].1));
        }
    }
    targets
}

/// Changes what each member holds of the partitions `0..count` until it is balanced.
fn balance(mut held: Vec<BTreeSet<usize>>, count: usize) -> Vec<BTreeSet<usize>> {
    if held.is_empty() {
        return held;
    }
    let sharing = held.len().div_ceil(count);
    // The members that hold most get the larger quotas.
    let mut order: Vec<usize> = (0..held.len()).collect();
    order.sort_by_key(|member| Reverse(held[*member].len()));
    let (least, larger) = (sharing * count / held.len(), sharing * count % held.len());

    let mut vacancies = vec![sharing; count];
    let mut unfilled = VecDeque::new();
    for (rank, member) in order.into_iter().enumerate() {
        let mut room = least + usize::from(rank < larger);
        held[member].retain(|at| {
            let keeps = room > 0 && vacancies[*at] > 0;
            room -= usize::from(keeps);
            vacancies[*at] -= usize::from(keeps);
            keeps
        });
        unfilled.extend((room > 0).then_some((member, room)));
    }

    let vacant = vacancies.into_iter().enumerate().flat_map(|(at, vacancies)| std::iter::repeat_n(at, vacancies));
    for at in vacant {
        let next = unfilled.iter().position(|(member, _)| !held[*member].contains(&at));
        let Some((member, room)) = unfilled.remove(next.unwrap_or(0)) else { break };
        if !held[member].insert(at) {
            trade(&mut held, member, at);
        }
        unfilled.extend((room > 1).then_some((member, room - 1)));
    }
    held
}

/// All members with room hold the partition `at` already. A full member takes it, and gives `member` one of its own.
fn trade(held: &mut [BTreeSet<usize>], member: usize, at: usize) {
    let mut others = (0..held.len()).filter(|other| !held[*other].contains(&at));
    if let Some((other, given)) = others.find_map(|other| Some((other, *held[other].difference(&held[member]).next()?)))
    {
        held[other].remove(&given);
        held[other].insert(at);
        held[member].insert(given);
    }
}

#[cfg(test)]
mod tests;
