//! Aggregate functions. Each has an entry in [`TABLE`] with its argument types, its properties, and a function that
//! builds its result from accumulators. The same entry serves grouped and windowed calls.

mod collected;
mod reduced;

use std::sync::Arc;

use andiron_functions::aggregates::registers::RegisterKind;
use andiron_functions::aggregates::summarized;
use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::properties::{Collated, DefaultArg, IntervalFields, Properties, Spelling};
use andiron_plan::spec::{self, Function, SortOrder};
use andiron_values::conf::SparkVersion;
use andiron_values::error::quote_name;
use andiron_values::{SparkError, settings};
use arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::{bit_and_or_xor as bits, bool_and_or as booleans};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{AggregateUDF, Expr, when};

use self::Input::{Any, Binary, Boolean, Double, Integral, Number, Quantity, Sortable, Summand};
use super::built_ins::{Row, canonical, properties};
use super::coerce::sql_name;
use super::names::{defaults, positional, pretty};
use super::scope::{Scope, Typed, column, is_bytes};
use super::walk::parts;
use crate::coercion::check_arity;

type Built = Result<Typed, SparkError>;

/// The expected type of an argument. Strings and NULL are cast where Spark casts them.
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
    /// A number, an interval, or a timestamp as its seconds.
    Summand,
    /// A number, an interval, a date or a timestamp.
    Quantity,
}

struct AggregateDef {
    name: &'static str,
    min_args: usize,
    /// Empty for any number of any type.
    inputs: &'static [Input],
    build: fn(Aggregation<'_>) -> Built,
    takes_within_group: bool,
    takes_ignore_nulls: bool,
    /// The defaults among them show only in the name of a column. `build` gets the arguments as they were written.
    properties: Properties,
}

impl AggregateDef {
    andiron_functions::scalar::property_setters!();

    const fn takes_within_group(mut self) -> Self {
        self.takes_within_group = true;
        self
    }

