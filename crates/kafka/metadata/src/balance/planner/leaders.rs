//! Evens out the preferred leaders by the order of replicas, which copies nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::state::{Band, State};
use super::{Role, Tolerance};

pub(super) fn even_out(state: &mut State<'_>, accepted: Tolerance, steps_max: usize) {
    let mut leaders = Leaders { counts: vec![0; state.brokers.len()], by_topic: BTreeMap::new() };
    for partition in &state.partitions {
        if let Some(leader) = partition.replicas.first() {
            leaders.add(*leader, partition.topic, 1);
        }
    }
    let band = Band::around(state.open_brokers().map(|at| leaders.counts[at]), accepted.share, 0);

    let mut brokers: Vec<usize> = state.open_brokers().collect();
    for _ in 0..steps_max {
        brokers.sort_by_key(|at| (Reverse(leaders.counts[*at]), *at));
        let Some(path) = brokers.iter().find_map(|from| leaders.path(state, band, *from)) else { return };
        for (at, position) in path {
            let partition = &mut state.partitions[at];
            leaders.add(partition.replicas[0], partition.topic, -1);
            partition.replicas.swap(0, position);
            leaders.add(partition.replicas[0], partition.topic, 1);
        }
    }
}

struct Leaders {
    counts: Vec<i64>,
    /// By broker and topic.
    by_topic: BTreeMap<(usize, usize), i64>,
}

/// A partition, and the position of its next leader among its replicas.
type Handover = (usize, usize);

impl Leaders {
    fn add(&mut self, broker: usize, topic: usize, count: i64) {
        self.counts[broker] += count;
        *self.by_topic.entry((broker, topic)).or_default() += count;
    }

    /// The fewest handovers that pass one leadership from `start` to a broker with too few. The two may share no partition.
    fn path(&self, state: &State<'_>, band: Band, start: usize) -> Option<Vec<Handover>> {
        let is_end = |broker: &usize| band.gain(self.counts[start], self.counts[*broker], 1) > 0;
        state.open_brokers().find(is_end)?;

        let mut paths = BTreeMap::from([(start, Vec::new())]);
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            let so_far = paths[&from].clone();
            for (to, handover) in self.handovers(state, from) {
                paths.entry(to).or_insert_with(|| {
                    queue.push_back(to);
                    [&so_far[..], &[handover]].concat()
                });
            }
            if let Some(end) = paths.keys().copied().filter(is_end).min_by_key(|broker| self.counts[*broker]) {
                return paths.remove(&end);
            }
        }
        None
    }

    /// For each broker that can take a leadership from this one, the handover that evens out its topic most.
    fn handovers(&self, state: &State<'_>, from: usize) -> BTreeMap<usize, Handover> {
        let mut best = BTreeMap::new();
        for &at in &state.brokers[from].partitions {
            let partition = &state.partitions[at];
            if partition.replicas[0] != from || !state.may_change(at) {
                continue;
            }
            let of_topic = |broker| self.by_topic.get(&(broker, partition.topic)).copied().unwrap_or(0);
            for (position, &to) in partition.replicas.iter().enumerate().skip(1) {
                if state.brokers[to].role == Role::Open {
                    let candidate = (of_topic(from) - of_topic(to), (at, position));
                    let known = best.entry(to).or_insert(candidate);
                    *known = candidate.max(*known);
                }
            }
        }
        best.into_iter().map(|(to, (_, handover))| (to, handover)).collect()
    }
}
