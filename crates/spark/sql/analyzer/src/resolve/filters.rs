//! Filters, the sizes of limits, and random samples.

use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Nulls;
use andiron_plan::spec::{Expr as E, Literal};
use andiron_planner::resolved::seeds;
use andiron_planner::{Resolved, layout};
use andiron_values::{SparkError, keys};
use arrow::datatypes::DataType;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, lit};

use super::coerce::sql_name;
use super::generator_calls;
use super::names::pretty;
use super::operands::mismatch;
use super::scope::{Typed, column};
use super::{Resolver, windows};
use crate::rewrites::decorrelate;

/// Above this mean, the Poisson probability of zero copies underflows a double.
const SAMPLE_FRACTION_MAX: f64 = 700.0;

impl Resolver<'_> {
    pub(super) fn filter(&self, mut input: Resolved, condition: &E) -> Result<Resolved, SparkError> {
        windows::check_no_windows(condition, "WHERE clause")?;
        let (scope, sql) = (self.scope(&input), pretty(condition));
        let value = scope.expr(condition)?;
        if !matches!(value.data_type, DataType::Boolean | DataType::Null) {
            let type_name = sql_name(&value.data_type);
            let reason = format!("Filter expression \"{sql}\" of type \"{type_name}\" is not a boolean");
            return Err(mismatch("FILTER_NOT_BOOLEAN", &sql, reason)
                .with("filter", format!("\"{sql}\""))
                .with("type", format!("\"{type_name}\"")));
        }

        let condition = scope.boolean(value, &sql)?;
        let bounds: Vec<Expr> =
            split_conjunction(&condition).into_iter().filter_map(|part| scope.pruning_bound(part)).collect();
        let condition = bounds.into_iter().fold(condition, Expr::and);
        input.plan = decorrelate::filter(&self.ids, input.plan, condition)?;
        Ok(input)
    }

    /// Evaluates the argument of LIMIT or OFFSET, which must be a non-negative constant.
    pub(super) fn row_count(&self, input: &Resolved, expr: &E) -> Result<usize, SparkError> {
        let scope = self.scope(input);
        let value = scope.expr(expr)?;
        let (subclass, rule) = match scope.constant_value(&value.expr)?.map(|value| Typed::literal(value).as_integer())
        {
            None => ("IS_UNFOLDABLE", "evaluate to a constant value"),
            _ if !value.data_type.is_integer() => ("DATA_TYPE", "be integer type"),
            Some(None) => ("IS_NULL", "not be null"),
            Some(Some(..0)) => ("IS_NEGATIVE", "be equal to or greater than 0"),
            Some(Some(rows)) => return Ok(usize::try_from(rows).unwrap_or(usize::MAX)),
        };
        let message =
            format!("The limit like expression \"{}\" is invalid. The limit expression must {rule}.", pretty(expr));
        Err(SparkError::analysis(&format!("INVALID_LIMIT_LIKE_EXPRESSION.{subclass}"), "42K0E", message))
    }

    /// Sorts each partition, so that the parts of `randomSplit` see the rows in the same order.
    pub(super) fn in_fixed_order(&self, input: Resolved) -> Resolved {
        let sortable = input.plan.schema().fields().iter().filter(|field| !keys::has_map(field.data_type()));
        let order = sortable.map(|field| column(field.name()).sort(true, true)).collect();
        Resolved { plan: layout::sorted_within_partitions(input.plan, order), ..input }
    }

    /// Keeps the rows whose random number lies between the bounds.
    pub(super) fn sample(
        &self,
        input: Resolved,
        from: f64,
        to: f64,
        seed: Option<i64>,
    ) -> Result<Resolved, SparkError> {
        check_fraction(to - from, 1.0)?;
        let number = self.sample_number(&input, seed)?;
        let (input, number) = self.with_hidden_value(input, &self.ids.alias(), number)?;
        let compared = |operator: &str, bound: f64| {
            E::function(operator, vec![number.clone(), E::Literal(Literal::Double(bound))])
        };
        self.filter(input, &E::function("and", vec![compared(">=", from), compared("<", to)]))
    }

    /// The random number of a row.
    fn sample_number(&self, input: &Resolved, seed: Option<i64>) -> Result<Typed, SparkError> {
        let mut number = self.scope(input).expr(&random(None))?;
        if let Expr::ScalarFunction(call) = &mut number.expr {
            match (self.reads_stream(&input.plan)?, seed) {
                (false, _) => call.args = vec![seeds::of_static_sample(seed)],
                (true, Some(seed)) => call.args = vec![seeds::of_stream_sample(seed)],
                (true, None) => {}
            }
        }
        Ok(number)
    }

    /// Repeats each row a random number of times, `fraction` on average.
    pub(super) fn sample_with_replacement(
        &self,
        input: Resolved,
        fraction: f64,
        seed: Option<i64>,
    ) -> Result<Resolved, SparkError> {
        check_fraction(fraction, SAMPLE_FRACTION_MAX)?;
        let scope = self.scope(&input);
        let copies = scope.run(
            "poisson",
            KernelId::Poisson,
            Nulls::Never,
            DataType::Int32,
            vec![self.sample_number(&input, seed)?.expr, lit(fraction)],
        );
        let list = scope.call_named("array_repeat", vec![Typed::literal(true.into()), copies])?;
        Ok(Resolved { plan: generator_calls::unnested(&self.ids, input.plan, list.expr, &self.ids.column())?, ..input })
    }
}

fn check_fraction(fraction: f64, max: f64) -> Result<(), SparkError> {
    const ROUNDING: f64 = 1e-6;
    if (-ROUNDING..=max + ROUNDING).contains(&fraction) {
        return Ok(());
    }
    Err(SparkError::illegal_argument(format!(
        "requirement failed: Sampling fraction ({fraction}) must be on interval [0, {max}]"
    )))
}

pub(super) fn random(seed: Option<i64>) -> E {
    E::function("rand", seed.map(|seed| E::Literal(Literal::Long(seed))).into_iter().collect())
}
