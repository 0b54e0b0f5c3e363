//! The sticky assignor. A task goes to a member that has its state, as long as that member is below its share, and else
//! to the process with the fewest tasks for each of its members. No process gets two replicas of one task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_java::hash::{hash_order, sort, string_hash, table_size};

use super::configure::SubtopologyTasks;
use super::tasks::{Held, Replicas, Role, Task};
use queue::Queue;

mod queue;
#[cfg(test)]
mod tests;

pub(super) const NAME: &str = "sticky";

/// A member, as the assignor sees it.
pub(super) struct Candidate<'a> {
    pub id: &'a str,
    pub process: &'a str,
    pub assigned: &'a Held,
    /// How much state of each task its process has.
    pub offsets: Option<&'a BTreeMap<Task, i64>>,
}

/// The target of each member. A task gets fewer than `standbys` standbys if there are too few processes.
pub(super) fn sticky(
    members: &[Candidate<'_>],
    subtopologies: &BTreeMap<Arc<str>, SubtopologyTasks>,
    standbys: usize,
) -> Vec<Replicas> {
    let tasks = |only_stateful: bool| -> Vec<Task> {
        let chosen = subtopologies.iter().filter(|(_, tasks)| tasks.is_stateful || !only_stateful);
        let mut tasks: Vec<Task> = chosen
            .flat_map(|(id, tasks)| (0..tasks.count).map(|partition| Task { subtopology: id.clone(), partition }))
            .collect();
        // A member above its share then loses tasks of all subtopologies alike.
        tasks.sort_by_key(|task| task.partition);
        tasks
    };
    let (all, stateful) = (tasks(false), tasks(true));
    let mut plan = Plan::new(members, all.len(), stateful.len().saturating_mul(standbys));
    let history = StateHolders::of(members);
    plan.assign_active(all, &history);
    plan.assign_standbys(stateful, standbys, &history);
    plan.targets
}

/// The members, by their index, that have the state of each task.
struct StateHolders<'a> {
    active: BTreeMap<&'a Task, usize>,
    /// Those with a standby, then those with state left over; the most advanced first.
    copies: BTreeMap<&'a Task, Vec<usize>>,
}

impl<'a> StateHolders<'a> {
    fn of(members: &[Candidate<'a>]) -> Self {
        let (mut active, mut ranked) = (BTreeMap::new(), Vec::new());
        for (index, member) in members.iter().enumerate() {
            let tasks =
                |role| member.assigned.keys().filter(move |replica| replica.role == role).map(|replica| &replica.task);
            active.extend(tasks(Role::Active).map(|task| (task, index)));
            let standbys: BTreeSet<&Task> = tasks(Role::Standby).collect();
            let reported = member.offsets.into_iter().flat_map(BTreeMap::keys);
            for task in standbys.iter().copied().chain(reported.filter(|task| !standbys.contains(task))) {
                let offset = member.offsets.and_then(|offsets| offsets.get(task)).copied().unwrap_or(0);
                ranked.push((!standbys.contains(task), Reverse(offset), index, task));
            }
        }
        ranked.sort();
        let mut copies: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (.., index, task) in ranked {
            copies.entry(task).or_default().push(index);
        }
        Self { active, copies }
    }

    fn copies_of(&self, task: &Task) -> impl Iterator<Item = usize> + use<'_, 'a> {
        self.copies.get(task).into_iter().flatten().copied()
    }
}

/// A member's share of the tasks, rounded up. It is worked out again for the others whenever a member reaches it.
struct Share {
    tasks: usize,
    members: usize,
}

impl Share {
    fn limit(&self) -> usize {
        if self.members == 0 { 0 } else { self.tasks.div_ceil(self.members) }
    }

