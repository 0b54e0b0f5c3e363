//! Aggregate functions. Each is a row of [`TABLE`]: its names, its arguments, and a function that builds its result from
//! accumulators. The same row serves groups and windows.

mod collected;
mod reduced;

use std::sync::Arc;

use andiron_functions::aggregates::registers::RegisterKind;
use andiron_functions::scalar::effects::Effects;
use andiron_plan::spec::{self, Function, SortOrder};
use andiron_values::SparkError;
use arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::{bit_and_or_xor as bits, bool_and_or as booleans};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{AggregateUDF, Expr, when};

use self::Input::{Any, Binary, Boolean, Double, Integral, Number, Quantity, Sortable};
use super::coerce::sql_name;
use super::names::pretty;
use super::operands::check_arity;
use super::scope::{Scope, Typed, column, is_bytes};
use super::walk::parts;
pub(super) use collected::call_name;

type Built = Result<Typed, SparkError>;

/// What an argument must be. Strings and NULL are cast where Spark casts them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    Any,
    Sortable,
    Boolean,
    Binary,
    Integral,
    Double,
    /// A number or an interval.
    Number,
    /// A number, an interval, a date or a timestamp.
    Quantity,
}

struct AggregateDef {
    names: &'static [&'static str],
    /// How many arguments are required.
    least: usize,
    /// Empty for any number of any type.
    inputs: &'static [Input],
    build: fn(Aggregation<'_>) -> Built,
}

const fn row(
    names: &'static [&'static str],
    least: usize,
    inputs: &'static [Input],
    build: fn(Aggregation<'_>) -> Built,
) -> AggregateDef {
    AggregateDef { names, least, inputs, build }
}

const PAIR: &[Input] = &[Double, Double];

const TABLE: &[AggregateDef] = &[
    row(&["count"], 1, &[], reduced::count),
    row(&["count_if"], 1, &[Boolean], reduced::count_if),
    row(&["approx_count_distinct"], 1, &[Any, Double], reduced::approx_count_distinct),
    row(&["sum"], 1, &[Number], reduced::sum),
    row(&["try_sum"], 1, &[Number], reduced::sum),
    row(&["avg", "mean"], 1, &[Number], reduced::average),
    row(&["try_avg"], 1, &[Number], reduced::average),
    row(&["product"], 1, &[Double], reduced::statistic),
    row(&["min"], 1, &[Sortable], reduced::extreme),
    row(&["max"], 1, &[Sortable], reduced::extreme),
    row(&["min_by"], 2, &[Any, Sortable, Integral], reduced::extreme_by),
    row(&["max_by"], 2, &[Any, Sortable, Integral], reduced::extreme_by),
    row(&["first", "first_value", "any_value"], 1, &[Any, Boolean], reduced::first_or_last),
    row(&["last", "last_value"], 1, &[Any, Boolean], reduced::first_or_last),
    row(&["bool_and", "every"], 1, &[Boolean], |a| a.idempotent(booleans::bool_and_udaf())),
    row(&["bool_or", "any", "some"], 1, &[Boolean], |a| a.idempotent(booleans::bool_or_udaf())),
    row(&["bit_and"], 1, &[Integral], |a| a.idempotent(bits::bit_and_udaf())),
    row(&["bit_or"], 1, &[Integral], |a| a.idempotent(bits::bit_or_udaf())),
    row(&["bit_xor"], 1, &[Integral], reduced::bit_xor),
    row(&["bitmap_construct_agg"], 1, &[Double], |a| reduced::bitmap(a, RegisterKind::Bitmap)),
    row(&["bitmap_or_agg"], 1, &[Binary], |a| reduced::bitmap(a, RegisterKind::BitmapOr)),
    row(&["bitmap_and_agg"], 1, &[Binary], |a| reduced::bitmap(a, RegisterKind::BitmapAnd)),
    row(&["var_pop"], 1, &[Double], reduced::statistic),
    row(&["var_samp", "variance"], 1, &[Double], reduced::statistic),
    row(&["stddev_pop"], 1, &[Double], reduced::statistic),
    row(&["stddev", "stddev_samp", "std"], 1, &[Double], reduced::statistic),
    row(&["skewness"], 1, &[Double], reduced::statistic),
    row(&["kurtosis"], 1, &[Double], reduced::statistic),
    row(&["covar_pop"], 2, PAIR, reduced::statistic),
    row(&["covar_samp"], 2, PAIR, reduced::statistic),
    row(&["corr"], 2, PAIR, reduced::statistic),
    row(&["regr_count"], 2, PAIR, reduced::count),
    row(&["regr_avgy"], 2, &[Number, Number], |a| reduced::average(a.of_pairs(0))),
    row(&["regr_avgx"], 2, &[Number, Number], |a| reduced::average(a.of_pairs(1))),
    row(&["regr_syy"], 2, PAIR, |a| reduced::statistic(a.of_pairs(0))),
    row(&["regr_sxx"], 2, PAIR, |a| reduced::statistic(a.of_pairs(1))),
    row(&["regr_sxy"], 2, PAIR, reduced::statistic),
    row(&["regr_r2"], 2, PAIR, reduced::statistic),
    row(&["regr_slope"], 2, PAIR, reduced::regression),
    row(&["regr_intercept"], 2, PAIR, reduced::regression),
    row(&["grouping"], 1, &[Any], reduced::grouping),
    row(&["grouping_id"], 0, &[], reduced::grouping),
    row(&["collect_list", "array_agg"], 1, &[Any], collected::list),
    row(&["collect_set"], 1, &[Any], collected::set),
    row(&["collect_union"], 1, &[Any], collected::union),
    row(&["listagg", "string_agg"], 1, &[Any, Any], collected::listagg),
    row(&["mode"], 0, &[Any, Boolean], collected::mode),
    row(&["median"], 1, &[Number], collected::median),
    row(&["percentile"], 2, &[Number, Any, Integral], collected::percentile),
    row(&["percentile_cont"], 1, &[Any], collected::percentile_within_group),
    row(&["percentile_disc"], 1, &[Any], collected::percentile_within_group),
    row(&["percentile_approx", "approx_percentile"], 2, &[Quantity, Any, Integral], collected::percentile_approx),
    row(&["histogram_numeric"], 2, &[Quantity, Integral], collected::histogram),
    row(&["vector_sum"], 1, &[Any], collected::vectors),
    row(&["vector_avg"], 1, &[Any], collected::vectors),
];

