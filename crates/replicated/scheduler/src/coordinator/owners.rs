//! Checks that a token may change a job, and logs who has asked for the change.

use super::logs::Log;
use super::{Call, Draft, JobEvent, JobEventKind};
use crate::api::{Answer, JobError, Request, TokenHolder};
use crate::job::Line;

impl Draft<'_> {
    pub(super) fn owner(&self, name: &str) -> Option<&String> {
        self.definition(name).ok()?.owner.as_ref()
    }

    /// A request that changes nothing, such as a repeated one, is not logged.
    pub(super) fn answer_for(&mut self, holder: &TokenHolder, mut call: Call) -> Answer {
        let Some((name, command)) = call.request.change() else {
            return Err(JobError::Invalid("only a change of a job names its token".to_owned()));
        };
        let name = name.to_owned();
        self.authorize(holder, &name, &mut call.request)?;

        let before = self.jobs.get(&name).cloned();
        let response = self.answer(call)?;
        let after = self.jobs.get(&name);
        if let Some(job) = after.or(before.as_ref()).filter(|_| before.as_ref() != after) {
            let by = holder.name().to_owned();
            let line = Line { time_ms: self.wall_ms, text: format!("Requested by {by}: {command}") };
            self.parts.entry(name.clone()).or_default().extend(Log::note(self.logs.get(&name), &name, line));
            self.events.push(JobEvent { job: name, node: job.node, kind: JobEventKind::Requested { command, by } });
        }
        Ok(response)
    }

    /// Also makes the token the owner of what it submits.
    fn authorize(&self, holder: &TokenHolder, name: &str, request: &mut Request) -> Result<(), JobError> {
        if self.jobs.contains_key(name) {
            holder.check_owner(name, self.owner(name).map(String::as_str))?;
        }
        if let Request::Submit { definition, .. } = request
            && let TokenHolder::Named(token) = holder
            && definition.owner.get_or_insert_with(|| token.to_owned()) != token
        {
            return Err(JobError::Forbidden("only the server's token can give a job to another owner".to_owned()));
        }
        Ok(())
    }
}
