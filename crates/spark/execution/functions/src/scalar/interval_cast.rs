//! Casts from and to intervals, which depend on the interval's start and end fields, as in `HOUR TO MINUTE`.

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, Literal};
use andiron_values::datetime::SECOND_US;
use andiron_values::leaves::map_leaves;
use andiron_values::nulls::masked;
use andiron_values::number::{Half, rescale};
use andiron_values::print::{interval_texts, interval_units};
use andiron_values::types::is_text;
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray, Decimal128Array};
use arrow::datatypes::{DataType, Decimal128Type, UInt8Type};

use super::arithmetic::Mode;
use super::cast::Cast;
use super::intervals::{
    YEAR_MONTH, amounts, build_ansi_intervals, build_calendar_intervals, is_ansi_interval, is_interval,
};
use super::table::{ArrayResult, Call, text};

/// A cast that receives the start and end fields as its second and third arguments, because Arrow's types lack them.
pub fn with_fields(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let field = |i: usize| args[i].as_primitive::<UInt8Type>().values().first().copied().unwrap_or(0);
    let (start, end) = (field(1), field(2));
    let declared = match [args[0].data_type(), call.returns].contains(&&YEAR_MONTH) {
        true => SparkType::YearMonthInterval { start, end },
        false => SparkType::DayTimeInterval { start, end },
    };
    run(&Cast { input: &args[0], to: call.returns, mode: call.mode(), zone: call.rules.zone }, Some(declared))
}

/// Formats the intervals, vectors and matrices within a nested value, whose type is the second argument, as JSON.
pub fn nested_texts(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let declared = match text(&args[1])?.iter().flatten().next() {
        Some(json) => andiron_plan::types::from_json(json)?,
        None => andiron_values::types::from_arrow_type(args[0].data_type())?,
    };
    map_leaves(&masked(&args[0])?, &declared, &andiron_values::print::declared_texts)
}

pub(super) fn run(cast: &Cast<'_>, declared: Option<SparkType>) -> ArrayResult {
    let (from, to) = (cast.input.data_type(), cast.to);
    let declared =
        declared.map_or_else(|| andiron_values::types::from_arrow_type(if is_interval(to) { to } else { from }), Ok)?;
    let unit = interval_units(&declared).last().map_or(1, |field| i128::from(field.1));
    // Only seconds have a fraction.
    let (step, scale) = if unit == i128::from(SECOND_US) { (1, 6) } else { (unit, 0) };

    // These casts fail outside ANSI mode too.
    let cast = Cast { mode: if cast.mode == Mode::Try { Mode::Try } else { Mode::Ansi }, ..*cast };
    let args = std::slice::from_ref(cast.input);

    if is_text(from) {
        return parse(&cast, &declared);
    }
    if from.is_numeric() {
        let counts = cast.other(cast.input, &DataType::Decimal128(38, 6))?;
        let counts = counts.as_primitive::<Decimal128Type>();
        let fits = |amount: &i128| {
            if to == &YEAR_MONTH { i32::try_from(*amount).is_ok() } else { i64::try_from(*amount).is_ok() }
        };
        return build_ansi_intervals(args, to, cast.mode, |row| {
            let amount = rescale(counts.value(row).saturating_mul(unit), 6, 0, Half::Up);
            cast.or_failure(amount.map(|amount| amount / step * step).filter(fits), row)
        });
    }
    if !is_ansi_interval(from) {
        return Ok(arrow::compute::cast(cast.input, to)?);
    }

    if is_text(to) {
        return interval_texts(cast.input, &declared);
    }

    let values = amounts(cast.input)?;
    let value = |row: usize| i128::from(values.value(row));
    match to {
        _ if is_ansi_interval(to) => {
            build_ansi_intervals(args, to, cast.mode, |row| Ok(Some(value(row) / step * step)))
        }
        DataType::Decimal128(..) => {
            let counts: Decimal128Array = values.unary(|value| i128::from(value) / step);
            cast.other(&(Arc::new(counts.with_precision_and_scale(38, scale)?) as ArrayRef), to)
        }
        _ => cast.integers(|row| value(row) / unit),
    }
}

fn parse(cast: &Cast<'_>, declared: &SparkType) -> ArrayResult {
    let (values, args) = (text(cast.input)?, std::slice::from_ref(cast.input));
    let parsed = |row: usize| andiron_plan::sql::interval_of_type(values.value(row), declared);
    if !is_ansi_interval(cast.to) {
        return build_calendar_intervals(args, Mode::Try, |row| {
            Ok(match parsed(row) {
                Some(Literal::CalendarInterval { months, days, microseconds }) => {
                    Some([months.into(), days.into(), microseconds.into()])
                }
                _ => None,
            })
        });
    }

    build_ansi_intervals(args, cast.to, cast.mode, |row| match parsed(row) {
        Some(Literal::YearMonthInterval(months)) => Ok(Some(months.into())),
        Some(Literal::DayTimeInterval(us)) => Ok(Some(us.into())),
        _ if cast.mode == Mode::Try => Ok(None),
        _ => {
            let (class, message) = andiron_plan::sql::interval_format_error(values.value(row), declared);
            Err(SparkError::new(Exception::IllegalArgument, class, "22006", message))
        }
    })
}
