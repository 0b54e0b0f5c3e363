//! The clients whose commits count as those of a query's current batch: the workers of `foreachBatch`. A worker shares its
//! session with the program, so it is recognised by its user agent.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_connector_api::connector::QueryWrites;
use parking_lot::Mutex;

#[derive(Clone, Default)]
pub(crate) struct BatchClients {
    by_user_agent: Arc<Mutex<HashMap<String, Arc<QueryWrites>>>>,
}

/// The client is known until this is dropped.
pub(crate) struct BatchClient {
    pub user_agent: String,
    clients: BatchClients,
}

impl BatchClients {
    pub fn add(&self, writes: &Arc<QueryWrites>) -> BatchClient {
        let user_agent = format!("foreachBatch-{}", uuid::Uuid::new_v4());
        self.by_user_agent.lock().insert(user_agent.clone(), Arc::clone(writes));
        BatchClient { user_agent, clients: self.clone() }
    }

    /// The `client_type` of a request begins with the user agent.
    pub fn writes_of(&self, client_type: &str) -> Option<Arc<QueryWrites>> {
        let user_agent = client_type.split(' ').next()?;
        self.by_user_agent.lock().get(user_agent).cloned()
    }
}

impl Drop for BatchClient {
    fn drop(&mut self) {
        self.clients.by_user_agent.lock().remove(&self.user_agent);
    }
}
