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

const OPTIONAL_SECTIONS_MAX: usize = 100;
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

const ERAS: [[&str; 2]; 2] = [["BC", "AD"], ["Before Christ", "Anno Domini"]];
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
    minute: Option<u32>,
    second: Option<u32>,
    us: i64,
    before_christ: bool,
    afternoon: Option<bool>,
    zone: Option<Zone>,
}

impl Pattern {
    /// Reads a pattern; letters that are not known are refused by name.
    pub fn parse(text: &str) -> Result<Self, SparkError> {
        if text.matches('[').count() > OPTIONAL_SECTIONS_MAX {
            return Err(unknown(text, '['));
        }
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

    /// Reads text as leniently as Spark 2 did.
    pub(crate) fn read_as_spark_2(&self, text: &str) -> Option<(i64, Option<Zone>)> {
        self.read_as(text.trim(), Reading::Legacy)
    }

    /// Refuses a pattern with letters that can only be printed.
    pub(crate) fn check_readable(&self) -> Result<(), SparkError> {
        match self.parts.iter().find(|part| matches!(part, Part::Field('E' | 'F' | 'Q' | 'q', _))) {
            Some(Part::Field(letter, _)) => Err(unknown(&self.text, *letter)),
            _ => Ok(()),
        }
    }

    fn read_as(&self, text: &str, how: Reading) -> Option<(i64, Option<Zone>)> {
        let mut reader = Reader { rest: text.as_bytes() };
        let mut fields = Fields {
            year: 1970,
            month: 1,
            day: 1,
            day_of_year: None,
            hour: 0,
            half_day: true,
            minute: None,
            second: None,
            us: 0,
            before_christ: false,
            afternoon: None,
            zone: None,
        };
        read_parts(&self.parts, &mut reader, &mut fields, how)?;
        if !reader.rest.is_empty() && how == Reading::Exact {
            return None;
        }
        let hour = match fields.afternoon {
            Some(true) if fields.half_day => fields.hour + 12,
            Some(afternoon) if how == Reading::Exact && afternoon != (fields.hour >= 12) => return None,
            _ => fields.hour,
        };
        if fields.before_christ {
            fields.year = 1 - fields.year;
        }
        let time = i64::from(hour * 3600 + fields.minute.unwrap_or(0) * 60 + fields.second.unwrap_or(0)) * SECOND_US
            + fields.us;
        if hour > 23 || time >= DAY_US {
            return None;
        }
        let days = match fields.day_of_year {
            Some(day) => days_of(fields.year, 1, 1)?
                .checked_add(i32::try_from(day).ok()? - 1)
                .filter(|days| civil((*days).into()).0 == i64::from(fields.year))?,
            None => days_of(fields.year, fields.month, fields.day)?,
        };
        Some((i64::from(days).checked_mul(DAY_US)?.checked_add(time)?, fields.zone))
    }

    /// Appends a wall-clock time by the pattern; `offset` is the zone's at that time, in seconds.
    pub fn write(&self, out: &mut String, local_us: i64, offset: i32) {
        write_parts(&self.parts, out, &Moment::new(local_us, offset, None));
    }

    /// Appends an instant as the clocks of a zone show it.
    pub(crate) fn write_at(&self, out: &mut String, utc_us: i64, zone: Zone) {
        let offset = zone.offset_at(utc_us);
        let local = zone.to_local(utc_us);
        write_parts(&self.parts, out, &Moment::new(local, offset, Some(zone)));
    }
}

fn unknown(text: &str, c: char) -> SparkError {
    // Spark 2 took these.
    if "GyMLdDEFahHkKmsSzZYwWu]#{}".contains(c) {
        let class = "INCONSISTENT_BEHAVIOR_CROSS_VERSION.DATETIME_PATTERN_RECOGNITION";
        let message = format!(
            "You may get a different result due to the upgrading to Spark >= 3.0: Fail to recognize '{text}' pattern at '{c}'."
        );
        return SparkError::new(crate::Exception::Upgrade, class, "42K0B", message)
            .with("pattern", format!("'{text}'"));
    }
    let class = match c {
        'A' | 'B' | 'n' | 'N' | 'p' => "INVALID_DATETIME_PATTERN.ILLEGAL_CHARACTER",
        'Q' | 'q' if text.to_lowercase().contains("qqqqq") => "INVALID_DATETIME_PATTERN.LENGTH",
        'Q' | 'q' => "INVALID_DATETIME_PATTERN.ILLEGAL_CHARACTER",
        'e' | 'c' => "INCONSISTENT_BEHAVIOR_CROSS_VERSION.DATETIME_WEEK_BASED_PATTERN",
        _ => "INVALID_DATETIME_PATTERN.WITH_SUGGESTION",
    };
    SparkError::new(crate::Exception::IllegalArgument, class,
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
                loop {
                    let c = chars.next().ok_or_else(|| unknown(text, '\''))?;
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
                let is_valid = match c {
                    'a' | 'F' => count == 1,
                    'V' => count == 2,
                    'O' => count == 1 || count == 4,
                    'd' | 'h' | 'H' | 'k' | 'K' | 'm' | 's' => count <= 2,
                    'D' => count <= 3,
                    'G' | 'M' | 'L' | 'Q' | 'q' | 'E' | 'z' => count <= 4,
                    'X' | 'x' | 'Z' => count <= 5,
                    'y' => count <= 6,
                    'S' => count <= 9,
                    _ => false,
                };
                if !is_valid {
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
            Part::Literal(literal) => {
                word(reader, [literal.as_str()])?;
            }
            Part::Optional(inner) => {
                let (rest, before) = (reader.rest, fields.clone());
                if read_parts(inner, reader, fields, how).is_none() {
                    (reader.rest, *fields) = (rest, before);
                }
            }
            Part::Field(letter, count) => {
                // Numbers that follow without a separator keep their digits.
                let following = parts[i + 1..].iter().map_while(|part| match part {
                    Part::Field('M' | 'L', 3..) => None,
                    // Java reserves digits only for fields of a fixed width.
                    Part::Field('y', 3..) | Part::Field('S', 2..) if how == Reading::Exact => None,
                    Part::Field(letter, count) if "yMLdDHhkKmsS".contains(*letter) => Some(*count),
                    _ => None,
                });
                read_field(*letter, *count, following.sum(), reader, fields, how)?;
            }
        }
    }
    Some(())
}

fn read_field(
    letter: char,
    count: usize,
    reserved: usize,
    reader: &mut Reader<'_>,
    fields: &mut Fields,
    how: Reading,
) -> Option<()> {
    let sign = if letter == 'y' && count != 2 { word(reader, ["-", "+"]) } else { None };
    let available = reader.rest.iter().take_while(|b| b.is_ascii_digit()).count();
    let (least, most) = match how {
        Reading::Exact if letter == 'y' && count >= 4 && sign.is_none() && available > count + reserved => return None,
        Reading::Legacy if reserved == 0 => (1, 9),
        Reading::Exact if count == 1 || sign.is_some() || matches!((letter, count), ('y', 3) | ('D', 2)) => {
            (count, available.saturating_sub(reserved).clamp(count, 9))
        }
        _ => (count, count),
    };
    let mut number = |range: std::ops::RangeInclusive<u32>| reader.digits(least, most).filter(|n| range.contains(n));
    match letter {
        'y' => {
            let year = number(0..=u32::MAX)? as i32;
            fields.year = match sign {
                Some(0) => -year,
                _ if count == 2 && year < 100 => 2000 + year,
                _ => year,
            };
        }
        'M' | 'L' if count >= 3 => fields.month = name(reader, &MONTHS, count, how)? as u32 + 1,
        'M' | 'L' => fields.month = number(1..=12)?,
        'd' => fields.day = number(1..=31)?,
        'D' => fields.day_of_year = Some(number(1..=366)?),
        'H' => (fields.hour, fields.half_day) = (number(0..=23)?, false),
        'k' => (fields.hour, fields.half_day) = (number(1..=24)? % 24, false),
        'h' => fields.hour = number(1..=12)? % 12,
        'K' => fields.hour = number(0..=11)?,
        'm' => set_once(&mut fields.minute, number(0..=59)?)?,
        's' => set_once(&mut fields.second, number(0..=59)?)?,
        'S' if how == Reading::Exact && available > 0 => {
            let (digits, rest) = reader.rest.split_at(available.min(count));
            fields.us += Reader { rest: digits }.fraction();
            reader.rest = rest;
        }
        // Spark 2 counted milliseconds, whatever their digits.
        'S' => fields.us += i64::from(number(0..=999)?) * 1000,
        'a' => fields.afternoon = Some(word(reader, ["AM", "PM"])? == 1),
        'G' => fields.before_christ = word(reader, ERAS[usize::from(count == 4)])? == 0,
        'E' if how == Reading::Legacy => {
            name(reader, &DAYS, count, how)?;
        }
        'X' | 'x' | 'Z' | 'V' | 'z' | 'O' => fields.zone = Some(read_zone(letter, count, reader)?),
        _ => return None,
    }
    Some(())
}

/// A field that occurs twice must have the same value both times.
fn set_once(field: &mut Option<u32>, value: u32) -> Option<()> {
    (*field.get_or_insert(value) == value).then_some(())
}

/// Which of the words comes next, in any case.
fn word<'a>(reader: &mut Reader<'_>, words: impl IntoIterator<Item = &'a str>) -> Option<usize> {
    let comes =
        |word: &str| reader.rest.get(..word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word.as_bytes()));
    let (at, found) = words.into_iter().enumerate().find(|(_, word)| comes(word))?;
    reader.rest = &reader.rest[found.len()..];
    Some(at)
}