    const fn takes_ignore_nulls(mut self) -> Self {
        self.takes_ignore_nulls = true;
        self
    }
}

const fn define(
    name: &'static str,
    min_args: usize,
    inputs: &'static [Input],
    build: fn(Aggregation<'_>) -> Built,
) -> AggregateDef {
    AggregateDef {
        name,
        min_args,
        inputs,
        build,
        takes_within_group: false,
        takes_ignore_nulls: false,
        properties: Properties::NONE,
    }
}

const PAIR: &[Input] = &[Double, Double];

const TABLE: &[AggregateDef] = &[
    define("count", 1, &[], reduced::count).collated(Collated::Generic),
    define("count_if", 1, &[Boolean], reduced::count_if),
    define("approx_count_distinct", 1, &[Any, Double], reduced::approx_count_distinct).collated(Collated::Generic),
    define("sum", 1, &[Summand], reduced::sum).interval_fields(IntervalFields::First),
    define("try_sum", 1, &[Summand], reduced::sum).interval_fields(IntervalFields::First),
    define("avg", 1, &[Summand], reduced::average).aliases(&["mean"]),
    define("try_avg", 1, &[Summand], reduced::average),
    define("product", 1, &[Double], reduced::statistic),
    define("min", 1, &[Sortable], reduced::extreme).collated(Collated::Generic).interval_fields(IntervalFields::First),
    define("max", 1, &[Sortable], reduced::extreme).collated(Collated::Generic).interval_fields(IntervalFields::First),
    define("min_by", 2, &[Any, Sortable, Integral], reduced::extreme_by)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::FirstOfTwo),
    define("max_by", 2, &[Any, Sortable, Integral], reduced::extreme_by)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::FirstOfTwo),
    define("first", 1, &[Any, Boolean], reduced::first_or_last)
        .aliases(&["first_value", "any_value"])
        .takes_ignore_nulls()
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("last", 1, &[Any, Boolean], reduced::first_or_last)
        .aliases(&["last_value"])
        .takes_ignore_nulls()
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("bool_and", 1, &[Boolean], |a| a.idempotent(booleans::bool_and_udaf())).aliases(&["every"]),
    define("bool_or", 1, &[Boolean], |a| a.idempotent(booleans::bool_or_udaf())).aliases(&["any", "some"]),
    define("bit_and", 1, &[Integral], |a| a.idempotent(bits::bit_and_udaf())),
    define("bit_or", 1, &[Integral], |a| a.idempotent(bits::bit_or_udaf())),
    define("bit_xor", 1, &[Integral], |a| a.accumulate(bits::bit_xor_udaf(), a.args.clone())),
    define("bitmap_construct_agg", 1, &[Double], |a| reduced::bitmap(a, RegisterKind::Bitmap)),
    define("bitmap_or_agg", 1, &[Binary], |a| reduced::bitmap(a, RegisterKind::BitmapOr)),
    define("bitmap_and_agg", 1, &[Binary], |a| reduced::bitmap(a, RegisterKind::BitmapAnd)),
    define("var_pop", 1, &[Double], reduced::statistic),
    define("var_samp", 1, &[Double], reduced::statistic).aliases(&["variance"]),
    define("stddev_pop", 1, &[Double], reduced::statistic),
    define("stddev", 1, &[Double], reduced::statistic).aliases(&["stddev_samp", "std"]),
    define("skewness", 1, &[Double], reduced::statistic),
    define("kurtosis", 1, &[Double], reduced::statistic),
    define("covar_pop", 2, PAIR, reduced::statistic),
    define("covar_samp", 2, PAIR, reduced::statistic),
    define("corr", 2, PAIR, reduced::statistic),
    define("regr_count", 2, PAIR, reduced::count),
    define("regr_avgy", 2, &[Number, Number], |a| reduced::average(a.of_pairs(0))),
    define("regr_avgx", 2, &[Number, Number], |a| reduced::average(a.of_pairs(1))),
    define("regr_syy", 2, PAIR, |a| reduced::statistic(a.of_pairs(0))),
    define("regr_sxx", 2, PAIR, |a| reduced::statistic(a.of_pairs(1))),
    define("regr_sxy", 2, PAIR, reduced::statistic),
    define("regr_r2", 2, PAIR, reduced::statistic),
    define("regr_slope", 2, PAIR, reduced::regression),
    define("regr_intercept", 2, PAIR, reduced::regression),
    define("grouping", 1, &[Any], reduced::grouping).collated(Collated::Generic),
    define("grouping_id", 0, &[], reduced::grouping).collated(Collated::Generic),
    define("collect_list", 1, &[Any], collected::list)
        .aliases(&["array_agg"])
        .spelling(Spelling::Always("collect_list"))
        .takes_ignore_nulls()
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::ListOfFirst),
    define("collect_set", 1, &[Any], collected::set).takes_ignore_nulls().interval_fields(IntervalFields::ListOfFirst),
    define("collect_union", 1, &[Any], collected::union),
    define("listagg", 1, &[Any, Any], collected::listagg)
        .aliases(&["string_agg"])
        .takes_within_group()
        .collated(Collated::Generic),
    define("mode", 0, &[Any, Boolean], collected::mode)
        .takes_within_group()
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("median", 1, &[Number], collected::median),
    define("percentile", 2, &[Number, Any, Integral], collected::percentile).defaults_from(2, &[DefaultArg::Int(1)]),
    define("percentile_cont", 1, &[Any], collected::percentile_within_group).takes_within_group(),
    define("percentile_disc", 1, &[Any], collected::percentile_within_group).takes_within_group(),
    define("percentile_approx", 2, &[Quantity, Any, Integral], reduced::percentile_approx)
        .aliases(&["approx_percentile"])
        .defaults_from(2, &[DefaultArg::Int(10_000)]),
    define("histogram_numeric", 2, &[Quantity, Integral], reduced::histogram),
    define("vector_sum", 1, &[Any], collected::vectors),
    define("vector_avg", 1, &[Any], collected::vectors),
    define("pandas skewness", 1, &[Double], reduced::statistic),
    define("pandas kurtosis", 1, &[Double], reduced::statistic),
    define("pandas decayed_sum", 2, PAIR, reduced::statistic),
    define("pandas product", 1, &[Number], reduced::pandas_product),
];

/// The entry of all functions that `summarized` defines.
const SUMMARIZED: AggregateDef = define("", 0, &[], reduced::summary);

pub(super) fn rows() -> impl Iterator<Item = Row> {
    TABLE.iter().map(|row| Row { name: row.name, properties: &row.properties })
}

fn find(name: &str) -> Option<&'static AggregateDef> {
    let written = name.to_ascii_lowercase();
    let name = canonical(&written);
    TABLE.iter().find(|row| row.name == name)
}

