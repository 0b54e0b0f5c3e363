//! Window functions: their table and their frames.

use std::sync::Arc;

use andiron_functions::aggregates::sliding::Sliding;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::{DefaultArg, IntervalFields, Properties, Spelling};
use andiron_functions::scalar::table::Nulls;
use andiron_plan::spec::{self, FrameBound};
use andiron_planner::column_ids::ColumnIds;
use andiron_python::Mode;
use andiron_traversal::Traverse as _;
use andiron_values::datetime::SECOND_US;
use andiron_values::{Exception, SparkError};
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::min_max;
use datafusion::functions_window::{cume_dist, lead_lag, nth_value, ntile, rank, row_number};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, Sort, WindowFunction};
use datafusion::logical_expr::{
    AggregateUDF, Expr, LogicalPlan, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowUDF, cast, lit, when,
};

use super::aggregates::{is_aggregate, unsupported_syntax};
use super::built_ins::{Row, canonical};
use super::coerce::sql_name;
use super::names::pretty;
use super::operands::mismatch;
use super::scope::{Scope, Typed, is_text};
use super::walk::parts;
use crate::coercion::check_arity;

type Built = Result<Typed, SparkError>;

struct WindowDef {
    name: &'static str,
    min_args: usize,
    max_args: usize,
    build: fn(&WindowCall<'_>) -> Built,
    properties: Properties,
}

impl WindowDef {
    andiron_functions::scalar::property_setters!();
}

const fn define(
    name: &'static str,
    min_args: usize,
    max_args: usize,
    build: fn(&WindowCall<'_>) -> Built,
) -> WindowDef {
    WindowDef { name, min_args, max_args, build, properties: Properties::NONE }
}

/// The functions that exist only over a window. Every aggregate function can be used there too.
const TABLE: &[WindowDef] = &[
    define("row_number", 0, 0, |w| w.ranking(row_number::row_number_udwf(), Vec::new())),
    define("rank", 0, usize::MAX, |w| w.ranking(rank::rank_udwf(), Vec::new())).spelling(Spelling::UpperCase),
    define("dense_rank", 0, usize::MAX, |w| w.ranking(rank::dense_rank_udwf(), Vec::new()))
        .spelling(Spelling::UpperCase),
    define("percent_rank", 0, usize::MAX, |w| w.ranking(rank::percent_rank_udwf(), Vec::new()))
        .spelling(Spelling::UpperCase),
    define("cume_dist", 0, 0, |w| w.ranking(cume_dist::cume_dist_udwf(), Vec::new())),
    define("ntile", 0, 1, |w| w.ranking(ntile::ntile_udwf(), vec![lit(w.number(0, "buckets", 1)?)])),
    define("lag", 1, 4, |w| w.shifted(-w.number(1, "offset", i32::MIN)?))
        .defaults_from(1, &[DefaultArg::Int(1), DefaultArg::Null])
        .prints_collations(true)
        .interval_fields(IntervalFields::FirstAndThird),
    define("lead", 1, 4, |w| w.shifted(w.number(1, "offset", i32::MIN)?))
        .defaults_from(1, &[DefaultArg::Int(1), DefaultArg::Null])
        .prints_collations(true)
        .interval_fields(IntervalFields::FirstAndThird),
    define("nth_value", 2, 3, |w| w.nth_value()).interval_fields(IntervalFields::First),
    define("counter_diff", 1, 2, |w| w.counter_diff()),
];

pub(super) fn rows() -> impl Iterator<Item = Row> {
    TABLE.iter().map(|row| Row { name: row.name, properties: &row.properties })
}

fn find(name: &str) -> Option<&'static WindowDef> {
    let written = name.to_ascii_lowercase();
    let name = canonical(&written);
    TABLE.iter().find(|row| row.name == name)
}

pub(super) fn is_window_function(name: &str) -> bool {
    find(name).is_some()
}

pub(super) fn without_over(sql: &str) -> SparkError {
    let message = format!("Window function \"{sql}\" requires an OVER clause.");
    SparkError::analysis("WINDOW_FUNCTION_WITHOUT_OVER_CLAUSE", "42601", message)
}

pub fn check_no_windows(expr: &spec::Expr, clause: &str) -> Result<(), SparkError> {
    if let spec::Expr::Window(_) = expr {
        let message = format!("It is not allowed to use window functions inside {clause}.");
        return Err(SparkError::analysis("WINDOW_FUNCTION_NOT_ALLOWED_IN_CLAUSE", "42601", message));
    }
    parts(expr).into_iter().try_for_each(|part| check_no_windows(part, clause))
}

/// Refuses a window function in a join's condition or a grouping key.
pub fn check_none_in(expr: &Expr, sql: &str) -> Result<(), SparkError> {
    if !expr.exists(|part| Ok(matches!(part, Expr::WindowFunction(_))))? {
        return Ok(());
    }
    let message = format!("A query operator contains the window function \"{sql}\", which it does not support.");
    Err(SparkError::analysis("UNSUPPORTED_EXPR_FOR_OPERATOR", "42K0E", message))
}

struct WindowCall<'a> {
    scope: &'a Scope<'a>,
    window: &'a spec::Window,
    args: Vec<Typed>,
    ignore_nulls: bool,
    sql: String,
}