fn find(name: &str) -> Option<&'static AggregateDef> {
    TABLE.iter().find(|row| row.names.iter().any(|own| own.eq_ignore_ascii_case(name)))
}

pub(crate) fn is_aggregate(name: &str) -> bool {
    find(name).is_some()
}

/// Whether an expression calls an aggregate function; one over a window is none, but its arguments may have some.
pub(crate) fn has_aggregate(expr: &spec::Expr) -> bool {
    use spec::Expr as E;
    match expr {
        E::Function(f) if is_aggregate(&f.name) => true,
        E::Window(window) => {
            parts(&window.function).into_iter().any(has_aggregate) || parts(expr).into_iter().skip(1).any(has_aggregate)
        }
        other => parts(other).into_iter().any(has_aggregate),
    }
}

/// One call of an aggregate function while its result is built.
#[derive(Clone)]
struct Aggregation<'a> {
    scope: &'a Scope<'a>,
    /// The first name of its row.
    name: &'static str,
    sql: String,
    args: Vec<Typed>,
    /// WITHIN GROUP.
    order: Vec<(Typed, &'a SortOrder)>,
    distinct: bool,
    ignore_nulls: bool,
    filter: Option<Expr>,
    window: Option<&'a spec::Window>,
}

impl Aggregation<'_> {
    /// The result of an accumulator over the rows of the group or the frame.
    fn accumulate(&self, function: Arc<AggregateUDF>, args: Vec<Typed>) -> Built {
        let args = args.into_iter().map(|a| if self.distinct { self.scope.key(a).expr } else { a.expr }).collect();
        let nulls = (self.ignore_nulls && matches!(self.name, "first" | "last")).then_some(NullTreatment::IgnoreNulls);
        let call = AggregateFunction::new_udf(
            function,
            args,
            self.distinct,
            self.filter.clone().map(Box::new),
            Vec::new(),
            nulls,
        );
        if let Some(window) = self.window {
            return self.scope.aggregate_over(call, window);
        }
        let Some(aggregates) = self.scope.aggregates else {
            let message =
                format!("The expression \"{}\" is an aggregate function, which is not allowed here.", self.sql);
            return Err(SparkError::analysis("INVALID_WHERE_CONDITION", "42903", message));
        };
        let Typed { expr, data_type } = self.scope.typed(Expr::AggregateFunction(call))?;
        let found = &mut aggregates.borrow_mut().found;
        let at = found.iter().position(|(known, ..)| *known == expr).unwrap_or(found.len());
        if at == found.len() {
            found.push((expr, self.scope.ids.column(), data_type.clone()));
        }
        Ok(Typed { expr: column(&found[at].1), data_type })
    }

    /// A function to which duplicates make no difference.
    fn idempotent(mut self, function: Arc<AggregateUDF>) -> Built {
        self.distinct = false;
        self.accumulate(function, self.args.clone())
    }

    fn only_where(&mut self, condition: Expr) {
        self.filter = self.filter.take().into_iter().chain([condition]).reduce(Expr::and);
    }

    fn skip_nulls(&mut self, at: usize) {
        self.only_where(self.args[at].expr.clone().is_not_null());
    }

    /// One of two arguments, in the rows that have both.
    fn of_pairs(mut self, at: usize) -> Self {
        self.skip_nulls(1 - at);
        self.args.remove(1 - at);
        self
    }

    /// An optional constant argument that is true or false.
    fn flag(&self, at: usize, name: &str) -> Result<bool, SparkError> {
        let Some(value) = self.args.get(at) else { return Ok(false) };
        Ok(self.scope.foldable(value, name, &self.sql)?.expr == datafusion::logical_expr::lit(true))
    }

    fn wrong_type(&self, at: usize, wanted: &str) -> SparkError {
        let (ordinal, given) = (["first", "second", "third"][at.min(2)], sql_name(&self.args[at].data_type));
        SparkError::unexpected_input_type(&self.sql, ordinal, &format!("\"{wanted}\""), &self.sql, &given)
    }

    fn conform(&mut self, at: usize, input: Input) -> Result<(), SparkError> {
        let value = self.args[at].clone();
        let own = &value.data_type;
        let is_untyped = own.is_null() || value.is_text();
        let is_interval = matches!(own, DataType::Duration(_) | DataType::Interval(IntervalUnit::YearMonth));
        let target = match input {
            Any => return Ok(()),
            Sortable => return self.scope.ordered_key(value, &self.sql).map(drop),
            Integral if own.is_integer() => return Ok(()),
            Number | Quantity if own.is_numeric() || is_interval => return Ok(()),
            Quantity if matches!(own, DataType::Date32 | DataType::Timestamp(..) | DataType::Time64(_)) => {
                return Ok(());
            }
            Double | Number | Quantity if own.is_numeric() || is_untyped => DataType::Float64,
            Boolean if own == &DataType::Boolean || own.is_null() || (is_untyped && self.scope.rules.ansi) => {
                DataType::Boolean
            }
            Binary if is_bytes(own) => DataType::BinaryView,
            Integral if own.is_null() => DataType::Int32,
            Boolean => return Err(self.wrong_type(at, "BOOLEAN")),
            Binary => return Err(self.wrong_type(at, "BINARY")),
            Integral => return Err(self.wrong_type(at, "INTEGRAL")),
            Double => return Err(self.wrong_type(at, "DOUBLE")),
            Number | Quantity => return Err(self.wrong_type(at, "NUMERIC\" or \"ANSI INTERVAL")),
        };
        self.args[at] = self.scope.cast(value, &target)?;
        Ok(())
    }
}

