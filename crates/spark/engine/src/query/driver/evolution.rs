//! The writer's option `schemaEvolution`: a query is resolved again when a subject that it reads has a new version.

use andiron_connectors::connector::Connector;
use andiron_execution::Resolved;
use andiron_functions::scalar::bound::BoundCall;
use andiron_functions::scalar::dead_letters::DECODERS;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{Relation, WriteStreamStart};
use andiron_topics::dead_letters::Check;
use andiron_values::{Options, SparkError};
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::Driver;

const OPTION: &str = "schemaEvolution";

pub(in crate::query) struct Evolution {
    relation: Relation,
    /// The calls that take their type from a subject's latest version.
    calls: Vec<BoundCall>,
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
            let what =
                format!("the option `{OPTION}` for a query that does more than select, filter and write to Delta");
            return Err(SparkError::unsupported(what));
        }
        Ok(Some(Self { relation: start.input.clone(), calls: versioned_calls(rows)? }))
    }
}

fn versioned_calls(rows: &Resolved) -> Result<Vec<BoundCall>, SparkError> {
    let mut calls = Vec::new();
    let mut visit = |expr: &Expr| {
        if let Expr::ScalarFunction(function) = expr
            && let Some(ScalarKernel::Bound(call)) = SparkFunction::kernel_of(function)
            && DECODERS.contains(&function.name())
            && call.binding.latest_version.is_some()
        {
            calls.push(call.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    };
    rows.plan.apply(|node| node.apply_expressions(|expr| expr.apply(&mut visit)))?;
    Ok(calls)
}

impl Driver {
    /// Must follow the choice of a batch's offsets: by then the schemas of all its records are registered.
    pub(super) async fn evolve(&mut self) -> Result<(), SparkError> {
        let (Some(evolution), session) = (&mut self.evolution, &self.start_session) else { return Ok(()) };
        let mut is_outdated = false;
        for call in &evolution.calls {
            is_outdated |= call.is_outdated(session.registry_clients(), session.user_code())?;
        }
        if !is_outdated {
            return Ok(());
        }

        let (rows, mut checks) =
            Check::extract(andiron_resolver::resolve::stored(session, &evolution.relation).await?)?;
        for (planned, leaf) in self.sources.iter_mut().zip(rows.streaming_sources()) {
            if leaf.id == planned.leaf.id {
                return Err(SparkError::unsupported(format!("the option `{OPTION}` for a query of a temporary view")));
            }
            if let Some(letters) = &mut planned.dead_letters {
                letters.replace_checks(&leaf, &mut checks);
            }
            planned.leaf = leaf;
        }
        tracing::info!(id = self.query.id(), batch = self.batch, "streaming query continues with a new schema version");
        evolution.calls = versioned_calls(&rows)?;
        self.state.set_plan(rows.plan.clone())?;
        self.rows = rows;
        Ok(())
    }
}
