//! Date, timestamp and interval functions that need more than a table entry.

use andiron_functions::scalar::intervals::{CALENDAR, DAY_TIME, YEAR_MONTH, is_ansi_interval, is_interval};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::{Collated, DefaultArg, Spelling};
use andiron_functions::scalar::restrictions::{Checked, WrittenCall, not_constant};
use andiron_functions::scalar::table::Arg::{self, Int, Seconds, Text};
use andiron_functions::scalar::table::{Nulls, instant};
use andiron_planner::streaming::WINDOW_TIME;
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::cast;

use super::super::names::pretty;
use super::super::scope::{Scope, Typed};
use super::{Args, Resolution, Rule, rule};
use crate::coercion::TIMESTAMP_NTZ;

const ZERO: DefaultArg = DefaultArg::Int(0);

pub(super) const RULES: &[Rule] = &[
    rule(&["current_timestamp"], 0..=0, |_, _| Ok(now())).aliases(&["now"]),
    rule(&["localtimestamp"], 0..=0, |scope, _| scope.cast(now(), &TIMESTAMP_NTZ)),
    rule(&["current_date"], 0..=0, |scope, _| scope.cast(now(), &DataType::Date32))
        .aliases(&["curdate"])
        .spelling(Spelling::Always("current_date")),
    rule(&["current_timezone"], 0..=0, |scope, _| Ok(Typed::text(&scope.session.at_action().conf().time_zone_name()))),
    rule(&["unix_timestamp"], 0..=2, unix_timestamp)
        .defaults_from(1, &[DefaultArg::Text("yyyy-MM-dd HH:mm:ss")])
        .restriction(check_unix_timestamp)
        .collated(Collated::Reads),
    rule(&["to_unix_timestamp"], 1..=2, unix_timestamp)
        .defaults_from(1, &[DefaultArg::Text("yyyy-MM-dd HH:mm:ss")])
        .restriction(check_unix_timestamp),
    rule(&["to_timestamp", "try_to_timestamp"], 1..=2, to_timestamp).collated(Collated::Reads),
    rule(&["to_timestamp_ltz", "to_timestamp_ntz"], 1..=2, to_timestamp),
    rule(&["to_date"], 1..=2, to_timestamp).collated(Collated::Reads),
    rule(&["try_to_date"], 1..=2, to_timestamp),
    rule(&["timestamp_seconds"], 1..=1, timestamp_seconds),
    rule(&["date_part"], 2..=2, date_part).aliases(&["datepart", "extract"]).restriction(check_date_part),
    rule(&["make_timestamp", "try_make_timestamp"], 1..=7, make_timestamp),
    rule(&["make_timestamp_ltz", "try_make_timestamp_ltz"], 6..=7, make_timestamp),
    rule(&["make_timestamp_ntz", "try_make_timestamp_ntz"], 6..=6, make_timestamp),
    rule(&["make_interval", "try_make_interval"], 0..=7, make_interval)
        .defaults_from(0, &[ZERO, ZERO, ZERO, ZERO, ZERO, ZERO, DefaultArg::ZeroSeconds]),
    rule(&["make_dt_interval"], 0..=4, make_interval).defaults_from(0, &[ZERO, ZERO, ZERO, DefaultArg::ZeroSeconds]),
    rule(&["make_ym_interval"], 0..=2, make_interval).defaults_from(0, &[ZERO, ZERO]),
    rule(&["convert_timezone"], 2..=3, convert_timezone),
    rule(&["time_bucket"], 2..=3, time_bucket),
    rule(&["window_time"], 1..=1, window_time),
];

fn check_unix_timestamp(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [value, ..] if value.is_numeric() => Err(call.wrong_type(0, "STRING")),
        _ => Ok(()),
    }
}

fn check_date_part(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [_, _] if !call.is_constant(0)? => Err(not_constant(call, "NON_FOLDABLE_ARGUMENT", "field")),
        _ => Ok(()),
    }
}

