//! Intervals: months and days go by the clocks of the session's zone, hours and less by time that passes.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float64Type, Int32Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
    IntervalYearMonthType, TimeUnit, TimestampMicrosecondType,
};

use super::calendar::{plus_months, timestamps, to_date};
use super::table::{Arg, Call, Gives, Nulls, Out, Row, each, micros, numbers, text};
use crate::SparkError;
use crate::datetime::{DAY_US, SECOND_US, Zone, civil};

pub(crate) const TABLE: &[Row] = &[
    Row::new("timestampadd", &[Arg::Text, Arg::Long, Arg::Any], Gives::Timestamp, Nulls::Given, timestampadd),
    Row::new("timestampdiff", &[Arg::Text, Arg::Timestamp, Arg::Timestamp], Gives::Long, Nulls::Given, timestampdiff),
];

/// An interval in months, days and microseconds.
pub(crate) type Parts = (i64, i64, i64);

/// An instant and an interval: months and days go by the clocks of the zone, the rest by time that passes.
fn shifted(us: i64, zone: Zone, (months, days, time): Parts) -> i64 {
    if months == 0 && days == 0 {
        return us.saturating_add(time);
    }
    let local = zone.to_local(us);
    let date = plus_months(local.div_euclid(DAY_US), months) + days;
    zone.to_utc(date * DAY_US + local.rem_euclid(DAY_US)).saturating_add(time)
}

/// Intervals of any kind in their parts.
fn intervals(array: &ArrayRef) -> Result<Vec<Parts>, SparkError> {
    Ok(match array.data_type() {
        DataType::Interval(IntervalUnit::YearMonth) => array
            .as_primitive::<IntervalYearMonthType>()
            .values()
            .iter()
            .map(|months| (i64::from(*months), 0, 0))
            .collect(),
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let values = array.as_primitive::<IntervalMonthDayNanoType>().values();
            values.iter().map(|v| (i64::from(v.months), i64::from(v.days), v.nanoseconds / 1000)).collect()
        }
        _ => durations(array)?.values().iter().map(|us| (0, 0, *us)).collect(),
    })
}

/// Microseconds of intervals of days to seconds.
fn durations(array: &ArrayRef) -> Result<arrow::array::Int64Array, SparkError> {
    micros(&arrow::compute::cast(array, &DataType::Duration(TimeUnit::Microsecond))?)
}

/// What lies between two dates or two timestamps, by the clocks of the zone.
pub(crate) fn time_between(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    if call.returns == &DataType::Duration(TimeUnit::Second) {
        let (end, start) = (args[0].as_primitive::<Date32Type>(), args[1].as_primitive::<Date32Type>());
        return Ok(Arc::new(each::<arrow::datatypes::DurationSecondType>(args, |row| {
            Ok(Some((i64::from(end.value(row)) - i64::from(start.value(row))) * DAY_US / SECOND_US))
        })?));
    }
    let (end, start) = (micros(&args[0])?, micros(&args[1])?);
    let zone = if matches!(args[0].data_type(), DataType::Timestamp(_, None)) { Zone::UTC } else { call.rules.zone };
    Ok(Arc::new(each::<arrow::datatypes::DurationMicrosecondType>(args, |row| {
        Ok(Some(zone.to_local(end.value(row)) - zone.to_local(start.value(row))))
    })?))
}

