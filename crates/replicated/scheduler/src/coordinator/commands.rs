//! What users ask for: submit, stop, start, forget, remove and rewind.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Draft, JobEventKind, NodePolicy};
use crate::api::JobError;
use crate::definition::{Definition, check_name, json_bytes};
use crate::job::{Goal, Job, Rewind, Trial, Version};
use crate::limits::{DEFINITIONS_BYTES_MAX, JOBS_MAX, NAME_CHARS_MAX, REFRESHED_TABLES_BYTES_MAX};
use crate::record::Record;

impl Draft<'_> {
    pub(super) fn submit(
        &mut self,
        name: &str,
        id: String,
        node: i32,
        mut definition: Definition,
    ) -> Result<(), JobError> {
        check_name(name)?;
        definition.check()?;
        let earlier = self.job(name).ok().cloned();
        if self.is_repeated(name, &id)? {
            return Ok(());
        }
        match &earlier {
            Some(_) => self.check_replaceable(name, &definition)?,
            None if self.jobs.len() >= JOBS_MAX => {
                return Err(JobError::Conflict(format!("a cluster has at most {JOBS_MAX} jobs; remove one first")));
            }
            None if self.policy(node) == NodePolicy::Drain => {
                return Err(JobError::Conflict(format!("node {node} is drained; submit the job through another")));
            }
            None => {}
        }
        if self.definitions.values().map(|(_, bytes)| bytes).sum::<usize>() + definition.bytes() > DEFINITIONS_BYTES_MAX
        {
            return Err(JobError::Conflict(format!(
                "the jobs of a cluster with their files may have at most {} MiB together; remove one first",
                DEFINITIONS_BYTES_MAX >> 20
            )));
        }

        definition.owner = definition.owner.or_else(|| self.owner(name).cloned());
        let number = earlier.as_ref().map_or(1, |earlier| earlier.version.number.saturating_add(1));
        let mut job = Job {
            version: Version { id: id.clone(), number, submitted_ms: self.wall_ms },
            trial: Some(Trial { earlier: None, writes: Vec::new() }),
            goal: Goal::Run,
            rewind: None,
            rewound: None,
            node,
            run: None,
            restarts: 0,
            failures: 0,
            error: None,
            loss: None,
            queries: BTreeMap::new(),
            unused: BTreeMap::new(),
            awaited_topics: Vec::new(),
            next_run_ms: None,
        };
        if let Some(mut earlier) = earlier {
            job.node = earlier.node;
            job.run = earlier.run.take();
            job.queries = earlier.queries.clone();
            job.unused.clone_from(&earlier.unused);
            job.rewound.clone_from(&earlier.rewound);
            job.trial = Some(Trial { earlier: Some(Box::new(earlier)), writes: Vec::new() });
            job.stop_run();
        }
        self.jobs.insert(name.to_owned(), Arc::new(job));
        self.soft.restarts_at.remove(name);
        self.soft.searches.release(name);
        let record = Record::Definition { job: name.to_owned(), id, value: Some(Arc::new(definition)) };
        self.parts.insert(name.to_owned(), vec![record]);
        self.event(name, JobEventKind::Submitted { version: number });
        Ok(())
    }

    /// Whether a submission or rewind with this id is under way or over.
    fn is_repeated(&self, name: &str, id: &str) -> Result<bool, JobError> {
        if id.len() > NAME_CHARS_MAX {
            return Err(JobError::Invalid(format!("the id of a request may have at most {NAME_CHARS_MAX} bytes")));
        }
        let has_id = |job: &Job| {
            job.definitions().chain(&job.rewound).chain(job.rewind.iter().map(|it| &it.id)).any(|known| known == id)
        };
        Ok(self.job(name).is_ok_and(has_id) || self.retired.iter().any(|(job, known)| job == name && known == id))
    }

    fn check_replaceable(&self, name: &str, definition: &Definition) -> Result<(), JobError> {
        let earlier = &self.definition(name)?.program;
        if !definition.program.may_replace(earlier) {
            return Err(JobError::Conflict(format!(
                "the name {name} is in use by the {} job {}; choose another name, or run `andiron jobs remove {name}` first",
                earlier.kind().name(),
                earlier.summary()
            )));
        }
        self.check_settled(name)
    }

    /// Fails while an earlier submission, rewind or removal is under way.
    pub(super) fn check_settled(&self, name: &str) -> Result<(), JobError> {
        let job = self.job(name)?;
        let reason = match job {
            Job { goal: Goal::Remove, .. } => "it is being removed",
            Job { rewind: Some(_), .. } => "it is being rewound",
            Job { trial: Some(_), .. } => {
                "another submission is starting; wait for it, or cancel it with `andiron jobs stop`"
            }
            _ => return Ok(()),
        };
        Err(JobError::Conflict(format!("the job {name} is in use: {reason}")))
    }

    pub(super) fn stop(&mut self, name: &str) -> Result<(), JobError> {
        self.job(name)?;
        self.reject(name, "it was stopped before it had started");
        let has_schedule = self.has_schedule(name);
        let Ok(job) = self.job_mut(name) else { return Ok(()) };
        if job.goal == Goal::Run || (job.goal == Goal::Done && has_schedule) {
            job.goal = Goal::Stop;
        }
        if job.rewind.is_none() {
            job.stop_run();
        }
        Ok(())
    }

    pub(super) fn start(&mut self, name: &str) -> Result<(), JobError> {
        self.check_settled(name)?;
        let job = self.job_mut(name)?;
        job.goal = Goal::Run;
        job.failures = 0;
        self.soft.restarts_at.remove(name);
        Ok(())
    }

    /// An unknown checkpoint is no error, because the request may be repeated.
    pub(super) fn forget(&mut self, name: &str, checkpoints: &[String]) -> Result<(), JobError> {
        self.check_settled(name)?;
        let job = self.job_mut(name)?;
        if let Some(used) = job.run.iter().flat_map(|run| &run.checkpoints).find(|used| checkpoints.contains(used)) {
            return Err(JobError::Conflict(format!("the job {name} runs with the checkpoint {used}; stop it first")));
        }
        job.queries.retain(|checkpoint, _| !checkpoints.contains(checkpoint));
        job.unused.retain(|checkpoint, _| !checkpoints.contains(checkpoint));
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> Result<(), JobError> {
        let job = self.job_mut(name)?;
        job.goal = Goal::Remove;
        job.trial = None;
        job.rewind = None;
        job.stop_run();
        self.forget_if_removed(name);
        Ok(())
    }

    pub(super) fn rewind(&mut self, name: &str, rewind: Rewind) -> Result<(), JobError> {
        if json_bytes(&rewind.mode) > REFRESHED_TABLES_BYTES_MAX {
            let kib = REFRESHED_TABLES_BYTES_MAX >> 10;
            return Err(JobError::Invalid(format!("the names of the tables may have at most {kib} KiB together")));
        }
        if self.is_repeated(name, &rewind.id)? {
            return Ok(());
        }
        self.check_settled(name)?;
        let job = self.job_mut(name)?;
        job.rewind = Some(rewind);
        job.failures = 0;
        job.stop_run();
        self.soft.restarts_at.remove(name);
        Ok(())
    }

    pub(super) fn forget_if_removed(&mut self, name: &str) {
        if self.job(name).is_ok_and(|job| job.goal == Goal::Remove && job.run.is_none()) {
            self.event(name, JobEventKind::Removed);
            self.jobs.remove(name);
            self.soft.restarts_at.remove(name);
        }
    }

    /// An earlier reason for the same id belongs to a decision that was not appended.
    pub(super) fn refusal(&self, id: &str) -> Option<&String> {
        self.soft.refusals.iter().rfind(|(refused, _)| refused == id).map(|(_, reason)| reason)
    }
}
