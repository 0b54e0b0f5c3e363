//! Date and time patterns in Java's letters, as `date_format`, `to_timestamp` and the options `timestampFormat` and `dateFormat`
//! take them.

use std::fmt::Write;

use chrono::{Datelike, NaiveDate};

use super::{DAY_US, Reader, SECOND_US, Zone, civil, days_of};
use crate::SparkError;

/// A pattern.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Pattern {
    text: String,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Part {
    Literal(String),
    Field(char, usize),
    /// What may be missing in text that is read: `[.SSS]`.
    Optional(Vec<Part>),
}

/// How strictly text is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// As many digits as letters, and nothing behind the last field.
    Exact,
    /// As Spark 2 read it: any number of digits, anything behind the last field.
    Legacy,
}

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// What was read so far.
#[derive(Clone)]
struct Fields {
    year: i32,
    month: u32,
    day: u32,
    day_of_year: Option<u32>,
    hour: u32,
    /// The hour counts from the last noon or midnight.
    half_day: bool,
    us: i64,
    afternoon: bool,
    zone: Option<Zone>,
}

impl Pattern {
    /// Reads a pattern; letters that are not known are refused by name.
    pub fn parse(text: &str) -> Result<Self, SparkError> {
        let mut chars = text.chars().peekable();
        let parts = parts_of(text, &mut chars, false)?;
        Ok(Self { text: text.to_owned(), parts })
    }

    /// The pattern as written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Reads text by the pattern: wall-clock microseconds and the zone, if the pattern has one. Missing fields are those of
    /// 1970-01-01 00:00.
    pub fn read(&self, text: &str) -> Option<(i64, Option<Zone>)> {
        self.read_as(text, Reading::Exact)
    }

    /// Whether Spark 2 would have read a text that [`Self::read`] does not.
    pub(crate) fn reads_as_spark_2(&self, text: &str) -> bool {
        self.read_as(text, Reading::Legacy).is_some()
    }

    fn read_as(&self, text: &str, how: Reading) -> Option<(i64, Option<Zone>)> {
        let mut reader = Reader { rest: text.trim().as_bytes() };
        let mut fields = Fields {
            year: 1970,
            month: 1,
            day: 1,
            day_of_year: None,
            hour: 0,
            half_day: false,
            us: 0,
            afternoon: false,
            zone: None,
        };
        read_parts(&self.parts, &mut reader, &mut fields, how)?;
        if !reader.rest.is_empty() && how == Reading::Exact {
            return None;
        }
        let hour = if fields.half_day { fields.hour % 12 + if fields.afternoon { 12 } else { 0 } } else { fields.hour };
        let time = i64::from(hour) * 3600 * SECOND_US + fields.us;
        if hour > 23 || time >= DAY_US {
            return None;
        }
        let days = match fields.day_of_year {
            Some(day) => days_of(fields.year, 1, 1)?.checked_add(i32::try_from(day).ok()? - 1)?,
            None => days_of(fields.year, fields.month, fields.day)?,
        };
        Some((i64::from(days) * DAY_US + time, fields.zone))
    }

    /// Appends a wall-clock time by the pattern; `offset` is the zone's at that time, in seconds.
    pub fn write(&self, out: &mut String, local_us: i64, offset: i32) {
        write_parts(&self.parts, out, &Moment::new(local_us, offset, None));
    }

    /// Appends an instant as the clocks of a zone show it.
    pub(crate) fn write_at(&self, out: &mut String, utc_us: i64, zone: Zone) {
        let offset = zone.offset_at(utc_us);
        let local = utc_us + i64::from(offset) * SECOND_US;
        write_parts(&self.parts, out, &Moment::new(local, offset, Some(zone)));
    }
}

fn unknown(text: &str, c: char) -> SparkError {
    SparkError::new(
        crate::Exception::IllegalArgument,
        "INVALID_DATETIME_PATTERN.ILLEGAL_CHARACTER",
        "22007",
        format!("Unrecognized datetime pattern: {text}. Illegal pattern character found in datetime pattern: {c}. Please provide legal character."),
    )
    .with("pattern", text)
    .with("c", c.to_string())
}

fn parts_of(
    text: &str,
    chars: &mut std::iter::Peekable<std::str::Chars<'_>>,
    within: bool,
) -> Result<Vec<Part>, SparkError> {
    let mut parts = Vec::new();
    while let Some(c) = chars.next() {
        match c {
            '\'' => {
                let mut literal = String::new();
                while let Some(c) = chars.next() {
                    if c == '\'' {
                        if chars.next_if_eq(&'\'').is_some() {
                            literal.push('\'');
                            continue;
                        }
                        break;
                    }
                    literal.push(c);
                }
                parts.push(Part::Literal(if literal.is_empty() { "'".to_owned() } else { literal }));
            }
            '[' => parts.push(Part::Optional(parts_of(text, chars, true)?)),
            ']' if within => return Ok(parts),
            c if c.is_ascii_alphabetic() => {
                let mut count = 1;
                while chars.next_if_eq(&c).is_some() {
                    count += 1;
                }
                if !"GyuMLdDQqEFahHkKmsSVzOXxZ".contains(c) {
                    return Err(unknown(text, c));
                }
                parts.push(Part::Field(c, count));
            }
            ']' | '#' | '{' | '}' => return Err(unknown(text, c)),
            c => parts.push(Part::Literal(c.to_string())),
        }
    }
    Ok(parts)
}

