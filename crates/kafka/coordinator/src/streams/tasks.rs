//! Tasks, and the roles in which members have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The work of one subtopology on one partition of each of its source topics.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Task {
    pub subtopology: Arc<str>,
    pub partition: i32,
}

impl Task {
    pub fn with(&self, role: Role) -> Replica {
        Replica { role, task: self.clone() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// Processes the records.
    Active,
    /// Keeps a copy of the state.
    Standby,
    /// Builds up the state in order to become active. The protocol and the records have this role; no assignor gives it.
    Warmup,
}

/// In the order of the fields of messages and records.
pub(super) const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

/// A task in one role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replica {
    pub role: Role,
    pub task: Task,
}

pub(super) type Replicas = BTreeSet<Replica>;

/// The replicas of a member. An active one has the epoch since which it is the member's, the others 0.
pub(super) type Held = BTreeMap<Replica, i32>;

/// The sums of the offsets of each task's changelogs, as a member reported them last.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskOffsets {
    pub positions: BTreeMap<Task, i64>,
    pub ends: BTreeMap<Task, i64>,
}

/// The replicas that one entry of a message or record lists.
pub(super) fn listed<'a>(
    role: Role,
    subtopology: &str,
    partitions: &'a [i32],
) -> impl Iterator<Item = Replica> + use<'a> {
    let subtopology: Arc<str> = subtopology.into();
    partitions
        .iter()
        .map(move |&partition| Replica { role, task: Task { subtopology: subtopology.clone(), partition } })
}

/// The opposite, for sorted replicas: for each role, an `entry` of each subtopology and its partitions.
pub(super) fn lists<'a, T>(
    replicas: impl IntoIterator<Item = &'a Replica>,
    entry: impl Fn(Role, &Arc<str>, Vec<i32>) -> T,
) -> [Vec<T>; 3] {
    let replicas: Vec<&Replica> = replicas.into_iter().collect();
    let mut lists = [Vec::new(), Vec::new(), Vec::new()];
    for run in replicas.chunk_by(|a, b| a.role == b.role && a.task.subtopology == b.task.subtopology) {
        let partitions = run.iter().map(|replica| replica.task.partition).collect();
        lists[run[0].role as usize].push(entry(run[0].role, &run[0].task.subtopology, partitions));
    }
    lists
}
