//! Turns a draft into the records of one batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_replication::machine::{Decision, Ticket};

use super::{Draft, JobEvent};
use crate::api::{Answer, JobError};
use crate::job::Job;
use crate::limits::DECISION_BYTES_MAX;
use crate::record::Record;

impl Draft<'_> {
    /// Each job changes wholly or not at all. If not all fit into a batch, the caller is told to repeat its request.
    pub(super) fn decide(
        mut self,
        before: &BTreeMap<String, Arc<Job>>,
        ticket: Ticket,
        mut answer: Answer,
    ) -> Decision<Record, Answer, JobEvent> {
        let changed = before.keys().chain(self.jobs.keys()).filter(|name| before.get(*name) != self.jobs.get(*name));
        let changed: BTreeSet<String> = changed.chain(self.parts.keys()).cloned().collect();

        let mut records = Vec::new();
        let mut bytes = 0;
        for name in changed {
            let of_job = self.records_of(&name, before.get(&name));
            bytes += of_job.iter().map(Record::bytes).sum::<usize>();
            if bytes > DECISION_BYTES_MAX && !records.is_empty() {
                self.events.retain(|event| event.job < name);
                answer = Err(JobError::Unavailable("it has more changes to store".to_owned()));
                break;
            }
            records.extend(of_job);
        }
        records.extend(self.lease.map(|node| Record::Lease { node }));
        Decision { events: self.events, ..Decision::change(ticket, records, answer) }
    }

    fn records_of(&mut self, name: &str, old: Option<&Arc<Job>>) -> Vec<Record> {
        let new = self.jobs.get(name);
        let mut records = self.parts.remove(name).filter(|_| new.is_some()).unwrap_or_default();
        if old != new {
            records.push(Record::Job { job: name.to_owned(), value: new.cloned() });
        }
        let is_unused = |id: &&String| new.is_none_or(|new| new.definitions().all(|used| used != *id));
        let unused = old.into_iter().flat_map(|old| old.definitions()).filter(is_unused);
        records.extend(unused.map(|id| Record::Definition { job: name.to_owned(), id: id.clone(), value: None }));
        if let (None, Some(log)) = (new, self.logs.get(name)) {
            records.extend(log.records.keys().map(|&first| Record::Log { job: name.to_owned(), first, value: None }));
        }
        records
    }
}
