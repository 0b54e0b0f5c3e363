//! Generated clusters against a model that only applies changes and counts. `BALANCE_SEEDS` sets the number of seeds.

use std::collections::BTreeSet;

use andiron_java::random::SplittableRandom;

use super::*;
use crate::balance::Peaks;
use crate::balance::settings::Settings;
use crate::config::{BrokerConfig, Effective};
use crate::image::Image;

const TOLERANCE: Tolerance = Tolerance { share: 0.1, bytes: 0 };
const DAY_MS: i64 = 86_400_000;
const FEW: Limit = Limit { moves: 12, large_moves: 5, small_bytes: 100, leaders: 20 };

fn seeds(default: u64) -> impl Iterator<Item = (u64, SplittableRandom)> {
    let count = std::env::var("BALANCE_SEEDS").map_or(default, |count| count.parse().unwrap());
    (0..count).map(|seed| (seed, SplittableRandom::new(seed)))
}

fn brokers(count: i32) -> Vec<Broker> {
    (0..count).map(|id| Broker { id, rack: None, role: Role::Open, room: None }).collect()
}

/// Adds a topic whose replicas are striped over the first `factor` brokers.
fn add_topic(layout: &mut Layout, name: &str, factor: i32, sizes: impl IntoIterator<Item = u64>) {
    for (index, bytes) in (0..).zip(sizes) {
        let replicas = (0..factor).map(|replica| (index + replica) % factor).collect();
        layout.partitions.push(Partition { topic: name.into(), index, replicas, bytes, ..Partition::default() });
    }
}

/// Any roles, racks, factors and sizes, and replicas on two brokers that are not registered.
fn arbitrary(random: &mut SplittableRandom) -> Layout {
    let count = 1 + random.below(8);
    let racks = random.below(4);
    let mut layout = Layout { brokers: brokers(count as i32), partitions: Vec::new() };
    for broker in &mut layout.brokers {
        broker.rack = (racks > 0).then(|| random.below(racks).to_string());
        broker.role = *[Role::Closed, Role::Leaving].get(random.below(10) as usize).unwrap_or(&Role::Open);
        broker.room = (random.below(8) == 0).then(|| random.below(50_000).into());
    }
    for index in 0..random.below(50) as i32 {
        let used = 1 + random.below(count + 2);
        let replicas: BTreeSet<i32> = (0..=random.below(4)).map(|_| random.below(used) as i32).collect();
        let bytes_max = 10_u32.pow(random.below(7));
        layout.partitions.push(Partition {
            topic: (index / 8).to_string().into(),
            index,
            replicas: replicas.into_iter().collect(),
            replicas_min: if random.below(8) == 0 { 3 } else { 0 },
            bytes: random.below(bytes_max).into(),
            is_tiered: random.below(4) == 0,
            is_pinned: random.below(8) == 0,
        });
    }
    layout
}

fn role(layout: &Layout, id: i32) -> Role {
    layout.brokers.get(id as usize).map_or(Role::Leaving, |broker| broker.role)
}

fn unregistered(layout: &Layout, ids: &[i32]) -> usize {
    ids.iter().filter(|id| **id as usize >= layout.brokers.len()).count()
}

fn racks(layout: &Layout, ids: &[i32]) -> usize {
    let staying = ids.iter().filter(|id| role(layout, **id) != Role::Leaving);
    staying.map(|id| &layout.brokers[*id as usize].rack).collect::<BTreeSet<_>>().len()
}

/// Checks what must hold for every change, and applies it.
fn apply(layout: &mut Layout, change: &Change, seed: u64) {
    let at = layout.partitions.iter().position(|it| it.topic == change.topic && it.index == change.index).unwrap();
    let partition = &layout.partitions[at];
    let factors = change.from.len()..=change.from.len().max(partition.replicas_min);
    assert_eq!(partition.replicas, change.from, "seed {seed}");
    assert_eq!(BTreeSet::from_iter(&change.to).len(), change.to.len(), "seed {seed}: {change:?}");
    assert_eq!(unregistered(layout, &change.to), 0, "seed {seed}: {change:?}");
    assert!(factors.contains(&change.to.len()), "seed {seed}: {change:?}");
    assert!(racks(layout, &change.to) >= racks(layout, &change.from), "seed {seed}: {change:?}");
    for (old, new) in change.from.iter().zip(&change.to) {
        let must_stay = role(layout, *old) == Role::Closed || (partition.is_pinned && role(layout, *old) == Role::Open);
        assert!(old == new || !must_stay, "seed {seed}: {change:?}");
    }
    for id in change.added() {
        assert_eq!(role(layout, id), Role::Open, "seed {seed}: {change:?}");
        if let Some(room) = &mut layout.brokers[id as usize].room {
            assert!(*room >= change.bytes, "seed {seed}: {change:?}");
            *room -= change.bytes;
        }
    }
    layout.partitions[at].replicas.clone_from(&change.to);
}

