//! The resolver's view of a client session: settings, a catalog, registered functions, and a way to run plans.

use std::ops::Deref;
use std::sync::Arc;

use andiron_catalog::{CatalogSession, SharedState};
use andiron_codecs::registry::RegistryClients;
use andiron_connector_api::connector::{Capability, Connector, Pending, StatementContext};
use andiron_connector_api::formats::python::Python;
use andiron_plan::spec::{CatalogOperation, PythonUdf, Relation};
use andiron_planner::read_set::ReadSet;
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_python::UserCode;
use andiron_values::conf::Settings;
use andiron_values::{SparkError, settings};
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;

use crate::kept::{Frame, FrameState, Kept, KeptRelations, Lookups};

/// Runs plans. Some relations need that while they are resolved: a pivot without values, `show`, a recursive query.
pub trait PlanRunner: Send + Sync {
    fn context(&self) -> &SessionContext;

    /// The runner of the same session that has only the necessary rules.
    fn without_optimizer(&self) -> &dyn PlanRunner;

    /// The number of partitions of a plan that run concurrently.
    fn partitions(&self) -> usize;

    fn physical_plan<'a>(&'a self, rows: &'a Resolved, reads: &'a ReadSet) -> Pending<'a, Arc<dyn ExecutionPlan>>;

    /// Runs a relation, partition after partition. The batches have the user's column names and the engine's types.
    fn run<'a>(&'a self, rows: &'a Resolved, reads: &'a ReadSet) -> Pending<'a, BatchStream>;

    /// Runs a call of `spark.catalog`, which clients send as a relation, and returns its result.
    fn run_catalog_operation<'a>(
        &'a self,
        session: &'a ResolverSession,
        operation: &'a CatalogOperation,
    ) -> Pending<'a, Relation>;
}

/// The state in which names are resolved. Clones share their settings and their catalog.
#[derive(Clone)]
pub struct ResolverSession {
    user: String,
    id: String,
    names: Arc<CatalogSession>,
    statement: StatementContext,
    kept: Arc<KeptRelations>,
    /// Within a DataFrame: the state of its making, which `names` is made of, and the names of the action.
    made: Option<(Arc<FrameState>, Arc<CatalogSession>)>,
    lookups: Option<Arc<Lookups>>,
    user_code: UserCode,
    registry_clients: Arc<RegistryClients>,
    runner: Arc<dyn PlanRunner>,
}

impl ResolverSession {
    pub fn new(
        user: &str,
        id: &str,
        shared: Arc<SharedState>,
        user_code: UserCode,
        runner: Arc<dyn PlanRunner>,
    ) -> Self {
        Self {
            user: user.to_owned(),
            id: id.to_owned(),
            names: Arc::new(CatalogSession::new(shared, user)),
            statement: StatementContext::default(),
            kept: Arc::default(),
            made: None,
            lookups: None,
            user_code,
            registry_clients: Arc::default(),
            runner,
        }
    }

    /// Copies settings, catalog and functions for another session of the same user.
    pub fn cloned_as(&self, id: &str, runner: Arc<dyn PlanRunner>) -> Self {
        let kept = Arc::new(self.kept.for_copy());
        let user_code = self.user_code.copied();
        Self { id: id.to_owned(), runner, kept, user_code, ..self.with_names(self.names.for_other_session()) }
    }

    /// The same session with fixed settings, which later changes by the client do not affect.
    pub fn with_settings(&self, settings: &Settings) -> Self {
        self.with_names(self.names.with_settings(settings))
    }

    /// The same session for the text of a stored definition.
    pub(crate) fn for_stored_text(&self) -> Self {
        let conf = self.names.conf().clone();
        conf.insert(andiron_values::settings::STORED_TEXT.key, "true");
        self.with_names(self.names.with_conf(conf))
    }

    fn with_names(&self, names: CatalogSession) -> Self {
        Self { names: Arc::new(names), ..self.clone() }
    }

