//! The writer's option `schemaEvolution`: a query is resolved again when a subject that it reads has a new version.
//! A mirror is also resolved again before its first batch, and each time with the columns that its table has.
//! One of Debezium's records is resolved again when a batch has new columns, since JSON has no subject.

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::{BoundedRows, Connector};
use andiron_functions::scalar::bound::{Binding, BoundCall};
use andiron_functions::scalar::dead_letters::DECODERS;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_kafka_connector::dead_letters::{self, Check};
use andiron_kafka_connector::table::{TARGET_SCHEMA, debezium};
use andiron_plan::spec::{DataType, Relation, RelationNode, WriteStreamStart};
use andiron_planner::Resolved;
use andiron_streaming::machine::OffsetText;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::{Options, SparkError};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};

use serde_json::Value;

use super::Driver;

const OPTION: &str = "schemaEvolution";

pub(in crate::query) struct Evolution {
    relation: Relation,
    /// Whether the query writes the table of a topic as it is, and wants to lose no record.
    is_mirror: bool,
    /// The calls whose type depends on a subject.
    calls: Vec<BoundCall>,
    /// The latest version for each call that the plan is known to cover. None until a mirror has its table's columns.
    versions: Option<Vec<Option<Value>>>,
    /// The rows of the batch, if they were read for their columns.
    pub(super) read_ahead: Option<BoundedRows>,
}

impl Evolution {
    /// None without the option.
    pub fn new(start: &WriteStreamStart, sink: &dyn Connector, rows: &Resolved) -> Result<Option<Self>, SparkError> {
        if Options::new(start.options.iter().cloned()).bool(OPTION)? != Some(true) {
            return Ok(None);
        }
        // State has the types with which the query started.
        let is_other = |node: &LogicalPlan| {
            Ok(!matches!(node, LogicalPlan::TableScan(_) | LogicalPlan::Projection(_) | LogicalPlan::Filter(_)))
        };
        if sink.table_format().is_none() || rows.plan.exists(is_other)? {
            let what = format!(
                "the option `{OPTION}` for a query that does more than select, filter and write to Delta or Iceberg"
            );
            return Err(SparkError::unsupported(what));
        }
        let is_mirror = matches!(&start.input.node, RelationNode::ReadTable { options, .. } if {
            let options = Options::new(options.iter().cloned());
            options.get(TARGET_SCHEMA).or(options.get(dead_letters::OPTION)).is_some()
        });
        let calls = versioned_calls(rows, is_mirror)?;
        let versions = (!is_mirror).then(|| calls.iter().map(|call| call.binding.latest_version.clone()).collect());
        Ok(Some(Self { relation: start.input.clone(), is_mirror, calls, versions, read_ahead: None }))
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

impl Driver {
    /// Finds the columns that Debezium's records have in a batch.
    pub(super) async fn read_ahead(&mut self, start: &[OffsetText], end: &[OffsetText]) -> Result<(), SparkError> {
        let (Some(evolution), [planned], [start], [Some(end)]) =
            (&mut self.evolution, &mut self.sources[..], start, end)
        else {
            return Ok(());
        };
        let RelationNode::ReadTable { options, .. } = &mut evolution.relation.node else { return Ok(()) };
        if !evolution.is_mirror || planned.leaf.read.options.get(debezium::OPTION) != Some("true") {
            return Ok(());
        }
        let rows = planned.source.rows(&self.start_session, start.as_deref(), end).await?;
        if let Some(columns) = debezium::columns_after(&self.start_session, &planned.leaf.read.options, &rows).await? {
            options.retain(|(key, _)| key != debezium::SEEN_COLUMNS);
            options.push((debezium::SEEN_COLUMNS.to_owned(), columns));
            evolution.versions = None;
        }
        evolution.read_ahead = Some(rows);
        Ok(())
    }

    /// Must follow the choice of a batch's offsets: by then the schemas of all its records are registered.
    pub(super) async fn evolve(&mut self) -> Result<(), SparkError> {
        let (Some(evolution), session) = (&mut self.evolution, &self.start_session) else { return Ok(()) };
        // They are asked for first, because a version may be registered while the query is resolved.
        let versions = Some(evolution.latest_versions(session)?);
        if versions == evolution.versions {
            return Ok(());
        }
        if let (RelationNode::ReadTable { options, .. }, true) = (&mut evolution.relation.node, evolution.is_mirror) {
            let columns = andiron_plan::types::to_json(&DataType::Struct(self.sink.stored_schema().await?));
            options.retain(|(key, _)| !key.eq_ignore_ascii_case(TARGET_SCHEMA));
            options.push((TARGET_SCHEMA.to_owned(), columns));
        }

        let (rows, mut checks) =
            Check::extract(andiron_analyzer::resolve::stored(session, &evolution.relation).await?)?;
        for (planned, leaf) in self.sources.iter_mut().zip(rows.streaming_sources()) {
            if leaf.id == planned.leaf.id {
                return Err(SparkError::unsupported(format!("the option `{OPTION}` for a query of a temporary view")));
            }
            if let Some(letters) = &mut planned.dead_letters {
                letters.replace_checks(&leaf, &mut checks);
            }
            planned.leaf = leaf;
        }
        if std::mem::replace(&mut evolution.versions, versions).is_some() {
            tracing::info!(
                id = self.query.id(),
                batch = self.batch,
                "streaming query continues with a new schema version"
            );
        }
        evolution.calls = versioned_calls(&rows, evolution.is_mirror)?;
        self.state.set_plan(rows.plan.clone())?;
        self.rows = rows;
        Ok(())
    }
}
