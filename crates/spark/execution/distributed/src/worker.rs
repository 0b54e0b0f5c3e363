//! The worker port. The library serves its requests; here they are checked, and a task ends with the request that
//! brought it.

mod gather;
mod task;

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Weak};

use andiron_operators::codec::{CallCodec, Codecs, Singletons};
use andiron_python::UserCode;
use andiron_values::SparkError;
use datafusion::common::{Result, internal_err};
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::prelude::SessionContext;
use datafusion_distributed::{DistributedExt, LocalWorkerContext, WorkerQueryContext};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use indexmap::IndexMap;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codegen::Service;

use crate::failure::{self, FILES_MISSING};
use crate::message::{Envelope, EnvelopeCodec, WorkerInfo};
use crate::network::{Network, VERSION_HEADER};
use crate::options::{ClusterOptions, HideSecrets};

/// Takes the number of a task past the library, which gives the builder of its session only the headers.
const TASK_HEADER: &str = "andiron-task";
/// A worker keeps the files of so many sessions.
const FILE_SETS_MAX: usize = 32;

/// The tasks of a worker, from all drivers.
#[derive(Debug, Clone, Copy)]
pub struct TaskCounts {
    pub running: u64,
    pub started: u64,
}

pub(crate) struct Worker {
    service: datafusion_distributed::Worker,
    network: Arc<Network>,
    codecs: Arc<Codecs>,
    session: SessionState,
    context: Arc<TaskContext>,
    singletons: Singletons,
    hide_secrets: HideSecrets,
    /// By the hash of their files; the one that was used last comes last.
    calls: Mutex<IndexMap<Vec<u8>, Arc<CallCodec>>>,
    tasks: Mutex<Tasks>,
    /// None once the worker has stopped.
    connections: Mutex<Option<JoinSet<()>>>,
}

#[derive(Default)]
struct Tasks {
    started: u64,
    running: HashMap<u64, Ended>,
}

/// Is set when the query of a task has ended, or its driver is lost.
type Ended = Arc<SetOnce<()>>;

/// Ends a task when it is dropped.
struct Registration(Arc<Worker>, u64);

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(ended) = self.0.tasks.lock().running.remove(&self.1) {
            let _ = ended.set(());
        }
    }
}

impl Worker {
    pub(crate) fn new(
        options: &ClusterOptions,
        network: Arc<Network>,
        codecs: Arc<Codecs>,
        session: SessionContext,
    ) -> io::Result<Arc<Self>> {
        let (context, session) = (session.task_ctx(), session.state());
        let cores = context.session_config().target_partitions();
        let info = serde_json::to_string(&WorkerInfo {
            version: options.version.clone(),
            cores,
            broker: options.broker.clone(),
        })?;
        Ok(Arc::new_cyclic(|own| {
            let own = Weak::clone(own);
            let sessions = move |query| std::future::ready(task_session(&own, query));
            let service = datafusion_distributed::Worker::from_session_builder(sessions).with_version(info);
            let ((singletons, calls, tasks), connections) = (Default::default(), Mutex::new(Some(JoinSet::new())));
            let hide_secrets = Arc::clone(&options.hide_secrets);
            Self { service, network, codecs, session, context, singletons, hide_secrets, calls, tasks, connections }
        }))
    }

    pub(crate) fn counts(&self) -> TaskCounts {
        let tasks = self.tasks.lock();
        TaskCounts { running: tasks.running.len() as u64, started: tasks.started }
    }

    pub(crate) fn serve(self: &Arc<Self>, socket: std::net::TcpStream) {
        let (own, server) = (Arc::clone(self), self.network.server());
        let serving = async move {
            let Ok(connection) = own.network.accept(socket).await else { return };
            let service = service_fn(move |request| Arc::clone(&own).answer(request));
            if let Err(error) = server.serve_connection(connection, service).await {
                tracing::debug!(%error, "a connection to the worker port ended badly");
            }
        };
        if let Some(connections) = &mut *self.connections.lock() {
            while connections.try_join_next().is_some() {}
            connections.spawn_on(serving, &self.network.threads);
        }
    }

    /// Must come before the end of the runtime: the library takes an aborted task for the end of its rows.
    pub(crate) async fn stop(&self) {
        let mut connections = self.connections.lock().take().unwrap_or_default();
        connections.shutdown().await;
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
        let mut request = request.map(Body::new);
        if request.uri().path().ends_with("/CoordinatorChannel") {
            if request.headers().get(VERSION_HEADER) != Some(&self.network.version) {
                return Ok(tonic::Status::failed_precondition("it has another version than the driver").into_http());
            }
            let registration = self.register();
            request.headers_mut().insert(TASK_HEADER, registration.1.into());
            let holding = move |frame| {
                let _kept = &registration;
                frame
            };
            request = request.map(|body| Body::new(body.map_frame(holding)));
        }
        self.service.clone().into_worker_server().call(request).await
    }

    fn register(self: &Arc<Self>) -> Registration {
        let Tasks { started, running } = &mut *self.tasks.lock();
        *started += 1;
        running.insert(*started, Ended::default());
        Registration(Arc::clone(self), *started)
    }

    /// The codec of functions with the files of a task's session.
    fn calls(&self, Envelope { files_hash, files, .. }: &Envelope) -> Result<Arc<CallCodec>, SparkError> {
        let mut all = self.calls.lock();
        let calls = match all.shift_remove(files_hash) {
            Some(calls) => calls,
            None if files.is_empty() && !files_hash.is_empty() => {
                return Err(failure::of_class(FILES_MISSING, "A worker lacks the files of the session."));
            }
            None => {
                let user_code = UserCode::default();
                files.iter().try_for_each(|(name, content)| user_code.add_file(name, content))?;
                Arc::new(CallCodec::new(Arc::clone(&self.context), user_code))
            }
        };
        if all.len() >= FILE_SETS_MAX {
            all.shift_remove_index(0);
        }
        all.insert(files_hash.clone(), Arc::clone(&calls));
        Ok(calls)
    }
}

/// The session in which the library decodes and runs a task. It has the worker's options and memory pool.
fn task_session(worker: &Weak<Worker>, mut query: WorkerQueryContext) -> Result<SessionState> {
    let number = query.headers.get(TASK_HEADER).and_then(|number| number.to_str().ok()?.parse::<u64>().ok());
    let local = query.builder.config().as_ref().and_then(|config| config.get_extension::<LocalWorkerContext>());
    let (Some(worker), Some(number), Some(local)) = (worker.upgrade(), number, local) else {
        return internal_err!("a task has no request");
    };
    let Some(ended) = worker.tasks.lock().running.get(&number).cloned() else {
        return internal_err!("a task has ended");
    };
    // At this batch size the library's repartitioning merges no batches. It would ignore their bytes.
    let mut config =
        worker.context.session_config().clone().with_batch_size(1).with_create_default_catalog_and_schema(false);
    worker.network.configure(&mut config, None)?;
    config.set_distributed_user_codec(EnvelopeCodec(task::open));
    config.set_extension(Arc::new(task::Owner { worker: Arc::clone(&worker), ended }));
    let state = SessionStateBuilder::new()
        .with_config(config.with_extension(local))
        .with_runtime_env(worker.context.runtime_env());
    Ok(state.build())
}