/// The time at which the query began, the same for all rows.
fn now() -> Typed {
    Typed { expr: cast(datafusion::functions::datetime::expr_fn::now(), instant()), data_type: instant() }
}

fn result_type(scope: &Scope<'_>, function: &str) -> DataType {
    match function.rsplit('_').next() {
        Some("date") => DataType::Date32,
        Some("ntz") => TIMESTAMP_NTZ,
        Some("timestamp") if scope.session.conf().prefers_ntz() => TIMESTAMP_NTZ,
        _ => instant(),
    }
}

fn unix_timestamp(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    match args.peek() {
        _ if args.count == 0 => scope.cast(now(), &DataType::Int64),
        DataType::Date32 | DataType::Timestamp(..) => {
            let value = scope.take(args, Arg::AnyTimestamp)?;
            scope.apply("unix_timestamp", KernelId::UnixTimestamp, Nulls::Failure, DataType::Int64, vec![value])
        }
        _ => parse_with_pattern(scope, args, DataType::Int64),
    }
}

fn to_timestamp(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let returns = result_type(scope, args.name);
    let value = match args.peek() {
        DataType::Date32 | DataType::Timestamp(..) if args.count == 2 => {
            let value = args.next()?;
            let nullable = scope.may_be_null(&value) || !scope.rules.ansi || args.name.starts_with("try_");
            return Ok(scope.with_nullability(scope.cast(value, &returns)?, nullable));
        }
        DataType::Date32 | DataType::Timestamp(..) => args.next()?,
        _ if args.count == 2 => return parse_with_pattern(scope, args, returns),
        data_type if data_type.is_numeric() && returns == instant() => args.next()?,
        _ => scope.take(args, Text)?,
    };
    scope.cast_with_mode(value, &returns, scope.rules.ansi && !args.name.starts_with("try_"))
}

/// Parses a string with a datetime pattern.
fn parse_with_pattern(scope: &Scope<'_>, args: &mut Args<'_>, returns: DataType) -> Resolution {
    let values = scope.take_all(args, &[Text])?;
    let name = if args.name.starts_with("try_") { "try_parse_time" } else { "parse_time" };
    scope.apply(name, KernelId::ParseTime, Nulls::Failure, returns, values)
}

/// NaN and the infinities give null.
fn timestamp_seconds(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.peek().is_floating() {
        scope.cast_with_mode(args.next()?, &instant(), false)
    } else {
        scope.call_definition(args)
    }
}

fn make_timestamp(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.count == 1 {
        return scope.timestamp(scope.take(args, Arg::Date)?);
    }
    args.check_arity(&(6..=7))?;
    let values = scope.take_all(args, &[Int, Int, Int, Int, Int, Seconds, Text])?;
    scope.apply(args.name, KernelId::MakeTimestamp, Nulls::Failure, result_type(scope, args.name), values)
}

fn make_interval(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (kinds, nulls, returns): (&[Arg], _, _) = match args.name {
        "make_ym_interval" => (&[Int], Nulls::Given, YEAR_MONTH),
        "make_dt_interval" => (&[Int, Int, Int, Seconds], Nulls::Given, DAY_TIME),
        _ => (&[Int, Int, Int, Int, Int, Int, Seconds], Nulls::Failure, CALENDAR),
    };
    scope.apply(args.name, KernelId::MakeInterval, nulls, returns, scope.take_all(args, kinds)?)
}

fn convert_timezone(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let from =
        if args.count == 3 { scope.take(args, Text)? } else { Typed::text(&scope.session.conf().time_zone_name()) };
    let values = vec![from, scope.take(args, Text)?, scope.cast(args.next()?, &TIMESTAMP_NTZ)?];
    scope.apply(args.name, KernelId::ConvertTimezone, Nulls::Given, TIMESTAMP_NTZ, values)
}

