//! The assignment while it is planned. Brokers and partitions are named by their positions in its lists.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, Layout, Limit, Partition, Role, Tolerance};

/// A partition below the mean size divided by this counts as empty: moving many of them would even out no bytes.
const NEGLIGIBLE_DIVISOR: u64 = 100;

pub(super) struct State<'a> {
    pub(super) brokers: Vec<BrokerState>,
    pub(super) partitions: Vec<PartitionState<'a>>,
    /// What is left of it.
    limit: Limit,
}

pub(super) struct BrokerState {
    id: i32,
    pub(super) role: Role,
    /// A reassignment that names any other broker is refused.
    pub(super) is_registered: bool,
    rack: usize,
    room: u64,
    /// The sum of its partitions' weights.
    pub(super) bytes: i64,
    pub(super) partitions: BTreeSet<usize>,
    pub(super) replicas_by_topic: Vec<i32>,
}

impl BrokerState {
    pub(super) fn count(&self) -> i64 {
        self.partitions.len() as i64
    }
}

pub(super) struct PartitionState<'a> {
    pub(super) given: &'a Partition,
    pub(super) topic: usize,
    pub(super) replicas: Vec<usize>,
    /// Its bytes, or 0 if they are negligible.
    pub(super) weight: i64,
}

impl<'a> State<'a> {
    pub(super) fn new(layout: &'a Layout, tolerance: Tolerance, limit: Limit) -> Self {
        let topics: Vec<_> = layout.partitions.chunk_by(|a, b| a.topic == b.topic).collect();
        let brokers = brokers(layout, topics.len());
        let positions: BTreeMap<i32, usize> = brokers.iter().enumerate().map(|(at, broker)| (broker.id, at)).collect();
        let total: u64 = layout.partitions.iter().map(|partition| partition.bytes).sum();
        let negligible = (total / NEGLIGIBLE_DIVISOR).max(tolerance.bytes) / layout.partitions.len().max(1) as u64;

        let mut state = State { brokers, partitions: Vec::new(), limit };
        for (topic, partitions) in topics.into_iter().enumerate() {
            for given in partitions {
                let replicas: Vec<usize> = given.replicas.iter().map(|id| positions[id]).collect();
                let weight = if given.bytes < negligible { 0 } else { given.bytes as i64 };
                state.partitions.push(PartitionState { given, topic, replicas: replicas.clone(), weight });
                for broker in replicas {
                    state.count_replica(state.partitions.len() - 1, broker);
                }
            }
        }
        state
    }

    fn count_replica(&mut self, partition: usize, broker: usize) {
        let broker = &mut self.brokers[broker];
        broker.partitions.insert(partition);
        broker.bytes += self.partitions[partition].weight;
        broker.replicas_by_topic[self.partitions[partition].topic] += 1;
    }

    pub(super) fn open_brokers(&self) -> impl Iterator<Item = usize> {
        (0..self.brokers.len()).filter(|at| self.brokers[*at].role == Role::Open)
    }

    pub(super) fn is_at_limit(&self) -> bool {
        self.limit.moves == 0 || self.limit.large_moves == 0
    }

    /// Whether a step may change a partition although no broker leaves.
    pub(super) fn may_change(&self, partition: usize) -> bool {
        !self.partitions[partition].given.is_pinned && self.unregistered_replicas(partition) == 0
    }

    pub(super) fn unregistered_replicas(&self, partition: usize) -> usize {
        self.partitions[partition].replicas.iter().filter(|broker| !self.brokers[**broker].is_registered).count()
    }

    pub(super) fn can_take(&self, partition: usize, broker: usize) -> bool {
        let partition = &self.partitions[partition];
        !partition.replicas.contains(&broker) && partition.given.bytes <= self.brokers[broker].room
    }

