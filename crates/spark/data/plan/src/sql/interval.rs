//! Intervals: `INTERVAL 10 MINUTES`, `INTERVAL '1 day 2 hours'`, `INTERVAL '1-2' YEAR TO MONTH`, and the durations of
//! watermarks, windows and triggers.

use crate::spec::{DataType, Literal};

const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

/// The components of an interval.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Parts {
    months: i64,
    days: i64,
    microseconds: i64,
    /// A bit for each unit that was given: year, month, day, hour, minute, second.
    units: u8,
}

impl Parts {
    fn add(&mut self, number: &str, unit: &str) -> Option<()> {
        let unit = unit.trim().to_ascii_lowercase();
        let unit = unit.strip_suffix('s').unwrap_or(&unit);
        if unit == "second" {
            self.microseconds = self.microseconds.checked_add(seconds(number)?)?;
            self.units |= 1 << 5;
            return Some(());
        }

        let number: i64 = number.parse().ok()?;
        let (field, factor) = match unit {
            "year" | "yr" => (&mut self.months, 12),
            "quarter" => (&mut self.months, 3),
            "month" | "mon" => (&mut self.months, 1),
            "week" => (&mut self.days, 7),
            "day" => (&mut self.days, 1),
            "hour" | "hr" => (&mut self.microseconds, 3_600 * SECOND),
            "minute" | "min" => (&mut self.microseconds, 60 * SECOND),
            "sec" => (&mut self.microseconds, SECOND),
            "millisecond" | "ms" | "msec" => (&mut self.microseconds, 1_000),
            "microsecond" | "us" | "usec" => (&mut self.microseconds, 1),
            _ => return None,
        };

        *field = field.checked_add(number.checked_mul(factor)?)?;
        self.units |= 1
            << match unit {
                "year" | "yr" => 0,
                "quarter" | "month" | "mon" => 1,
                "week" | "day" => 2,
                "hour" | "hr" => 3,
                "minute" | "min" => 4,
                _ => 5,
            };
        Some(())
    }

    fn literal(self) -> Option<Literal> {
        Some(match (self.units & 3 != 0, self.units > 3) {
            (true, false) => Literal::YearMonthInterval(i32::try_from(self.months).ok()?),
            (false, _) => Literal::DayTimeInterval(self.days.checked_mul(DAY)?.checked_add(self.microseconds)?),
            (true, true) => Literal::CalendarInterval {
                months: i32::try_from(self.months).ok()?,
                days: i32::try_from(self.days).ok()?,
                microseconds: self.microseconds,
            },
        })
    }
}

/// Converts seconds, such as `-1.5`, to microseconds.
fn seconds(text: &str) -> Option<i64> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if fraction.len() > 9 || !integer.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit()) {
        return None;
    }
    let integer: i64 = if integer.is_empty() { 0 } else { integer.parse().ok()? };
    let fraction: i64 = format!("{fraction:0<6}")[..6].parse().ok()?;
    let value = integer.checked_mul(SECOND)?.checked_add(fraction)?;
    Some(if negative { -value } else { value })
}

/// Parses text such as `1 day 2 hours`, optionally preceded by `interval`.
fn parse_units(text: &str) -> Option<Parts> {
    let mut parts = Parts::default();
    let mut words = text.split_whitespace().peekable();
    words.next_if(|word| word.eq_ignore_ascii_case("interval"));
    words.peek()?;
    while let Some(word) = words.next() {
        // Programs also write `10s` and `- 3 days`.
        let number = match word {
            "-" | "+" => format!("{word}{}", words.next()?),
            word => word.to_owned(),
        };
        let digits = number.find(|c: char| c.is_alphabetic()).unwrap_or(number.len());
        let (number, unit) = number.split_at(digits);
        let unit = if unit.is_empty() { words.next()? } else { unit };
        parts.add(number, unit)?;
    }
    Some(parts)
}

/// Parses the string of `INTERVAL '..'`.
pub(super) fn literal(text: &str) -> Option<Literal> {
    parse_units(text)?.literal()
}

/// Like [`literal`], and also returns the type, whose fields span the units in the text.
pub(super) fn typed_literal(text: &str) -> Option<(Literal, DataType)> {
    let parts = parse_units(text)?;
    let data_type = match (parts.units.trailing_zeros() as u8, parts.units.checked_ilog2()? as u8) {
        (start, end @ ..2) => DataType::YearMonthInterval { start, end },
        (start @ 2.., end) => DataType::DayTimeInterval { start: start - 2, end: end - 2 },
        _ => DataType::CalendarInterval,
    };
    Some((parts.literal()?, data_type))
}