/// Plans and applies rounds until one is empty. Returns the copied bytes.
fn settle(layout: &mut Layout, seed: u64) -> u64 {
    let mut copied = 0;
    for _ in 0..1_000 {
        let changes = plan(layout, TOLERANCE, FEW).changes;
        if changes.is_empty() {
            return copied;
        }
        let copies = || changes.iter().flat_map(|change| change.added().map(|_| change.bytes));
        let excess = usize::from(changes.iter().any(|change| unregistered(layout, &change.from) > 1));
        let large = copies().filter(|bytes| *bytes > FEW.small_bytes).count();
        assert!(copies().count() <= FEW.moves + excess && large <= FEW.large_moves + excess, "seed {seed}");
        copied += copies().sum::<u64>();
        changes.iter().for_each(|change| apply(layout, change, seed));
    }
    panic!("seed {seed} does not come to rest");
}

/// A sum for each open broker, over its replicas and whether they lead.
fn loads(layout: &Layout, of: fn(&Partition, bool) -> u64) -> Vec<u64> {
    let load = |id: i32| {
        let held = layout.partitions.iter().filter(|partition| partition.replicas.contains(&id));
        held.map(|partition| of(partition, partition.replicas[0] == id)).sum()
    };
    layout.brokers.iter().filter(|broker| broker.role == Role::Open).map(|broker| load(broker.id)).collect()
}

fn bytes(layout: &Layout) -> Vec<u64> {
    loads(layout, |partition, _| partition.bytes)
}

fn is_even(loads: &[u64]) -> bool {
    let mean = loads.iter().sum::<u64>() as f64 / loads.len() as f64;
    loads.iter().all(|load| (*load as f64 - mean).abs() <= mean * TOLERANCE.share)
}

#[test]
fn any_cluster_comes_to_rest_with_all_that_is_required_and_possible() {
    for (seed, mut random) in seeds(500) {
        let mut layout = arbitrary(&mut random);
        settle(&mut layout, seed);
        let stranded = plan(&layout, TOLERANCE, Limit::NONE).stranded;

        for Partition { index, replicas, replicas_min, bytes, is_pinned, .. } in &layout.partitions {
            let is_leaving = replicas.iter().any(|id| role(&layout, *id) == Role::Leaving);
            assert!(!is_leaving || stranded.iter().any(|it| it.index == *index), "seed {seed}");
            let others = layout.brokers.iter().filter(|it| it.role == Role::Open && !replicas.contains(&it.id));
            let targets: Vec<_> = others.filter(|broker| broker.room.is_none_or(|room| room >= *bytes)).collect();
            for other in targets.iter().filter(|_| targets.len() >= unregistered(&layout, replicas)) {
                assert!(!is_leaving && replicas.len() >= *replicas_min, "seed {seed}");
                for at in (0..replicas.len()).filter(|at| !is_pinned && role(&layout, replicas[*at]) == Role::Open) {
                    let mut moved = replicas.clone();
                    moved[at] = other.id;
                    assert!(racks(&layout, &moved) <= racks(&layout, replicas), "seed {seed}");
                }
            }
        }
    }
}

#[test]
fn three_brokers_become_six_and_then_four_with_few_copies_and_stay_at_rest() {
    for (seed, mut random) in seeds(40) {
        let mut layout = Layout { brokers: brokers(6), partitions: Vec::new() };
        add_topic(&mut layout, "empty", 3, vec![0; random.below(50) as usize]);
        for topic in 0..5 + random.below(4) {
            let size = 10_000 << random.below(6);
            let sizes = (0..12 + random.below(12)).map(|_| (size + random.below(size)).into());
            add_topic(&mut layout, &topic.to_string(), 3, sizes);
        }
        let total: u64 = bytes(&layout).iter().sum();

        for count in [6, 4] {
            layout.brokers[count..].iter_mut().for_each(|broker| broker.role = Role::Leaving);
            let least: u64 = bytes(&layout).iter().map(|held| (total / count as u64).saturating_sub(*held)).sum();
            assert!(is_uneven(&layout, TOLERANCE), "seed {seed}");
            let copied = settle(&mut layout, seed);
            assert!(copied * 10 <= least * 12, "seed {seed}, {count} brokers: copied {copied} for {least}");
            for loads in [bytes(&layout), loads(&layout, |_, _| 1), loads(&layout, |_, leads| leads.into())] {
                assert!(is_even(&loads), "seed {seed}: {loads:?}");
            }

            let mut later = layout.clone();
            for partition in &mut later.partitions {
                partition.bytes += partition.bytes * u64::from(random.below(4)) / 100;
            }
            assert!(!is_uneven(&later, TOLERANCE), "seed {seed}");
        }
    }
}

