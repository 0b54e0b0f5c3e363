//! Client sessions: their identity, operations, artifacts and expiry.

pub(crate) mod operation;
pub(crate) mod recovery;
pub(crate) mod status;

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    sync::{Arc, Weak},
    time::Instant,
};

use andiron_engine::{Engine, Session, SparkError, conf::SparkVersion, query::StreamingQuery};
use andiron_jobs::api::job_of_user;
use andiron_plan::proto;
use andiron_plan::spec::DataflowGraph;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use andiron_connect_client::messages;
use andiron_connect_client::v1::{Expectation, Query};
use operation::Operation;
use recovery::{Recovery, Reporter};

use crate::{
    errors::invalid_handle,
    jvm_errors,
    limits::{CLOSED_SESSIONS_MAX, ERRORS_MAX, FAILED_QUERIES_MAX, OPERATIONS_MAX, SESSION_IDLE, SESSIONS_MAX},
};

type Started = (Arc<StreamingQuery>, String, Vec<String>);
type OpenSessions = Mutex<HashMap<Key, Arc<ConnectSession>>>;

/// A client's Spark Connect session.
pub(super) struct ConnectSession {
    pub(super) session: Arc<Session>,
    /// Constant for the life of the session, so that a client notices a server restart.
    pub(super) server_side_id: String,
    version: Mutex<String>,
    /// The version of the client, if it runs in a JVM.
    jvm_version: Mutex<Option<SparkVersion>>,
    operations: Mutex<HashMap<String, Arc<Operation>>>,
    pub(super) artifacts: Mutex<BTreeMap<String, Bytes>>,
    others: Weak<OpenSessions>,
    /// The streaming queries that an interrupt stops, each with the id and the tags of the operation that started it.
    started: Mutex<Vec<Started>>,
    /// The id of the operation that sends the events for listeners, which no interrupt ends.
    pub(super) listener_bus: Mutex<String>,
    /// The last event of a query's end that this operation has sent.
    pub(super) last_termination: watch::Sender<String>,
    /// Its pipelines by their ids, and the lock that a run of one holds.
    pub(super) graphs: Mutex<HashMap<String, DataflowGraph>>,
    pub(super) pipeline_run: tokio::sync::Mutex<()>,
    errors: Mutex<VecDeque<(String, SparkError)>>,
    last_used: Mutex<Instant>,
    pub(super) recovery: Mutex<Recovery>,
}

impl ConnectSession {
    fn new(session: Arc<Session>, open: &Arc<OpenSessions>) -> Self {
        Self {
            session,
            server_side_id: Uuid::new_v4().to_string(),
            version: Mutex::new("4.1.0".to_owned()),
            jvm_version: Mutex::default(),
            operations: Mutex::default(),
            artifacts: Mutex::default(),
            others: Arc::downgrade(open),
            started: Mutex::default(),
            listener_bus: Mutex::default(),
            last_termination: watch::Sender::default(),
            graphs: Mutex::default(),
            pipeline_run: tokio::sync::Mutex::default(),
            errors: Mutex::default(),
            last_used: Mutex::new(Instant::now()),
            recovery: Mutex::default(),
        }
    }

    pub(super) fn id(&self) -> String {
        self.session.id().to_owned()
    }

    /// The client's Spark version, which the server reports as its own.
    pub(super) fn version(&self) -> String {
        self.version.lock().clone()
    }

    pub(super) fn is_version_4(&self) -> bool {
        self.session.conf().version().major >= 4
    }

    /// The error in a form that the session's client can show.
    pub(super) fn readable(&self, error: &SparkError) -> SparkError {
        match *self.jvm_version.lock() {
            Some(version) => jvm_errors::readable(error, version, Some(&self.session.catalog().database())),
            None => error.clone(),
        }
    }

    fn record_use(&self, caller: &Caller<'_>) {
        *self.last_used.lock() = Instant::now();
        let Some((text, version)) = caller.client_type.and_then(client_version) else { return };
        *self.jvm_version.lock() = caller.jvm_version();
        let mut known = self.version.lock();
        if *known != text {
            *known = text;
            self.session.conf().set_version(version);
        }
    }

    pub(super) fn remember_error(&self, error: SparkError) -> String {
        let id = Uuid::new_v4().to_string();
        let mut errors = self.errors.lock();
        if errors.len() >= ERRORS_MAX {
            errors.pop_front();
        }
        errors.push_back((id.clone(), error));
        id
    }

    /// The rows of a large local relation. Another session of the user may have got them, since `andiron run` combines the
    /// DataFrames of a program's sessions.
    pub(super) fn cached_artifact(&self, hash: &str) -> Option<Bytes> {
        let name = format!("cache/{hash}");
        let of = |session: &Self| session.artifacts.lock().get(&name).cloned();
        of(self).or_else(|| {
            let others = self.others.upgrade()?;
            let others = others.lock();
            others.iter().filter(|((user, _), _)| user == self.session.user()).find_map(|(_, other)| of(other))
        })
    }

