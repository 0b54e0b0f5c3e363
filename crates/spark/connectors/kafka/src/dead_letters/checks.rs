//! Finds the decoding calls of a query that have a dead-letter topic, and plans the search for the records they reject.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_connector_api::connector::{Connector as _, StreamingSource};
use andiron_functions::scalar::dead_letters::{OPTION, as_mark, failures_of};
use andiron_plan::with_stack;
use andiron_planner::Resolved;
use andiron_planner::plans::{column, projected};
use andiron_planner::resolved::{StreamingTable, streaming_scan};
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result as DataFusionResult, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, TableScan};

/// The columns of a check's result, before the failure.
const RECORD: [&str; 7] = ["topic", "partition", "offset", "timestamp", "key", "value", "headers"];

/// Plan nodes that pass on their input unchanged.
const TRANSPARENT: [&str; 3] = ["EventTimeWatermark", "CollectMetrics", "Coalesce"];

/// One call over the records of one source.
#[derive(Clone, PartialEq)]
pub(crate) struct Check {
    source_id: u64,
    pub(super) topic: String,
    scan_name: TableReference,
    steps: Vec<Step>,
    failure: Expr,
}

#[derive(Clone, PartialEq)]
enum Step {
    Project(Vec<Expr>),
    Filter(Expr),
}

/// How a plan's rows are computed from those of a Kafka source.
struct Lineage {
    source: Arc<StreamingSource>,
    scan_name: TableReference,
    steps: Vec<Step>,
}

impl Lineage {
    /// Those of the record's key and value that an expression after the last step is computed from, other than by a decoder.
    fn origins(&self, expr: &Expr) -> Vec<Expr> {
        let mut names = input_names([expr]);
        for step in self.steps.iter().rev() {
            if let Step::Project(exprs) = step {
                names = input_names(exprs.iter().filter(|expr| names.contains(&expr.qualified_name().1)));
            }
        }
        let origins = ["key", "value"].into_iter().filter(|name| names.contains(*name));
        origins.map(|name| Expr::Column(Column::new(Some(self.scan_name.clone()), name))).collect()
    }
}

/// The columns that expressions use outside the calls of decoders.
fn input_names<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for expr in exprs {
        let _ = expr.apply(|part| {
            names.extend(part.try_as_col().map(|column| column.name.clone()));
            Ok(if is_decoder(part) { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
        });
    }
    names
}

fn is_decoder(expr: &Expr) -> bool {
    failures_of(expr, |_| Vec::new()).is_some()
}

impl Check {
    /// Moves the option from the calls of a query to their sources. A check is listed after those of the calls that feed it.
    pub fn push_into_sources(rows: Resolved) -> Result<Resolved, SparkError> {
        let mut checks = Vec::new();
        let plan = rows.plan.clone().transform_up(|node| {
            node.apply_exprs(|expr| collect(&node, expr, false, &mut checks))?;
            node.map_exprs(unmarked)
        })?;
        let rows = if plan.transformed { Resolved { plan: plan.data, ..rows } } else { rows };

        for source in rows.streaming_sources() {
            if source.read.options.get(OPTION).is_some() && checks.iter().all(|check| check.source_id != source.id) {
                return Err(misplaced());
            }
        }
        if checks.is_empty() {
            return Ok(rows);
        }
        let plan = rows.plan.transform_up_into_subqueries(|node| Ok(with_checks(node, &checks)))?.data;
        Ok(Resolved { plan, ..rows })
    }

    /// The checks that were pushed into a leaf.
    pub(super) fn of(leaf: &StreamingSource) -> Vec<Self> {
        leaf.pushed.as_ref().and_then(|pushed| pushed.downcast_ref()).cloned().unwrap_or_default()
    }

    /// The rejected records of a table that has headers: the columns of [`RECORD`], and the failure.
    pub(super) fn plan(&self, table: Arc<dyn TableProvider>) -> Result<LogicalPlan, SparkError> {
        let record = RECORD.map(|name| Expr::Column(Column::new(Some(self.scan_name.clone()), name)));
        let last =
            [Step::Project(vec![self.failure.clone().alias("failure")]), Step::Filter(column("failure").is_not_null())];

        let mut plan = LogicalPlanBuilder::scan(self.scan_name.clone(), provider_as_source(table), None)?.build()?;
        for step in self.steps.iter().cloned().chain(last) {
            plan = match step {
                Step::Project(exprs) => projected(plan, record.iter().cloned().chain(exprs))?,
                Step::Filter(condition) => LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?),
            };
        }
        Ok(plan)
    }
}