fn time_bucket(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let size = scope.take_constant(args, Arg::Any, "bucketSize")?;
    if !is_ansi_interval(&size.data_type) {
        return Err(args.refuse("INTERVAL", &size.data_type));
    }
    if scope.folded(&scope.amount(size.clone()))?.and_then(|size| size.as_integer()).is_some_and(|size| size <= 0) {
        return Err(args.mismatch("VALUE_OUT_OF_RANGE", "the `bucketSize` must be positive"));
    }

    let time = scope.take(args, Arg::AnyTimestamp)?;
    let origin =
        if args.count == 3 { args.next()? } else { Typed::literal(ScalarValue::TimestampMicrosecond(Some(0), None)) };
    let origin = scope.cast(origin, &time.data_type)?;
    scope.apply(args.name, KernelId::TimeBucket, Nulls::Given, time.data_type.clone(), vec![size, time, origin])
}

fn window_time(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let end = scope.field(args.next()?, "end")?;
    let time = scope.call("-", vec![end, Typed::literal(ScalarValue::DurationMicrosecond(Some(1)))], args.call_expr)?;
    Ok(scope.run(WINDOW_TIME, KernelId::Identity, Nulls::Given, time.data_type, vec![time.expr]))
}

/// Maps a field name of `extract` and `date_part` to the function that computes it.
fn field_function(field: &str) -> Option<&'static str> {
    Some(match field.to_uppercase().as_str() {
        "YEAR" | "Y" | "YEARS" | "YR" | "YRS" => "year",
        "YEAROFWEEK" => "yearofweek",
        "QUARTER" | "QTR" => "quarter",
        "MONTH" | "MON" | "MONS" | "MONTHS" => "month",
        "WEEK" | "W" | "WEEKS" => "weekofyear",
        "DAY" | "D" | "DAYS" => "dayofmonth",
        "DAYOFWEEK" | "DOW" => "dayofweek",
        "DAYOFWEEK_ISO" | "DOW_ISO" => "dayofweek_iso",
        "DOY" => "dayofyear",
        "HOUR" | "H" | "HOURS" | "HR" | "HRS" => "hour",
        "MINUTE" | "M" | "MIN" | "MINS" | "MINUTES" => "minute",
        "SECOND" | "S" | "SEC" | "SECONDS" | "SECS" => "seconds_with_fraction",
        _ => return None,
    })
}

fn date_part(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let field = scope.take_constant(args, Text, "field")?;
    let Some(field) = field.as_text() else { return Ok(Typed::literal(ScalarValue::Float64(None))) };
    let quoted = format!("`{field}`");
    let source = format!("\"{}\"", pretty(args.written(1)));
    let invalid =
        SparkError::analysis("INVALID_EXTRACT_FIELD", "42601", format!("Cannot extract {quoted} from {source}."))
            .with("field", quoted)
            .with("expr", source);

    let Some(function) = field_function(field) else { return Err(invalid) };
    let source_type = args.peek();
    let returns = match function {
        "seconds_with_fraction" if !is_interval(&source_type) => {
            let values = scope.take_all(args, &[Arg::AnyTimestamp])?;
            return scope.apply(
                function,
                KernelId::SecondsWithFraction,
                Nulls::Given,
                DataType::Decimal128(8, 6),
                values,
            );
        }
        _ if !is_interval(&source_type) => return scope.call(function, args.rest(), args.call_expr),
        _ if source_type != CALENDAR && (source_type == YEAR_MONTH) != matches!(function, "year" | "month") => {
            return Err(invalid);
        }
        "year" | "dayofmonth" => DataType::Int32,
        "month" | "hour" | "minute" => DataType::Int8,
        "seconds_with_fraction" => DataType::Decimal128(8, 6),
        _ => return Err(invalid),
    };
    scope.apply(function, KernelId::IntervalField, Nulls::Given, returns, args.rest())
}
