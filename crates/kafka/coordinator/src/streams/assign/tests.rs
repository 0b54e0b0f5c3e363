//! The properties of the sticky assignor, on generated groups.

use andiron_simulator::Random;

use super::*;

/// Members with their processes and what they have.
#[derive(Clone, Default)]
struct Application {
    members: Vec<(String, String, Held)>,
    subtopologies: BTreeMap<Arc<str>, SubtopologyTasks>,
    standbys: usize,
}

impl Application {
    fn generate(random: &mut Random, threads_max: i64) -> Self {
        let mut application = Self { standbys: random.below(3) as usize, ..Self::default() };
        for id in 0..random.between(1, 4) {
            let tasks = SubtopologyTasks { count: random.between(1, 12) as i32, is_stateful: random.one_in(2) };
            application.subtopologies.insert(id.to_string().into(), tasks);
        }
        for process in 0..random.between(1, 6) {
            (0..random.between(1, threads_max)).for_each(|thread| application.add(process, thread));
        }
        application
    }

    fn add(&mut self, process: i64, thread: i64) {
        self.members.push((format!("m{process}.{thread}"), format!("p{process}"), Held::new()));
    }

    /// Assigns, checks what holds of every assignment, and returns how many active tasks were taken from a member.
    fn rebalance(&mut self) -> usize {
        let members =
            self.members.iter().map(|(id, process, assigned)| Candidate { id, process, assigned, offsets: None });
        let targets = sticky(&members.collect::<Vec<_>>(), &self.subtopologies, self.standbys);
        let mut moved = 0;
        for ((.., held), target) in self.members.iter_mut().zip(targets) {
            moved += held.keys().filter(|replica| replica.role == Role::Active && !target.contains(replica)).count();
            *held = target.into_iter().map(|replica| (replica, 0)).collect();
        }
        let processes: BTreeSet<&String> = self.members.iter().map(|(_, process, _)| process).collect();
        for (subtopology, tasks) in &self.subtopologies {
            for partition in 0..tasks.count {
                let task = Task { subtopology: subtopology.clone(), partition };
                let [active, standby] = [Role::Active, Role::Standby].map(|role| self.processes_with(&task, role));
                let standbys = if tasks.is_stateful { self.standbys.min(processes.len() - 1) } else { 0 };
                assert_eq!((active.len(), standby.len()), (1, standbys), "{task:?}");
                assert_eq!(BTreeSet::from_iter(active.into_iter().chain(standby)).len(), 1 + standbys, "{task:?}");
            }
        }
        moved
    }

    fn processes_with(&self, task: &Task, role: Role) -> Vec<&str> {
        let holders = self.members.iter().filter(|(.., held)| held.contains_key(&task.with(role)));
        holders.map(|(_, process, _)| process.as_str()).collect()
    }

    /// The difference between the most and the fewest active tasks of a member.
    fn imbalance(&self) -> usize {
        let counts =
            self.members.iter().map(|(.., held)| held.keys().filter(|replica| replica.role == Role::Active).count());
        counts.clone().max().unwrap() - counts.min().unwrap()
    }
}

#[test]
fn every_task_has_one_active_and_its_standbys_in_other_processes() {
    for seed in 0..200 {
        let mut random = Random::new(seed);
        let mut application = Application::generate(&mut random, 4);
        for step in 0..6 {
            application.rebalance();
            if application.members.len() > 1 && random.one_in(2) {
                application.members.remove(random.below(application.members.len() as u64) as usize);
            } else {
                application.add(random.between(0, 7), 10 + step);
            }
        }
    }
}

#[test]
fn active_tasks_are_balanced_and_move_only_to_fill_a_new_member() {
    for seed in 0..200 {
        let mut application = Application::generate(&mut Random::new(seed), 1);
        application.rebalance();
        assert!(application.imbalance() <= 1, "seed {seed}");
        assert_eq!(application.rebalance(), 0, "seed {seed}");

        application.add(9, 0);
        let moved = application.rebalance();
        let (.., newcomer) = application.members.last().unwrap();
        assert_eq!(moved, newcomer.keys().filter(|replica| replica.role == Role::Active).count(), "seed {seed}");
        assert!(application.imbalance() <= 1, "seed {seed}");
    }
}

#[test]
fn a_task_goes_to_the_member_with_most_of_its_state() {
    let subtopologies = BTreeMap::from([("0".into(), SubtopologyTasks { count: 1, is_stateful: true })]);
    let task = Task { subtopology: "0".into(), partition: 0 };
    let (none, standby) = (Held::new(), Held::from([(task.with(Role::Standby), 0)]));
    let [little, much] = [5, 500].map(|offset| BTreeMap::from([(task.clone(), offset)]));
    let member = |id, assigned, offsets| Candidate { id, process: id, assigned, offsets };
    let winner =
        |members: &[Candidate<'_>]| sticky(members, &subtopologies, 0).iter().position(|target| !target.is_empty());

    assert_eq!(
        winner(&[member("a", &none, None), member("b", &none, Some(&little)), member("c", &none, Some(&much))]),
        Some(2)
    );
    assert_eq!(winner(&[member("a", &none, Some(&much)), member("b", &standby, Some(&little))]), Some(1));
}
