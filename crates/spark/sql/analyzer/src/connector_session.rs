//! Resolves relations for the engine and for connectors.

use std::sync::Arc;

use andiron_catalog::CatalogSession;
use andiron_catalog::bindings::BindingSession;
use andiron_connector_api::connector::{ConnectorSession, Pending, StatementContext};
use andiron_connector_api::kafka_access::{KafkaConnector, for_session};
use andiron_plan::PlanError;
use andiron_plan::spec::{Expr, Relation, StructType};
use andiron_plan::sql::Dialect;
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_python::UserCode;
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};
use andiron_values::substitution::substituted;
use datafusion::catalog::TableProvider;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;

use crate::resolve;
use crate::session::ResolverSession;

impl ResolverSession {
    /// Resolves names, types and functions, and opens the sources.
    pub fn resolve<'a>(&'a self, relation: &'a Relation) -> Pending<'a, Resolved> {
        resolve::relation(self, relation)
    }

    /// Resolves the relation that `make` builds on top of an already resolved input.
    pub async fn resolved_over(
        &self,
        rows: Resolved,
        make: impl FnOnce(Relation) -> Relation,
    ) -> Result<Resolved, SparkError> {
        <dyn ConnectorSession>::resolved_over(self, rows, make).await
    }

    pub async fn analyze_schema(&self, relation: &Relation) -> Result<StructType, SparkError> {
        self.resolve(relation).await?.schema()
    }

    /// Gives relations the state that the session has now, in all later plans with their plan ids.
    pub fn note_made(&self, plan_ids: &[i64]) {
        self.kept().add(plan_ids, self, self.user_code());
    }

    /// Forgets relations of [`Self::note_made`].
    pub fn release(&self, plan_ids: &[i64]) {
        self.kept().remove(plan_ids);
    }

    /// How the texts in a relation of [`Self::note_made`] are parsed.
    pub fn dialect_of(&self, plan_id: i64) -> Option<Dialect> {
        Some(self.kept().get(Some(plan_id))?.state.conf().dialect())
    }

    /// Replaces `${key}` with these settings, or else with the present ones.
    pub fn substituted_with(&self, text: &str, settings: &[(String, String)]) -> Result<String, PlanError> {
        let conf = self.conf().clone();
        settings.iter().for_each(|(key, value)| conf.insert(key, value));
        substituted(text, &conf)
    }

    /// Replaces `${key}` with the settings of a relation of [`Self::note_made`], or else with the present ones.
    pub fn substituted(&self, text: &str, plan_id: Option<i64>) -> Result<String, PlanError> {
        match self.kept().get(plan_id) {
            Some(frame) => substituted(text, frame.state.conf()),
            None => substituted(text, self.conf()),
        }
    }

    /// See [`resolve::analyze`].
    pub fn analyze_made<'a>(&'a self, relation: &'a Relation) -> Pending<'a, Vec<String>> {
        resolve::analyze(self, relation)
    }
}

impl BindingSession for ResolverSession {
    fn for_read(&self, settings: &Settings) -> Box<dyn ConnectorSession> {
        Box::new(self.with_settings(settings))
    }
}

impl ConnectorSession for ResolverSession {
    fn conf(&self) -> &Conf {
        CatalogSession::conf(self)
    }

    fn statement(&self) -> &StatementContext {
        self.statement()
    }

    fn with_own_reads(&self) -> Box<dyn ConnectorSession> {
        Box::new(self.with_statement(self.statement().begin()))
    }

    fn for_stored_text(&self) -> Box<dyn ConnectorSession> {
        Box::new(self.for_stored_text())
    }

    fn context(&self) -> &SessionContext {
        self.runner().context()
    }

    fn partitions(&self) -> usize {
        self.runner().partitions()
    }

    fn kafka(&self) -> Arc<dyn KafkaConnector> {
        for_session(Arc::clone(&self.shared().kafka.read()), CatalogSession::conf(self))
    }

    fn user_code(&self) -> &UserCode {
        self.user_code()
    }

    fn resolve_with<'a>(&'a self, inputs: Vec<(String, Resolved)>, relation: &'a Relation) -> Pending<'a, Resolved> {
        Box::pin(async move {
            let mut ids = Vec::with_capacity(inputs.len());
            for (id, rows) in inputs {
                self.catalog().remember(&id, rows)?;
                ids.push(id);
            }

            let resolved = resolve::for_connector(self, relation).await;
            for id in &ids {
                self.catalog().forget(id);
            }
            resolved
        })
    }

    fn table(&self, table: Arc<dyn TableProvider>, names: &[String]) -> Result<Resolved, SparkError> {
        resolve::table(self, table, names)
    }

    fn expression_text(&self, expr: &Expr) -> String {
        resolve::pretty(expr)
    }

    fn without_collations(&self, rows: Resolved) -> Result<Resolved, SparkError> {
        crate::strings::tables::without_collations(rows)
    }

    fn replace_view(&self, name: &str, rows: Resolved) -> Result<(), SparkError> {
        self.catalog().create_view(name, rows, true)
    }

    fn remember(&self, relation_id: &str, rows: Resolved) -> Result<(), SparkError> {
        self.catalog().remember(relation_id, rows)
    }

    fn forget(&self, relation_id: &str) {
        self.catalog().forget(relation_id);
    }

    fn physical_plan<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Arc<dyn ExecutionPlan>> {
        self.physical_plan(rows)
    }

    fn run<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, BatchStream> {
        self.run(rows)
    }
}
