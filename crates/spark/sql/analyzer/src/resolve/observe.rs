//! `DataFrame.observe`: checks and resolves the metrics.

use std::cell::RefCell;

use andiron_functions::scalar::effects::Effects;
use andiron_plan::spec::Expr;
use andiron_planner::Resolved;
use andiron_planner::observe::{Metrics, observed};
use andiron_values::SparkError;

use super::aggregates::{has_aggregate, is_aggregate};
use super::scope::Aggregates;
use super::walk::parts;
use super::{Resolver, pretty};

impl Resolver<'_> {
    pub(super) fn observe(
        &self,
        input: Resolved,
        name: &str,
        exprs: &[Expr],
        plan_id: Option<i64>,
    ) -> Result<Resolved, SparkError> {
        if name.is_empty() {
            return Err(invalid("MISSING_NAME", "The observed metrics should be named"));
        }
        let (scope, aggregates) = (self.scope(&input), RefCell::new(Aggregates::default()));
        let scope = scope.with_aggregates(&aggregates);

        let mut values = Vec::new();
        for expr in exprs {
            check(expr, false)?;
            for item in self.items(&scope, expr)? {
                if !Effects::of(&item.value.expr).is_deterministic() {
                    return Err(outside_aggregate("NON_DETERMINISTIC", "Non-deterministic expression", expr));
                }
                values.push((item.name, item.value.expr));
            }
        }

        let calls = aggregates.take().found.into_iter().map(|(call, name, _)| call.alias(name)).collect();
        let metrics = Metrics { name: name.to_owned(), plan_id, calls, values };
        Ok(Resolved { plan: observed(input.plan, metrics), columns: input.columns })
    }
}

/// Refuses what Spark cannot compute while the rows pass.
fn check(expr: &Expr, is_argument: bool) -> Result<(), SparkError> {
    let not_allowed = |subclass: &str, what: &str| {
        let message = format!("{what} are not allowed in observed metrics, but found: \"{}\"", pretty(expr));
        Err(invalid(&format!("{subclass}_UNSUPPORTED"), &message))
    };

    match expr {
        Expr::Window(_) => not_allowed("WINDOW_EXPRESSIONS", "Window expressions"),
        Expr::Subquery { .. } => Err(SparkError::unsupported("a subquery in observed metrics")),
        Expr::Function(call) if is_aggregate(&call.name) => match call {
            _ if parts(expr).into_iter().any(has_aggregate) => not_allowed("NESTED_AGGREGATES", "Nested aggregates"),
            _ if call.is_distinct => not_allowed("AGGREGATE_EXPRESSION_WITH_DISTINCT", "Aggregates with DISTINCT"),
            _ if call.filter.is_some() => not_allowed("AGGREGATE_EXPRESSION_WITH_FILTER", "Aggregates with FILTER"),
            _ => parts(expr).into_iter().try_for_each(|part| check(part, true)),
        },
        Expr::Attribute { .. } | Expr::Star { .. } | Expr::Regex { .. } if !is_argument => {
            Err(outside_aggregate("ATTRIBUTE", "Attribute", expr))
        }
        _ => parts(expr).into_iter().try_for_each(|part| check(part, is_argument)),
    }
}

fn outside_aggregate(subclass: &str, what: &str, expr: &Expr) -> SparkError {
    let message = format!("{what} \"{}\" can only be used as an argument to an aggregate function", pretty(expr));
    invalid(&format!("NON_AGGREGATE_FUNC_ARG_IS_{subclass}"), &message)
}

fn invalid(subclass: &str, message: &str) -> SparkError {
    let class = format!("INVALID_OBSERVED_METRICS.{subclass}");
    SparkError::analysis(&class, "42K0E", format!("Invalid observed metrics. {message}."))
}
