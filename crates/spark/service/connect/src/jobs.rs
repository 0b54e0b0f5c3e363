//! What the runner of jobs needs of the server: the sessions of a run, and the requests of `andiron jobs`.

use std::sync::Arc;

use andiron_engine::{Session, SparkError};
use futures::future::BoxFuture;

use crate::service_state::ServiceState;
use crate::session::Caller;

/// The sessions of a server, by user.
pub struct UserSessions(pub(crate) Arc<ServiceState>);

impl UserSessions {
    /// Opens a session without a client. Its queries are listed like all others.
    pub fn open(&self, user: &str) -> Result<Arc<Session>, SparkError> {
        let user = andiron_plan::proto::UserContext { user_id: user.to_owned(), ..Default::default() };
        let session_id = uuid::Uuid::new_v4().to_string();
        let caller = Caller { user: Some(&user), session_id: &session_id, observed: None, client_type: None };
        Ok(Arc::clone(&self.0.sessions.of(&self.0.engine, &caller)?.session))
    }

    pub fn of(&self, user: &str) -> Vec<Arc<Session>> {
        let sessions = self.0.sessions.all().into_iter().filter(|session| session.session.user() == user);
        sessions.map(|session| Arc::clone(&session.session)).collect()
    }

    /// Returns when their operations and queries have stopped.
    pub fn close<'a>(&'a self, user: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            for session in self.0.sessions.take_of_user(user) {
                self.0.release(&session).await;
            }
        })
    }
}
