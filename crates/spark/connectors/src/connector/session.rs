//! What a connector may ask of the session that calls it. The resolver, a layer above, implements it.

use std::sync::Arc;

use andiron_plan::spec::{Expr, Relation, RelationNode};
use datafusion::catalog::TableProvider;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::StreamExt;
use tokio::task::JoinSet;

use super::Pending;
use crate::conf::Conf;
use crate::kafka_access::KafkaConnector;
use crate::resolved::BatchStream;
use crate::{Resolved, SparkError};

/// Settings, and the means to resolve and run plans.
pub trait ConnectorSession: Send + Sync + 'static {
    fn conf(&self) -> &Conf;

    fn context(&self) -> &SessionContext;

    /// How many partitions of a plan run side by side.
    fn partitions(&self) -> usize;

    fn kafka(&self) -> Arc<dyn KafkaConnector>;

    /// Resolves a relation in which `CachedRemoteRelation` may refer to `inputs` by their ids.
    fn resolve_with<'a>(&'a self, inputs: Vec<(String, Resolved)>, relation: &'a Relation) -> Pending<'a, Resolved>;

    /// Makes a relation of a table. Columns beyond `names` keep the table's names.
    fn table(&self, table: Arc<dyn TableProvider>, names: &[String]) -> Result<Resolved, SparkError>;

    /// Prints an expression as Spark does in messages.
    fn expression_text(&self, expr: &Expr) -> String;

    /// Creates or replaces a temporary view.
    fn replace_view(&self, name: &str, rows: Resolved) -> Result<(), SparkError>;

    fn physical_plan<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Arc<dyn ExecutionPlan>>;

    /// Runs a relation, partition after partition.
    fn run<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, BatchStream>;

    /// Runs a relation, with one stream for each partition.
    fn run_partitioned<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Vec<BatchStream>>;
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

/// Runs a relation whose rows are not needed, its partitions side by side: how many there were.
pub async fn count_rows(session: &dyn ConnectorSession, rows: &Resolved) -> Result<i64, SparkError> {
    let mut tasks = JoinSet::new();
    for mut stream in session.run_partitioned(rows).await? {
        tasks.spawn(async move {
            let mut rows = 0;
            while let Some(batch) = stream.next().await {
                rows += batch?.num_rows() as i64;
            }
            Ok::<_, SparkError>(rows)
        });
    }
    let mut rows = 0;
    while let Some(done) = tasks.join_next().await {
        rows += done.map_err(|e| SparkError::internal(format!("a task of the query ended: {e}")))??;
    }
    Ok(rows)
}
