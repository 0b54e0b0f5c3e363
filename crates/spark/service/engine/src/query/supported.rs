//! Which operations a streaming query may have in which output mode, like Spark's `UnsupportedOperationChecker`.
//!
//! The resolver refuses the operations that it turns into others, such as INTERSECT and sampling. The stateful operators
//! check the rules that depend on their expressions, such as the bounds of a join.

use andiron_functions::scalar::{random, udf};
use andiron_planner::layout;
use andiron_planner::resolved::Resolved;
use andiron_planner::streaming::{
    Deduplicate, PythonState, SessionAggregate, aggregate_of, event_time_delay, extension, is_stream,
};
use andiron_python::TimeMode;
use andiron_streaming::OutputMode;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::conf::Conf;
use andiron_values::{Exception, SparkError, settings};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, Join, JoinType, LogicalPlan, Window};

const CHECK_CORRECTNESS: &str = settings::CHECK_STATEFUL_CORRECTNESS.key;

/// Checks that a query can run in the named output mode, and returns that mode.
pub(super) fn check(rows: &Resolved, output_mode: &str, conf: &Conf) -> Result<OutputMode, SparkError> {
    let mode = parse(output_mode)?;
    check_calls(&rows.plan)?;

    let nodes = streaming_nodes(&rows.plan);
    if nodes.iter().filter(|node| group_state(node).is_some()).count() > 1 {
        refuse("Multiple applyInPandasWithStates are not supported on a streaming DataFrames/Datasets")?;
    }
    check_aggregations(&nodes, mode)?;
    for node in nodes.iter().rev() {
        check_node(node, mode)?;
        check_python_state(node, &nodes, mode)?;
    }

    let emits_late_rows = |node: &LogicalPlan| {
        (mode != OutputMode::Append && is_aggregation(node))
            || group_state(node).is_some_and(|node| node.call.time == TimeMode::EventTime)
    };
    if nodes.iter().any(|node| drops_late_rows(node) && is_above(node, emits_late_rows)) {
        let message = format!(
            "Detected pattern of possible 'correctness' issue due to global watermark. The query contains stateful \
             operation which can emit rows older than the current watermark plus allowed late record delay, which are \
             \"late rows\" in downstream stateful operations and these rows can be discarded. Please refer the \
             programming guide doc for more details. If you understand the possible risk of correctness issue and \
             still need to run the query, you can disable this check by setting the config `{CHECK_CORRECTNESS}` to false."
        );
        if conf.value(settings::CHECK_STATEFUL_CORRECTNESS) {
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        tracing::warn!("{message}");
    }
    Ok(mode)
}

/// The mode in which the sink of a checked query writes. Without state, update mode only appends, so every sink can
/// take it.
pub(super) fn sink_mode(rows: &Resolved, output_mode: &str) -> Result<OutputMode, SparkError> {
    let has_state = |node: &&LogicalPlan| {
        is_aggregation(node) || extension::<Deduplicate>(node).is_some() || extension::<PythonState>(node).is_some()
    };
    Ok(match parse(output_mode)? {
        OutputMode::Update if !streaming_nodes(&rows.plan).iter().any(has_state) => OutputMode::Append,
        mode => mode,
    })
}

fn parse(output_mode: &str) -> Result<OutputMode, SparkError> {
    OutputMode::from_name(output_mode).ok_or_else(|| {
        SparkError::illegal_argument(format!(
            "Unknown output mode {output_mode}. Accepted output modes are 'append', 'complete', 'update'"
        ))
    })
}

fn refuse(message: impl Into<String>) -> Result<(), SparkError> {
    Err(SparkError::plain(Exception::Analysis, message))
}

/// The nodes that read a stream, each before its inputs.
fn streaming_nodes(plan: &LogicalPlan) -> Vec<&LogicalPlan> {
    let mut nodes = Vec::new();
    let mut pending = vec![plan];
    while let Some(node) = pending.pop() {
        if is_stream(node) {
            nodes.push(node);
            pending.extend(node.inputs());
        }
    }
    nodes
}

/// Whether a node has a streaming node of some kind below it.
fn is_above(node: &LogicalPlan, is_kind: impl Fn(&LogicalPlan) -> bool) -> bool {
    streaming_nodes(node).into_iter().skip(1).any(is_kind)
}

/// Whether a node is GROUP BY or an aggregation without keys.
fn is_grouping(node: &LogicalPlan) -> bool {
    aggregate_of(node).is_some()
}

fn is_aggregation(node: &LogicalPlan) -> bool {
    is_grouping(node) || matches!(node, LogicalPlan::Distinct(Distinct::All(_)))
}

/// Whether each batch in complete mode has the result of the query over all rows so far. That takes one aggregation above each
/// stream, and no state above that.
pub fn is_whole_aggregate(plan: &LogicalPlan) -> bool {
    if !is_stream(plan) || is_grouping(plan) {
        return !is_above(plan, is_aggregation);
    }
    let has_state = drops_late_rows(plan) || extension::<Deduplicate>(plan).is_some();
    !has_state && !plan.inputs().is_empty() && plan.inputs().into_iter().all(is_whole_aggregate)
}

/// Whether a node is one of the stateful operators that must not get the changing rows of an aggregation.
fn drops_late_rows(node: &LogicalPlan) -> bool {
    match (node, extension::<Deduplicate>(node)) {
        (LogicalPlan::Join(join), _) => is_stream(&join.left) && is_stream(&join.right),
        (_, Some(Deduplicate { input, keys, within_watermark })) => {
            *within_watermark || keys.iter().any(|key| event_time_delay(input, key).is_some())
        }
        _ => is_aggregation(node) || extension::<PythonState>(node).is_some(),
    }
}

/// The node of `applyInPandasWithState`.
fn group_state(node: &LogicalPlan) -> Option<&PythonState> {
    extension::<PythonState>(node).filter(|node| node.call.group_state.is_some())
}

/// Checks the output mode and the watermark of a Python function with state.
fn check_python_state(node: &LogicalPlan, nodes: &[&LogicalPlan], mode: OutputMode) -> Result<(), SparkError> {
    let Some(state) = extension::<PythonState>(node) else { return Ok(()) };
    let own_mode = parse(&state.call.output_mode)?;
    let has_watermark = state.event_time_column().is_some();
    let lacks_watermark = state.call.time == TimeMode::EventTime && !has_watermark;
    if group_state(node).is_none() {
        if state.call.event_time.is_some() && !has_watermark {
            let message = "Watermark needs to be defined to reassign event time column. Failed to find watermark definition in the streaming query.";
            return Err(SparkError::analysis("CANNOT_ASSIGN_EVENT_TIME_COLUMN_WITHOUT_WATERMARK", "42611", message));
        }
        return Ok(());
    }

    let context = match (own_mode, nodes.iter().any(|node| is_aggregation(node))) {
        (OutputMode::Complete, _) => {
            return Err(SparkError::illegal_argument("The output mode of function should be append or update"));
        }
        (_, false) if own_mode != mode => format!("with {mode} output mode"),
        (OutputMode::Update, true) => "with aggregation".to_owned(),
        _ if is_above(node, is_aggregation) => "after aggregation".to_owned(),
        _ if lacks_watermark => {
            return refuse(
                "Watermark must be specified in the query using '[Dataset/DataFrame].withWatermark()' for using event-time timeout in a applyInPandasWithState. Event-time timeout not supported without watermark.",
            );
        }
        _ => return Ok(()),
    };
    let own_mode = own_mode.name();
    refuse(format!(
        "applyInPandasWithState in {own_mode} mode is not supported {context} on a streaming DataFrame/Dataset"
    ))
}

fn has_event_time(plan: &LogicalPlan) -> bool {
    plan.schema().fields().iter().any(|field| event_time_delay(plan, field.name()).is_some())
}

/// Refuses the functions that a micro-batch cannot call.
fn check_calls(plan: &LogicalPlan) -> Result<(), SparkError> {
    let check_call = |expr: &Expr| {
        if let Expr::ScalarFunction(call) = expr
            && udf::is_random(call.name())
        {
            random::in_micro_batch(call.clone()).map_err(SparkError::into_datafusion)?;
        }
        Ok(TreeNodeRecursion::Continue)
    };

    plan.apply_into_subqueries(|node| node.apply_exprs(|expr| expr.apply(check_call)))?;
    Ok(())
}

/// Complete mode needs an aggregation. In append mode a group is emitted when the watermark has passed it, so each
/// aggregation needs an event time among its keys. Update mode cannot retract the sessions that a later row merges.
fn check_aggregations(nodes: &[&LogicalPlan], mode: OutputMode) -> Result<(), SparkError> {
    let never_ends = |node: &&LogicalPlan| match (aggregate_of(node), node) {
        (Some(aggregate), _) => {
            let keys = grouping_set_to_exprlist(&aggregate.group_expr).unwrap_or_default();
            keys.into_iter()
                .filter_map(Expr::try_as_col)
                .all(|key| event_time_delay(&aggregate.input, &key.name).is_none())
        }
        (_, LogicalPlan::Distinct(Distinct::All(input))) => !has_event_time(input),
        _ => false,
    };
    let operation = match mode {
        OutputMode::Append if nodes.iter().any(never_ends) => "streaming aggregations without watermark",
        OutputMode::Update if nodes.iter().any(|node| extension::<SessionAggregate>(node).is_some()) => {
            "session window streaming aggregations"
        }
        OutputMode::Complete if !nodes.iter().any(|node| is_aggregation(node)) => "no streaming aggregations",
        _ => return Ok(()),
    };

    let mode = mode.name();
    let message = format!(
        "Invalid streaming output mode: {mode}. This output mode is not supported for {operation} on streaming DataFrames/DataSets."
    );
    let error = SparkError::analysis("STREAMING_OUTPUT_MODE.UNSUPPORTED_OPERATION", "42KDE", message);
    Err(error.with("outputMode", mode).with("operation", operation))
}

/// Checks one node that reads a stream.
fn check_node(node: &LogicalPlan, mode: OutputMode) -> Result<(), SparkError> {
    let is_distinct = |expr: &Expr| Ok(matches!(expr, Expr::AggregateFunction(call) if call.params.distinct));
    if is_grouping(node) && node.expressions().iter().any(|expr| expr.exists(is_distinct).unwrap_or(false)) {
        return refuse(
            "Distinct aggregations are not supported on streaming DataFrames/Datasets. Consider using approx_count_distinct() instead.",
        );
    }

    match node {
        LogicalPlan::Join(join) => check_join(join, mode),
        LogicalPlan::Union(union) if !union.inputs.iter().all(|input| is_stream(input)) => {
            refuse("Union between streaming and batch DataFrames/Datasets is not supported")
        }
        LogicalPlan::Limit(limit) if limit.fetch.is_none() || limit.skip.is_some() => {
            refuse("Offset is not supported on streaming DataFrames/Datasets")
        }
        LogicalPlan::Limit(_) if mode == OutputMode::Update => {
            refuse("Limits are not supported on streaming DataFrames/Datasets in Update output mode")
        }
        LogicalPlan::Window(window) => Err(window_function(window)),
        _ if is_sort(node) && !(mode == OutputMode::Complete && is_above(node, is_grouping)) => refuse(
            "Sorting is not supported on streaming DataFrames/Datasets, unless it is on aggregated DataFrame/Dataset in Complete output mode",
        ),
        _ => Ok(()),
    }
}

/// A join must not emit the unmatched rows of a static side, which it would do again in each micro-batch.
fn check_join(join: &Join, mode: OutputMode) -> Result<(), SparkError> {
    let full = |stream: &str, table: &str| {
        format!(
            "FullOuter joins with streaming DataFrames/Datasets on the {stream} and a static DataFrame/Dataset on the {table} is not supported"
        )
    };
    let left = |kind: &str| {
        format!(
            "{kind} join with a streaming DataFrame/Dataset on the right and a static DataFrame/Dataset on the left is not supported"
        )
    };

    match (join.join_type, is_stream(&join.left), is_stream(&join.right)) {
        (_, true, true) if mode != OutputMode::Append => refuse(format!(
            "Join between two streaming DataFrames/Datasets is not supported in {mode} output mode, only in Append output mode"
        )),
        (JoinType::Full, true, false) => refuse(full("left", "right")),
        (JoinType::Full, false, true) => refuse(full("right", "left")),
        (JoinType::Left, false, true) => refuse(left("LeftOuter")),
        (JoinType::LeftSemi, false, true) => refuse(left("LeftSemi")),
        (JoinType::LeftAnti, _, true) => {
            refuse("LeftAnti joins with a streaming DataFrame/Dataset on the right are not supported")
        }
        (JoinType::Right, true, false) => refuse(
            "RightOuter join with a streaming DataFrame/Dataset on the left and a static DataFrame/DataSet on the right not supported",
        ),
        _ => Ok(()),
    }
}

/// The error for window functions. Spark's also has their arguments, for which the plan has only internal names.
fn window_function(window: &Window) -> SparkError {
    let name = |expr: &Expr| match expr.clone().unalias() {
        Expr::WindowFunction(call) => Some(call.fun.name().to_uppercase()),
        _ => None,
    };
    let functions = window.window_expr.iter().filter_map(name).collect::<Vec<_>>().join(", ");
    let message = format!(
        "Window function is not supported in {functions} on streaming DataFrames/Datasets. Structured Streaming only supports time-window aggregation using the WINDOW function."
    );
    SparkError::analysis("NON_TIME_WINDOW_NOT_SUPPORTED_IN_STREAMING", "42KDE", message)
}

/// `orderBy` and `sortWithinPartitions`.
fn is_sort(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Extension(extension) => layout::is_sort(extension.node.as_ref()),
        _ => matches!(node, LogicalPlan::Sort(_)),
    }
}
