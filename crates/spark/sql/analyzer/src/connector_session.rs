//! Resolves relations for the engine and for connectors.

use std::hash::RandomState;
use std::sync::Arc;

use andiron_catalog::CatalogSession;
use andiron_catalog::bindings::BindingSession;
use andiron_connector_api::connector::{ConnectorSession, Pending, StatementContext};
use andiron_connector_api::kafka_access::{KafkaConnector, for_session};
use andiron_plan::spec::{Expr, GroupKind, Relation, RelationNode, StructType};
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_python::UserCode;
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};
use datafusion::catalog::TableProvider;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;

use crate::kept::Kept;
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

    /// Returns the schema of a relation, and keeps its seeds and what its names mean for all later plans with its plan id.
    pub fn keep<'a>(&'a self, relation: &'a Relation) -> Pending<'a, StructType> {
        Box::pin(async move {
            let finds_columns = match &relation.node {
                RelationNode::ReadSource(_) | RelationNode::Parse { .. } => true,
                RelationNode::Aggregate(aggregate) => matches!(aggregate.kind, GroupKind::Pivot { .. }),
                _ => false,
            };
            let (rows, sources) = if finds_columns {
                resolve::keyed(self, relation).await.map(|(rows, key)| (rows, key.sources))?
            } else {
                (self.resolve(relation).await?, Vec::new())
            };
            let schema = rows.schema()?;

            if let Some(plan_id) = relation.plan_id {
                let kept = if finds_columns && !rows.is_streaming() {
                    Kept::Rows(rows.with_seeds(&RandomState::new())?, sources)
                } else {
                    Kept::Names(self.snapshot(), RandomState::new())
                };
                self.kept().insert(plan_id, kept);
            }
            Ok(schema)
        })
    }

    /// Forgets a relation that [`Self::keep`] has kept.
    pub fn release(&self, plan_id: i64) {
        self.kept().remove(plan_id);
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

            let resolved = self.resolve(relation).await;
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

    fn physical_plan<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Arc<dyn ExecutionPlan>> {
        self.physical_plan(rows)
    }

    fn run<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, BatchStream> {
        self.run(rows)
    }
}
