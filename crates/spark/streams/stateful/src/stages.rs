//! Cuts a plan at its stateful operators into parts without state.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_functions::scalar::effects::has_subquery;
use andiron_operators::watermark::EventTimes;
use andiron_planner::resolved::batch_time::{unmarked, with_marked_conditions_last};
use andiron_planner::resolved::is_now;
use andiron_planner::streaming::{
    ColumnNames, Deduplicate, PythonState, SessionAggregate, Watermark, extension, plan_of,
};
use andiron_streaming::OutputMode;
use andiron_streaming::watermark::Watermarks;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result as DataFusionResult;
use datafusion::common::tree_node::{self, Transformed, TreeNodeRewriter};
use datafusion::datasource::empty::EmptyTable;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan, LogicalPlanBuilder};

use crate::aggregate::Aggregation;
use crate::batch_tables::output_name;
use crate::deduplicate::Deduplication;
use crate::join::{self, StreamJoin};
use crate::limit::GlobalLimit;
use crate::operator::Operator;
use crate::pruning::with_pruned_inputs;
use crate::python::PythonOperator;
use crate::session::SessionWindows;
use crate::subplan::Subplan;

/// The operator for a plan node, if that keeps state.
fn operator_of(node: &LogicalPlan, mode: OutputMode) -> Result<Option<Box<dyn Operator>>, SparkError> {
    let is_stream = andiron_planner::streaming::is_stream;
    if let Some(node) = extension::<Deduplicate>(node) {
        return Ok(Some(Box::new(Deduplication::new(node)?)));
    }
    if let Some(node) = extension::<SessionAggregate>(node) {
        return Ok(Some(Box::new(SessionWindows::new(node, mode)?)));
    }
    if let Some(node) = extension::<PythonState>(node) {
        return Ok(Some(Box::new(PythonOperator::new(node))));
    }

    Ok(Some(match node {
        LogicalPlan::Aggregate(aggregate) if is_stream(node) => Box::new(Aggregation::new(aggregate, mode)?),
        LogicalPlan::Distinct(Distinct::All(input)) if is_stream(node) => {
            let keys = input.schema().columns().into_iter().map(Expr::Column).collect();
            Box::new(Aggregation::new(&Aggregate::try_new(Arc::clone(input), keys, Vec::new())?, mode)?)
        }
        LogicalPlan::Join(node) if join::is_of_streams(node) => Box::new(StreamJoin::new(node)?),
        LogicalPlan::Limit(limit) if mode == OutputMode::Append && is_stream(node) => {
            Box::new(GlobalLimit::new(limit)?)
        }
        _ => return Ok(None),
    }))
}

/// An operator that is refused counts too; it is refused again when the plan is cut.
fn is_operator(node: &LogicalPlan, mode: OutputMode) -> bool {
    !matches!(operator_of(node, mode), Ok(None))
}

/// Whether a plan has a watermark or an operator that keeps state.
fn has_stages(plan: &LogicalPlan, mode: OutputMode) -> DataFusionResult<bool> {
    plan.exists(|node| Ok(extension::<Watermark>(node).is_some() || is_operator(node, mode)))
}

/// Those of [`ColumnNames`].
#[derive(Default, Clone)]
struct Names {
    names: BTreeMap<String, String>,
    computed_keys: Vec<String>,
}

/// Removes the [`ColumnNames`] from a plan, and returns them by operator number.
fn without_names(plan: LogicalPlan, mode: OutputMode) -> DataFusionResult<(LogicalPlan, Vec<Names>)> {
    let mut all = Vec::new();
    let plan = plan.transform_down(|node| {
        let Some(ColumnNames { input, names, computed_keys }) = extension::<ColumnNames>(&node).cloned() else {
            all.extend(is_operator(&node, mode).then(Names::default));
            return Ok(Transformed::no(node));
        };
        all.push(Names { names, computed_keys });
        Ok(Transformed::yes(input))
    })?;
    Ok((plan.data, all))
}

/// A plan that is cut at its stateful operators. Its streaming sources are not bounded yet.
pub(crate) struct Stages {
    /// Each after those that it reads.
    pub stages: Vec<Stage>,
    /// From the sink towards the sources.
    pub watermarks: Vec<ObservedWatermark>,
    /// Whether a `withWatermark` follows another.
    pub is_watermark_redefined: bool,
    /// Whether an operator's own expressions have the time or a subquery, which it cannot get as parameters.
    pub has_varying_operator: bool,
    /// The part above the last operator.
    pub rest: Subplan,
}

pub(crate) struct Stage {
    /// The operator's number, counted from the sink as in Spark.
    pub id: usize,
    pub operator: Arc<dyn Operator>,
    pub inputs: Vec<Subplan>,
    /// Of its output.
    pub schema: SchemaRef,
    names: Names,
    upstream: Vec<Upstream>,
}

impl Stage {
    /// The user's name of a column that the operator reads or stores.
    pub fn name_of(&self, internal: &str) -> Option<&str> {
        self.names.names.get(internal).map(String::as_str)
    }

    /// Those of [`Operator::column_names`], with the user's names in place of internal ones.
    pub fn column_names(&self) -> Vec<Vec<String>> {
        let shown = |name: String| match self.name_of(&name) {
            Some(_) if self.names.computed_keys.contains(&name) => "_groupingexpression".to_owned(),
            Some(shown) => shown.to_owned(),
            None => name,
        };
        self.operator.column_names().into_iter().map(|names| names.into_iter().map(shown).collect()).collect()
    }
}

pub(crate) struct ObservedWatermark {
    pub delay_ms: i64,
    pub times: EventTimes,
}

/// A node from which an operator gets its watermark.
#[derive(Clone, Copy)]
enum Upstream {
    Watermark,
    /// An index into the stages.
    Stage(usize),
}

