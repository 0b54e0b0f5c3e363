//! The resolver's view of a client session: settings, a catalog, registered functions, and a way to run plans.

use std::ops::Deref;
use std::sync::Arc;

use andiron_catalog::{CatalogSession, SharedState};
use andiron_codecs::registry::RegistryClients;
use andiron_connector_api::connector::{Capability, Connector, Pending, StatementContext};
use andiron_connector_api::formats::python::Python;
use andiron_plan::spec::{CatalogOperation, Relation};
use andiron_planner::read_set::ReadSet;
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_python::UserCode;
use andiron_values::conf::Settings;
use andiron_values::{SparkError, settings};
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;

use crate::kept::KeptRelations;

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
            names: Arc::new(CatalogSession::new(shared)),
            statement: StatementContext::default(),
            kept: Arc::default(),
            user_code,
            registry_clients: Arc::default(),
            runner,
        }
    }

    /// Copies settings and catalog for another session of the same user.
    pub fn cloned_as(&self, id: &str, runner: Arc<dyn PlanRunner>) -> Self {
        Self { id: id.to_owned(), runner, ..self.with_names(self.names.copied()) }
    }

    /// The same session with fixed settings, which later changes by the client do not affect.
    pub fn with_settings(&self, settings: &Settings) -> Self {
        self.with_names(self.names.with_settings(settings))
    }

    pub(crate) fn with_names(&self, names: CatalogSession) -> Self {
        Self { names: Arc::new(names), ..self.clone() }
    }

    /// The same session while it runs one statement.
    pub fn with_statement(&self, statement: StatementContext) -> Self {
        Self { statement, ..self.clone() }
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
