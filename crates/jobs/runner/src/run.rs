//! A run as the engine sees it: the settings, lease and log of all sessions of one user.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{ConnectorSession, Connectors};
use andiron_connector_api::kafka_access::add_aws_variables;
use andiron_engine::conf::{Conf, Settings};
use andiron_engine::job::{JobLease, JobRun, QueryMemory, StartedQuery, is_shared};
use andiron_engine::query::StreamingQuery;
use andiron_engine::settings::{self, Definition as Setting};
use andiron_engine::{Exception, Options, Session, SparkError};
use andiron_jobs::agent::Permission;
use andiron_jobs::api::{JobError, session_user};
use andiron_jobs::definition::{Definition, Program};
use andiron_jobs::heartbeat::RunId;
use andiron_jobs::job::{Position, Query};
use andiron_kafka_connector::table::client_properties;
use andiron_python::{Launcher, interpreter};
use andiron_secret::Secret;
use andiron_values::datetime::now_ms;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::checkpoints::Checkpoints;
use crate::limits::LOCAL_PATHS_MAX;
use crate::memory::MemoryLimits;
use crate::packages::Packages;
use crate::secrets::{Redactor, new_token};
use crate::shared::Shared;
use crate::started::StartedQueries;

/// A process with this variable belongs to a run, and is killed when that ends.
pub(crate) const RUN_VARIABLE: &str = "ANDIRON_JOB_RUN";

/// Tells the script and its workers the folder of the unpacked archives.
const ARCHIVES_VARIABLE: &str = "ANDIRON_JOB_ARCHIVES";

/// Followed by a variable's name, it asks Spark on Kubernetes to fill that variable from a secret.
const KUBERNETES_SECRET_PREFIX: &str = "spark.kubernetes.driver.secretKeyRef.";

pub(crate) struct Run {
    pub(crate) shared: Arc<Shared>,
    pub(crate) id: RunId,
    pub(crate) user: String,
    pub(crate) started: Mutex<StartedQueries>,
    /// Empty for a version on trial.
    pub(crate) earlier_queries: Mutex<Vec<Query>>,
    /// Set for a script or a mirror.
    pub(crate) checkpoints: Mutex<Option<Checkpoints>>,
    /// With its references replaced.
    pub(crate) definition: Definition,
    /// Where the files of a script are.
    pub(crate) folder: PathBuf,
    pub(crate) limits: MemoryLimits,
    memory: Option<QueryMemory>,
    session_settings: Settings,
    token: Secret,
    /// The secrets that its definition has or refers to, without those that it only inherits from the node.
    own_secrets: Vec<String>,
    pub(crate) redactor: Redactor,
    is_closed: watch::Sender<bool>,
}

impl Run {
    /// Resolves and checks the settings.
    pub(crate) async fn new(shared: &Arc<Shared>, id: RunId, mut definition: Definition) -> Result<Arc<Run>, JobError> {
        let secrets = shared.options.server.resolve(&id.job, &mut definition).await?;
        let mut redactor = Redactor::new(&secrets);
        let values = Vec::from_iter(definition.configurable().map(|(_, value)| value.clone()));
        let own_secrets =
            Vec::from_iter(secrets.into_iter().filter(|secret| values.iter().any(|it| it.contains(secret))));
        let session_settings = session_settings(&definition);
        let session_settings = session_settings.map_err(|error| JobError::Invalid(redactor.hide(error.to_string())))?;
        let folder = std::path::absolute(shared.options.dir.join(&id.job));
        let folder = folder.map_err(|error| JobError::Failed(format!("cannot use andiron.jobs.dir: {error}")))?;
        let limits = MemoryLimits::of(&definition).map_err(|reason| JobError::Invalid(redactor.hide(reason)))?;
        let memory = limits.query_bytes.map(|bytes| shared.options.engine.memory().for_job(&id.job, bytes));
        let shared = Arc::clone(shared);
        let user = session_user(&id.job, id.epoch);
        let token = new_token(&user);
        redactor.add(token.expose().rsplit(':').next().unwrap_or_default());
        let is_closed = watch::Sender::new(false);
        let started = Mutex::default();
        let checkpoints = Mutex::default();
        Ok(Arc::new(Run {
            shared,
            id,
            user,
            started,
            earlier_queries: Mutex::default(),
            checkpoints,
            definition,
            folder,
            limits,
            memory,
            session_settings,
            token,
            own_secrets,
            redactor,
            is_closed,
        }))
    }

    /// Admits its token and the sessions of its user until [`Run::close`].
    pub(crate) fn open(self: &Arc<Run>) {
        self.shared.options.engine.set_job(&self.user, Some(Arc::clone(self) as _));
    }

    pub(crate) async fn close(&self) {
        self.shared.options.engine.set_job(&self.user, None);
        self.shared.options.sessions.close(&self.user).await;
        self.is_closed.send_replace(true);
    }