/// Gives the leaf of a source its checks.
fn with_checks(node: LogicalPlan, checks: &[Check]) -> Transformed<LogicalPlan> {
    let (Some(leaf), LogicalPlan::TableScan(scan)) = (streaming_scan(&node), &node) else {
        return Transformed::no(node);
    };
    let own: Vec<Check> = checks.iter().filter(|check| check.source_id == leaf.id).cloned().collect();
    if own.is_empty() {
        return Transformed::no(node);
    }
    let leaf = StreamingSource { pushed: Some(Arc::new(own)), ..Arc::unwrap_or_clone(leaf) };
    let source = provider_as_source(Arc::new(StreamingTable { source: Arc::new(leaf) }));
    Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..scan.clone() }))
}

fn misplaced() -> SparkError {
    SparkError::unsupported(format!(
        "the option `{OPTION}` in this place. It needs a call of from_json, from_avro or from_protobuf outside CASE, AND \
         and OR, with only select, filter, union and withWatermark between it and a Kafka stream"
    ))
}

fn unmarked(expr: Expr) -> DataFusionResult<Transformed<Expr>> {
    expr.transform_up(|part| {
        Ok(match as_mark(&part) {
            Some((call, _)) => Transformed::yes(call.clone()),
            None => Transformed::no(part),
        })
    })
}

/// Adds the checks for an expression of `node`. A conditional call sees only some rows, and so has none.
fn collect(
    node: &LogicalPlan,
    expr: &Expr,
    is_conditional: bool,
    checks: &mut Vec<Check>,
) -> DataFusionResult<TreeNodeRecursion> {
    let (call, own_topic) = as_mark(expr).map_or((expr, None), |(call, topic)| (call, Some(topic)));
    call.apply_children(|part| with_stack(|| collect(node, part, is_conditional || call.short_circuits(), checks)))?;
    if !is_decoder(call) {
        return Ok(TreeNodeRecursion::Continue);
    }

    let lineages = match node.inputs()[..] {
        [input] if !is_conditional => lineages(input),
        _ => None,
    };
    if own_topic.is_some() && lineages.is_none() {
        return Err(misplaced().into_datafusion());
    }
    for lineage in lineages.into_iter().flatten() {
        let Some(failure) = failures_of(call, |text| lineage.origins(text)) else { continue };
        let Lineage { source, scan_name, steps } = lineage;
        let Some(topic) = own_topic.or(source.read.options.get(OPTION)) else { continue };
        let failure = unmarked(failure)?.data;
        let check = Check { source_id: source.id, topic: topic.to_owned(), scan_name, steps, failure };
        if !checks.contains(&check) {
            checks.push(check);
        }
    }
    Ok(TreeNodeRecursion::Continue)
}

/// One for each branch of a union. None unless each row of the plan is one record of a Kafka stream.
fn lineages(plan: &LogicalPlan) -> Option<Vec<Lineage>> {
    let extended = |input: &LogicalPlan, step: Step| {
        let mut all = with_stack(|| lineages(input))?;
        all.iter_mut().for_each(|lineage| lineage.steps.push(step.clone()));
        Some(all)
    };
    match plan {
        LogicalPlan::TableScan(scan) => {
            let source =
                streaming_scan(plan).filter(|source| source.read.format.eq_ignore_ascii_case(crate::Kafka.name()))?;
            Some(vec![Lineage { source, scan_name: scan.table_name.clone(), steps: Vec::new() }])
        }
        LogicalPlan::Projection(node) => extended(&node.input, Step::Project(node.expr.clone())),
        LogicalPlan::Filter(node) => extended(&node.input, Step::Filter(node.predicate.clone())),
        LogicalPlan::Union(node) => {
            let mut all = Vec::new();
            for input in &node.inputs {
                let columns = input.schema().columns().into_iter().zip(node.schema.fields());
                let renamed = columns.map(|(column, field)| Expr::Column(column).alias(field.name()));
                all.extend(extended(input, Step::Project(renamed.collect()))?);
            }
            Some(all)
        }
        LogicalPlan::Extension(extension) if TRANSPARENT.contains(&extension.node.name()) => {
            lineages(plan.inputs().first()?)
        }
        _ => None,
    }
}