    /// The same session as a DataFrame sees it.
    pub(crate) fn as_of(&self, frame: &Frame) -> Self {
        let action = Arc::clone(self.made.as_ref().map_or(&self.names, |(_, action)| action));
        let names = frame.state.names(action.conf());
        let lookups = match frame.kept.as_deref() {
            Some(Kept::Names(lookups)) => Some(Arc::clone(lookups)),
            _ => None,
        };
        Self { made: Some((Arc::clone(&frame.state), action)), lookups, ..self.with_names(names) }
    }

    pub(crate) fn is_in(&self, state: &Arc<FrameState>) -> bool {
        match &self.made {
            Some((own, _)) => Arc::ptr_eq(own, state),
            None => state.is_that_of(self, &self.user_code),
        }
    }

    /// The session as it is now, also within a DataFrame that was made earlier.
    pub(crate) fn at_action(&self) -> &CatalogSession {
        self.made.as_ref().map_or(&self.names, |(_, action)| action)
    }

    /// The same session, in which permanent objects stay as they are first found.
    pub(crate) fn with_lookups(&self, lookups: &Arc<Lookups>) -> Self {
        Self { lookups: Some(Arc::clone(lookups)), ..self.clone() }
    }

    pub(crate) fn lookups(&self) -> Option<&Lookups> {
        self.lookups.as_deref()
    }

    /// A micro-batch or a checkpoint. The state of a DataFrame has none, or it would keep their rows.
    pub(crate) fn remembered(&self, relation_id: &str) -> Option<Resolved> {
        self.catalog().remembered(relation_id).or_else(|| self.at_action().catalog().remembered(relation_id))
    }

    /// A registered function of Python. `name` is in lower case.
    pub(crate) fn python_function(&self, name: &str, is_table: bool) -> Option<PythonUdf> {
        match &self.made {
            Some((state, _)) => state.function(name, is_table),
            None if is_table => self.user_code.table_function(name),
            None => self.user_code.function(name),
        }
    }

    /// The same session while it runs one statement.
    pub fn with_statement(&self, statement: StatementContext) -> Self {
        Self { statement, ..self.clone() }
    }

    pub fn with_runner(self, runner: Arc<dyn PlanRunner>) -> Self {
        Self { runner, ..self }
    }

    pub fn statement(&self) -> &StatementContext {
        &self.statement
    }

    pub fn user(&self) -> &str {
        &self.user
    }

    /// The id that the client chose.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The connector of `format(name)`, which may be a data source in Python.
    pub fn connector(&self, name: &str, capability: Capability) -> Result<&'static dyn Connector, SparkError> {
        self.user_code.data_source(name).map_or_else(|| self.connectors().get(name, capability), |_| Ok(&Python))
    }

    /// The functions and files that the client's programs registered.
    pub fn user_code(&self) -> &UserCode {
        &self.user_code
    }

    pub(crate) fn kept(&self) -> &KeptRelations {
        &self.kept
    }

    pub fn registry_clients(&self) -> &RegistryClients {
        &self.registry_clients
    }

    pub fn runner(&self) -> &dyn PlanRunner {
        if self.conf().value(settings::OPTIMIZER) { &*self.runner } else { self.runner.without_optimizer() }
    }

    pub fn physical_plan<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Arc<dyn ExecutionPlan>> {
        self.runner().physical_plan(rows, self.statement.reads())
    }

    /// See [`PlanRunner::run`].
    pub fn run<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, BatchStream> {
        self.runner().run(rows, self.statement.reads())
    }

    /// Whether the session has temporary views, cached relations, registered functions or a non-default current
    /// database.
    pub fn has_state(&self) -> bool {
        !self.catalog().is_initial() || self.user_code.has_functions()
    }
}

impl Deref for ResolverSession {
    type Target = CatalogSession;

    fn deref(&self) -> &CatalogSession {
        &self.names
    }
}
