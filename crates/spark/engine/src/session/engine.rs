//! What all sessions of a server share: limits, and who is there. It is cheap to make: nothing of DataFusion
//! exists before a session asks for it.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use andiron_connectors::kafka_access::{KafkaConnector, Sockets};
use andiron_execution::memory::QueryMemory;
use andiron_resolver::catalog::SharedState;
use parking_lot::{Mutex, RwLock};

use crate::connectors;
use crate::session::Session;

/// How an engine is set up.
#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// How many partitions of a plan run side by side: the number of cores unless said otherwise.
    pub partitions: usize,
    /// Where tables without a path live, as Spark's `spark.sql.warehouse.dir`.
    pub warehouse_dir: PathBuf,
    /// Memory that the queries of all sessions may hold together before they spill; none means half of what the process may use.
    pub memory_bytes_max: Option<usize>,
    /// Where queries put what does not fit into memory, as Spark's `spark.local.dir`; without any, the system's folder for temporary
    /// files.
    pub local_dirs: Vec<PathBuf>,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            partitions: std::thread::available_parallelism().map_or(2, std::num::NonZero::get),
            warehouse_dir: PathBuf::from("spark-warehouse"),
            memory_bytes_max: None,
            local_dirs: Vec::new(),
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
}

impl Engine {
    /// An engine without sessions.
    pub fn new(options: EngineOptions) -> Arc<Self> {
        let shared = SharedState {
            warehouse_dir: options.warehouse_dir.clone(),
            connectors: connectors::ALL,
            default_provider: connectors::DEFAULT_PROVIDER,
            kafka: RwLock::new(Arc::new(Sockets::default())),
            global_views: RwLock::default(),
        };
        Arc::new(Self {
            options,
            sessions: Mutex::default(),
            shared: Arc::new(shared),
            connect_url: RwLock::default(),
            memory: OnceLock::new(),
        })
    }

    /// How the engine was set up.
    pub fn options(&self) -> &EngineOptions {
        &self.options
    }

    pub(super) fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    /// What queries share, made when the first one runs.
    pub(crate) fn memory(&self) -> &QueryMemory {
        self.memory.get_or_init(|| QueryMemory::new(self.options.memory_bytes_max, &self.options.local_dirs))
    }

    /// Reaches Kafka in another way from now on, such as a broker in the same process.
    pub fn set_kafka(&self, connector: Arc<dyn KafkaConnector>) {
        *self.shared.kafka.write() = connector;
    }

    /// Our own Spark Connect door, such as `sc://localhost:15002`, by which foreachBatch workers come back; none until it is
    /// open.
    pub fn connect_url(&self) -> Option<String> {
        self.connect_url.read().clone()
    }

    /// Says where the Spark Connect door is.
    pub fn set_connect_url(&self, url: impl Into<String>) {
        *self.connect_url.write() = Some(url.into());
    }

    /// The session of a user's client, made when it is first asked for.
    pub fn session(self: &Arc<Self>, user: &str, session_id: &str) -> Arc<Session> {
        let key = (user.to_owned(), session_id.to_owned());
        Arc::clone(
            self.sessions
                .lock()
                .entry(key)
                .or_insert_with(|| Arc::new(Session::new(Arc::clone(self), user, session_id))),
        )
    }

    /// The session, if it is there.
    pub fn find_session(&self, user: &str, session_id: &str) -> Option<Arc<Session>> {
        self.sessions.lock().get(&(user.to_owned(), session_id.to_owned())).cloned()
    }

    /// Forgets a session; what it still runs is the caller's to stop.
    pub fn release_session(&self, user: &str, session_id: &str) -> Option<Arc<Session>> {
        self.sessions.lock().remove(&(user.to_owned(), session_id.to_owned()))
    }

    /// A copy of a session under another id, with its settings and views as they are now.
    pub fn clone_session(self: &Arc<Self>, of: &Session, session_id: &str) -> Arc<Session> {
        let session = Arc::new(of.cloned_as(session_id));
        self.sessions.lock().insert((of.user().to_owned(), session_id.to_owned()), Arc::clone(&session));
        session
    }
}
