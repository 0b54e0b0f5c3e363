//! The engine's side of the calls that the runner of jobs makes to the server.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use andiron_connect_client::messages::{JobsCall, Report};
use andiron_engine::distributed::HideSecrets;
use andiron_job_runner::Server;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A worker remembers for so many jobs that its server has their secrets.
const HIDDEN_SETS_MAX: usize = 256;

/// The calls that wait for an answer, by their id. The server answers every call.
#[derive(Clone, Default)]
pub(super) struct PendingCalls(Arc<Mutex<BTreeMap<u64, oneshot::Sender<String>>>>);

impl PendingCalls {
    pub(super) fn complete(&self, JobsCall { id, json }: JobsCall) {
        if let Some(caller) = self.0.lock().remove(&id) {
            let _ = caller.send(json);
        }
    }
}

pub(super) struct JobsChannel<F> {
    pub(super) send: F,
    pub(super) pending: PendingCalls,
}

impl<F: Fn(Report) + Send + Sync> Server for JobsChannel<F> {
    fn call(&self, json: String) -> BoxFuture<'_, Option<String>> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let (id, (caller, answer)) = (NEXT_ID.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        self.pending.0.lock().insert(id, caller);
        (self.send)(Report { jobs_call: Some(JobsCall { id, json }), ..Report::default() });
        Box::pin(async { answer.await.ok() })
    }
}

/// Tells the server the secrets that the tasks of a job bring to this worker, unless it knows them.
pub(super) fn hide_secrets(server: Arc<dyn Server>) -> HideSecrets {
    let known = Arc::new(Mutex::new(HashSet::<Vec<String>>::new()));
    Arc::new(move |secrets| {
        let server = Arc::clone(&server);
        let known = Arc::clone(&known);
        let secrets = secrets.to_vec();
        Box::pin(async move {
            let is_known = known.lock().contains(&secrets);
            if !is_known && server.hide(secrets.clone()).await.is_ok() {
                let mut known = known.lock();
                if known.len() >= HIDDEN_SETS_MAX {
                    known.clear();
                }
                known.insert(secrets);
            }
        })
    })
}