    fn note(&mut self, tasks_of_member: usize) {
        if tasks_of_member == self.limit() {
            self.members = self.members.saturating_sub(1);
            self.tasks = self.tasks.saturating_sub(tasks_of_member);
        }
    }
}

#[derive(Default)]
struct Process {
    members: Vec<usize>,
    tasks: BTreeSet<Task>,
}

/// The assignment so far. Members and processes are indexes.
struct Plan {
    targets: Vec<Replicas>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    active_share: Share,
    total_share: Share,
}

impl Plan {
    /// Processes and their members are in the order of Kafka's hash maps, so that ties are decided alike.
    fn new(members: &[Candidate<'_>], active: usize, standbys: usize) -> Self {
        // That map grows before each member is added, and puts a new process at the head of its bucket.
        let (mut seen, mut names, mut buckets) = (BTreeSet::new(), Vec::new(), 1);
        for member in members {
            buckets = table_size(members.len(), names.len());
            names.extend(seen.insert(member.process).then_some(member.process));
        }
        names.reverse();
        sort(&mut names, buckets, |name| string_hash(name));
        let indexes: BTreeMap<&str, usize> = names.into_iter().zip(0..).collect();
        let process_of: Vec<usize> = members.iter().map(|member| indexes[member.process]).collect();
        let mut processes: Vec<Process> = indexes.iter().map(|_| Process::default()).collect();
        for (member, process) in process_of.iter().enumerate() {
            processes[*process].members.push(member);
        }
        for process in &mut processes {
            process.members =
                hash_order(std::mem::take(&mut process.members), |member| string_hash(members[*member].id));
        }
        Self {
            targets: vec![Replicas::new(); members.len()],
            process_of,
            processes,
            active_share: Share { tasks: active, members: members.len() },
            total_share: Share { tasks: active.saturating_add(standbys), members: members.len() },
        }
    }

    fn assign_active(&mut self, mut tasks: Vec<Task>, history: &StateHolders<'_>) {
        tasks.retain(|task| !self.give_within_share(history.active.get(task).copied(), task, Role::Active));
        tasks.retain(|task| !self.give_within_share(self.least_loaded(history.copies_of(task)), task, Role::Active));
        tasks.sort();
        self.spread(tasks.iter().map(|task| (task, 1)), Role::Active);
    }

    fn assign_standbys(&mut self, tasks: Vec<Task>, standbys: usize, history: &StateHolders<'_>) {
        let mut unplaced = BTreeMap::new();
        for task in tasks.iter().rev() {
            let placed = (0..standbys).take_while(|_| {
                let lacks = |member: &usize| !self.processes[self.process_of[*member]].tasks.contains(task);
                let former = history.active.get(task).copied().filter(lacks);
                let copy = self.least_loaded(history.copies_of(task).filter(lacks));
                self.give_within_share(former, task, Role::Standby) || self.give_within_share(copy, task, Role::Standby)
            });
            unplaced.insert(task, standbys - placed.count());
        }
        self.spread(unplaced.into_iter().rev(), Role::Standby);
    }

    /// Gives so many replicas of each task, one by one, to the least loaded process that has none.
    fn spread<'a>(&mut self, tasks: impl Iterator<Item = (&'a Task, usize)>, role: Role) {
        let mut processes = Queue::of(0..self.processes.len(), |a, b| self.process_is_lighter(a, b));
        let members_of =
            |process: &Process| Queue::of(process.members.iter().copied(), |a, b| self.member_is_lighter(a, b));
        let mut members: Vec<Queue> = self.processes.iter().map(members_of).collect();
        for (task, count) in tasks {
            for _ in 0..count.min(self.processes.len()) {
                let mut taken = Vec::new();
                while let Some(process) = processes.pop(|a, b| self.process_is_lighter(a, b)) {
                    taken.push(process);
                    if !self.processes[process].tasks.contains(task)
                        && let Some(member) = members[process].pop(|a, b| self.member_is_lighter(a, b))
                    {
                        self.give(member, task, role);
                        members[process].push(member, |a, b| self.member_is_lighter(a, b));
                        break;
                    }
                }
                for process in taken.into_iter().rev() {
                    processes.push(process, |a, b| self.process_is_lighter(a, b));
                }
            }
        }
    }

    fn give_within_share(&mut self, member: Option<usize>, task: &Task, role: Role) -> bool {
        let share = if role == Role::Active { &self.active_share } else { &self.total_share };
        let member = member.filter(|member| self.targets[*member].len() < share.limit());
        member.inspect(|member| self.give(*member, task, role)).is_some()
    }

    fn give(&mut self, member: usize, task: &Task, role: Role) {
        self.processes[self.process_of[member]].tasks.insert(task.clone());
        self.targets[member].insert(task.with(role));
        let count = self.targets[member].len();
        if role == Role::Active {
            self.active_share.note(count);
        }
        self.total_share.note(count);
    }

    /// The first of the members, unless a later one has less to do, and its process too.
    fn least_loaded(&self, members: impl Iterator<Item = usize>) -> Option<usize> {
        let is_lighter =
            |a, b| self.member_is_lighter(a, b) && self.process_is_lighter(self.process_of[a], self.process_of[b]);
        members.reduce(|best, member| if is_lighter(member, best) { member } else { best })
    }

    fn member_is_lighter(&self, a: usize, b: usize) -> bool {
        self.targets[a].len() < self.targets[b].len()
    }

    /// By tasks for each member.
    fn process_is_lighter(&self, a: usize, b: usize) -> bool {
        let (a, b) = (&self.processes[a], &self.processes[b]);
        a.tasks.len() * b.members.len() < b.tasks.len() * a.members.len()
    }
}
