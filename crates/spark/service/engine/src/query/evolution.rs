//! The writer's option `schemaEvolution`: a query is resolved again when a subject that it reads has a new version.
//! A mirror is also resolved again before its first batch, and each time with the columns that its table has.
//! It is resolved again too when its source finds new columns in the records of a batch.

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::{Connector, EvolvingSource, Pending};
use andiron_functions::scalar::bound::{Binding, BoundCall};
use andiron_functions::scalar::dead_letters::DECODERS;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_tables::mirror::SCHEMA_EVOLUTION;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::{Options, SparkError};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use serde_json::Value;

use crate::hooks::{NextBatch, PlannedSource, Replanner};

pub(super) struct Evolution {
    relation: Relation,
    /// Whether the query writes the table of a topic as it is, and wants to lose no record.
    is_mirror: bool,
    /// The calls whose type depends on a subject.
    calls: Vec<BoundCall>,
    /// The latest version for each call that the plan is known to cover. None until a mirror has its table's columns.
    versions: Option<Vec<Option<Value>>>,
}

impl Evolution {
    /// Whether the writer has the option. Fails if the query cannot be resolved again.
    pub fn is_wanted(options: &Options, sink: &dyn Connector, rows: &Resolved) -> Result<bool, SparkError> {
        if !options.value(SCHEMA_EVOLUTION)? {
            return Ok(false);
        }
        // State has the types with which the query started.
        let is_other = |node: &LogicalPlan| {
            Ok(!matches!(node, LogicalPlan::TableScan(_) | LogicalPlan::Projection(_) | LogicalPlan::Filter(_)))
        };
        if sink.table_format().is_none() || rows.plan.exists(is_other)? {
            let what = format!(
                "the option `{SCHEMA_EVOLUTION}` for a query that does more than select, filter and write to Delta or Iceberg"
            );
            return Err(SparkError::unsupported(what));
        }
        Ok(true)
    }

    pub fn new(relation: &Relation, rows: &Resolved, sources: &mut [PlannedSource]) -> Result<Self, SparkError> {
        let is_mirror = match (&relation.node, evolving(sources)) {
            (RelationNode::ReadTable { options, .. }, Some(source)) => {
                source.follows_sink(&Options::new(options.iter().cloned()))
            }
            _ => false,
        };
        let calls = versioned_calls(rows, is_mirror)?;
        let versions = (!is_mirror).then(|| calls.iter().map(|call| call.binding.latest_version.clone()).collect());
        Ok(Self { relation: relation.clone(), is_mirror, calls, versions })
    }

    /// Asks the registry.
    fn latest_versions(&self, session: &ResolverSession) -> Result<Vec<Option<Value>>, SparkError> {
        let latest = |call: &BoundCall| {
            let mut binding = Binding::clone(&call.binding);
            binding.latest_version = None;
            let current = BoundCall::bind(binding, session.registry_clients(), session.user_code())?;
            Ok(current.binding.latest_version.clone())
        };
        self.calls.iter().map(latest).collect()
    }

    /// The batch's offsets are chosen, so the schemas of all its records are registered.
    async fn evolve(&mut self, batch: NextBatch<'_>) -> Result<Option<Resolved>, SparkError> {
        let session = batch.session;
        let mut mirrored = if self.is_mirror { evolving(batch.sources) } else { None };
        if let (Some(source), [start], [Some(end)]) = (&mut mirrored, batch.start, batch.end)
            && source.has_new_columns(session, start.as_deref(), end).await?
        {
            self.versions = None;
        }

        // They are asked for first, because a version may be registered while the query is resolved.
        let versions = self.latest_versions(session)?;
        if self.versions.as_ref() == Some(&versions) {
            return Ok(None);
        }
        if let (Some(source), RelationNode::ReadTable { options, .. }) = (mirrored, &mut self.relation.node) {
            let columns = batch.sink.stored_schema().await?;
            source.fit_options(options, columns);
        }

        let rows = andiron_analyzer::resolve::stored(session, &self.relation).await?;
        let rows = session.connectors().push_into_sources(rows)?;
        set_leaves(batch.sources, &rows)?;
        if self.versions.replace(versions).is_some() {
            tracing::info!(
                id = batch.query_id,
                batch = batch.id,
                "streaming query continues with a new schema version"
            );
        }
        self.calls = versioned_calls(&rows, self.is_mirror)?;
        Ok(Some(rows))
    }
}

impl Replanner for Evolution {
    fn before_batch<'a>(&'a mut self, batch: NextBatch<'a>) -> Pending<'a, Option<Resolved>> {
        Box::pin(self.evolve(batch))
    }
}

/// A query that only selects and filters has one source.
fn evolving(sources: &mut [PlannedSource]) -> Option<&mut dyn EvolvingSource> {
    sources.first_mut()?.source.evolving()
}

fn set_leaves(sources: &mut [PlannedSource], rows: &Resolved) -> Result<(), SparkError> {
    for (planned, leaf) in sources.iter_mut().zip(rows.streaming_sources()) {
        if leaf.id == planned.leaf.id {
            return Err(SparkError::unsupported(format!(
                "the option `{SCHEMA_EVOLUTION}` for a query of a temporary view"
            )));
        }
        if let Some(source) = planned.source.evolving() {
            source.set_leaf(&leaf);
        }
        planned.leaf = leaf;
    }
    Ok(())
}

/// A mirror also follows a subject that does not exist yet.
fn versioned_calls(rows: &Resolved, is_mirror: bool) -> Result<Vec<BoundCall>, SparkError> {
    let mut calls = Vec::new();
    let mut visit = |expr: &Expr| {
        if let Expr::ScalarFunction(function) = expr
            && let Some(ScalarKernel::Bound(call)) = SparkFunction::kernel_of(function)
            && DECODERS.contains(&function.name())
            && (is_mirror || call.binding.latest_version.is_some())
        {
            calls.push(call.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    };
    rows.plan.apply(|node| node.apply_exprs(|expr| expr.apply(&mut visit)))?;
    Ok(calls)
}