fn read_parts(parts: &[Part], reader: &mut Reader<'_>, fields: &mut Fields, how: Reading) -> Option<()> {
    for (i, part) in parts.iter().enumerate() {
        match part {
            Part::Literal(literal) => reader.rest = reader.rest.strip_prefix(literal.as_bytes())?,
            Part::Optional(inner) => {
                let (rest, before) = (reader.rest, fields.clone());
                if read_parts(inner, reader, fields, how).is_none() {
                    (reader.rest, *fields) = (rest, before);
                }
            }
            Part::Field(letter, count) => {
                let numeric = |c: &char| "yuMLdDHhkKmsS".contains(*c);
                // Digits that touch the next number's belong to it beyond their own count.
                let tight = matches!(parts.get(i + 1), Some(Part::Field(next, _)) if numeric(next));
                read_field(*letter, *count, tight, reader, fields, how)?;
            }
        }
    }
    Some(())
}

fn read_field(
    letter: char,
    count: usize,
    tight: bool,
    reader: &mut Reader<'_>,
    fields: &mut Fields,
    how: Reading,
) -> Option<()> {
    let (least, most) = match how {
        _ if tight => (count, count),
        Reading::Legacy => (1, 9),
        Reading::Exact if count == 1 => (1, 2),
        Reading::Exact => (count, count),
    };
    match letter {
        'y' | 'u' => {
            let most = if most == 2 && count == 1 { 6 } else { most };
            let year = i32::try_from(reader.digits(least, most)?).ok()?;
            fields.year = if count == 2 && year < 100 { 2000 + year } else { year };
        }
        'M' | 'L' if count >= 3 => fields.month = month_of(reader, count)?,
        'M' | 'L' => fields.month = reader.digits(least, most)?,
        'd' => fields.day = reader.digits(least, most)?,
        'D' => fields.day_of_year = Some(reader.digits(1, 3)?),
        'H' => fields.hour = reader.digits(least, most)?,
        'k' => fields.hour = reader.digits(least, most)? % 24,
        'h' | 'K' => {
            fields.hour = reader.digits(least, most)?;
            fields.half_day = true;
            if fields.hour > 12 {
                return None;
            }
        }
        'm' | 's' => {
            let value = reader.digits(least, most)?;
            if value > 59 {
                return None;
            }
            fields.us += i64::from(value) * if letter == 'm' { 60 * SECOND_US } else { SECOND_US };
        }
        'S' if how == Reading::Exact => {
            let digits = reader.rest.iter().take(count).take_while(|b| b.is_ascii_digit()).count();
            if digits < count {
                return None;
            }
            let mut fraction = Reader { rest: &reader.rest[..count] };
            fields.us += fraction.fraction();
            reader.rest = &reader.rest[count..];
        }
        // It counted milliseconds, whatever their digits.
        'S' => fields.us += i64::from(reader.digits(1, 9)?) * 1000 % DAY_US,
        'a' => {
            let head = reader.rest.get(..2)?;
            if !head.eq_ignore_ascii_case(b"AM") && !head.eq_ignore_ascii_case(b"PM") {
                return None;
            }
            fields.afternoon = head.eq_ignore_ascii_case(b"PM");
            reader.rest = &reader.rest[2..];
        }
        'X' | 'x' | 'Z' | 'V' | 'z' | 'O' => {
            let end = reader.rest.iter().position(|b| b.is_ascii_whitespace()).unwrap_or(reader.rest.len());
            fields.zone = Some(Zone::parse(std::str::from_utf8(&reader.rest[..end]).ok()?)?);
            reader.rest = &reader.rest[end..];
        }
        // The others can only be printed.
        _ => return None,
    }
    Some(())
}

fn month_of(reader: &mut Reader<'_>, count: usize) -> Option<u32> {
    let letters = reader.rest.iter().take_while(|b| b.is_ascii_alphabetic()).count();
    let word = std::str::from_utf8(&reader.rest[..letters]).ok()?;
    let at = MONTHS.iter().position(|name| {
        name.eq_ignore_ascii_case(word) && (count > 3 || name.len() == 3)
            || count == 3 && name[..3].eq_ignore_ascii_case(word)
    })?;
    reader.rest = &reader.rest[letters..];
    u32::try_from(at + 1).ok()
}

/// A time to be printed.
struct Moment {
    year: i64,
    month: u32,
    day: u32,
    date: Option<NaiveDate>,
    seconds: i64,
    micros: i64,
    offset: i32,
    /// The zone and the instant, if they are known.
    zone: Option<(Zone, i64)>,
}

