//! The state that all sessions of a server share. It is cheap to create, because DataFusion is initialized only when a
//! session needs it.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use andiron_catalog::SharedState;
use andiron_connector_api::connector::Connectors;
use andiron_connector_api::kafka_access::{KafkaConnector, Sockets};
use andiron_distributed::{ClusterOptions, Node};
use andiron_operators::memory::QueryMemory;
use andiron_planner::optimizer::Rules;
use andiron_values::Options;
use datafusion::prelude::SessionContext;
use parking_lot::{Mutex, RwLock};

use super::batch_clients::BatchClients;
use crate::connectors;
use crate::job::JobRun;
use crate::memory_queue::MemoryQueue;
use crate::query_manager::StreamingQuery;
use crate::session::{PipelineRunner, Session, StartHook};

#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// The number of partitions of a plan that run in parallel. The default is the number of cores.
    pub partitions: usize,
    /// The directory of managed tables; Spark's `spark.sql.warehouse.dir`.
    pub warehouse_dir: PathBuf,
    /// The memory that the queries of all sessions may hold together before they spill. The default is half of the
    /// process's limit.
    pub memory_bytes_max: Option<usize>,
    /// The directories for spill files; Spark's `spark.local.dir`. The default is the system's temporary directory.
    pub local_dirs: Vec<PathBuf>,
    /// The default options of the tables `kafka.TOPIC`: where the broker and the schema registry are.
    pub table_options: BTreeMap<String, String>,
    /// The settings with which sessions start.
    pub settings: BTreeMap<String, String>,
    pub connectors: Connectors,
    pub start_hook: Option<&'static dyn StartHook>,
    /// Without one, the commands of pipelines are refused.
    pub pipelines: Option<&'static dyn PipelineRunner>,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            partitions: std::thread::available_parallelism().map_or(2, std::num::NonZero::get),
            warehouse_dir: PathBuf::from("spark-warehouse"),
            memory_bytes_max: None,
            local_dirs: Vec::new(),
            table_options: BTreeMap::new(),
            settings: BTreeMap::new(),
            connectors: connectors::ALL,
            start_hook: None,
            pipelines: None,
        }
    }
}

/// The engine of a server.
pub struct Engine {
    options: EngineOptions,
    sessions: Mutex<HashMap<(String, String), Arc<Session>>>,
    shared: Arc<SharedState>,
    connect_url: RwLock<Option<String>>,
    memory: OnceLock<QueryMemory>,
    memory_queue: OnceLock<Arc<MemoryQueue>>,
    node: OnceLock<Node>,
    /// By the user of their sessions.
    jobs: RwLock<HashMap<String, Arc<dyn JobRun>>>,
    batch_clients: BatchClients,
}

impl Engine {
    pub fn new(mut options: EngineOptions) -> Arc<Self> {
        andiron_store::withhold_secrets(&mut options.settings);
        let shared = SharedState {
            warehouse_dir: options.warehouse_dir.clone(),
            connectors: options.connectors,
            default_provider: connectors::DEFAULT_PROVIDER,
            kafka: RwLock::new(Arc::new(Sockets::default())),
            table_options: Options::new(&options.table_options),
            global_views: Default::default(),
            caches: RwLock::default(),
        };
        Arc::new(Self {
            options,
            sessions: Mutex::default(),
            shared: Arc::new(shared),
            connect_url: RwLock::default(),
            memory: OnceLock::new(),
            memory_queue: OnceLock::new(),
            node: OnceLock::new(),
            jobs: RwLock::default(),
            batch_clients: BatchClients::default(),
        })
    }

    pub fn options(&self) -> &EngineOptions {
        &self.options
    }

    pub(super) fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    /// The memory pool of all queries, created when the first one runs.
    pub fn memory(&self) -> &QueryMemory {
        self.memory.get_or_init(|| QueryMemory::new(self.options.memory_bytes_max, &self.options.local_dirs))
    }

    pub(super) fn memory_queue(&self) -> &Arc<MemoryQueue> {
        self.memory_queue.get_or_init(|| MemoryQueue::new(Arc::clone(self.memory().pool())))
    }

