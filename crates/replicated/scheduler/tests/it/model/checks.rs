//! What must hold in the model.

use std::collections::{BTreeMap, BTreeSet};

use andiron_jobs::api::{Request, Response};
use andiron_jobs::job::{Goal, Job};
use andiron_jobs::record::Record;

use super::engine::Engine;
use super::{Model, NAMES, ask};
use crate::stage::{Encoded, load};

#[derive(Default)]
pub(super) struct Checks {
    /// The epoch and node of the latest run of each job that could write.
    owners: BTreeMap<String, (i64, i32)>,
    /// The nodes on which versions may have written local files.
    homes: BTreeMap<u64, i32>,
    pub(super) runs: u64,
    pub(super) moves: u64,
    pub(super) scheduled_runs: u64,
    pub(super) rejected_writers: u64,
}

impl Checks {
    /// At most one run of a job may write, never an older one after a newer one, and a version stays with its local files.
    pub(super) fn check_owners(&mut self, engines: &[Engine], now: i64) {
        let mut writing = BTreeSet::new();
        for (node, engine) in (0..).zip(engines) {
            for (id, run) in engine.runs.iter().filter(|(id, _)| engine.may_write(id, now)) {
                assert!(writing.insert(&id.job), "two runs of {} may write", id.job);
                let (epoch, earlier_node) = self.owners.insert(id.job.clone(), (id.epoch, node)).unwrap_or((-1, node));
                assert!(epoch < id.epoch || (epoch, earlier_node) == (id.epoch, node), "{id:?} after epoch {epoch}");
                self.runs += u64::from(epoch != id.epoch);
                self.moves += u64::from(earlier_node != node);

                assert_eq!(*self.homes.get(&run.version).unwrap_or(&node), node, "{id:?} has left its files");
                self.homes.extend(run.is_local.then_some((run.version, node)));
            }
        }
    }
}

/// The epoch and the number of each line.
fn lines(model: &mut Model, name: &str) -> Vec<(i64, u64)> {
    let now = model.now;
    let Some(Response::Log { lines, .. }) = ask(model.coordinator(), now, Request::Log { name: name.into(), from: 0 })
    else {
        return Vec::new();
    };
    let of_runs = lines.iter().filter(|line| !line.text.starts_with("Requested by"));
    let numbers = of_runs.map(|line| line.text.split_once(' ').unwrap());
    numbers.map(|(epoch, number)| (epoch.parse().unwrap(), number.parse().unwrap())).collect()
}

/// The compacted log gives the leader's state, no submission is stored twice, and a job's log has no gaps or doubles.
pub(super) fn check_log(model: &mut Model) {
    let (now, mut loaded) = (model.now, load(&model.log, false, model.now));
    for name in NAMES {
        assert_eq!(loaded.job(name), model.coordinator().job(name));
        let request = || Request::Log { name: name.to_owned(), from: 0 };
        // Whether a job that is being removed is still there depends on the heartbeats that a leader has got.
        if loaded.job(name).is_some_and(|job| job.goal != Goal::Remove) {
            let log = ask(model.coordinator(), now, request()).unwrap();
            assert_eq!(ask(&mut loaded, now, request()), Some(log));
            assert!(ask(&mut loaded, now, Request::Describe { name: name.to_owned() }).is_some(), "no definition");
        }

        let mut last = (-1, 0);
        for line in lines(model, name) {
            assert!(line == (last.0, last.1 + 1) || (line.0 > last.0 && line.1 == 0), "line {line:?} after {last:?}");
            last = line;
        }
    }
    let mut submitted = BTreeSet::new();
    for (key, _) in model.log.iter().filter(|(key, value)| value.is_some() && key.starts_with(br#"{"type":"def"#)) {
        assert!(submitted.insert(key), "{} is stored twice", String::from_utf8_lossy(key));
    }
}

/// Whether a job runs with all its lines stored if it should run, and nowhere if it should not.
pub(super) fn is_settled(model: &mut Model, name: &str) -> bool {
    let (now, last_line) = (model.now, lines(model, name).pop());
    let job = model.coordinator().job(name).cloned();
    let runs = model.engines.iter().flat_map(|engine| engine.runs.iter().map(move |(id, run)| (engine, id, run)));
    let runs: Vec<_> = runs.filter(|(_, id, _)| id.job == name).collect();
    match (job, &runs[..]) {
        (Some(Job { goal: Goal::Run, trial: None, rewind: None, run: Some(stored), .. }), [(engine, id, run)]) => {
            let has_all_lines = run.lines == 0 || last_line == Some((id.epoch, run.lines - 1));
            stored.is_ready && stored.epoch == id.epoch && engine.may_write(id, now) && has_all_lines
        }
        (None, []) => true,
        (Some(Job { goal, trial: None, rewind: None, run: None, .. }), []) => !matches!(goal, Goal::Run | Goal::Remove),
        _ => false,
    }
}

/// Once all jobs are removed, compaction leaves only the leases.
pub(super) fn check_nothing_remains(log: &[Encoded]) {
    let latest: BTreeMap<_, _> = log.iter().map(|(key, value)| (key, value)).collect();
    for (key, value) in latest.into_iter().filter(|(_, value)| value.is_some()) {
        let record = Record::decode(key, value.as_deref()).unwrap();
        assert!(matches!(record, Some(Record::Lease { .. })), "{record:?} remains");
    }
}