impl Moment {
    fn new(local_us: i64, offset: i32, zone: Option<Zone>) -> Self {
        let (year, month, day) = civil(local_us.div_euclid(DAY_US));
        let us = local_us.rem_euclid(DAY_US);
        Self {
            year,
            month,
            day,
            date: i32::try_from(year).ok().and_then(|year| NaiveDate::from_ymd_opt(year, month, day)),
            seconds: us / SECOND_US,
            micros: us % SECOND_US,
            offset,
            zone: zone.map(|zone| (zone, local_us - i64::from(offset) * SECOND_US)),
        }
    }
}

fn write_parts(parts: &[Part], out: &mut String, moment: &Moment) {
    for part in parts {
        match part {
            Part::Literal(text) => out.push_str(text),
            Part::Optional(inner) => write_parts(inner, out, moment),
            Part::Field(letter, count) => write_field(*letter, *count, out, moment),
        }
    }
}

fn write_field(letter: char, count: usize, out: &mut String, m: &Moment) {
    let month = usize::try_from(m.month).unwrap_or(1) - 1;
    let weekday = m.date.map_or(0, |d| usize::try_from(d.weekday().num_days_from_monday()).unwrap_or(0));
    let (hour, minute, second) = (m.seconds / 3600, m.seconds / 60 % 60, m.seconds % 60);
    // Writing to a String cannot fail.
    let _ = match letter {
        'G' => write!(out, "{}", if m.year > 0 { "AD" } else { "BC" }),
        'y' | 'u' if count == 2 => write!(out, "{:02}", m.year.rem_euclid(100)),
        'y' | 'u' => write!(out, "{:0count$}", m.year),
        'M' | 'L' if count >= 4 => write!(out, "{}", MONTHS[month]),
        'M' | 'L' if count == 3 => write!(out, "{}", &MONTHS[month][..3]),
        'M' | 'L' => write!(out, "{:0count$}", m.month),
        'd' => write!(out, "{:0count$}", m.day),
        'D' => write!(out, "{:0count$}", m.date.map_or(0, |d| d.ordinal())),
        'Q' | 'q' => {
            let quarter = (m.month - 1) / 3 + 1;
            match count {
                1 | 2 => write!(out, "{quarter:0count$}"),
                3 => write!(out, "Q{quarter}"),
                _ => write!(out, "{} quarter", ["1st", "2nd", "3rd", "4th"][month / 3]),
            }
        }
        // Which day within the month's weeks, the first of which begins on its first day.
        'F' => write!(out, "{}", (m.day - 1) % 7 + 1),
        'E' if count >= 4 => write!(out, "{}", DAYS[weekday]),
        'E' => write!(out, "{}", &DAYS[weekday][..3]),
        'H' => write!(out, "{hour:0count$}"),
        'k' => write!(out, "{:0count$}", if hour == 0 { 24 } else { hour }),
        'K' => write!(out, "{:0count$}", hour % 12),
        'h' => write!(out, "{:0count$}", if hour % 12 == 0 { 12 } else { hour % 12 }),
        'm' => write!(out, "{minute:0count$}"),
        's' => write!(out, "{second:0count$}"),
        'S' => write!(out, "{}", &format!("{:06}000", m.micros)[..count.min(9)]),
        'a' => write!(out, "{}", if hour < 12 { "AM" } else { "PM" }),
        'V' if m.zone.is_some() => write!(out, "{}", m.zone.map_or_else(String::new, |(zone, _)| zone.id())),
        'z' if m.zone.is_some() => write!(out, "{}", m.zone.map_or_else(String::new, |(zone, at)| zone.short_name(at))),
        _ => write_offset(letter, count, out, m.offset),
    };
}

fn write_offset(letter: char, count: usize, out: &mut String, offset: i32) -> std::fmt::Result {
    let sign = if offset < 0 { '-' } else { '+' };
    let (hours, minutes) = (offset.abs() / 3600, offset.abs() / 60 % 60);
    match (letter, count) {
        ('X', _) | ('Z', 5) if offset == 0 => write!(out, "Z"),
        ('X' | 'x', 1) if minutes == 0 => write!(out, "{sign}{hours:02}"),
        ('X' | 'x', 1 | 2) | ('Z', 1..=3) => write!(out, "{sign}{hours:02}{minutes:02}"),
        ('O', _) | ('Z', 4) if offset == 0 => write!(out, "GMT"),
        ('O', 1) if minutes == 0 => write!(out, "GMT{sign}{hours}"),
        ('O', 1) => write!(out, "GMT{sign}{hours}:{minutes:02}"),
        ('O', _) | ('Z', 4) => write!(out, "GMT{sign}{hours:02}:{minutes:02}"),
        _ => write!(out, "{sign}{hours:02}:{minutes:02}"),
    }
}
