//! The server-side assignors: compute a target assignment from the subscriptions and the previous target, with the same
//! result as Apache Kafka's.

mod balanced;
mod mixed;
mod range;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use super::member::Assignment;
use crate::config::Assignor;

impl Assignor {
    /// Shares out: an assignment for each member, in the order of the members.
    pub(super) fn assign(self, task: &Task) -> Result<Vec<Assignment>, String> {
        match self {
            _ if task.members.is_empty() => Ok(Vec::new()),
            Self::Range => Ok(range::assign(task)),
            Self::Uniform if task.uniform => balanced::assign(task),
            Self::Uniform => Ok(mixed::assign(task)),
        }
    }
}

/// A member that is to be given partitions.
#[derive(Debug)]
pub(super) struct MemberSpec {
    pub id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    /// How many topics it names, also if they do not exist.
    pub asked: usize,
    /// Those that exist, in the order in which a Java set of their names hands them out.
    pub topics: Vec<Uuid>,
    /// What it was to have.
    pub has: Arc<Assignment>,
}

/// What an assignor has to know.
#[derive(Debug)]
pub(super) struct Task {
    /// The members, in the order in which a Java map hands them out.
    pub members: Vec<MemberSpec>,
    /// All read the same topics.
    pub uniform: bool,
    /// How many partitions each topic has.
    pub partitions: BTreeMap<Uuid, i32>,
    /// The partitions in the previous target assignment.
    pub owners: BTreeSet<(Uuid, i32)>,
}

impl Task {
    fn count(&self, topic: Uuid) -> i32 {
        self.partitions.get(&topic).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