impl WindowCall<'_> {
    /// A constant integer argument, 1 by default.
    fn number(&self, index: usize, name: &str, min: i32) -> Result<i64, SparkError> {
        self.args.get(index).map_or(Ok(1), |value| self.scope.integer_in_range(value, name, min..=i32::MAX, &self.sql))
    }

    /// IGNORE NULLS, which the DataFrame API passes as an argument.
    fn ignores_nulls(&self, index: usize) -> bool {
        self.ignore_nulls || self.args.get(index).is_some_and(|flag| flag.expr == lit(true))
    }

    fn over(&self, function: Arc<WindowUDF>, args: Vec<Expr>, ignore_nulls: bool) -> Built {
        let mut function = WindowFunction::new(function, args);
        function.params.null_treatment = ignore_nulls.then_some(NullTreatment::IgnoreNulls);
        self.scope.over(function, self.window)
    }

    fn ranking(&self, function: Arc<WindowUDF>, args: Vec<Expr>) -> Built {
        if self.ignore_nulls {
            return Err(unsupported_syntax(function.name(), "IGNORE NULLS"));
        }
        let is_rows = function.name() != "cume_dist";
        let required = spec::WindowFrame { is_rows, lower: FrameBound::Unbounded, upper: FrameBound::CurrentRow };
        if self.window.frame.as_ref().is_some_and(|frame| *frame != required) {
            let message = format!(
                "The window frame of {} must match the required frame, from UNBOUNDED PRECEDING to CURRENT ROW.",
                self.sql
            );
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        let value = self.over(function, args, false)?;
        Ok(if value.data_type.is_integer() { self.scope.typed(cast(value.expr, DataType::Int32))? } else { value })
    }

    /// `lead` and `lag`: the value `offset` rows ahead, or the default if there is no such row.
    fn shifted(&self, offset: i64) -> Built {
        let is_offset = |bound: &FrameBound| match bound {
            FrameBound::Value(rows) => {
                let rows = self.scope.expr(rows).and_then(|rows| self.scope.foldable(&rows, "bound", &self.sql));
                rows.is_ok_and(|rows| rows.as_integer() == Some(offset))
            }
            other => *other == FrameBound::CurrentRow && offset == 0,
        };
        if self.window.frame.as_ref().is_some_and(|it| !(it.is_rows && is_offset(&it.lower) && is_offset(&it.upper))) {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!("Cannot specify window frame for {} function.", self.sql),
            ));
        }

        let scope = self.scope;
        let value = &self.args[0];
        let ignore_nulls = self.ignores_nulls(3) && offset != 0;
        let shift = |expr: Expr| {
            let function = if offset < 0 { lead_lag::lag_udwf() } else { lead_lag::lead_udwf() };
            if offset == 0 {
                scope.typed(expr)
            } else {
                self.over(function, vec![expr, lit(offset.abs())], ignore_nulls)
            }
        };

        let shifted = shift(value.expr.clone())?;
        let Some(default) = self.args.get(2).filter(|default| !default.data_type.is_null()) else {
            return Ok(scope.with_nullability(shifted, true));
        };
        let default = scope.cast(default.clone(), &value.data_type)?;
        let nullable = scope.may_be_null(value) || scope.may_be_null(&default);
        let found = if ignore_nulls { shifted.expr.clone() } else { shift(lit(true))?.expr };
        let expr = when(found.is_null(), default.expr).otherwise(shifted.expr)?;
        Ok(scope.with_nullability(Typed { expr, data_type: shifted.data_type }, nullable))
    }

    /// The increase since the last value, or null if the counter was reset: it decreased, or its start time advanced.
    fn counter_diff(&self) -> Built {
        let scope = self.scope;
        let value = &self.args[0];
        if !value.data_type.is_numeric()
            || self.args.get(1).is_some_and(|start| !matches!(start.data_type, DataType::Timestamp(..)))
        {
            return Err(mismatch(
                "UNEXPECTED_INPUT_TYPE",
                &self.sql,
                "The counter must be a number, and its start time a timestamp",
            ));
        }

        // Rows without a value are skipped, with their start times.
        let previous = |input: &Typed| {
            let kept = when(
                value.expr.clone().is_not_null(),
                scope.named_struct(vec![("v".to_owned(), scope.with_nullability(input.clone(), true))])?.expr,
            )
            .end()?;
            Ok::<_, SparkError>(scope.field(self.over(lead_lag::lag_udwf(), vec![kept], true)?, "v")?.expr)
        };

        let current = value.expr.clone();
        let last = previous(value)?;
        let mut is_reset = current.clone().lt(last.clone());
        let mut start_decreased = lit(false);
        if let Some(start) = self.args.get(1) {
            is_reset = is_reset.or(start.expr.clone().gt(previous(start)?));
            start_decreased = current.clone().is_not_null().and(start.expr.clone().lt(previous(start)?));
        }
        let increase = when(is_reset.is_not_true(), cast(current.clone() - last, value.data_type.clone())).end()?;
        let args = vec![increase, current.lt(lit(0i8)), start_decreased];
        Ok(scope.run("counter_diff", KernelId::CheckedCounter, Nulls::Always, value.data_type.clone(), args))
    }

    fn nth_value(&self) -> Built {
        let args = vec![self.args[0].expr.clone(), lit(self.number(1, "offset", 1)?)];
        self.over(nth_value::nth_value_udwf(), args, self.ignores_nulls(2))
    }
}