/// Parses text as an interval of the given type: `1 02:03` or `INTERVAL '1 02:03' DAY TO MINUTE`. A calendar interval
/// is written with unit names.
#[must_use]
pub fn interval_of_type(text: &str, data_type: &DataType) -> Option<Literal> {
    // Each unit with the separator before it, and its exclusive upper bound, which does not apply to the leading unit.
    const UNITS: [(&str, char, f64); 6] = [
        ("year", ' ', 0.0),
        ("month", '-', 12.0),
        ("day", ' ', 0.0),
        ("hour", ' ', 24.0),
        ("minute", ':', 60.0),
        ("second", ':', 60.0),
    ];

    let units = match *data_type {
        DataType::YearMonthInterval { start, end } => UNITS.get(start.into()..=end.into())?,
        DataType::DayTimeInterval { start, end } => UNITS[2..].get(start.into()..=end.into())?,
        _ => return Parts { units: u8::MAX, ..parse_units(text)? }.literal(),
    };

    let value = match text.trim().split('\'').collect::<Vec<_>>()[..] {
        [value] => value,
        [before, value, after] if crate::types::ddl::single_type(&[before, after].concat()).ok()? == *data_type => {
            value
        }
        _ => return None,
    };

    let ((sign, mut rest), mut parts) = (value.split_at(value.starts_with(['+', '-']).into()), Parts::default());
    for (i, (unit, separator, limit)) in units.iter().enumerate().rev() {
        let (before, number) = if i == 0 { ("", rest) } else { rest.rsplit_once(*separator)? };
        if !number.starts_with(|c: char| c.is_ascii_digit()) || (i > 0 && number.parse::<f64>().ok()? >= *limit) {
            return None;
        }
        parts.add(&format!("{sign}{number}"), unit)?;
        rest = before;
    }
    parts.literal()
}

/// The error class and the message for a text that [`interval_of_type`] does not take as a year-month or day-time
/// interval.
#[must_use]
pub fn interval_format_error(text: &str, data_type: &DataType) -> (&'static str, String) {
    let is_number = |digits: &str| !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    let numbers: Vec<_> = text.trim().trim_start_matches(['+', '-']).split('-').collect();
    let class = match *data_type {
        DataType::YearMonthInterval { start, end }
            if numbers.len() == usize::from(end - start) + 1 && numbers.into_iter().all(is_number) =>
        {
            "INVALID_INTERVAL_FORMAT.INTERVAL_PARSING"
        }
        DataType::YearMonthInterval { .. } => "INVALID_INTERVAL_FORMAT.UNMATCHED_FORMAT_STRING",
        _ => "INVALID_INTERVAL_FORMAT.UNMATCHED_FORMAT_STRING_WITH_NOTICE",
    };
    let name = crate::types::sql_string(data_type);
    (
        class,
        format!(
            "Error parsing '{text}' to interval. It does not have the format of {name}, or a field is out of range."
        ),
    )
}

/// A year-month or day-time interval as a calendar interval.
pub(super) fn as_calendar(literal: Literal) -> Option<Literal> {
    let parts = match literal {
        Literal::YearMonthInterval(months) => Parts { months: months.into(), ..Parts::default() },
        Literal::DayTimeInterval(us) => Parts { days: us / DAY, microseconds: us % DAY, ..Parts::default() },
        other => return Some(other),
    };
    Parts { units: u8::MAX, ..parts }.literal()
}

/// Parses the delay of a watermark to milliseconds. As in Spark, a month has 31 days.
#[must_use]
pub fn delay_ms(text: &str) -> Option<i64> {
    let parts = parse_units(text)?;
    let days = parts.months.checked_mul(31)?.checked_add(parts.days)?;
    Some(days.checked_mul(DAY)?.checked_add(parts.microseconds)?.div_euclid(1000))
}

/// Parses the duration of a trigger or window (`10 seconds`, `interval 1 minute`) to microseconds. Returns
/// `None` if it is invalid or has months.
#[must_use]
pub fn day_time_text(text: &str) -> Option<i64> {
    match literal(text)? {
        Literal::DayTimeInterval(microseconds) => Some(microseconds),
        _ => None,
    }
}
