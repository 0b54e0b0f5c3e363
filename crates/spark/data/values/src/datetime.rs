//! Parses and prints dates and timestamps as Spark does: ISO 8601 in which everything after the year is optional, `T`
//! or a space precedes the time, and any form of time zone may follow it.

mod formats;
pub mod julian;
mod pattern;
mod zone;
mod zone_names;

pub use andiron_java::date::civil;
use andiron_java::date::epoch_day;
use std::fmt::Write;

use chrono::Utc;

use crate::number::write_padded;

pub use formats::{TimeFormats, TimeSettings};
pub use pattern::ParserPolicy;
pub use pattern::{Pattern, Purpose, Temporal};
pub use zone::Zone;

pub const SECOND_US: i64 = 1_000_000;
pub const DAY_US: i64 = 86_400 * SECOND_US;

/// Converts a date in the proleptic Gregorian calendar to days since 1970-01-01. Returns `None` if it is invalid.
#[inline]
pub fn days_of(year: i32, month: u32, day: u32) -> Option<i32> {
    if !(1..=12).contains(&month) || day == 0 {
        return None;
    }
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let length = match month {
        2 => 28 + u32::from(leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    if day > length {
        return None;
    }

    i32::try_from(epoch_day(year.into(), month.into(), day.into())).ok()
}

/// The day of the week, 0 for Monday.
#[inline]
pub fn weekday(days: i64) -> i64 {
    // 1970-01-01 was a Thursday.
    (days + 3).rem_euclid(7)
}

/// The first day of a month, in days since 1970-01-01.
#[inline]
pub fn first_of(year: i64, month: u32) -> i64 {
    i32::try_from(year).ok().and_then(|year| days_of(year, month, 1)).map_or(0, i64::from)
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl Reader<'_> {
    /// Parses a number of `min` to `max` digits.
    fn digits(&mut self, min: usize, max: usize) -> Option<u32> {
        let mut value = 0u32;
        let mut n = 0;
        while n < self.rest.len() && n < max && self.rest[n].is_ascii_digit() {
            value = value * 10 + u32::from(self.rest[n] - b'0');
            n += 1;
        }
        if n < min {
            return None;
        }
        self.rest = &self.rest[n..];
        Some(value)
    }

    fn take(&mut self, byte: u8) -> bool {
        let found = self.rest.first() == Some(&byte);
        if found {
            self.rest = &self.rest[1..];
        }
        found
    }

    /// Parses `[+-]yyyy[-m[m][-d[d]]]`. Also returns whether the day was present.
    fn date(&mut self) -> Option<(i32, bool)> {
        let negative = self.take(b'-');
        if !negative {
            self.take(b'+');
        }
        let year = i32::try_from(self.digits(4, 7)?).ok()?;
        let year = if negative { -year } else { year };
        if !self.take(b'-') {
            return Some((days_of(year, 1, 1)?, false));
        }
        let month = self.digits(1, 2)?;
        if !self.take(b'-') {
            return Some((days_of(year, month, 1)?, false));
        }
        let day = self.digits(1, 2)?;
        Some((days_of(year, month, day)?, true))
    }

    /// `h[h][:m[m][:s[s][.fraction]]]` in microseconds.
    fn time(&mut self) -> Option<i64> {
        let hour = self.digits(1, 2)?;
        let mut us = i64::from(hour) * 3_600 * SECOND_US;
        let (mut minute, mut second) = (0, 0);
        if self.take(b':') {
            minute = self.digits(1, 2)?;
            if self.take(b':') {
                second = self.digits(1, 2)?;
                if self.take(b'.') {
                    us += self.fraction();
                }
            }
        }
        if hour > 23 || minute > 59 || second > 59 {
            return None;
        }
        us += (i64::from(minute) * 60 + i64::from(second)) * SECOND_US;
        Some(us)
    }

    /// Parses a fraction of a second, truncated to microseconds.
    fn fraction(&mut self) -> i64 {
        let mut us = 0;
        let mut unit = 100_000;
        while let Some(digit) = self.rest.first().filter(|b| b.is_ascii_digit()) {
            us += i64::from(digit - b'0') * unit;
            unit /= 10;
            self.rest = &self.rest[1..];
        }
        us
    }
}

/// Trims what Spark skips around a date, an integer or a boolean: the spaces and control characters of ASCII.
#[inline]
pub fn trimmed(text: &str) -> &str {
    match text.as_bytes() {
        [first, .., last] if first.is_ascii_graphic() && last.is_ascii_graphic() => text,
        _ => text.trim_matches(|c: char| c == ' ' || c.is_ascii_control()),
    }
}

/// Casts a string to a date, in days since 1970-01-01. Anything after `T` or a space is ignored.
pub fn parse_date(text: &str) -> Option<i32> {
    let mut reader = Reader { rest: trimmed(text).as_bytes() };
    let (days, has_day) = reader.date()?;
    let is_complete = reader.rest.is_empty() || (has_day && matches!(reader.rest[0], b' ' | b'T'));
    is_complete.then_some(days)
}

/// Parses a timestamp into its local time and its optional time zone.
pub fn parse_parts(text: &str) -> Option<(i64, Option<Zone>)> {
    let mut reader = Reader { rest: trimmed(text).as_bytes() };
    let (days, has_day) = reader.date()?;
    let mut us = i64::from(days).checked_mul(DAY_US)?;

    if reader.rest.is_empty() {
        return Some((us, None));
    }
    if !has_day || !(reader.take(b'T') || reader.take(b' ')) {
        return None;
    }

    let time = reader.rest;
    us = us.checked_add(reader.time()?)?;
    // A zone can only follow seconds.
    if !reader.rest.is_empty() && time[..time.len() - reader.rest.len()].split(|b| *b == b':').count() < 3 {
        return None;
    }

    let rest = trimmed(std::str::from_utf8(reader.rest).ok()?);
    let zone = if rest.is_empty() { None } else { Some(Zone::parse(rest)?) };
    Some((us, zone))
}

/// Casts a string to a timestamp, in microseconds since the epoch. A time without a date refers to today.
pub fn parse_timestamp(text: &str, zone: Zone) -> Option<i64> {
    if let Some((local, parsed_zone)) = parse_parts(text) {
        return Some(parsed_zone.unwrap_or(zone).to_utc(local));
    }
    let (time, parsed_zone) = parse_time(text)?;
    let zone = parsed_zone.unwrap_or(zone);
    let now = zone.to_local(Utc::now().timestamp_micros());
    Some(zone.to_utc(now - now.rem_euclid(DAY_US) + time))
}

/// `[T]h[h]:m[m][:s[s][.fraction]]` and, if the text has one, its zone.
fn parse_time(text: &str) -> Option<(i64, Option<Zone>)> {
    let text = trimmed(text);
    let text = text.strip_prefix('T').unwrap_or(text);
    if !matches!(text.find(':'), Some(1 | 2)) {
        return None;
    }
    let mut reader = Reader { rest: text.as_bytes() };
    let time = reader.time()?;
    let rest = trimmed(std::str::from_utf8(reader.rest).ok()?);
    let zone = if rest.is_empty() { None } else { Some(Zone::parse(rest)?) };
    Some((time, zone))
}

/// Parses a TIMESTAMP_NTZ. A string with a time zone is rejected.
pub fn parse_timestamp_ntz(text: &str) -> Option<i64> {
    let (local, parsed_zone) = parse_parts(text)?;
    parsed_zone.is_none().then_some(local)
}

/// Appends `2024-01-31`.
pub fn write_date(out: &mut String, days: i64) {
    let (year, month, day) = civil(days);
    match year {
        0..=9999 => {}
        10_000.. => out.push('+'),
        _ => out.push('-'),
    }
    write_padded(year.abs(), 4, out);
    for part in [month, day] {
        out.push('-');
        write_padded(part.into(), 2, out);
    }
}

/// Appends the date, a separator and the time to the second.
fn write_seconds(out: &mut String, local_us: i64, separator: char) {
    write_date(out, local_us.div_euclid(DAY_US));
    let seconds = local_us.rem_euclid(DAY_US) / SECOND_US;
    for (separator, part) in [(separator, seconds / 3600), (':', seconds / 60 % 60), (':', seconds % 60)] {
        out.push(separator);
        write_padded(part, 2, out);
    }
}

/// Appends a local time as `2024-01-31 01:02:03.5`, without trailing zeros in the fraction.
pub fn write_local_timestamp(out: &mut String, local_us: i64) {
    write_seconds(out, local_us, ' ');
    let fraction = local_us.rem_euclid(SECOND_US);
    if fraction != 0 {
        out.push('.');
        write_padded(fraction, 6, out);
        out.truncate(out.trim_end_matches('0').len());
    }
}

/// Appends a timestamp as in JSON: `2024-01-31T01:02:03.123`, followed by `Z` or an offset if there is a zone.
pub fn write_json_timestamp(out: &mut String, utc_us: i64, zone: Option<Zone>) {
    let offset = zone.map(|zone| zone.offset_at(utc_us));
    let local = utc_us + i64::from(offset.unwrap_or(0)) * SECOND_US;
    write_seconds(out, local, 'T');
    out.push('.');
    write_padded(local.rem_euclid(SECOND_US) / 1000, 3, out);

    match offset {
        None => {}
        Some(0) => out.push('Z'),
        Some(seconds) => {
            let sign = if seconds < 0 { '-' } else { '+' };
            let minutes = seconds.abs() / 60;
            // Writing to a String cannot fail.
            let _ = write!(out, "{sign}{:02}:{:02}", minutes / 60, minutes % 60);
        }
    }
}

/// Milliseconds since the epoch by the machine's clock.
pub fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX))
}
