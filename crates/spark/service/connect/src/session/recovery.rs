//! Preserves sessions across the exit of an engine process. Each change of a session is reported to the server process,
//! which passes the latest reports to the next engine process. That process restores identity and settings. If a
//! session lost anything else, its first call fails.

use std::collections::BTreeSet;

use andiron_engine::{Exception, SparkError};

use super::{ConnectSession, described};
use andiron_connect_client::messages::Session;
use andiron_connect_client::v1::Query;

/// Sends a session's server-side id and state to the server before it returns. A closed session has no state.
pub type Reporter = Box<dyn Fn(&str, Option<Session>) + Send + Sync>;

/// The state that a session lost with the previous engine process, and its latest report.
#[derive(Default)]
pub(crate) struct Recovery {
    /// How the previous process ended.
    exit: String,
    /// Whether the client has yet to be notified of the loss.
    must_notify: bool,
    lost_operations: BTreeSet<String>,
    lost_queries: Vec<Query>,
    running_calls: usize,
    reported: Option<Session>,
    is_closed: bool,
}

impl Recovery {
    /// Derives the lost state from a session's last report. `exit` describes how its process ended.
    pub(crate) fn after(session: &Session, exit: &str) -> Self {
        let lost = |query: &Query| match query.is_active {
            true => Query {
                is_active: false,
                message: "Terminated with exception".to_owned(),
                error: Some(engine_terminated(exit).to_string()),
                ..query.clone()
            },
            false => query.clone(),
        };
        Self {
            exit: exit.to_owned(),
            must_notify: session.has_state
                || !session.operations.is_empty()
                || session.queries.iter().any(|q| q.is_active),
            lost_operations: session.operations.iter().cloned().collect(),
            lost_queries: session.queries.iter().map(lost).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn lost_queries(&self) -> &[Query] {
        &self.lost_queries
    }

    /// The error of an operation that ran in the previous process. "Not found" would make the client run it again.
    pub(crate) fn lost_operation(&mut self, id: &str) -> Option<SparkError> {
        self.lost_operations.contains(id).then(|| {
            self.must_notify = false;
            engine_terminated(&self.exit)
        })
    }

    pub(crate) fn release_operation(&mut self, id: &str) {
        self.lost_operations.remove(id);
    }
}

fn engine_terminated(exit: &str) -> SparkError {
    let message = format!(
        "The engine process {exit}. Its queries have ended, and a write that was running may or may not have been committed. \
         The session goes on in a new process with its settings, but without its temporary views, registered functions, artifacts \
         and current database. Streaming queries continue from their checkpoints when they are started again."
    );
    SparkError::new(Exception::Spark, "ENGINE_TERMINATED", "58000", message).with("reason", exit)
}

/// A guard for a call that may change its session. If the process exits during the call, the client's retry fails, so
/// that it cannot end the next process too.
pub(crate) struct RunningCall<'a> {
    session: &'a ConnectSession,
    reporter: &'a Reporter,
}

impl<'a> RunningCall<'a> {
    /// Fails once for a session that lost state which could not be restored.
    pub(crate) fn begin(session: &'a ConnectSession, reporter: &'a Reporter) -> Result<Self, SparkError> {
        let loss = {
            let mut recovery = session.recovery.lock();
            recovery.running_calls += 1;
            std::mem::take(&mut recovery.must_notify).then(|| engine_terminated(&recovery.exit))
        };
        let call = Self { session, reporter };
        report(session, reporter);
        loss.map_or(Ok(call), Err)
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.session.recovery.lock().running_calls -= 1;
        report(self.session, self.reporter);
    }
}

/// Reports the session if it has changed.
pub(crate) fn report(session: &ConnectSession, reporter: &Reporter) {
    let mut recovery = session.recovery.lock();
    // A job starts again in the next process.
    if recovery.is_closed || session.session.job().is_some() {
        return;
    }

    let known = described(&session.session);
    recovery.lost_queries.retain(|lost| known.iter().all(|query| query.id != lost.id));
    let active = known.into_iter().filter(|query| query.is_active);
    let active = active.map(|query| Query { message: String::new(), last_progress_json: None, ..query });
    let mut operations = recovery.lost_operations.clone();
    operations.extend(session.operations().iter().map(|operation| operation.id.clone()));

    let current = Some(Session {
        user: session.session.user().to_owned(),
        id: session.id(),
        server_side_id: session.server_side_id.clone(),
        settings: session.session.conf().all(),
        has_state: recovery.must_notify
            || recovery.running_calls > 0
            || session.session.has_state()
            || session.session.has_models()
            || !session.artifacts.lock().is_empty(),
        operations: operations.into_iter().collect(),
        queries: active.chain(recovery.lost_queries.iter().cloned()).collect(),
    });
    if current != recovery.reported {
        reporter(&session.server_side_id, current.clone());
        recovery.reported = current;
    }
}

/// Reports that the session is closed.
pub(crate) fn report_closed(session: &ConnectSession, reporter: &Reporter) {
    let mut recovery = session.recovery.lock();
    recovery.is_closed = true;
    reporter(&session.server_side_id, None);
}
