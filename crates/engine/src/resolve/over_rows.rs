//! Functions over many rows: aggregates, and whatever stands over a window.

use std::sync::Arc;

use andiron_plan::spec::{self, Function};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, WindowFunction};
use datafusion::logical_expr::{
    AggregateUDF, Cast, Expr, WindowFrame as DfFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
};

use super::calls::canonical;
use super::coerce::sql_name;
use super::names::{defaults, pretty};
use super::scope::{Scope, Typed, column, fresh, is_text};
use super::walk::parts;
use crate::SparkError;
use crate::functions::arithmetic::{Mode, Operator};
use crate::functions::finish;
use crate::functions::sliding::Sliding;
use crate::functions::table::{Nulls, Run, full_list_of, list_of};
use crate::functions::udf::{ScalarKernel, SparkFunction};

/// Whether a name is one of Spark's aggregate functions that are supported.
pub(crate) fn is_aggregate(name: &str) -> bool {
    matches!(
        canonical(&name.to_lowercase()),
        "count"
            | "sum"
            | "avg"
            | "min"
            | "max"
            | "first"
            | "last"
            | "collect_list"
            | "collect_set"
            | "stddev"
            | "stddev_pop"
            | "var_samp"
            | "var_pop"
            | "corr"
            | "covar_samp"
            | "covar_pop"
            | "approx_distinct"
            | "count_if"
            | "bool_and"
            | "bool_or"
            | "bit_and"
            | "bit_or"
            | "bit_xor"
            | "median"
            | "try_sum"
            | "try_avg"
            | "percentile"
            | "percentile_approx"
            | "percentile_cont"
            | "percentile_disc"
            | "mode"
            | "max_by"
            | "min_by"
            | "skewness"
            | "kurtosis"
            | "product"
            | "listagg"
            | "regr_avgx"
            | "regr_avgy"
            | "regr_count"
            | "regr_intercept"
            | "regr_r2"
            | "regr_slope"
            | "regr_sxx"
            | "regr_sxy"
            | "regr_syy"
            | "grouping"
            | "grouping_id"
    )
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

/// What makes an aggregate's result of the columns that its parts are.
type Finish = Box<dyn Fn(&Scope<'_>, Vec<Typed>) -> Result<Typed, SparkError>>;

/// An aggregate as DataFusion's functions, and what is left to do with their results.
struct Parts {
    parts: Vec<Expr>,
    finish: Option<Finish>,
}

impl Parts {
    fn one(part: Expr) -> Self {
        Self { parts: vec![part], finish: None }
    }

    fn finished(part: Expr, finish: impl Fn(&Scope<'_>, Typed) -> Result<Typed, SparkError> + 'static) -> Self {
        let finish: Finish = Box::new(move |scope, columns| match columns.into_iter().next() {
            Some(column) => finish(scope, column),
            None => Err(SparkError::internal("an aggregate without a column")),
        });
        Self { parts: vec![part], finish: Some(finish) }
    }
}

/// What a call says besides its arguments.
struct How {
    distinct: bool,
    filter: Option<Expr>,
    nulls: Option<NullTreatment>,
}

fn one() -> Typed {
    Typed::literal(ScalarValue::Int64(Some(1)))
}

impl Scope<'_> {
    pub(super) fn aggregate_call(&self, call: &Function, name: &str, whole: &spec::Expr) -> Result<Typed, SparkError> {
        let Some(aggregates) = self.aggregates else {
            if name.starts_with("grouping") {
                return Err(no_grouping());
            }
            return Err(SparkError::analysis(
                "INVALID_WHERE_CONDITION",
                "42903",
                format!("The expression \"{}\" is an aggregate function, which is not allowed here.", pretty(whole)),
            ));
        };
        let gathered = self.plain().aggregate_parts(call, name, whole)?;
        let mut columns = Vec::with_capacity(gathered.parts.len());
        for expr in gathered.parts {
            let data_type = self.typed(expr.clone())?.data_type;
            let known =
                aggregates.borrow().found.iter().find(|(known, ..)| *known == expr).map(|(_, name, _)| name.clone());
            let internal = known.unwrap_or_else(|| {
                let internal = fresh();
                aggregates.borrow_mut().found.push((expr, internal.clone(), data_type.clone()));
                internal
            });
            columns.push(Typed { expr: column(&internal), data_type });
        }
        match (&gathered.finish, columns.len()) {
            (Some(finish), _) => finish(self, columns),
            (None, 1) => Ok(columns.swap_remove(0)),
            _ => Err(SparkError::internal("an aggregate of several parts that nothing puts together")),
        }
    }

    fn aggregate_parts(&self, call: &Function, name: &str, whole: &spec::Expr) -> Result<Parts, SparkError> {
        let mut how = How {
            distinct: call.is_distinct,
            filter: call.filter.as_ref().map(|f| self.boolean(self.expr(f)?, &pretty(whole))).transpose()?,
            nulls: call.ignore_nulls.then_some(NullTreatment::IgnoreNulls),
        };
        let mut args = match call.arguments.as_slice() {
            [] | [spec::Expr::Star { .. }] if name == "count" && !how.distinct => vec![one()],
            [star @ spec::Expr::Star { .. }] => self.star(star)?.into_iter().map(|(_, value)| value).collect(),
            arguments => arguments.iter().map(|a| self.expr(a)).collect::<Result<Vec<_>, _>>()?,
        };
        for default in defaults(name, call.arguments.len()) {
            args.push(self.expr(&default)?);
        }
        if args.is_empty() && !name.starts_with("grouping") {
            return Err(SparkError::wrong_num_args(name, "1", 0));
        }
        match name {
            "count" => return self.count(args, how),
            "count_if" => {
                let condition = self.boolean(args.swap_remove(0), &pretty(whole))?;
                how.filter = Some(how.filter.map_or(condition.clone(), |filter| filter.and(condition)));
                return Ok(Parts::one(self.part("count", vec![one()], &how)?));
            }
            "first" | "last" => {
                if args.len() == 2 && matches!(args[1].expr, Expr::Literal(ScalarValue::Boolean(Some(true)), _)) {
                    how.nulls = Some(NullTreatment::IgnoreNulls);
                }
                args.truncate(1);
                let function = if name == "first" { "first_value" } else { "last_value" };
                return Ok(Parts::one(self.part(function, args, &how)?));
            }
            "min" | "max" => {
                how.distinct = false;
                return Ok(Parts::one(self.part(name, args, &how)?));
            }
            "collect_list" | "collect_set" => return Ok(Parts::one(self.part(name, args, &how)?)),
            "sum" | "try_sum" => return self.sum(name, args.swap_remove(0), how, whole),
            "avg" | "try_avg" => return self.average(name == "try_avg", args.swap_remove(0), how, whole),
            "approx_distinct" => {
                args.truncate(1);
                return Ok(as_long(self.part(name, args, &how)?));
            }
            "grouping" | "grouping_id" => {
                let target = if name == "grouping" { DataType::Int8 } else { DataType::Int64 };
                if args.is_empty() {
                    // A constant stands for all keys.
                    args.push(one());
                }
                let part = self.part("grouping", args, &how)?;
                return Ok(Parts::finished(part, move |scope, value| scope.cast_by(value, &target, false)));
            }
            _ => {}
        }
        if let Some(parts) = self.of_a_list(name, &mut args, &how, whole)? {
            return Ok(parts);
        }
        if !matches!(name, "bool_and" | "bool_or" | "bit_and" | "bit_or" | "bit_xor") {
            // The others are about numbers.
            args = args.into_iter().map(|a| self.cast(a, &DataType::Float64)).collect::<Result<_, _>>()?;
        }
        if name == "corr" {
            return self.correlation(&args, &how);
        }
        if name == "regr_count" {
            return Ok(as_long(self.part(name, args, &how)?));
        }
        Ok(Parts::one(self.part(name, args, &how)?))
    }

    /// A call of one of DataFusion's aggregate functions.
    fn part(&self, function: &str, args: Vec<Typed>, how: &How) -> Result<Expr, SparkError> {
        let Some(udf) = self.state.aggregate_functions().get(function).cloned() else {
            return Err(SparkError::unresolved_routine(function));
        };
        let args = args.into_iter().map(|a| a.expr).collect();
        let filter = how.filter.clone().map(Box::new);
        Ok(Expr::AggregateFunction(AggregateFunction::new_udf(udf, args, how.distinct, filter, Vec::new(), how.nulls)))
    }

    /// Rows in which any value is null do not count.
    fn count(&self, mut args: Vec<Typed>, mut how: How) -> Result<Parts, SparkError> {
        if args.len() > 1 {
            let all = args.iter().map(|a| Expr::IsNotNull(Box::new(a.expr.clone()))).reduce(Expr::and);
            how.filter = match (how.filter, all) {
                (Some(a), Some(b)) => Some(a.and(b)),
                (a, b) => a.or(b),
            };
            args = if how.distinct {
                vec![self.named_struct(args.into_iter().enumerate().map(|(i, a)| (format!("c{i}"), a)).collect())?]
            } else {
                vec![one()]
            };
        }
        Ok(Parts::one(self.part("count", args, &how)?))
    }

    /// A sum in a type that holds it, and then in the one that it has in Spark.
    fn sum(&self, name: &str, value: Typed, how: How, whole: &spec::Expr) -> Result<Parts, SparkError> {
        let strict = name == "try_sum" || self.rules.ansi;
        let run = if name == "try_sum" { "try_sum" } else { "sum" };
        let plain_cast = |value: Typed, to: DataType| Typed {
            expr: Expr::Cast(Cast::new(Box::new(value.expr), to.clone())),
            data_type: to,
        };
        let (value, returns) = match &value.data_type {
            DataType::Decimal128(precision, scale) if *precision > 28 => {
                let (precision, scale) = (*precision, *scale);
                (plain_cast(value, DataType::Decimal256(precision, scale)), Some(DataType::Decimal128(38, scale)))
            }
            DataType::Int64 if strict => (plain_cast(value, DataType::Decimal128(20, 0)), Some(DataType::Int64)),
            t if t.is_integer() => (self.cast(value, &DataType::Int64)?, None),
            t if t.is_floating() || is_text(t) || t == &DataType::Null => (self.cast(value, &DataType::Float64)?, None),
            DataType::Decimal128(..) | DataType::Interval(_) | DataType::Duration(_) => (value, None),
            other => {
                let (sql, shown) = (pretty(whole), sql_name(other));
                return Err(SparkError::unexpected_input_type(
                    &sql,
                    "first",
                    "(\"NUMERIC\" or \"INTERVAL\")",
                    &sql,
                    &shown,
                ));
            }
        };
        let part = self.part("sum", vec![value], &how)?;
        Ok(match returns {
            None => Parts::one(part),
            Some(returns) => Parts::finished(part, move |scope, sum| {
                Ok(scope.run(run, finish::narrowed_sum, Nulls::Always, returns.clone(), vec![sum.expr]))
            }),
        })
    }

    /// The average of decimals is one, with four more places.
    fn average(&self, lenient: bool, value: Typed, how: How, whole: &spec::Expr) -> Result<Parts, SparkError> {
        let DataType::Decimal128(precision, scale) = value.data_type else {
            if value.data_type.is_nested() || value.data_type == DataType::Boolean {
                let (sql, shown) = (pretty(whole), sql_name(&value.data_type));
                return Err(SparkError::unexpected_input_type(
                    &sql,
                    "first",
                    "(\"NUMERIC\" or \"INTERVAL\")",
                    &sql,
                    &shown,
                ));
            }
            let value = self.cast(value, &DataType::Float64)?;
            return Ok(Parts::one(self.part("avg", vec![value], &how)?));
        };
        let returns = DataType::Decimal128((precision + 4).min(38), (scale + 4).min(38));
        let wide = Typed {
            expr: Expr::Cast(Cast::new(Box::new(value.expr.clone()), DataType::Decimal128(38, scale))),
            data_type: DataType::Decimal128(38, scale),
        };
        let parts = vec![self.part("sum", vec![wide], &how)?, self.part("count", vec![value], &how)?];
        let finish: Finish = Box::new(move |scope, columns| {
            let [sum, count] = columns.as_slice() else { return Err(SparkError::internal("an average has two parts")) };
            let count = scope.cast_by(count.clone(), &DataType::Decimal128(20, 0), false)?;
            let mode = if scope.rules.ansi && !lenient { Mode::Ansi } else { Mode::Legacy };
            // Nothing has no average, and it is no division by zero either.
            let none = Expr::IsNull(Box::new(sum.expr.clone()));
            let kernel = ScalarKernel::Arithmetic(Operator::Divide, mode);
            let quotient =
                SparkFunction::call("arithmetic", kernel, returns.clone(), vec![sum.expr.clone(), count.expr]);
            let null = Expr::Literal(ScalarValue::try_new_null(&returns)?, None);
            let expr = datafusion::logical_expr::when(none, null).otherwise(quotient)?;
            Ok(Typed { expr, data_type: returns.clone() })
        });
        Ok(Parts { parts, finish: Some(finish) })
    }

    /// The sum of products over the root of both sums of squares: in other forms the last digits are others.
    fn correlation(&self, args: &[Typed], how: &How) -> Result<Parts, SparkError> {
        let of = |function: &str| self.part(function, args.to_vec(), how);
        let parts = vec![of("regr_sxy")?, of("regr_sxx")?, of("regr_syy")?, of("regr_count")?];
        let finish: Finish = Box::new(|scope, columns| {
            let exprs = columns.into_iter().map(|c| c.expr).collect();
            Ok(scope.run("corr", finish::correlation, Nulls::Always, DataType::Float64, exprs))
        });
        Ok(Parts { parts, finish: Some(finish) })
    }

    /// Aggregates that gather their values in a list first.
    fn of_a_list(
        &self,
        name: &str,
        args: &mut Vec<Typed>,
        how: &How,
        whole: &spec::Expr,
    ) -> Result<Option<Parts>, SparkError> {
        let function = if how.distinct { "collect_set" } else { "collect_list" };
        let how = How { distinct: false, filter: how.filter.clone(), nulls: None };
        let list = |value: Typed| self.part(function, vec![value], &how);
        let wrong_count = |expected: &str| SparkError::wrong_num_args(name, expected, args.len());
        let of_numbers = |run: Run, name: &'static str, value: Typed| {
            let part = list(self.cast(value, &DataType::Float64)?)?;
            Ok::<_, SparkError>(Parts::finished(part, move |scope, list| {
                Ok(scope.run(name, run, Nulls::Always, DataType::Float64, vec![list.expr]))
            }))
        };
        Ok(Some(match name {
            "skewness" => of_numbers(finish::skewness, "skewness", args.swap_remove(0))?,
            "kurtosis" => of_numbers(finish::kurtosis, "kurtosis", args.swap_remove(0))?,
            "product" => of_numbers(finish::product, "product", args.swap_remove(0))?,
            "median" => {
                let half = Typed::literal(ScalarValue::Float64(Some(0.5)));
                self.percentile(list(self.cast(args.swap_remove(0), &DataType::Float64)?)?, half, None)?
            }
            "percentile_cont" | "percentile_disc" => {
                let [value, share] = <[Typed; 2]>::try_from(std::mem::take(args))
                    .map_err(|_| SparkError::wrong_num_args(name, "1", 0))?;
                let exists = (name == "percentile_disc").then_some(DataType::Float64);
                self.percentile(list(self.cast(value, &DataType::Float64)?)?, share, exists)?
            }
            "percentile" | "percentile_approx" => {
                let [value, share, last] = <[Typed; 3]>::try_from(std::mem::take(args))
                    .map_err(|_| SparkError::wrong_num_args(name, "[2, 3]", 1))?;
                if name == "percentile" && last.as_integer() != Some(1) {
                    return Err(SparkError::unsupported("percentile with frequencies"));
                }
                if !matches!(share.expr, Expr::Literal(..)) && !matches!(share.data_type, DataType::List(_)) {
                    let shown = pretty(whole);
                    return Err(SparkError::analysis(
                        "DATATYPE_MISMATCH.NON_FOLDABLE_INPUT",
                        "42K09",
                        format!(
                            "Cannot resolve \"{shown}\" due to data type mismatch: the input `percentage` should be a foldable \"DOUBLE\" expression."
                        ),
                    ));
                }
                if name == "percentile" {
                    self.percentile(list(self.cast(value, &DataType::Float64)?)?, share, None)?
                } else {
                    let value = if value.is_text() { self.cast(value, &DataType::Float64)? } else { value };
                    let element = value.data_type.clone();
                    self.percentile(list(value)?, share, Some(element))?
                }
            }
            "mode" => {
                let value = args.swap_remove(0);
                let element = value.data_type.clone();
                Parts::finished(list(value)?, move |scope, list| {
                    Ok(scope.run("mode", finish::mode, Nulls::Always, element.clone(), vec![list.expr]))
                })
            }
            "max_by" | "min_by" => {
                let [value, order] = args.as_slice() else { return Err(wrong_count("2")) };
                let returns = value.data_type.clone();
                let pair = vec![("y".to_owned(), order.clone()), ("x".to_owned(), value.clone())];
                let name = if name == "max_by" { "max_by" } else { "min_by" };
                Parts::finished(list(self.named_struct(pair)?)?, move |scope, list| {
                    Ok(scope.run(name, finish::by_extreme, Nulls::Always, returns.clone(), vec![list.expr]))
                })
            }
            "listagg" => {
                let by = if args.len() > 1 { self.to_text(args.swap_remove(1))? } else { Typed::text("") };
                Parts::finished(list(self.to_text(args.swap_remove(0))?)?, move |scope, list| {
                    let joined = scope.call_named("array_join", vec![list.clone(), by.clone()])?;
                    // Of no values there is no text.
                    let size = scope.call_named("array_size", vec![list])?;
                    let none = size.expr.eq(Expr::Literal(ScalarValue::Int32(Some(0)), None));
                    let null = Typed::literal(ScalarValue::Utf8View(None));
                    scope.case(vec![none], vec![null, joined], "listagg")
                })
            }
            _ => return Ok(None),
        }))
    }

    /// A percentile of a list: exact and a DOUBLE, or a value of the list's type.
    fn percentile(&self, list: Expr, share: Typed, approximate: Option<DataType>) -> Result<Parts, SparkError> {
        let several = matches!(share.data_type, DataType::List(_));
        let share = if several {
            self.cast(share, &list_of(DataType::Float64))?
        } else {
            self.cast(share, &DataType::Float64)?
        };
        Ok(Parts::finished(list, move |scope, list| {
            let (name, run, one): (_, Run, _) = match &approximate {
                Some(element) => ("percentile_approx", finish::percentile_approx, element.clone()),
                None => ("percentile", finish::percentile, DataType::Float64),
            };
            let returns = if several { full_list_of(one) } else { one };
            Ok(scope.run(name, run, Nulls::Always, returns, vec![list.expr, share.expr.clone()]))
        }))
    }

    /// A function over a window.
    pub(crate) fn window(&self, window: &spec::Window) -> Result<Typed, SparkError> {
        let spec::Expr::Function(call) = &window.function else {
            return Err(SparkError::unsupported("a window over what is no function"));
        };
        let lower = call.name.to_lowercase();
        let name = canonical(&lower);
        if !is_aggregate(name) || matches!(name, "first" | "last") {
            return self.ranking(call, name, window);
        }
        let gathered = self.aggregate_parts(call, name, &window.function)?;
        let mut values = Vec::with_capacity(gathered.parts.len());
        for part in gathered.parts {
            let Expr::AggregateFunction(part) = part else {
                return Err(SparkError::unsupported(format!("{name} over a window")));
            };
            // Whole numbers can be taken out of a sum again without a trace.
            let exact = match part.params.args.first() {
                Some(argument) => !self.typed(argument.clone())?.data_type.is_floating(),
                None => true,
            };
            let slides = matches!(&window.frame, Some(frame) if frame.lower != spec::FrameBound::Unbounded);
            let func = match part.func.name() {
                _ if !slides => part.func,
                "count" | "min" | "max" => part.func,
                "sum" if exact => part.func,
                _ => Arc::new(AggregateUDF::new_from_impl(Sliding(part.func))),
            };
            let mut function = WindowFunction::new(WindowFunctionDefinition::AggregateUDF(func), part.params.args);
            function.params.filter = part.params.filter;
            function.params.distinct = part.params.distinct;
            function.params.null_treatment = part.params.null_treatment;
            values.push(self.over(function, window)?);
        }
        match gathered.finish {
            Some(finish) => finish(self, values),
            None => values.pop().ok_or_else(|| SparkError::internal("a window function without a value")),
        }
    }

    /// Functions that only windows have.
    fn ranking(&self, call: &Function, name: &str, window: &spec::Window) -> Result<Typed, SparkError> {
        let function = match name {
            "first" => "first_value",
            "last" => "last_value",
            other => other,
        };
        let known = matches!(
            name,
            "row_number"
                | "rank"
                | "dense_rank"
                | "percent_rank"
                | "cume_dist"
                | "ntile"
                | "lag"
                | "lead"
                | "nth_value"
                | "first"
                | "last"
        );
        let Some(udf) = self.state.window_functions().get(function).cloned().filter(|_| known) else {
            return Err(SparkError::unresolved_routine(name));
        };
        let mut args = call.arguments.iter().map(|a| self.expr(a)).collect::<Result<Vec<_>, SparkError>>()?;
        for default in defaults(name, call.arguments.len()) {
            args.push(self.expr(&default)?);
        }
        let mut ignore_nulls = call.ignore_nulls;
        match name {
            "first" | "last" | "nth_value" => {
                let fixed = if name == "nth_value" { 2 } else { 1 };
                if args.len() > fixed {
                    ignore_nulls |= matches!(args[fixed].expr, Expr::Literal(ScalarValue::Boolean(Some(true)), _));
                    args.truncate(fixed);
                }
            }
            // Ranks are told by the order; what stands in the brackets is the same.
            "rank" | "dense_rank" | "percent_rank" => args.clear(),
            "lag" | "lead" if args.len() == 3 => {
                args[1] = self.cast(args[1].clone(), &DataType::Int64)?;
                args[2] = self.cast(args[2].clone(), &args[0].data_type.clone())?;
            }
            _ => {}
        }
        if matches!(name, "ntile" | "nth_value")
            && let Some(last) = args.last_mut()
        {
            *last = self.cast(last.clone(), &DataType::Int64)?;
        }
        let definition = WindowFunctionDefinition::WindowUDF(udf);
        let mut function = WindowFunction::new(definition, args.into_iter().map(|a| a.expr).collect());
        function.params.null_treatment = ignore_nulls.then_some(NullTreatment::IgnoreNulls);
        let value = self.over(function, window)?;
        match value.data_type {
            DataType::UInt64 | DataType::UInt32 => {
                let expr = Expr::Cast(Cast::new(Box::new(value.expr), DataType::Int32));
                Ok(Typed { expr, data_type: DataType::Int32 })
            }
            _ => Ok(value),
        }
    }

    /// A function with the window's partitions, order and rows.
    fn over(&self, mut function: WindowFunction, window: &spec::Window) -> Result<Typed, SparkError> {
        function.params.partition_by =
            window.partition_by.iter().map(|e| Ok(self.expr(e)?.expr)).collect::<Result<_, SparkError>>()?;
        function.params.order_by = window.order_by.iter().map(|o| self.sort(o)).collect::<Result<_, SparkError>>()?;
        let has_order = !window.order_by.is_empty();
        function.params.window_frame = match &window.frame {
            None => DfFrame::new(has_order.then_some(false)),
            Some(frame) => {
                let units = if frame.is_rows { WindowFrameUnits::Rows } else { WindowFrameUnits::Range };
                let lower = self.bound(&frame.lower, true, frame.is_rows)?;
                DfFrame::new_bounds(units, lower, self.bound(&frame.upper, false, frame.is_rows)?)
            }
        };
        self.typed(Expr::WindowFunction(Box::new(function)))
    }

    fn bound(&self, bound: &spec::FrameBound, lower: bool, rows: bool) -> Result<WindowFrameBound, SparkError> {
        let value = match bound {
            spec::FrameBound::CurrentRow => return Ok(WindowFrameBound::CurrentRow),
            spec::FrameBound::Unbounded if lower => return Ok(WindowFrameBound::Preceding(ScalarValue::UInt64(None))),
            spec::FrameBound::Unbounded => return Ok(WindowFrameBound::Following(ScalarValue::UInt64(None))),
            spec::FrameBound::Value(value) => self.expr(value)?,
        };
        let sided = |negative: bool, size: ScalarValue| {
            if negative { WindowFrameBound::Preceding(size) } else { WindowFrameBound::Following(size) }
        };
        if let Some(distance) = value.as_integer() {
            // As text, a distance in the order's values is given their type.
            let size = distance.unsigned_abs();
            let size = if rows { ScalarValue::UInt64(Some(size)) } else { ScalarValue::Utf8(Some(size.to_string())) };
            return Ok(if distance == 0 { WindowFrameBound::CurrentRow } else { sided(distance < 0, size) });
        }
        match &value.expr {
            Expr::Literal(ScalarValue::DurationMicrosecond(Some(us)), _) if !rows => {
                let nanos = us.unsigned_abs().saturating_mul(1000);
                let size = ScalarValue::new_interval_mdn(0, 0, i64::try_from(nanos).unwrap_or(i64::MAX));
                Ok(sided(*us < 0, size))
            }
            Expr::Literal(ScalarValue::IntervalYearMonth(Some(months)), _) if !rows => {
                Ok(sided(*months < 0, ScalarValue::new_interval_mdn(months.abs(), 0, 0)))
            }
            Expr::Literal(number, _) if !rows && value.data_type.is_numeric() => {
                let text = number.to_string();
                let negative = text.starts_with('-');
                Ok(sided(negative, ScalarValue::Utf8(Some(text.trim_start_matches('-').to_owned()))))
            }
            _ => Err(SparkError::unsupported("a window frame that is not constant")),
        }
    }
}

/// `grouping` where there are no grouping sets.
pub(super) fn no_grouping() -> SparkError {
    SparkError::analysis(
        "UNSUPPORTED_GROUPING_EXPRESSION",
        "42K0E",
        "grouping()/grouping_id() can only be used with GroupingSets/Cube/Rollup.",
    )
}

/// What DataFusion counts without a sign, as a BIGINT.
fn as_long(part: Expr) -> Parts {
    Parts::finished(part, |_, count| {
        let expr = Expr::Cast(Cast::new(Box::new(count.expr), DataType::Int64));
        Ok(Typed { expr, data_type: DataType::Int64 })
    })
}
