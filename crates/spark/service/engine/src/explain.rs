//! The text output of `explain`.

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_values::SparkError;
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext, displayable};

/// The level of detail of `explain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExplainMode {
    /// The physical plan.
    Simple,
    /// All plans.
    Extended,
    /// All plans and the generated code.
    Codegen,
    /// The optimized and the physical plan, with the estimated size of the result.
    Cost,
    /// The physical plan, an outline and details.
    Formatted,
}

/// The output of `explain`.
pub async fn explain(session: &ResolverSession, relation: &Relation, mode: ExplainMode) -> Result<String, SparkError> {
    let resolved = session.resolve(relation).await?;
    let plans = explain_resolved(session, &resolved, mode).await?;
    Ok(if mode == ExplainMode::Extended {
        format!("== Parsed Logical Plan ==\n{}\n{plans}", parsed(session, relation, 0))
    } else {
        plans
    })
}

/// A line for each node, with its expressions.
fn parsed(session: &dyn ConnectorSession, Relation { node, .. }: &Relation, depth: usize) -> String {
    let pretty = |expr| session.expression_text(expr);
    let arguments: Vec<_> = match node {
        RelationNode::Hint { name, parameters, .. } => {
            [name.clone()].into_iter().chain(parameters.iter().map(pretty)).collect()
        }
        other => other.expressions().into_iter().map(pretty).collect(),
    };
    let line = format!("{}{} [{}]\n", "  ".repeat(depth), node.name(), arguments.join(", "));
    node.inputs().into_iter().fold(line, |text, input| text + &parsed(session, input, depth + 1))
}

/// The output of `explain` for a resolved relation. A stream has no physical plan until a micro-batch bounds it.
async fn explain_resolved(session: &ResolverSession, rows: &Resolved, mode: ExplainMode) -> Result<String, SparkError> {
    session.conf().check("explain")?;
    let physical = if rows.is_streaming() {
        rows.plan.display_indent().to_string()
    } else {
        let plan = session.physical_plan(rows).await?;
        let text = displayable(plan.as_ref()).indent(false).to_string();
        if mode == ExplainMode::Cost {
            return with_estimates(session, rows, plan.as_ref(), &text);
        }
        text
    };
    if mode == ExplainMode::Simple {
        return Ok(format!("== Physical Plan ==\n{physical}\n"));
    }

    let optimized = if rows.is_streaming() {
        rows.plan.display_indent().to_string()
    } else {
        session.runner().context().state().optimize(&rows.plan)?.display_indent().to_string()
    };
    Ok(format!(
        "== Analyzed Logical Plan ==\n{}\n\n== Optimized Logical Plan ==\n{optimized}\n\n== Physical Plan ==\n{physical}\n",
        rows.plan.display_indent()
    ))
}

/// Spark's `Utils.bytesToString`.
fn size_text(mut size: f64) -> String {
    let mut unit = "B";
    for larger in ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"] {
        if size >= 2048.0 {
            (size, unit) = (size / 1024.0, larger);
        }
    }
    format!("{size:.1} {unit}")
}

fn with_estimates(
    session: &ResolverSession,
    rows: &Resolved,
    plan: &dyn ExecutionPlan,
    physical: &str,
) -> Result<String, SparkError> {
    let optimized = session.runner().context().state().optimize(&rows.plan)?;
    let statistics = StatisticsContext::new().compute(plan, &StatisticsArgs::new())?;
    // As in Spark, an unknown size is the largest.
    let size = size_text(statistics.total_byte_size.get_value().map_or(i64::MAX as f64, |bytes| *bytes as f64));
    let count = statistics.num_rows.get_value().map_or_else(String::new, |count| format!(", rowCount={count}"));
    Ok(format!(
        "== Optimized Logical Plan ==\n{}\nStatistics(sizeInBytes={size}{count})\n\n== Physical Plan ==\n{physical}\n",
        optimized.display_indent()
    ))
}