pub fn is_aggregate(name: &str) -> bool {
    find(name).is_some() || summarized::definition(name).is_some()
}

/// Whether an expression calls an aggregate function. A call over a window does not count, but its arguments and window
/// specification do.
pub fn has_aggregate(expr: &spec::Expr) -> bool {
    use spec::Expr as E;
    match expr {
        E::Function(f) if is_aggregate(&f.name) => true,
        E::PythonUdf(udf) if udf.is_aggregate() => true,
        E::Window(window) => {
            parts(&window.function).into_iter().any(has_aggregate) || parts(expr).into_iter().skip(1).any(has_aggregate)
        }
        other => parts(other).into_iter().any(has_aggregate),
    }
}

/// A call of an aggregate function that is being resolved.
#[derive(Clone)]
struct Aggregation<'a> {
    scope: &'a Scope<'a>,
    /// The canonical name of the function.
    name: &'static str,
    sql: String,
    args: Vec<Typed>,
    /// WITHIN GROUP.
    order: Vec<(Typed, &'a SortOrder)>,
    distinct: bool,
    ignore_nulls: bool,
    collects_nulls: bool,
    filter: Option<Expr>,
    window: Option<&'a spec::Window>,
}

impl Aggregation<'_> {
    /// Runs an accumulator over the rows of the group or the window frame.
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
        let call = self.scope.typed(Expr::AggregateFunction(call))?;
        if let Some(result) = self.scope.outer_aggregate(&call)? {
            return Ok(result);
        }
        let Some(aggregates) = self.scope.aggregates else {
            let message =
                format!("The expression \"{}\" is an aggregate function, which is not allowed here.", self.sql);
            return Err(SparkError::analysis("INVALID_WHERE_CONDITION", "42903", message));
        };
        let data_type = call.data_type.clone();
        Ok(Typed { expr: column(&aggregates.borrow_mut().add(call, self.scope.ids)), data_type })
    }

    /// Like [`Self::accumulate`], for a function whose result DISTINCT does not change.
    fn idempotent(mut self, function: Arc<AggregateUDF>) -> Built {
        self.distinct = false;
        self.accumulate(function, self.args.clone())
    }

    fn add_filter(&mut self, condition: Expr) {
        self.filter = self.filter.take().into_iter().chain([condition]).reduce(Expr::and);
    }

    fn skip_nulls(&mut self, index: usize) {
        self.add_filter(self.args[index].expr.clone().is_not_null());
    }

    /// Keeps one of two arguments, and only the rows in which the other is not null.
    fn of_pairs(mut self, index: usize) -> Self {
        self.skip_nulls(1 - index);
        self.args.remove(1 - index);
        self
    }

    /// The value of an optional constant Boolean argument.
    fn flag(&self, index: usize, name: &str) -> Result<bool, SparkError> {
        let Some(value) = self.args.get(index) else { return Ok(false) };
        Ok(self.scope.foldable(value, name, &self.sql)?.expr == datafusion::logical_expr::lit(true))
    }

    fn wrong_type(&self, index: usize, expected: &str) -> SparkError {
        let ordinal = ["first", "second", "third"][index.min(2)];
        let given = sql_name(&self.args[index].data_type);
        SparkError::unexpected_input_type(&self.sql, ordinal, &format!("\"{expected}\""), &self.sql, &given)
    }

    /// Casts the arguments, and guards them with the filter.
    fn prepare_arguments(&mut self, inputs: &[Input]) -> Result<(), SparkError> {
        for (index, input) in inputs.iter().enumerate().take(self.args.len()) {
            self.coerce_argument(index, *input)?;
        }

        if let Some(filter) = self.filter.as_ref().filter(|filter| Effects::of(filter).is_deterministic()) {
            // An argument must not fail for a row that the filter excludes.
            for arg in self.args.iter_mut().filter(|a| a.expr.any_column_refs() && a.expr.try_as_col().is_none()) {
                arg.expr = when(filter.clone(), arg.expr.clone()).end()?;
            }
        }
        Ok(())
    }

    /// Checks the type of an argument and applies the implicit cast.
    fn coerce_argument(&mut self, index: usize, input: Input) -> Result<(), SparkError> {
        let value = self.args[index].clone();
        let actual = &value.data_type;
        let is_untyped = actual.is_null() || value.is_text();
        let is_interval = matches!(actual, DataType::Duration(_) | DataType::Interval(IntervalUnit::YearMonth));

        let target = match input {
            Any => return Ok(()),
            Sortable => return self.scope.ordered_key(value, &self.sql).map(drop),
            Integral if actual.is_integer() => return Ok(()),
            Number | Summand | Quantity if actual.is_numeric() || is_interval => return Ok(()),
            Summand if matches!(actual, DataType::Timestamp(_, Some(_))) => DataType::Float64,
            Quantity if matches!(actual, DataType::Date32 | DataType::Timestamp(..) | DataType::Time64(_)) => {
                return Ok(());
            }
            Double | Number | Summand | Quantity if actual.is_numeric() || is_untyped => DataType::Float64,
            Boolean if actual == &DataType::Boolean || actual.is_null() || (is_untyped && self.scope.rules.ansi) => {
                DataType::Boolean
            }
            Binary if is_bytes(actual) => DataType::BinaryView,
            Integral if actual.is_null() => DataType::Int32,
            Boolean => return Err(self.wrong_type(index, "BOOLEAN")),
            Binary => return Err(self.wrong_type(index, "BINARY")),
            Integral => return Err(self.wrong_type(index, "INTEGRAL")),
            Double => return Err(self.wrong_type(index, "DOUBLE")),
            Number | Summand | Quantity => return Err(self.wrong_type(index, "NUMERIC\" or \"ANSI INTERVAL")),
        };
        self.args[index] = self.scope.cast(value, &target)?;
        Ok(())
    }
}