    /// The partition's replicas in the rack of `broker`, apart from the one on `except`.
    pub(super) fn in_rack(&self, partition: usize, broker: usize, except: Option<usize>) -> usize {
        let others = self.partitions[partition].replicas.iter().filter(|other| Some(**other) != except);
        let staying = others.map(|other| &self.brokers[*other]).filter(|other| other.role != Role::Leaving);
        staying.filter(|other| other.rack == self.brokers[broker].rack).count()
    }

    /// Adds a replica, in the place of the one on `from`. That frees no room, because its files are deleted later.
    pub(super) fn assign(&mut self, at: usize, from: Option<usize>, to: usize) {
        self.count_replica(at, to);
        let partition = &mut self.partitions[at];
        match partition.replicas.iter_mut().find(|broker| Some(**broker) == from) {
            Some(replica) => {
                let source = &mut self.brokers[std::mem::replace(replica, to)];
                source.partitions.remove(&at);
                source.bytes -= partition.weight;
                source.replicas_by_topic[partition.topic] -= 1;
            }
            None => partition.replicas.push(to),
        }

        self.brokers[to].room -= partition.given.bytes;
        let is_large = partition.given.bytes > self.limit.small_bytes;
        self.limit.moves = self.limit.moves.saturating_sub(1);
        self.limit.large_moves = self.limit.large_moves.saturating_sub(is_large.into());
    }

    pub(super) fn changes(&self) -> Vec<Change> {
        let change = |partition: &PartitionState<'_>| {
            let Partition { topic, index, replicas, bytes, .. } = partition.given;
            let to: Vec<i32> = partition.replicas.iter().map(|at| self.brokers[*at].id).collect();
            (to != *replicas).then(|| Change {
                topic: topic.clone(),
                index: *index,
                from: replicas.clone(),
                to,
                bytes: *bytes,
            })
        };
        self.partitions.iter().filter_map(change).collect()
    }
}

fn brokers(layout: &Layout, topics: usize) -> Vec<BrokerState> {
    let has_racks = layout.brokers.iter().all(|broker| broker.role != Role::Open || broker.rack.is_some());
    let mut ids: BTreeSet<i32> = layout.brokers.iter().map(|broker| broker.id).collect();
    ids.extend(layout.partitions.iter().flat_map(|partition| &partition.replicas));

    let state = |id| {
        let given = layout.brokers.iter().find(|broker| broker.id == id);
        let first_of_rack = given.and_then(|given| layout.brokers.iter().position(|other| other.rack == given.rack));
        BrokerState {
            id,
            role: given.map_or(Role::Leaving, |given| given.role),
            is_registered: given.is_some(),
            rack: first_of_rack.filter(|_| has_racks).unwrap_or(0),
            room: given.and_then(|given| given.room).unwrap_or(u64::MAX),
            bytes: 0,
            partitions: BTreeSet::new(),
            replicas_by_topic: vec![0; topics],
        }
    };
    ids.into_iter().map(state).collect()
}

/// The loads that count as even. They include the whole numbers next to the mean.
#[derive(Clone, Copy)]
pub(super) struct Band {
    pub(super) low: i64,
    pub(super) mean: i64,
    pub(super) high: i64,
}

impl Band {
    pub(super) fn around(loads: impl Iterator<Item = i64>, share: f64, margin_min: u64) -> Band {
        let loads: Vec<i64> = loads.collect();
        let mean = loads.iter().sum::<i64>() as f64 / loads.len().max(1) as f64;
        let margin = (mean * share).max(margin_min as f64);
        Band {
            low: (mean - margin).ceil().min(mean.floor()) as i64,
            mean: mean.round() as i64,
            high: (mean + margin).floor().max(mean.ceil()) as i64,
        }
    }

    /// How much nearer to the band two loads come if `amount` passes between them, as a sum of squares.
    pub(super) fn gain(self, from: i64, to: i64, amount: i64) -> i128 {
        let excess = |load: i64| i128::from((load - self.high).max(self.low - load).max(0)).pow(2);
        excess(from) + excess(to) - excess(from - amount) - excess(to + amount)
    }
}
