//! Any previous target leads to a balanced one, which is then left alone.

use std::collections::BTreeMap;

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::share_group::by_topic;

fn topic(number: u8) -> Uuid {
    Uuid::from_u128(number.into())
}

fn partitions(counts: &[i32]) -> Partitions {
    by_topic((0..).zip(counts).flat_map(|(number, count)| (0..*count).map(move |index| (topic(number), index))))
}

fn with_targets(members: &[MemberSpec], targets: &[Partitions]) -> Vec<MemberSpec> {
    let pairs = members.iter().zip(targets);
    pairs.map(|(member, had)| MemberSpec { topics: member.topics.clone(), had: had.clone() }).collect()
}

/// `pool` is shared out evenly among the readers of its topics, and among no others.
fn assert_balanced(members: &[MemberSpec], targets: &[Partitions], pool: &[(Uuid, i32)]) {
    let (mut holders, mut counts) = (BTreeMap::new(), Vec::new());
    for (member, target) in members.iter().zip(targets) {
        let held: Vec<_> = each(target).filter(|held| pool.contains(held)).collect();
        held.iter().for_each(|held| *holders.entry(*held).or_insert(0) += 1);
        if member.topics.contains(&pool[0].0) {
            counts.push(held.len());
        } else {
            assert_eq!(held, []);
        }
    }
    let (Some(least), Some(most)) = (counts.iter().min(), counts.iter().max()) else { return };
    assert!(*least >= 1 && most - least <= 1, "{counts:?}");
    assert_eq!(holders, pool.iter().map(|one| (*one, counts.len().div_ceil(pool.len()))).collect());
}

proptest! {
    #[test]
    fn any_previous_target_becomes_balanced_and_stays(
        counts in vec(1..7, 1..4),
        members in vec((btree_set(0..3u8, 0..4), btree_set((0..4u8, 0..8), 0..20)), 1..12),
        uniform: bool,
    ) {
        let members = members.into_iter().map(|(topics, had)| MemberSpec {
            topics: (0..3).filter(|number| uniform || topics.contains(number)).map(topic).collect(),
            had: by_topic(had.into_iter().map(|(number, index)| (topic(number), index))),
        });
        let members: Vec<_> = members.collect();
        let mut assignable = partitions(&counts);
        assignable.retain(|topic, _| members.iter().any(|member| member.topics.contains(topic)));
        let targets = assign(&members, &assignable);

        let all: Vec<_> = each(&assignable).collect();
        prop_assert_eq!(&by_topic(targets.iter().flat_map(each)), &assignable);
        let uniform = members.iter().all(|member| member.topics == members[0].topics);
        all.chunk_by(|a, b| uniform || a.0 == b.0).for_each(|pool| assert_balanced(&members, &targets, pool));
        prop_assert_eq!(assign(&with_targets(&members, &targets), &assignable), targets);
    }
}

#[test]
fn a_new_member_only_takes_partitions_away_from_the_others() {
    let (assignable, mut members) = (partitions(&[7, 6]), Vec::new());
    for _ in 0..13 {
        members.push(MemberSpec { topics: assignable.keys().copied().collect(), had: Partitions::new() });
        let targets = assign(&members, &assignable);
        for (member, target) in members.iter().zip(&targets).take(members.len() - 1) {
            assert!(each(target).all(|held| each(&member.had).any(|had| had == held)));
        }
        members = with_targets(&members, &targets);
    }
}