    pub(super) fn error(&self, id: &str) -> Option<SparkError> {
        self.errors.lock().iter().find(|(known, _)| known == id).map(|(_, error)| error.clone())
    }

    pub(super) fn admit(&self, operation: &Arc<Operation>) -> Result<(), SparkError> {
        let mut operations = self.operations.lock();
        if operations.contains_key(&operation.id) {
            return Err(invalid_handle("OPERATION_ALREADY_EXISTS", &operation.id, "Operation already exists."));
        }
        if operations.len() >= OPERATIONS_MAX {
            return Err(SparkError::unsupported(format!("more than {OPERATIONS_MAX} operations in one session")));
        }
        operations.insert(operation.id.clone(), Arc::clone(operation));
        Ok(())
    }

    pub(super) fn operation(&self, id: &str) -> Option<Arc<Operation>> {
        self.operations.lock().get(id).cloned()
    }

    pub(super) fn operations(&self) -> Vec<Arc<Operation>> {
        self.operations.lock().values().cloned().collect()
    }

    pub(super) fn forget(&self, id: &str) -> Option<Arc<Operation>> {
        self.operations.lock().remove(id)
    }

    /// Lets an interrupt of the operation stop its query, as in Spark 4.
    pub(super) fn add_started(&self, query: &Arc<StreamingQuery>, operation: &Operation) {
        let mut started = self.started.lock();
        started.retain(|(query, ..)| query.is_active());
        started.extend(self.is_version_4().then(|| (Arc::clone(query), operation.id.clone(), operation.tags.clone())));
    }

    /// Ends the operations that `wanted` selects by their id and tags, and returns their ids.
    pub(super) fn interrupt(&self, wanted: impl Fn(&str, &[String]) -> bool) -> Vec<String> {
        let bus = self.listener_bus.lock().clone();
        let operations =
            self.operations().into_iter().filter(|it| it.id != bus && wanted(&it.id, &it.tags) && it.cancel());
        let mut ids: Vec<_> = operations.map(|operation| operation.id.clone()).collect();
        for (query, id, _) in
            self.started.lock().extract_if(.., |(query, id, tags)| query.is_active() && wanted(id, tags))
        {
            tokio::spawn(async move { query.stop().await });
            ids.push(id);
        }
        ids
    }

    /// Stops everything the session runs.
    pub(super) async fn stop(&self) {
        let operations: Vec<_> = self.operations.lock().drain().map(|(_, operation)| operation).collect();
        for operation in operations {
            operation.cancel();
        }
        self.session.queries().stop_all().await;
    }

    fn is_idle(&self, now: Instant) -> bool {
        // A job keeps its sessions, except the copies of its ended queries.
        let is_released = || self.session.engine().find_session(self.session.user(), self.session.id()).is_none();
        (self.session.job().is_none() || is_released())
            && self.operations.lock().is_empty()
            && self.session.queries().active().is_empty()
            && now.duration_since(*self.last_used.lock()) >= SESSION_IDLE
    }
}

/// Parses the version from a client type such as `_SPARK_CONNECT_PYTHON spark/3.5.9 os/linux python/3.11`.
fn client_version(client_type: &str) -> Option<(String, SparkVersion)> {
    let text = client_type.split_once("spark/")?.1;
    let text = text.split_whitespace().next()?;
    let mut numbers = text.split('.').map(str::parse::<u16>);
    let (Some(Ok(major)), Some(Ok(minor))) = (numbers.next(), numbers.next()) else { return None };
    Some((text.to_owned(), SparkVersion { major, minor }))
}

/// The fields by which every request identifies its client.
pub(super) struct Caller<'a> {
    pub(super) user: Option<&'a proto::UserContext>,
    pub(super) session_id: &'a str,
    pub(super) observed: Option<&'a str>,
    pub(super) client_type: Option<&'a str>,
}