    /// The memory of the sessions of a job, or of those without one.
    pub(super) fn memory_of<'a>(&'a self, job: Option<&'a Arc<dyn JobRun>>) -> &'a QueryMemory {
        job.and_then(|job| job.memory()).unwrap_or_else(|| self.memory())
    }

    /// A new DataFusion context with the engine's cores.
    pub(super) fn context(&self, memory: &QueryMemory, rules: Rules) -> SessionContext {
        andiron_planner::context::context(self.options.partitions, memory, rules)
    }

    /// Lets the engine use workers and be one. Sessions that have run a query before stay without workers.
    pub fn join_cluster(&self, options: ClusterOptions) -> std::io::Result<&Node> {
        let context = self.context(self.memory(), Rules::All);
        let decoder = andiron_ml::kernel_decoder(Arc::clone(self.memory().pool()));
        context.state_ref().write().config_mut().set_extension(Arc::new(decoder));
        let node = Node::new(options, context, &connectors::CODECS.concat())?;
        Ok(self.node.get_or_init(|| node))
    }

    /// None before [`Self::join_cluster`].
    pub fn node(&self) -> Option<&Node> {
        self.node.get()
    }

    /// Replaces the connection to Kafka, for example with a broker in the same process.
    pub fn set_kafka(&self, connector: Arc<dyn KafkaConnector>) {
        *self.shared.kafka.write() = connector;
    }

    /// The URL of this server's Spark Connect listener, such as `sc://localhost:15002`, to which `foreachBatch` workers
    /// connect. None until the listener is open. The clients of a run get its token in place of the server's.
    pub fn connect_url(&self, job: Option<&dyn JobRun>) -> Option<String> {
        let url = self.connect_url.read().clone()?;
        if let Some(job) = job
            && let Some((address, _)) = url.split_once("/;")
        {
            return Some(format!("{address}/;authorization=Bearer%20{}", job.token()));
        }
        Some(url)
    }

    /// The only parameter that the URL may have is the server's token.
    pub fn set_connect_url(&self, url: impl Into<String>) {
        *self.connect_url.write() = Some(url.into());
    }

    /// Makes the new sessions of a user part of a job's run, or ends that.
    pub fn set_job(&self, user: &str, job: Option<Arc<dyn JobRun>>) {
        self.shared().global_views.set_job(user, job.is_some());
        match job {
            Some(job) => self.jobs.write().insert(user.to_owned(), job),
            None => self.jobs.write().remove(user),
        };
    }

    pub fn job(&self, user: &str) -> Option<Arc<dyn JobRun>> {
        self.jobs.read().get(user).cloned()
    }

    pub(crate) fn batch_clients(&self) -> &BatchClients {
        &self.batch_clients
    }

    /// Returns a session, creating it on first use.
    pub fn session(self: &Arc<Self>, user: &str, session_id: &str) -> Arc<Session> {
        let key = (user.to_owned(), session_id.to_owned());
        Arc::clone(
            self.sessions
                .lock()
                .entry(key)
                .or_insert_with(|| Arc::new(Session::new(Arc::clone(self), user, session_id))),
        )
    }

    pub fn find_session(&self, user: &str, session_id: &str) -> Option<Arc<Session>> {
        self.sessions.lock().get(&(user.to_owned(), session_id.to_owned())).cloned()
    }

    /// The active query with this id, in any session.
    pub fn active_query(&self, id: &str) -> Option<Arc<StreamingQuery>> {
        let sessions = Vec::from_iter(self.sessions.lock().values().cloned());
        sessions.iter().find_map(|session| session.queries().get(id))
    }

    /// Removes a session. The caller must stop its queries.
    pub fn release_session(&self, user: &str, session_id: &str) -> Option<Arc<Session>> {
        self.sessions.lock().remove(&(user.to_owned(), session_id.to_owned()))
    }

    /// Copies a session, with its current settings and views, under another id.
    pub fn clone_session(self: &Arc<Self>, original: &Session, session_id: &str) -> Arc<Session> {
        let session = Arc::new(original.cloned_as(session_id));
        self.sessions.lock().insert((original.user().to_owned(), session_id.to_owned()), Arc::clone(&session));
        session
    }
}