/// An interval and a number: `interval_times`, `interval_over`. The kind with months and time is null over nothing where the
/// others are an error.
pub(crate) fn interval_scaled(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (by, divides) = (numbers::<Float64Type>(&args[1])?, call.name != "interval_times");
    let mixed = matches!(args[0].data_type(), DataType::Interval(IntervalUnit::MonthDayNano));
    let null_over_nothing = call.name == "try_interval_over" || (mixed && !call.rules.ansi);
    // What a value is to be multiplied by; none for nothing.
    let scaled = |row: usize, value: i64| {
        let by = by.value(row);
        if divides && by == 0.0 {
            return if null_over_nothing { Ok(None) } else { Err(SparkError::divide_by_zero()) };
        }
        #[allow(clippy::cast_precision_loss, reason = "as Java does it")]
        let value = value as f64;
        Ok(Some(if divides { value / by } else { value * by }))
    };
    #[allow(clippy::cast_possible_truncation, reason = "as Java does it")]
    let whole = |value: f64| value as i64;
    if mixed {
        let parts = intervals(&args[0])?;
        return Ok(Arc::new(each::<IntervalMonthDayNanoType>(args, |row| {
            let (months, days, time) = parts[row];
            let (Some(months), Some(days), Some(time)) = (scaled(row, months)?, scaled(row, days)?, scaled(row, time)?)
            else {
                return Ok(None);
            };
            // A part of a month is lost, a part of a day becomes time.
            #[allow(clippy::cast_precision_loss, reason = "as Java does it")]
            let time = (time + days.fract() * DAY_US as f64).round();
            let narrow = |v: f64| i32::try_from(whole(v)).map_err(|_| super::arithmetic::overflow("integer", None));
            let nanos = whole(time).saturating_mul(1000);
            Ok(Some(arrow::datatypes::IntervalMonthDayNano::new(narrow(months)?, narrow(days)?, nanos)))
        })?));
    }
    Ok(match args[0].data_type() {
        DataType::Interval(IntervalUnit::YearMonth) => {
            let months = args[0].as_primitive::<IntervalYearMonthType>();
            Arc::new(each::<IntervalYearMonthType>(args, |row| {
                let exact = scaled(row, i64::from(months.value(row)))?;
                Ok(exact.and_then(|months| i32::try_from(whole(months.round())).ok()))
            })?)
        }
        _ => {
            let values = durations(&args[0])?;
            let scaled = each::<Int64Type>(args, |row| Ok(scaled(row, values.value(row))?.map(|v| whole(v.round()))))?;
            arrow::compute::cast(&scaled, &DataType::Duration(TimeUnit::Microsecond))?
        }
    })
}

/// Intervals that dates (in days) or instants are moved by.
pub(crate) struct Moves {
    parts: Vec<Parts>,
    zone: Zone,
    is_date: bool,
}

impl Moves {
    pub(crate) fn new(array: &ArrayRef, zone: Zone, is_date: bool) -> Result<Self, SparkError> {
        Ok(Self { parts: intervals(array)?, zone, is_date })
    }

    /// The value moved so many times by the interval of a row.
    pub(crate) fn moved(&self, value: i64, row: usize, times: i64) -> i64 {
        let (months, days, time) = self.parts[row];
        let (months, days, time) = (months * times, days * times, time * times);
        if self.is_date {
            return plus_months(value, months) + days + time.div_euclid(DAY_US);
        }
        shifted(value, self.zone, (months, days, time))
    }
}

/// A timestamp or date and an interval, whose sign the name says: `time_plus`, `time_minus`.
pub(crate) fn plus_interval(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let sign = if call.name == "time_minus" { -1 } else { 1 };
    let by = intervals(&args[1])?;
    let turned = |row: usize| (by[row].0 * sign, by[row].1 * sign, by[row].2 * sign);
    if args[0].data_type() == &DataType::Date32 {
        let dates = args[0].as_primitive::<Date32Type>();
        return Ok(Arc::new(each::<Date32Type>(args, |row| {
            let (months, days, time) = turned(row);
            Ok(Some(to_date(plus_months(i64::from(dates.value(row)), months) + days + time.div_euclid(DAY_US))))
        })?));
    }
    let zone = if matches!(args[0].data_type(), DataType::Timestamp(_, None)) { Zone::UTC } else { call.rules.zone };
    let times = micros(&args[0])?;
    let moved = each::<TimestampMicrosecondType>(args, |row| Ok(Some(shifted(times.value(row), zone, turned(row)))))?;
    Ok(timestamps(call, moved))
}