impl Scope<'_> {
    /// Resolves a call of an aggregate function, over groups or over a window.
    pub(super) fn aggregate_call(
        &self,
        call: &Function,
        call_expr: &spec::Expr,
        window: Option<&spec::Window>,
    ) -> Built {
        let summary = summarized::definition(&call.name);
        let sql = pretty(call_expr);
        let definition = match summary {
            Some(_) => &SUMMARIZED,
            None => find(&call.name).ok_or_else(|| SparkError::unresolved_routine(&call.name))?,
        };
        let name = summary.map_or(definition.name, |summary| summary.name);
        self.session.conf().check(&format!("{name}()"))?;
        let filter = call.filter.as_ref().map(|filter| self.aggregate_filter(filter, window.is_some())).transpose()?;
        if window.is_none() {
            check_not_nested(call_expr)?;
        }

        let arguments = positional(name, &call.arguments)?;
        let mut args = Vec::new();
        let mut order = Vec::new();
        for argument in arguments.iter() {
            match argument {
                spec::Expr::Star { .. } if name == "count" && self.counts_rows(call) => {
                    self.check_counted_star(argument)?;
                    args.push(literal(1i64));
                }
                spec::Expr::Star { .. } | spec::Expr::Regex { .. } => {
                    args.extend(self.star(argument)?.into_iter().map(|(_, value)| value));
                }
                spec::Expr::SortOrder(by) => order.push((self.expr(&by.child)?, by.as_ref())),
                other => args.push(self.expr(other)?),
            }
        }

        if name == "count" && args.is_empty() && self.session.conf().value(settings::COUNT_WITHOUT_ARGUMENTS) {
            args.push(literal(None::<i64>));
        }
        let all = args.iter().chain(order.iter().map(|(key, _)| key));
        crate::strings::calls::check_aggregate(name, properties(name).collated, all.map(|value| &value.data_type))?;
        let max_args = if definition.inputs.is_empty() { usize::MAX } else { definition.inputs.len() };
        check_arity(name, definition.min_args, max_args, args.len())?;
        if let Some(summary) = summary {
            check_arity(name, summary.least, summary.args.len(), args.len())?;
            for default in defaults(name, args.len()) {
                args.push(self.expr(&default)?);
            }
            args = self.coerced(args, summary.args, call_expr)?;
        }
        self.check_clauses(name, definition, call)?;
        if call.is_distinct || name == "approx_count_distinct" {
            args.iter().try_for_each(|arg| andiron_values::keys::check_group_key(&sql, &arg.data_type))?;
        }

        let mut aggregation = Aggregation {
            scope: self,
            name,
            sql,
            args,
            order,
            distinct: call.is_distinct,
            ignore_nulls: call.ignore_nulls,
            collects_nulls: call.collects_nulls,
            filter,
            window,
        };
        aggregation.prepare_arguments(definition.inputs)?;
        (definition.build)(aggregation)
    }

    /// Refuses the clauses of a call that its function does not take.
    fn check_clauses(&self, name: &str, definition: &AggregateDef, call: &Function) -> Result<(), SparkError> {
        let has_order = call.arguments.iter().any(|argument| matches!(argument, spec::Expr::SortOrder(_)));
        if has_order && !definition.takes_within_group {
            return Err(unsupported_syntax(name, "WITHIN GROUP (ORDER BY ...)"));
        }
        if call.ignore_nulls && !definition.takes_ignore_nulls {
            return Err(unsupported_syntax(name, "IGNORE NULLS"));
        }

        if call.collects_nulls && self.session.conf().version() < (SparkVersion { major: 4, minor: 2 }) {
            return Err(SparkError::unsupported(format!("RESPECT NULLS of {name} before PySpark 4.2")));
        }
        Ok(())
    }

    /// Whether a call of `count` stands for `count(1)`. Any other star is expanded, and rows with a null do not count.
    pub(super) fn counts_rows(&self, call: &Function) -> bool {
        let is_table = |target| !self.is_column(target) && !self.session.conf().value(settings::COUNT_OF_TABLE_STAR);
        !call.is_distinct
            && matches!(call.arguments.as_slice(), [spec::Expr::Star { target, .. }] if target.is_empty() || is_table(target))
    }

    /// Rejects `count(t.*)`, as Spark does: after an outer join it would also count the rows in which `t` has no match.
    fn check_counted_star(&self, star: &spec::Expr) -> Result<(), SparkError> {
        let spec::Expr::Star { target, .. } = star else { return Ok(()) };
        if target.is_empty() || self.session.conf().value(settings::STORED_TEXT) {
            return Ok(());
        }
        // An unknown table has an error of its own.
        self.star(star)?;
        let table = target.join(".");
        let message = format!("count({table}.*) is not allowed. Write count(*), or name the columns to count.");
        let error = SparkError::analysis("INVALID_USAGE_OF_STAR_WITH_TABLE_IDENTIFIER_IN_COUNT", "42000", message);
        Err(error.with("tableName", quote_name(&table)))
    }

    fn aggregate_filter(&self, filter: &spec::Expr, is_over_window: bool) -> Result<Expr, SparkError> {
        let sql = pretty(filter);
        let invalid = |subclass: &str, reason: &str| {
            let message = format!("The FILTER expression \"{sql}\" in an aggregate function is invalid. It {reason}.");
            SparkError::analysis(&format!("INVALID_AGGREGATE_FILTER.{subclass}"), "42903", message)
        };
        if !is_over_window && has_aggregate(filter) {
            return Err(invalid("CONTAINS_AGGREGATE", "has an aggregate function"));
        }
        if !is_over_window && super::windows::check_no_windows(filter, "FILTER").is_err() {
            return Err(invalid("CONTAINS_WINDOW_FUNCTION", "has a window function"));
        }
        self.boolean(self.expr(filter)?, &sql).map_err(|_| invalid("NOT_BOOLEAN", "must have the type \"BOOLEAN\""))
    }
}

fn literal(value: impl Into<ScalarValue>) -> Typed {
    Typed::literal(value.into())
}

fn check_not_nested(call: &spec::Expr) -> Result<(), SparkError> {
    if parts(call).into_iter().any(has_aggregate) {
        let message = "It is not allowed to use an aggregate function in the argument of another aggregate function. Please use the inner aggregate function in a sub-query.";
        return Err(SparkError::analysis("NESTED_AGGREGATE_FUNCTION", "42607", message));
    }
    super::windows::check_no_windows(call, "an aggregate function")
}

pub fn unsupported_syntax(name: &str, syntax: &str) -> SparkError {
    let message = format!("Invalid SQL syntax: The function `{name}` does not support {syntax}.");
    SparkError::analysis("INVALID_SQL_SYNTAX.FUNCTION_WITH_UNSUPPORTED_SYNTAX", "42000", message)
}

pub fn no_grouping_sets() -> SparkError {
    let message = "grouping()/grouping_id() can only be used with GroupingSets/Cube/Rollup.";
    SparkError::analysis("UNSUPPORTED_GROUPING_EXPRESSION", "42K0E", message)
}