/// A month or weekday: its full name for four letters, else its first three.
fn name(reader: &mut Reader<'_>, names: &[&str], count: usize, how: Reading) -> Option<usize> {
    let full = names.iter().copied().filter(|_| count == 4 || how == Reading::Legacy);
    let short = names.iter().map(|name| &name[..3]).filter(|_| count < 4 || how == Reading::Legacy);
    Some(word(reader, full.chain(short))? % names.len())
}

fn read_zone(letter: char, count: usize, reader: &mut Reader<'_>) -> Option<Zone> {
    let length = reader.rest.iter().take_while(|b| b.is_ascii_alphanumeric() || b"+-:/_".contains(b)).count();
    let text = std::str::from_utf8(&reader.rest[..length]).ok()?;
    reader.rest = &reader.rest[length..];
    let offset = |lengths: &[usize]| text.starts_with(['+', '-']) && lengths.contains(&length);
    let fits = match (letter, count) {
        ('X', _) | ('Z', 5) if text.eq_ignore_ascii_case("Z") => true,
        ('X' | 'x', 1) => offset(&[3, 5]),
        ('X' | 'x', 2 | 4) | ('Z', 1..=3) => offset(&[5, 7]),
        ('O', _) | ('Z', 4) => text.starts_with("GMT"),
        ('V' | 'z', _) if matches!(text.get(..4), Some("GMT+" | "GMT-" | "UTC+" | "UTC-")) => matches!(length, 9 | 12),
        ('V', _) if length == 3 => text.parse::<chrono_tz::Tz>().is_ok(),
        ('V' | 'z', _) if !text.starts_with(['+', '-']) => true,
        _ => offset(&[6, 9]),
    };
    let region = match (letter, text) {
        ('z', "CEST") => "Europe/Paris",
        ('z', "BST") => "Europe/London",
        ('z', "EST" | "EDT") => "America/New_York",
        ('z', "CDT") => "America/Chicago",
        ('z', "MST" | "MDT") => "America/Denver",
        ('z', "PDT") => "America/Los_Angeles",
        _ => text,
    };
    Zone::parse(region).filter(|_| fits)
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
        'G' => write!(out, "{}", ERAS[usize::from(count == 4)][usize::from(m.year > 0)]),
        'y' if count == 2 => write!(out, "{:02}", m.year.abs() % 100),
        'y' if m.year < 0 => write!(out, "-{:0count$}", -m.year),
        'y' if count >= 4 && m.year >= 10i64.pow(count as u32) => write!(out, "+{}", m.year),
        'y' => write!(out, "{:0count$}", m.year),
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
        'z' if m.zone.is_some() && count == 4 => {
            write!(out, "{}", m.zone.map_or_else(String::new, |(zone, at)| zone.long_name(at)))
        }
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
        ('X' | 'x', 1 | 2 | 4) | ('Z', 1..=3) => write!(out, "{sign}{hours:02}{minutes:02}"),
        ('O', _) | ('Z', 4) if offset == 0 => write!(out, "GMT"),
        ('O', 1) if minutes == 0 => write!(out, "GMT{sign}{hours}"),
        ('O', 1) => write!(out, "GMT{sign}{hours}:{minutes:02}"),
        ('O', _) | ('Z', 4) => write!(out, "GMT{sign}{hours:02}:{minutes:02}"),
        _ => write!(out, "{sign}{hours:02}:{minutes:02}"),
    }?;
    match (letter, count, offset.abs() % 60) {
        ('X' | 'x', 4, seconds @ 1..) => write!(out, "{seconds:02}"),
        ('O', _, seconds @ 1..) | (_, 4.., seconds @ 1..) => write!(out, ":{seconds:02}"),
        _ => Ok(()),
    }
}