#[test]
fn a_cluster_comes_to_rest_although_retention_and_compaction_make_its_logs_swing() {
    const SEGMENT: u64 = 1 << 30;
    const ROUNDS_PER_SWING: u64 = 20;
    let image = Image::new("");
    for (seed, mut random) in seeds(40) {
        // A compacted log doubles before it is cleaned.
        let (policy, swing) = [("delete", SEGMENT), ("compact", 6 * SEGMENT)][seed as usize % 2];
        let (config, _) = BrokerConfig::new(None, vec![("log.cleanup.policy".to_owned(), policy.to_owned())]).unwrap();
        let mut layout = Layout { brokers: brokers(4), partitions: Vec::new() };
        add_topic(&mut layout, "t", 2, [0; 16]);
        let retained = if policy == "compact" { swing } else { SEGMENT * u64::from(random.below(3)) };
        let starts: Vec<u64> = (0..16).map(|_| random.below(ROUNDS_PER_SWING as u32).into()).collect();
        let mut peaks = Peaks::default();
        for round in 0..5 * ROUNDS_PER_SWING {
            for (partition, start) in layout.partitions.iter_mut().zip(&starts) {
                partition.bytes = retained + swing / ROUNDS_PER_SWING * (1 + (start + round) % ROUNDS_PER_SWING);
            }
            let effective = Effective::new(&config, &image);
            peaks.apply(&mut layout, &effective, &Settings::read(&effective), round as i64 * DAY_MS / 4);
            if is_uneven(&layout, TOLERANCE) {
                assert!(round <= ROUNDS_PER_SWING, "seed {seed}, round {round}");
                settle(&mut layout, seed);
            }
        }
    }
}

#[test]
fn a_peak_is_forgotten_after_two_rolls_or_a_command() {
    let config = BrokerConfig::without_file();
    let image = Image::new("");
    let effective = Effective::new(&config, &image);
    let mut peaks = Peaks::default();
    let mut counted = |day: i64, requests: i64, bytes: u64| {
        let mut layout = Layout::default();
        add_topic(&mut layout, "t", 1, [bytes]);
        peaks.apply(&mut layout, &effective, &Settings { requests, ..Settings::read(&effective) }, day * DAY_MS);
        layout.partitions[0].bytes
    };
    assert_eq!([counted(0, 0, 900), counted(7, 0, 1), counted(13, 0, 1), counted(14, 0, 1)], [900, 900, 900, 1]);
    assert_eq!([counted(15, 0, 900), counted(15, 1, 5), counted(15, 1, 1)], [900, 5, 5]);
}

#[test]
fn leaders_are_as_even_as_the_best_of_all_orders() {
    for (seed, mut random) in seeds(100) {
        let mut layout = Layout { brokers: brokers(4), partitions: Vec::new() };
        layout.brokers.iter_mut().for_each(|broker| broker.room = Some(0));
        add_topic(&mut layout, "t", 2, [1; 8]);
        for partition in &mut layout.partitions {
            let first = random.below(3) as i32;
            partition.replicas = vec![first, first + 1];
        }
        let squares = |choice: usize, layout: &Layout| {
            let mut counts = [0; 4];
            for (bit, partition) in layout.partitions.iter().enumerate() {
                counts[partition.replicas[(choice >> bit) & 1] as usize] += 1;
            }
            counts.iter().map(|count| count * count).sum::<i32>()
        };
        let best = (0..256).map(|choice| squares(choice, &layout)).min();
        assert_eq!(settle(&mut layout, seed), 0);
        assert_eq!(Some(squares(0, &layout)), best, "seed {seed}");
    }
}

#[test]
fn a_new_broker_gets_its_share_of_its_own_rack_only() {
    let mut layout = Layout { brokers: brokers(5), partitions: Vec::new() };
    layout.brokers.iter_mut().for_each(|broker| broker.rack = Some(broker.id.min(2).to_string()));
    add_topic(&mut layout, "t", 3, [1_000; 12]);
    assert_eq!(settle(&mut layout, 0), 8_000);
    assert_eq!(bytes(&layout), [12_000, 12_000, 4_000, 4_000, 4_000]);
}

#[test]
fn a_huge_partition_stays_and_does_not_displace_the_tiny_ones() {
    let mut layout = Layout { brokers: brokers(3), partitions: Vec::new() };
    add_topic(&mut layout, "huge", 1, [1 << 40]);
    add_topic(&mut layout, "tiny", 1, [1_000; 11]);
    assert_eq!(settle(&mut layout, 0), 8_000);
    assert_eq!(loads(&layout, |_, _| 1), [4, 4, 4]);
}

#[test]
fn of_two_equal_partitions_the_tiered_one_moves() {
    for tiered in 0..2 {
        let mut layout = Layout { brokers: brokers(2), partitions: Vec::new() };
        add_topic(&mut layout, "a", 1, [1_000]);
        add_topic(&mut layout, "b", 1, [1_000]);
        layout.partitions[tiered].is_tiered = true;
        settle(&mut layout, 0);
        assert_eq!(layout.partitions[tiered].replicas, [1]);
    }
}