/// `make_interval(years, months, weeks, days, hours, minutes, seconds)`, `make_ym_interval`, `make_dt_interval`.
pub(crate) fn make_interval(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (seconds, whole) = match args.split_last() {
        Some((last, rest)) if matches!(last.data_type(), DataType::Decimal128(..)) => {
            (Some(last.as_primitive::<Decimal128Type>()), rest)
        }
        _ => (None, args),
    };
    let whole = whole.iter().map(numbers::<Int32Type>).collect::<Result<Vec<_>, _>>()?;
    let part = |i: usize, row: usize| whole.get(i).map_or(0, |a| i64::from(a.value(row)));
    let us = |row: usize| seconds.map_or(0, |s| i64::try_from(s.value(row)).unwrap_or(0));
    let time = |hours: i64, minutes: i64, us: i64| (hours * 60 + minutes) * 60 * SECOND_US + us;
    let narrow = |value: i64| i32::try_from(value).map_err(|_| super::arithmetic::overflow("integer", None));
    Ok(match call.returns {
        DataType::Interval(IntervalUnit::YearMonth) => {
            Arc::new(each::<IntervalYearMonthType>(args, |row| Ok(Some(narrow(part(0, row) * 12 + part(1, row))?)))?)
        }
        DataType::Duration(_) => Arc::new(each::<arrow::datatypes::DurationMicrosecondType>(args, |row| {
            Ok(Some(part(0, row) * DAY_US + time(part(1, row), part(2, row), us(row))))
        })?),
        _ => Arc::new(each::<IntervalMonthDayNanoType>(args, |row| {
            let months = narrow(part(0, row) * 12 + part(1, row))?;
            let days = narrow(part(2, row) * 7 + part(3, row))?;
            let nanos = time(part(4, row), part(5, row), us(row)).checked_mul(1000);
            let nanos = nanos.ok_or_else(|| super::arithmetic::overflow("long", None))?;
            Ok(Some(arrow::datatypes::IntervalMonthDayNano::new(months, days, nanos)))
        })?),
    })
}

/// Months, days and microseconds of one unit.
fn unit_parts(function: &str, unit: &str) -> Result<Parts, SparkError> {
    Ok(match unit.to_uppercase().as_str() {
        "YEAR" => (12, 0, 0),
        "QUARTER" => (3, 0, 0),
        "MONTH" => (1, 0, 0),
        "WEEK" => (0, 7, 0),
        "DAY" | "DAYOFYEAR" => (0, 1, 0),
        "HOUR" => (0, 0, 3600 * SECOND_US),
        "MINUTE" => (0, 0, 60 * SECOND_US),
        "SECOND" => (0, 0, SECOND_US),
        "MILLISECOND" => (0, 0, 1000),
        "MICROSECOND" => (0, 0, 1),
        _ => {
            return Err(SparkError::analysis(
                "INVALID_PARAMETER_VALUE.DATETIME_UNIT",
                "22023",
                format!(
                    "The value of parameter(s) `unit` in `{function}` is invalid: expects one of the units without quotes YEAR, QUARTER, MONTH, WEEK, DAY, DAYOFYEAR, HOUR, MINUTE, SECOND, MILLISECOND, MICROSECOND, but got '{unit}'."
                ),
            ));
        }
    })
}

fn timestampadd(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (units, counts, times) = (text(&args[0])?, numbers::<Int64Type>(&args[1])?, micros(&args[2])?);
    let moved = each::<TimestampMicrosecondType>(args, |row| {
        let (months, days, time) = unit_parts(call.name, units.value(row))?;
        let count = counts.value(row);
        Ok(Some(shifted(times.value(row), call.rules.zone, (months * count, days * count, time.saturating_mul(count)))))
    })?;
    Ok(timestamps(call, moved))
}

fn timestampdiff(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (units, start, end) = (text(&args[0])?, micros(&args[1])?, micros(&args[2])?);
    let zone = call.rules.zone;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        let (months, days, time) = unit_parts(call.name, units.value(row))?;
        let (start, end) = (start.value(row), end.value(row));
        if time > 0 {
            return Ok(Some((end - start) / time));
        }
        let (start, end) = (zone.to_local(start), zone.to_local(end));
        if days > 0 {
            return Ok(Some((end - start) / (days * DAY_US)));
        }
        // Whole months: one less where the day and time of the month have not been reached.
        let of_month = |local: i64| {
            let (year, month, day) = civil(local.div_euclid(DAY_US));
            (year * 12 + i64::from(month), (i64::from(day), local.rem_euclid(DAY_US)))
        };
        let ((m1, rest1), (m2, rest2)) = (of_month(start), of_month(end));
        let whole = match m2 - m1 {
            passed if passed > 0 && rest2 < rest1 => passed - 1,
            passed if passed < 0 && rest2 > rest1 => passed + 1,
            passed => passed,
        };
        Ok(Some(whole / months))
    })?))
}