impl Scope<'_> {
    /// Resolves a window expression.
    pub(crate) fn window(&self, window: &spec::Window) -> Built {
        let value = self.window_call(window)?;
        Ok(Typed { expr: crate::rewrites::windows::with_own_random_keys(self.ids, value.expr)?, ..value })
    }

    fn window_call(&self, window: &spec::Window) -> Built {
        let sql = pretty(&window.function);
        let unsupported = || {
            let message = format!("Expression \"{sql}\" not supported within a window function.");
            SparkError::analysis("UNSUPPORTED_EXPR_FOR_WINDOW", "42P20", message)
        };
        if let Some(udf) = super::python_calls::as_aggregate(self.session, &window.function) {
            return self.python_over(&udf, window);
        }
        let spec::Expr::Function(call) = &window.function else { return Err(unsupported()) };

        if is_aggregate(&call.name) {
            return self.aggregate_call(call, &window.function, Some(window));
        }
        let Some(WindowDef { name, min_args, max_args, build, .. }) = find(&call.name) else {
            self.expr(&window.function)?;
            return Err(unsupported());
        };

        check_arity(name, *min_args, *max_args, call.arguments.len())?;
        if call.is_distinct || call.filter.is_some() {
            return Err(unsupported_syntax(name, "DISTINCT or FILTER"));
        }
        if window.order_by.is_empty() {
            let message = format!("Window function {sql} requires window to be ordered, please add ORDER BY clause.");
            return Err(SparkError::analysis("WINDOW_FUNCTION_FRAME_NOT_ORDERED", "42601", message));
        }

        let args = call.arguments.iter().map(|a| self.expr(a)).collect::<Result<_, _>>()?;
        build(&WindowCall { scope: self, window, args, ignore_nulls: call.ignore_nulls, sql })
    }

    /// A Python aggregate over a window. It gets each partition of the window, and the bounds of each row's frame.
    fn python_over(&self, udf: &spec::PythonUdf, window: &spec::Window) -> Built {
        let keys = window.partition_by.iter().map(|key| self.expr(key)).collect::<Result<_, _>>()?;
        let mut values = self.python_arguments(udf, &udf.arguments)?;
        let has_bounds = match &window.frame {
            Some(frame) => [&frame.lower, &frame.upper] != [&FrameBound::Unbounded; 2],
            None => !window.order_by.is_empty(),
        };
        if !has_bounds {
            let order = window.order_by.iter().map(|order| self.sort(order)).collect::<Result<_, _>>()?;
            return self.python_value(udf, Mode::Window { has_bounds }, Some((keys, order)), values);
        }

        let whole = spec::Window { frame: None, ..window.clone() };
        let number = self.over(WindowFunction::new(row_number::row_number_udwf(), Vec::new()), &whole)?.expr;
        let order = vec![number.clone().sort(true, true)];
        for function in [min_max::max_udaf(), min_max::min_udaf()] {
            let mut bound = self.over(WindowFunction::new(function, vec![number.clone()]), window)?;
            // Rows that are equal in the window's order must stay as they were numbered.
            if let Expr::WindowFunction(call) = &mut bound.expr
                && window.frame.as_ref().is_some_and(|frame| frame.is_rows)
            {
                call.params.order_by.clone_from(&order);
            }
            values.insert(0, super::python_calls::passed("bound".to_owned(), bound)?);
        }
        self.python_value(udf, Mode::Window { has_bounds }, Some((keys, order)), values)
    }

    /// The zero-based position of each row, for `zipWithIndex`.
    pub(super) fn row_index(&self) -> Built {
        self.typed(
            cast(WindowFunction::new(row_number::row_number_udwf(), Vec::new()).into(), DataType::Int64) - lit(1i64),
        )
    }

    /// An accumulator over the frames of a window.
    pub(super) fn aggregate_over(&self, call: AggregateFunction, window: &spec::Window) -> Built {
        let AggregateFunction { func, params } = call;
        // Only these give the same result when rows are retracted or arrive in reverse order.
        let is_invertible = match func.name() {
            "count" | "min" | "max" => true,
            "sum" => !self.typed(params.args[0].clone())?.data_type.is_floating(),
            _ => false,
        };

        let mut function = match func.name() {
            _ if is_invertible && !params.distinct => WindowFunction::new(func, params.args),
            // These need no copy of the frame.
            name @ ("first_value" | "last_value") if params.filter.is_none() && params.null_treatment.is_none() => {
                let function =
                    if name == "first_value" { nth_value::first_value_udwf() } else { nth_value::last_value_udwf() };
                WindowFunction::new(function, params.args)
            }
            _ => WindowFunction::new(Arc::new(AggregateUDF::new_from_impl(Sliding(func))), params.args),
        };

        function.params.filter = params.filter;
        function.params.distinct = params.distinct;
        function.params.null_treatment = params.null_treatment;
        self.over(function, window)
    }

    /// Applies the window's partitioning, order and frame to a function.
    fn over(&self, mut function: WindowFunction, window: &spec::Window) -> Built {
        let params = &mut function.params;
        for key in &window.partition_by {
            let value = self.expr(key)?;
            andiron_values::keys::check_window_key(&pretty(key), &value.data_type)?;
            params.partition_by.push(self.key(value).expr);
        }
        params.order_by = window.order_by.iter().map(|order| self.sort(order)).collect::<Result<_, _>>()?;
        let upper = if window.order_by.is_empty() { FrameBound::Unbounded } else { FrameBound::CurrentRow };
        let frame =
            window.frame.clone().unwrap_or(spec::WindowFrame { is_rows: false, lower: FrameBound::Unbounded, upper });
        params.window_frame = self.frame(&frame, &params.order_by, &pretty(&window.function))?;
        if let [key] = &mut params.order_by[..] {
            key.expr = self.in_calendar_zone(self.typed(key.expr.clone())?, &params.window_frame).expr;
        }
        self.typed(function.into())
    }

    /// Gives the type of a key the session's zone, if the frame has days or months of that zone.
    fn in_calendar_zone(&self, key: Typed, frame: &WindowFrame) -> Typed {
        let follows_calendar = [&frame.start_bound, &frame.end_bound].into_iter().any(|bound| {
            let (WindowFrameBound::Preceding(size) | WindowFrameBound::Following(size)) = bound else { return false };
            matches!(size, ScalarValue::IntervalMonthDayNano(Some(span)) if span.months != 0 || span.days != 0)
        });
        match key.data_type {
            DataType::Timestamp(unit, Some(_)) if follows_calendar && !self.rules.zone.is_utc() => {
                self.reinterpret(key, DataType::Timestamp(unit, Some(self.rules.zone.arrow_name().into())))
            }
            _ => key,
        }
    }

    fn frame(&self, frame: &spec::WindowFrame, order: &[Sort], sql: &str) -> Result<WindowFrame, SparkError> {
        let bounds = [&frame.lower, &frame.upper];
        if bounds == [&FrameBound::Unbounded; 2] {
            return Ok(WindowFrame::new(None));
        }

        let has_offset = bounds.iter().any(|bound| matches!(bound, FrameBound::Value(_)));
        let (units, key) = match order {
            _ if frame.is_rows => (WindowFrameUnits::Rows, None),
            [] => {
                return Err(mismatch(
                    "RANGE_FRAME_WITHOUT_ORDER",
                    sql,
                    "A range window frame cannot be used in an unordered window specification",
                ));
            }
            [_, _, ..] if has_offset => {
                return Err(mismatch(
                    "RANGE_FRAME_MULTI_ORDER",
                    sql,
                    "A range window frame with value boundaries cannot have multiple order by expressions",
                ));
            }
            [first, ..] => {
                let key = self.typed(first.expr.clone())?.data_type;
                let supports_range =
                    key.is_numeric() || is_text(&key) || matches!(key, DataType::Date32 | DataType::Timestamp(..));
                // Without offsets the two units are equivalent, and DataFusion supports GROUPS for every type.
                (
                    if supports_range || has_offset { WindowFrameUnits::Range } else { WindowFrameUnits::Groups },
                    Some(key),
                )
            }
        };

        let bound = |bound: &FrameBound, unbounded: WindowFrameBound, position: f64| match bound {
            FrameBound::Unbounded => Ok((unbounded, position)),
            FrameBound::CurrentRow => Ok((WindowFrameBound::CurrentRow, 0.0)),
            FrameBound::Value(offset) => self.offset(self.expr(offset)?, key.as_ref(), sql),
        };
        let (lower, from) = bound(&frame.lower, WindowFrameBound::Preceding(ScalarValue::UInt64(None)), f64::MIN)?;
        let (upper, to) = bound(&frame.upper, WindowFrameBound::Following(ScalarValue::UInt64(None)), f64::MAX)?;
        if from > to {
            return Err(mismatch(
                "SPECIFIED_WINDOW_FRAME_WRONG_COMPARISON",
                sql,
                "The lower bound of a window frame must be less than or equal to the upper bound",
            ));
        }
        Ok(WindowFrame::new_bounds(units, lower, upper))
    }

    /// Converts an offset in rows, or in values of the type `key`, to a frame bound. Also returns a number by which
    /// bounds can be compared.
    fn offset(&self, offset: Typed, key: Option<&DataType>, sql: &str) -> Result<(WindowFrameBound, f64), SparkError> {
        let offset = match (&offset.data_type, key) {
            (DataType::Duration(_), _) => self.cast(offset, &DataType::Duration(TimeUnit::Microsecond))?,
            (offset_type, Some(key)) if offset_type.is_numeric() && key.is_integer() => {
                self.cast(offset, &DataType::Int64)?
            }
            (offset_type, Some(key)) if is_text(offset_type) && key.is_numeric() => self.cast(offset, key)?,
            _ => offset,
        };
        let Some(value) = self.constant_value(&offset.expr)?.filter(|value| !value.is_null()) else {
            return Err(mismatch(
                "SPECIFIED_WINDOW_FRAME_WITHOUT_FOLDABLE",
                sql,
                "A window frame bound is not a literal",
            ));
        };

        let integer = Typed::literal(value.clone()).as_integer();
        let span = |months: i32, days: i64, us: i64| {
            let days = i32::try_from(days.unsigned_abs()).unwrap_or(i32::MAX);
            ScalarValue::new_interval_mdn(months.saturating_abs(), days, us.saturating_abs().saturating_mul(1000))
        };
        let is_time = matches!(key, Some(DataType::Date32 | DataType::Timestamp(..)));
        let day_us = 86_400 * SECOND_US;
        let (size, position) = match (&value, integer, key) {
            (_, Some(rows), None) => (ScalarValue::from(rows.unsigned_abs()), rows as f64),
            (_, Some(days), Some(DataType::Date32)) => (span(0, days, 0), days as f64),
            (ScalarValue::DurationMicrosecond(Some(us)), ..) if is_time => {
                (span(0, us / day_us, us % day_us), *us as f64)
            }
            (ScalarValue::IntervalYearMonth(Some(months)), ..) if is_time => (span(*months, 0, 0), f64::from(*months)),
            (_, _, Some(key)) if key.is_numeric() && offset.data_type.is_numeric() => {
                // DataFusion parses a string as a value of the key's type.
                let text = value.cast_to(&DataType::Utf8)?.to_string();
                (ScalarValue::from(text.trim_start_matches('-')), text.parse().unwrap_or(0.0))
            }
            _ => {
                let subclass = if key.is_none_or(is_text) {
                    "SPECIFIED_WINDOW_FRAME_UNACCEPTED_TYPE"
                } else {
                    "RANGE_FRAME_INVALID_TYPE"
                };
                let reason = format!(
                    "The data type \"{}\" of a bound does not fit the frame or its order",
                    sql_name(&offset.data_type)
                );
                return Err(mismatch(subclass, sql, reason));
            }
        };

        let bound = match position {
            0.0 => WindowFrameBound::CurrentRow,
            ..0.0 => WindowFrameBound::Preceding(size),
            _ => WindowFrameBound::Following(size),
        };
        Ok((bound, position))
    }
}

/// Computes the window functions of the expressions above a plan, and replaces them with their columns. Then
/// does the same for the Python functions that need an operator.
pub fn computed<'e>(
    ids: &ColumnIds,
    plan: LogicalPlan,
    exprs: impl Iterator<Item = &'e mut Expr>,
) -> Result<LogicalPlan, SparkError> {
    let mut exprs: Vec<_> = exprs.collect();
    let plan = crate::rewrites::windows::computed(ids, plan, &mut exprs)?;
    exprs.into_iter().try_fold(plan, |plan, expr| super::python_calls::computed(ids, plan, expr))
}