impl Caller<'_> {
    /// The version of a JVM client, whose type is like `_SPARK_CONNECT_SCALA spark/4.1.0 scala/2.13.17 jvm/17.0.15 os/linux`.
    pub(super) fn jvm_version(&self) -> Option<SparkVersion> {
        let client_type = self.client_type.filter(|client_type| client_type.contains(" jvm/"))?;
        Some(client_version(client_type)?.1)
    }

    /// Fails for a child process of `andiron run` that has lost the package `andiron_run`, and so reaches its parent's engine
    /// instead of launching one. See `mark_children` in python/andiron_run/__init__.py.
    fn check_not_stray_child(&self, engine: &Engine) -> Result<(), SparkError> {
        let of_python = self.client_type.filter(|client_type| client_type.contains(" python/"));
        let marked = of_python.and_then(|client_type| client_type.strip_prefix("andiron-run-child:")?.split_once(' '));
        let Some((port, _)) = marked else { return Ok(()) };
        let url = engine.connect_url(None).unwrap_or_default();
        if !url.split('/').any(|part| part.ends_with(&format!(":{port}"))) {
            return Ok(());
        }
        Err(SparkError::illegal_argument(
            "This process has lost the PYTHONPATH of `andiron run`, so relative paths would start in its parent's directory. Append to \
             the variable, as in PYTHONPATH=$PYTHONPATH:src. To be a plain client of Spark Connect, unset SPARK_CONNECT_USER_AGENT.",
        ))
    }
}

type Key = (String, String);

/// The sessions of a server.
#[derive(Default)]
pub(super) struct Sessions {
    open: Arc<OpenSessions>,
    closed: Mutex<(HashSet<Key>, VecDeque<Key>)>,
    /// The failed queries of closed sessions. They are kept because a script that exits with its query's error closes
    /// its session.
    failed_queries: Mutex<VecDeque<Query>>,
}

impl Sessions {
    /// Returns the caller's session, and creates it if it is new.
    pub(super) fn of(&self, engine: &Arc<Engine>, caller: &Caller<'_>) -> Result<Arc<ConnectSession>, SparkError> {
        let key = key(caller)?;
        let mut open = self.open.lock();
        let session = match open.get(&key) {
            Some(session) => Arc::clone(session),
            None => {
                caller.check_not_stray_child(engine)?;
                let is_of_ended_run = job_of_user(&key.0).is_some() && engine.job(&key.0).is_none();
                if is_of_ended_run || self.closed.lock().0.contains(&key) {
                    return Err(invalid_handle("SESSION_CLOSED", &key.1, "Session was closed."));
                }
                if caller.observed.is_some_and(|observed| !observed.is_empty()) {
                    return Err(changed(&key.1));
                }
                if open.len() >= SESSIONS_MAX {
                    return Err(SparkError::unsupported(format!("more than {SESSIONS_MAX} sessions")));
                }
                let session = Arc::new(ConnectSession::new(engine.session(&key.0, &key.1), &self.open));
                open.insert(key, Arc::clone(&session));
                session
            }
        };

        drop(open);
        check(&session, caller)?;
        Ok(session)
    }

    /// Restores a session of the previous engine process.
    pub(super) fn restore(&self, engine: &Arc<Engine>, reporter: &Reporter, record: messages::Session, exit: &str) {
        let recovery = Recovery::after(&record, exit);
        self.remember_failed(recovery.lost_queries().iter().cloned());
        let session = ConnectSession {
            server_side_id: record.server_side_id,
            recovery: Mutex::new(recovery),
            ..ConnectSession::new(engine.session(&record.user, &record.id), &self.open)
        };
        for (key, value) in record.settings {
            session.session.conf().insert(key, value);
        }
        recovery::report(&session, reporter);
        self.open.lock().insert((record.user, record.id), Arc::new(session));
    }

    /// Returns the caller's session, which must exist.
    pub(super) fn existing(&self, caller: &Caller<'_>) -> Result<Arc<ConnectSession>, SparkError> {
        let key = key(caller)?;
        let found = self.open.lock().get(&key).cloned();
        match found {
            Some(session) => {
                check(&session, caller)?;
                Ok(session)
            }
            None if self.closed.lock().0.contains(&key) => {
                Err(invalid_handle("SESSION_CLOSED", &key.1, "Session was closed."))
            }
            None => Err(invalid_handle("SESSION_NOT_FOUND", &key.1, "Session not found.")),
        }
    }

    /// Removes a session. Unless `allow_reconnect` is set, later calls with its id fail with SESSION_CLOSED.
    pub(super) fn close(
        &self,
        caller: &Caller<'_>,
        allow_reconnect: bool,
    ) -> Result<Option<Arc<ConnectSession>>, SparkError> {
        let key = key(caller)?;
        let session = self.open.lock().remove(&key);
        if let Some(session) = &session {
            self.remember_failed_queries(session);
        }
        if !allow_reconnect {
            self.remember_closed(key);
        }
        Ok(session)
    }

    fn remember_closed(&self, key: Key) {
        let mut closed = self.closed.lock();
        if closed.0.insert(key.clone()) {
            closed.1.push_back(key);
        }
        if closed.1.len() > CLOSED_SESSIONS_MAX
            && let Some(oldest) = closed.1.pop_front()
        {
            closed.0.remove(&oldest);
        }
    }

