//! The session as a connector uses it. The resolver, a layer above, implements it.

use std::sync::Arc;

use andiron_plan::spec::{Expr, Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_planner::resolved::BatchStream;
use andiron_python::UserCode;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use datafusion::catalog::TableProvider;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;

use super::{Pending, StatementContext};
use crate::kafka_access::KafkaConnector;

/// Settings, and the means to resolve and run plans.
pub trait ConnectorSession: Send + Sync + 'static {
    fn conf(&self) -> &Conf;

    fn statement(&self) -> &StatementContext;

    /// The session for a transaction that does not depend on what the statement reads, nor the statement on what it reads.
    fn with_own_reads(&self) -> Box<dyn ConnectorSession>;

    /// The session for the expressions that a table has stored, which may have calls that a new statement may not.
    fn for_stored_text(&self) -> Box<dyn ConnectorSession>;

    fn context(&self) -> &SessionContext;

    /// The number of partitions of a plan that run in parallel.
    fn partitions(&self) -> usize;

    fn kafka(&self) -> Arc<dyn KafkaConnector>;

    fn user_code(&self) -> &UserCode;

    /// Resolves a relation in which `CachedRemoteRelation` may refer to `inputs` by their ids.
    fn resolve_with<'a>(&'a self, inputs: Vec<(String, Resolved)>, relation: &'a Relation) -> Pending<'a, Resolved>;

    /// Wraps a table in a relation. Columns beyond `names` keep the table's names.
    fn table(&self, table: Arc<dyn TableProvider>, names: &[String]) -> Result<Resolved, SparkError>;

    /// Prints an expression as Spark does in messages.
    fn expression_text(&self, expr: &Expr) -> String;

    /// The rows with plain strings, for a table that keeps no collation.
    fn without_collations(&self, rows: Resolved) -> Result<Resolved, SparkError>;

    /// Creates or replaces a temporary view.
    fn replace_view(&self, name: &str, rows: Resolved) -> Result<(), SparkError>;

    /// Lets `CachedRemoteRelation` refer to rows, until [`Self::forget`].
    fn remember(&self, relation_id: &str, rows: Resolved) -> Result<(), SparkError>;

    fn forget(&self, relation_id: &str);

    fn physical_plan<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Arc<dyn ExecutionPlan>>;

    /// Runs a relation, partition after partition.
    fn run<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, BatchStream>;
}

impl dyn ConnectorSession {
    pub fn resolve<'a>(&'a self, relation: &'a Relation) -> Pending<'a, Resolved> {
        self.resolve_with(Vec::new(), relation)
    }

    /// Resolves the relation that `make` builds over rows that are resolved already.
    pub async fn resolved_over(
        &self,
        rows: Resolved,
        make: impl FnOnce(Relation) -> Relation,
    ) -> Result<Resolved, SparkError> {
        self.resolved_over_all([rows], |[rows]| make(rows)).await
    }

    /// Resolves the relation that `make` builds over several that are resolved already.
    pub async fn resolved_over_all<const N: usize>(
        &self,
        rows: [Resolved; N],
        make: impl FnOnce([Relation; N]) -> Relation,
    ) -> Result<Resolved, SparkError> {
        let ids: [String; N] = std::array::from_fn(|_| uuid::Uuid::new_v4().to_string());
        let relation = make(ids.clone().map(|relation_id| RelationNode::CachedRemoteRelation { relation_id }.into()));
        self.resolve_with(ids.into_iter().zip(rows).collect(), &relation).await
    }
}