    pub(crate) fn session(&self) -> Result<Arc<Session>, SparkError> {
        self.shared.options.sessions.open(&self.user)
    }

    /// The properties of the client with which its sessions read the table of a topic with these options.
    pub(crate) fn client_properties(&self, options: &Options) -> Result<Vec<(String, String)>, SparkError> {
        let session = self.session()?;
        let of_server = &session.shared().table_options;
        let mut properties = client_properties(session.for_connectors(), of_server, options);
        add_aws_variables(&mut properties, session.conf());
        Ok(properties.into_iter().collect())
    }

    /// Running and ended ones.
    pub(crate) fn queries(&self) -> Vec<Arc<StreamingQuery>> {
        self.shared.options.sessions.of(&self.user).iter().flat_map(|session| session.queries().all()).collect()
    }

    /// The URL by which its clients reach this engine.
    pub(crate) fn connect_url(&self) -> String {
        let url = self.shared.options.engine.connect_url(Some(self)).unwrap_or_default();
        format!("{url}{}user_id={}", if url.contains(';') { ";" } else { "/;" }, self.user)
    }

    /// The value of [`RUN_VARIABLE`]. The random part comes last, so that no mark is the beginning of another.
    pub(crate) fn process_mark(&self) -> String {
        format!("{}:{}", self.user, self.shared.options.member.incarnation)
    }

    pub(crate) fn given_variables(&self) -> BTreeMap<String, String> {
        let given = self.definition.settings.iter().filter_map(|(key, value)| {
            Some((
                andiron_store::VARIABLE_PREFIXES.iter().find_map(|prefix| key.strip_prefix(prefix))?.to_owned(),
                value.clone(),
            ))
        });
        given.collect()
    }

    /// The variable PATH with the programs of its packages first, as in an activated environment.
    fn search_path(&self) -> Option<(String, String)> {
        let python = self.packages().python()?;
        let inherited = self.given_variables().remove("PATH").or_else(|| std::env::var("PATH").ok())?;
        Some(("PATH".to_owned(), format!("{}:{inherited}", python.parent()?.display())))
    }

    pub(crate) fn packages(&self) -> Packages<'_> {
        Packages { definition: &self.definition, folder: &self.folder }
    }

    pub(crate) fn report_ready(&self) {
        self.shared.report(|agent| agent.ready(&self.id));
    }
}

/// Fails for a value that is invalid or not supported. Of the static settings, a job has only its own warehouse.
fn session_settings(definition: &Definition) -> Result<Settings, SparkError> {
    let given = &definition.settings;
    if !matches!(definition.program, Program::Python(_)) {
        check_without_launch(given)?;
    }
    let conf = Conf::default();
    let of_hive = || given.get("spark.hadoop.hive.metastore.warehouse.dir");
    if let Some(directory) = given.get(settings::WAREHOUSE_DIR.key).or_else(of_hive) {
        conf.set(settings::BUILDER_WAREHOUSE_DIR.key, directory)?;
        conf.insert(settings::WAREHOUSE_DIR.key, directory);
    }
    for (key, value) in given {
        if Setting::find(key).is_none_or(|setting| setting.check_modifiable().is_ok()) {
            conf.set(key, value)?;
        }
    }
    Ok(conf.all())
}

/// Fails for the settings of a mirror or pipeline that only the launch of a script can resolve.
fn check_without_launch(given: &Settings) -> Result<(), SparkError> {
    for (key, value) in given {
        if let Some(setting) = Setting::find(key) {
            setting.check_references(value)?;
        }
        // Without that variable, the job would silently use the credentials of its node.
        if let Some(name) = key.strip_prefix(KUBERNETES_SECRET_PREFIX).filter(|name| name.starts_with("AWS_"))
            && std::env::var_os(name).is_none()
            && !given.contains_key("spark.hadoop.fs.s3a.access.key")
        {
            return Err(SparkError::unsupported(format!("the setting {key}; set the variable {name} on the node")));
        }
    }
    Ok(())
}

impl Run {
    /// The paths as they are, or the shared folders that have them if they are many or not in their shortest form.
    fn shared_folders(&self, paths: BTreeSet<String>) -> BTreeSet<String> {
        let is_many = paths.len() > LOCAL_PATHS_MAX;
        let stored = |text: String| {
            let path = Path::new(&text);
            let mut folders = self.shared.options.shared_paths.iter();
            let folder = folders.find(|folder| is_shared(std::slice::from_ref(folder), path));
            let is_plain = path.is_absolute() && !path.components().any(|part| part == Component::ParentDir);
            folder.filter(|_| is_many || !is_plain).map_or_else(|| text.clone(), |folder| folder.display().to_string())
        };
        paths.into_iter().map(stored).collect()
    }
}

