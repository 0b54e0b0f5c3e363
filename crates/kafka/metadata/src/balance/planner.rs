//! Chooses the replicas and preferred leaders that even out a cluster. It knows no metadata, so it serves for the log
//! directories of one broker too.
//!
//! The goals come in this order: empty the brokers that leave, add missing replicas, spread each partition over racks, and
//! even out bytes, replicas and leaders. Every step brings one goal nearer and sets no earlier one back, so planning ends,
//! and the plan for its result is empty.

mod leaders;
mod replicas;
mod state;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::state::State;

#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// A broker that has replicas and is not listed counts as [`Role::Leaving`].
    pub brokers: Vec<Broker>,
    /// Those of a topic are next to each other.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug)]
pub struct Broker {
    pub id: i32,
    /// Racks count only if every open broker has one.
    pub rack: Option<String>,
    pub role: Role,
    /// The bytes that may be copied to it, if that is known.
    pub room: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Open,
    /// Keeps its replicas, and gets no others.
    Closed,
    /// Gives up all its replicas.
    Leaving,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    pub topic: Arc<str>,
    pub index: i32,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// It gains replicas up to this number, as far as there are brokers.
    pub replicas_min: usize,
    /// The local bytes of one replica, which a move copies.
    pub bytes: u64,
    pub is_tiered: bool,
    /// Whether it moves only off brokers that leave.
    pub is_pinned: bool,
}

/// How far a broker may be from the mean. A plan aims at half of that.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Tolerance {
    pub share: f64,
    /// So many bytes are tolerated also where the share is less.
    pub bytes: u64,
}

/// Where a plan is cut off. The next plan continues it. Only the last partition may exceed it, if it needs several moves at once.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub moves: usize,
    /// Of those moves, how many may copy more than `small_bytes`.
    pub large_moves: usize,
    pub small_bytes: u64,
    pub leaders: usize,
}

impl Limit {
    pub const NONE: Limit = Limit { moves: usize::MAX, large_moves: usize::MAX, small_bytes: 0, leaders: usize::MAX };
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub changes: Vec<Change>,
    pub stranded: Vec<Stranded>,
}

/// New replicas for a partition, or the same in another order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub topic: Arc<str>,
    pub index: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// Of one replica.
    pub bytes: u64,
}

impl Change {
    /// The brokers that copy the partition.
    pub fn added(&self) -> impl Iterator<Item = i32> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    pub fn copied_bytes(&self) -> u64 {
        self.bytes * self.added().count() as u64
    }
}

/// A partition that needs another broker, and finds none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stranded {
    pub topic: Arc<str>,
    pub index: i32,
    /// Whether a broker could take it but for its disk.
    pub lacks_room: bool,
}

impl std::fmt::Display for Stranded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Stranded { topic, index, lacks_room } = self;
        if *lacks_room {
            write!(f, "no other broker has the disk space for {topic}-{index}")
        } else {
            write!(f, "{topic}-{index} has more replicas than there are brokers left to take them")
        }
    }
}

pub fn plan(layout: &Layout, tolerance: Tolerance, limit: Limit) -> Plan {
    plan_within(layout, tolerance.half(), tolerance.half(), limit)
}

/// Whether a broker is beyond the tolerance, or another goal is missed, and a step would help.
pub fn is_uneven(layout: &Layout, tolerance: Tolerance) -> bool {
    let one_step = Limit { moves: 1, leaders: 1, ..Limit::NONE };
    !plan_within(layout, tolerance, tolerance.half(), one_step).changes.is_empty()
}

/// Steps are made for brokers beyond `accepted`. One for the number of replicas keeps the bytes within `aim`.
fn plan_within(layout: &Layout, accepted: Tolerance, aim: Tolerance, limit: Limit) -> Plan {
    let mut state = State::new(layout, aim, limit);
    let stranded = replicas::place_required(&mut state);
    replicas::even_out(&mut state, accepted, aim);
    if !state.is_at_limit() {
        leaders::even_out(&mut state, accepted, limit.leaders);
    }
    Plan { changes: state.changes(), stranded }
}

impl Tolerance {
    fn half(self) -> Tolerance {
        Tolerance { share: self.share / 2.0, bytes: self.bytes / 2 }
    }
}