impl Scope<'_> {
    /// A call of an aggregate function, over groups or over a window.
    pub(super) fn aggregate_call(&self, call: &Function, whole: &spec::Expr, window: Option<&spec::Window>) -> Built {
        let row = find(&call.name).ok_or_else(|| SparkError::unresolved_routine(&call.name))?;
        let (name, sql) = (row.names[0], pretty(whole));
        if window.is_none() {
            refuse_nesting(whole)?;
        }
        let filter = call.filter.as_ref().map(|f| self.boolean(self.expr(f)?, &sql)).transpose()?;
        let (mut args, mut order) = (Vec::new(), Vec::new());
        for argument in &call.arguments {
            match argument {
                spec::Expr::Star { .. } if name == "count" && !call.is_distinct => args.push(literal(1i64)),
                spec::Expr::Star { .. } => args.extend(self.star(argument)?.into_iter().map(|(_, value)| value)),
                spec::Expr::SortOrder(by) => order.push((self.expr(&by.child)?, by.as_ref())),
                other => args.push(self.expr(other)?),
            }
        }
        check_arity(name, row.least, if row.inputs.is_empty() { usize::MAX } else { row.inputs.len() }, args.len())?;
        if !order.is_empty() && !matches!(name, "listagg" | "mode" | "percentile_cont" | "percentile_disc") {
            return Err(unsupported_syntax(name, "WITHIN GROUP (ORDER BY ...)"));
        }
        if call.ignore_nulls && !matches!(name, "first" | "last" | "collect_list" | "collect_set") {
            return Err(unsupported_syntax(name, "IGNORE NULLS"));
        }
        let (distinct, ignore_nulls) = (call.is_distinct, call.ignore_nulls);
        let mut aggregation =
            Aggregation { scope: self, name, sql, args, order, distinct, ignore_nulls, filter, window };
        for (at, input) in row.inputs.iter().enumerate().take(aggregation.args.len()) {
            aggregation.conform(at, *input)?;
        }
        if let Some(filter) = aggregation.filter.as_ref().filter(|filter| Effects::of(filter).is_deterministic()) {
            // An argument must not fail for a row that the filter leaves out.
            for arg in aggregation.args.iter_mut().filter(|a| a.expr.any_column_refs() && a.expr.try_as_col().is_none())
            {
                arg.expr = when(filter.clone(), arg.expr.clone()).end()?;
            }
        }
        (row.build)(aggregation)
    }
}

fn literal(value: impl Into<ScalarValue>) -> Typed {
    Typed::literal(value.into())
}

fn refuse_nesting(call: &spec::Expr) -> Result<(), SparkError> {
    if parts(call).into_iter().any(has_aggregate) {
        let message = "It is not allowed to use an aggregate function in the argument of another aggregate function. Please use the inner aggregate function in a sub-query.";
        return Err(SparkError::analysis("NESTED_AGGREGATE_FUNCTION", "42607", message));
    }
    super::windows::refuse_windows(call, "an aggregate function")
}

pub(super) fn unsupported_syntax(name: &str, syntax: &str) -> SparkError {
    let message = format!("Invalid SQL syntax: The function `{name}` does not support {syntax}.");
    SparkError::analysis("INVALID_SQL_SYNTAX.FUNCTION_WITH_UNSUPPORTED_SYNTAX", "42000", message)
}