    fn remember_failed_queries(&self, session: &ConnectSession) {
        // A job shows its own failure.
        if session.session.job().is_none() {
            self.remember_failed(described(&session.session).into_iter().filter(|query| query.error.is_some()));
        }
    }

    fn remember_failed(&self, queries: impl Iterator<Item = Query>) {
        let mut failed = self.failed_queries.lock();
        for query in queries {
            failed.retain(|earlier| earlier.id != query.id);
            failed.push_back(query);
        }
        let excess = failed.len().saturating_sub(FAILED_QUERIES_MAX);
        failed.drain(..excess);
    }

    /// The failed queries of closed sessions, oldest first.
    pub(super) fn failed_queries(&self) -> Vec<Query> {
        self.failed_queries.lock().iter().cloned().collect()
    }

    /// Clones a session under a new id.
    pub(super) fn copy(
        &self,
        engine: &Arc<Engine>,
        of: &ConnectSession,
        id: &str,
    ) -> Result<Arc<ConnectSession>, SparkError> {
        let key = (of.session.user().to_owned(), id.to_owned());
        let mut open = self.open.lock();
        if open.contains_key(&key) || self.closed.lock().0.contains(&key) {
            return Err(SparkError::new(
                andiron_engine::Exception::Spark,
                "INVALID_CLONE_SESSION_REQUEST.TARGET_SESSION_ID_ALREADY_EXISTS",
                "42K04",
                format!(
                    "Invalid session clone request. Cannot clone session because the target session ID {id} already exists."
                ),
            ));
        }

        let copy = ConnectSession::new(engine.clone_session(&of.session, id), &self.open);
        *copy.version.lock() = of.version();
        copy.artifacts.lock().clone_from(&of.artifacts.lock());
        let copy = Arc::new(copy);
        open.insert(key, Arc::clone(&copy));
        Ok(copy)
    }

    pub(super) fn all(&self) -> Vec<Arc<ConnectSession>> {
        self.open.lock().values().cloned().collect()
    }

    pub(super) fn take_of_user(&self, user: &str) -> Vec<Arc<ConnectSession>> {
        self.open.lock().extract_if(|(of, _), _| of == user).map(|(_, session)| session).collect()
    }

    pub(super) fn take_idle(&self) -> Vec<(Key, Arc<ConnectSession>)> {
        let now = Instant::now();
        let idle: Vec<_> = self.open.lock().extract_if(|_, session| session.is_idle(now)).collect();
        for (key, session) in &idle {
            self.remember_failed_queries(session);
            self.remember_closed(key.clone());
        }
        idle
    }
}

fn key(caller: &Caller<'_>) -> Result<Key, SparkError> {
    if Uuid::parse_str(caller.session_id).is_err() {
        return Err(invalid_handle(
            "FORMAT",
            caller.session_id,
            "Handle must be an UUID string of the format '00112233-4455-6677-8899-aabbccddeeff'",
        ));
    }
    let user = caller.user.map_or("", |user| user.user_id.as_str());
    Ok((user.to_owned(), caller.session_id.to_owned()))
}

fn check(session: &ConnectSession, caller: &Caller<'_>) -> Result<(), SparkError> {
    if let Some(observed) = caller.observed
        && !observed.is_empty()
        && observed != session.server_side_id
    {
        return Err(changed(caller.session_id));
    }
    session.record_use(caller);
    Ok(())
}

fn changed(id: &str) -> SparkError {
    invalid_handle("SESSION_CHANGED", id, "The existing Spark server driver instance has restarted. Please reconnect.")
}

/// A text of a session as other clients may see it.
pub(super) fn without_secrets(session: &Session, text: String) -> String {
    match session.job() {
        Some(job) => job.without_secrets(text),
        None => text,
    }
}

/// Describes the running and terminated queries of a session.
pub(super) fn described(session: &Session) -> Vec<Query> {
    let expectation = |((dataset, name), violations)| Expectation { dataset, name, violations };
    let query = |query: &Arc<StreamingQuery>| Query {
        id: query.id().to_owned(),
        run_id: query.run_id().to_owned(),
        name: query.name().map(str::to_owned),
        user: session.user().to_owned(),
        session_id: session.id().to_owned(),
        started_ms: query.started_ms(),
        is_active: query.is_active(),
        message: without_secrets(session, query.status().message),
        error: query.exception().map(|failure| without_secrets(session, failure.cause.to_string())),
        last_progress_json: query.last_progress(),
        sources: query.descriptions().sources.clone(),
        sink: query.descriptions().sink.clone(),
        sink_topic: query.descriptions().sink_topic.clone(),
        endpoints_json: serde_json::json!(query.endpoints()).to_string(),
        expectations: query.violations().into_iter().map(expectation).collect(),
    };
    session.queries().all().iter().map(query).collect()
}