impl JobLease for Run {
    fn check(&self) -> BoxFuture<'_, Result<(), SparkError>> {
        Box::pin(async move {
            let mut answered = self.shared.answered.subscribe();
            loop {
                let permission = self.shared.agent.lock().permission(&self.id, self.shared.now());
                match permission {
                    Permission::Granted => return Ok(()),
                    Permission::Pending => drop(answered.changed().await),
                    Permission::Revoked => break,
                }
            }
            // The caller is about to be cancelled, and an error would be logged as its failure.
            let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
            let message = format!("This run of the job {} has ended, and may no longer write.", self.id.job);
            Err(SparkError::new(Exception::Spark, "JOB_RUN_ENDED", "57014", message))
        })
    }

    fn print(&self, text: &str) {
        let text = self.without_secrets(text.to_owned());
        let time_ms = now_ms();
        let mut agent = self.shared.agent.lock();
        text.split('\n').for_each(|line| agent.print(&self.id, time_ms, line.to_owned()));
    }
}

impl JobRun for Run {
    fn settings(&self) -> &Settings {
        &self.session_settings
    }

    fn token(&self) -> &str {
        self.token.expose()
    }

    fn without_secrets(&self, text: String) -> String {
        self.redactor.hide(text)
    }

    fn own_secrets(&self) -> &[String] {
        &self.own_secrets
    }

    fn is_shared(&self, path: &Path) -> bool {
        is_shared(&self.shared.options.shared_paths, path)
    }

    fn register(&self, mut query: Query) {
        query.is_shared &= self.packages().paths_on_node().all(|path| self.is_shared(path));
        query.local_paths.extend(self.packages().paths_on_node().map(|path| path.display().to_string()));
        query.local_paths = if query.is_shared { self.shared_folders(query.local_paths) } else { BTreeSet::new() };
        if let Some(checkpoints) = &mut *self.checkpoints.lock() {
            checkpoints.add(&query);
        }
        self.shared.report(|agent| agent.register(&self.id, query));
    }

    fn set_positions(&self, checkpoint: &str, positions: Vec<Position>) {
        self.shared.agent.lock().set_positions(&self.id, checkpoint, positions);
    }

    fn await_topics(&self, topics: Vec<String>) {
        self.shared.report(|agent| agent.await_topics(&self.id, topics));
    }

    fn set_has_batches(&self, checkpoint: &str) {
        self.shared.report(|agent| agent.set_has_batches(&self.id, checkpoint));
    }

    fn claim(&self, checkpoint: &str, query_id: &str) {
        self.shared.report(|agent| agent.claim(&self.id, checkpoint, query_id));
    }

    fn announce(&self, write: String) -> BoxFuture<'_, Result<(), SparkError>> {
        let write = self.without_secrets(write);
        if !self.shared.agent.lock().announce(&self.id, &write) {
            return Box::pin(async { Ok(()) });
        }
        self.shared.news.notify_one();
        self.check()
    }

    fn lost_query(&self, query: &Query, path: &str) -> Option<Query> {
        let has_failed = self.started.lock().has_failed(&query.checkpoint);
        self.checkpoints.lock().as_ref()?.lost(query, path, has_failed).cloned()
    }

    fn is_trial(&self) -> bool {
        self.shared.agent.lock().is_trial(&self.id)
    }

    fn earlier_queries(&self) -> Vec<Query> {
        self.earlier_queries.lock().clone()
    }

    fn check_function<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        connectors: Connectors,
        checkpoint: &'a CheckpointStore,
        query_id: &'a str,
    ) -> BoxFuture<'a, Result<Option<SparkError>, SparkError>> {
        Box::pin(crate::rewind::outdated::check_function(session, connectors, checkpoint, query_id))
    }

    fn watch(&self, started: StartedQuery<'_>) -> Result<(), SparkError> {
        let errors = self.started.lock().add(started)?;
        for error in errors {
            self.print(&format!("WARNING: a new query takes the place of one that failed: {error}"));
        }
        Ok(())
    }

    fn launcher(&self) -> Launcher {
        let packages = self.packages();
        let archives = packages.archives_folder().map(|it| (ARCHIVES_VARIABLE.to_owned(), it.display().to_string()));
        let mark = (RUN_VARIABLE.to_owned(), self.process_mark());
        let variables = archives.into_iter().chain(self.search_path()).chain([mark]).collect();
        Launcher { python: packages.python().map_or_else(interpreter, Into::into), variables }
    }

    fn memory(&self) -> Option<&QueryMemory> {
        self.memory.as_ref()
    }

    /// Workers have neither its packages nor its limits.
    fn uses_workers(&self) -> bool {
        self.packages().is_empty() && self.limits.query_bytes.or(self.limits.python_bytes).is_none()
    }
}