impl Stages {
    pub fn of(plan: LogicalPlan, mode: OutputMode, session: &SessionState) -> Result<Self, SparkError> {
        if !has_stages(&plan, mode)? {
            andiron_planner::products::check(&plan)?;
            let rest = Subplan::new(unmarked(plan)?);
            let (stages, watermarks) = Default::default();
            return Ok(Self { stages, watermarks, is_watermark_redefined: false, has_varying_operator: false, rest });
        }

        let (plan, names) = without_names(plan, mode)?;
        join::check_all(&unmarked(plan.clone())?)?;
        let plan = andiron_planner::optimizer::before_staging(with_marked_conditions_last(plan)?, session)?;
        let plan = unmarked(join::optimized(plan, session)?)?;
        let mut cutter = Cutter { mode, names, ..Cutter::default() };
        let rest = Subplan::new(tree_node::TreeNode::rewrite(with_pruned_inputs(plan)?, &mut cutter)?.data);
        let Cutter { stages, watermarks, is_watermark_redefined, has_varying_operator, .. } = cutter;
        Ok(Self { stages, watermarks, is_watermark_redefined, has_varying_operator, rest })
    }

    /// The input watermarks of the stages in the batch before and in this one. With `are_global` each has the query's.
    pub fn input_watermarks_ms(&self, query: &Watermarks, are_global: bool) -> [Vec<i64>; 2] {
        let of_stages = |ms| if are_global { vec![ms; self.stages.len()] } else { self.propagated_ms(ms) };
        [query.previous_ms, query.current_ms].map(of_stages)
    }

    /// The input watermark of each stage, given the query's. It is 0 for a stage that no watermark reaches.
    fn propagated_ms(&self, global_ms: i64) -> Vec<i64> {
        let mut inputs_ms: Vec<i64> = Vec::with_capacity(self.stages.len());
        for stage in &self.stages {
            let upstream_ms = stage.upstream.iter().map(|upstream| match *upstream {
                Upstream::Watermark => global_ms,
                Upstream::Stage(index) => self.stages[index].operator.output_watermark_ms(inputs_ms[index]),
            });
            inputs_ms.push(upstream_ms.min().unwrap_or(0));
        }
        inputs_ms
    }
}

#[derive(Default)]
struct Cutter {
    mode: OutputMode,
    /// By operator number.
    names: Vec<Names>,
    /// For each node from the root to the current one.
    path: Vec<Visit>,
    operator_count: usize,
    stages: Vec<Stage>,
    watermarks: Vec<ObservedWatermark>,
    is_watermark_redefined: bool,
    has_varying_operator: bool,
}

struct Visit {
    operator: Option<(usize, Box<dyn Operator>)>,
    upstream: Vec<Upstream>,
}

impl TreeNodeRewriter for Cutter {
    type Node = LogicalPlan;

    /// Builds the operators on the way down, while their inputs still show the streams and event times.
    fn f_down(&mut self, node: LogicalPlan) -> DataFusionResult<Transformed<LogicalPlan>> {
        let operator = operator_of(&node, self.mode).map_err(SparkError::into_datafusion)?;
        let operator = operator.map(|operator| (self.operator_count, operator));
        self.operator_count += usize::from(operator.is_some());
        for expr in operator.iter().flat_map(|_| node.expressions()) {
            self.has_varying_operator |= has_subquery(&expr) || expr.exists(|part| Ok(is_now(part)))?;
        }
        self.path.push(Visit { operator, upstream: Vec::new() });

        let Some(watermark) = extension::<Watermark>(&node) else { return Ok(Transformed::no(node)) };
        let times = EventTimes::default();
        self.watermarks.push(ObservedWatermark { delay_ms: watermark.delay_ms, times: times.clone() });
        Ok(Transformed::yes(plan_of(Watermark { observed: Some(times), ..watermark.clone() })))
    }

    fn f_up(&mut self, mut node: LogicalPlan) -> DataFusionResult<Transformed<LogicalPlan>> {
        let Some(Visit { operator, mut upstream }) = self.path.pop() else { return Ok(Transformed::no(node)) };
        if extension::<Watermark>(&node).is_some() {
            self.is_watermark_redefined |= !upstream.is_empty();
            upstream = vec![Upstream::Watermark];
        }

        let is_cut = operator.is_some();
        if let Some((id, operator)) = operator {
            let schema = Arc::clone(node.schema().inner());
            let inputs = node.inputs().into_iter().map(|input| operator.input(input.clone()).map(Subplan::new));
            let inputs = inputs.collect::<DataFusionResult<_>>()?;
            node = scan_of(&schema, id)?;

            let has_watermark = !upstream.is_empty() && operator.passes_watermark();
            let passed_on = has_watermark.then_some(Upstream::Stage(self.stages.len()));
            let names = self.names.get(id).cloned().unwrap_or_default();
            self.stages.push(Stage { id, operator: operator.into(), inputs, schema, names, upstream });
            upstream = Vec::from_iter(passed_on);
        }

        if let Some(parent) = self.path.last_mut() {
            parent.upstream.extend(upstream);
        }
        Ok(Transformed::new_transformed(node, is_cut))
    }
}

/// A plan that reads an operator's output under the names of its columns.
fn scan_of(schema: &SchemaRef, id: usize) -> DataFusionResult<LogicalPlan> {
    let table = provider_as_source(Arc::new(EmptyTable::new(Arc::clone(schema))));
    let scan = LogicalPlanBuilder::scan(output_name(id), table, None)?;
    let columns = scan.schema().columns().into_iter().map(|column| Expr::Column(column.clone()).alias(column.name));
    let columns: Vec<Expr> = columns.collect();
    scan.project(columns)?.build()
}
