//! The patterns of Spark 2: Java's `SimpleDateFormat` in functions, and the lenient `FastDateFormat` in the options of
//! JSON and CSV. Weeks follow the US convention: they begin on Sunday, and week 1 contains January 1.

use std::ops::RangeInclusive;

use chrono::{Datelike, Months, Utc};

use super::compile::{Field, OffsetStyle};
use super::format::{Moment, write_localized_offset, write_offset};
use super::{DAYS, HALF_DAYS, MONTHS, Parsed, SHORT_DAYS, SHORT_ERAS, SHORT_MONTHS, Temporal};
use crate::datetime::zone_names::{NameLength, NamedOffset, legacy_offset_at_start, names_of};
use crate::datetime::{DAY_US, Reader, SECOND_US, Zone, civil, days_of, first_of, weekday};
use crate::number::write_padded;

const JANUARY_2024_US: i64 = 19_723 * DAY_US;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct LegacyPattern {
    parts: Vec<Part>,
    /// `FastDateFormat`: values out of range carry over, and `S` is a fraction rather than milliseconds.
    is_fast: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Part {
    Literal(char),
    /// A letter and how often it is repeated.
    Letters(u8, usize),
}

impl Part {
    fn is_number(self) -> bool {
        match self {
            Self::Letters(b'M' | b'L', count) => count <= 2,
            Self::Letters(letter, _) => b"yYdDFwWuHkKhmsS".contains(&letter),
            Self::Literal(_) => false,
        }
    }
}

impl LegacyPattern {
    /// Returns `None` if the pattern is invalid.
    pub(super) fn new(pattern: &str, is_fast: bool) -> Option<Self> {
        let (mut parts, mut is_quoted) = (Vec::new(), false);
        let mut chars = pattern.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                '\'' if chars.next_if_eq(&'\'').is_some() => parts.push(Part::Literal(c)),
                '\'' => is_quoted = !is_quoted,
                letter if letter.is_ascii_alphabetic() && !is_quoted => {
                    let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&letter)).count();
                    if !"GyYMLdDFwWEuaHkKhmsSzZX".contains(letter) || (letter == 'X' && count > 3) {
                        return None;
                    }
                    parts.push(Part::Letters(letter as u8, count));
                }
                other => parts.push(Part::Literal(other)),
            }
        }
        (!is_quoted).then_some(Self { parts, is_fast })
    }

    /// The number of units of `S` in a second.
    fn fraction_units(&self) -> i64 {
        let digits = self.parts.iter().map(|part| if let Part::Letters(b'S', count) = part { *count } else { 0 });
        if self.is_fast { 10_i64.pow(digits.sum::<usize>().min(12) as u32) } else { 1000 }
    }

    /// Parses a prefix of `text`; anything after the last field is ignored.
    pub(super) fn parse(&self, text: &str, zone: Zone) -> Option<Parsed> {
        let (mut reader, mut calendar) = (Reader { rest: text.as_bytes() }, Calendar::default());
        for (index, part) in self.parts.iter().enumerate() {
            match *part {
                Part::Literal(c) => reader.rest = reader.rest.strip_prefix(c.encode_utf8(&mut [0; 4]).as_bytes())?,
                Part::Letters(letter, count) if part.is_number() => {
                    let width = self.parts.get(index + 1).is_some_and(|next| next.is_number()).then_some(count);
                    let (value, digits) = self.read_number(width, &mut reader)?;
                    let is_short_year = matches!(letter, b'y' | b'Y')
                        && count <= 2
                        && if self.is_fast { letter == b'y' && value < 100 } else { digits == 2 && value >= 0 };
                    calendar.has_short_year |= is_short_year;
                    calendar.set(letter, if is_short_year { within_century(value) } else { value }, self.is_fast)?;
                }
                Part::Letters(letter @ (b'z' | b'Z' | b'X'), count) => {
                    calendar.zone = Some(self.read_zone(letter, count, zone, &mut reader)?);
                }
                Part::Letters(letter, _) => {
                    let value = match letter {
                        b'G' => {
                            reader.one_of(&["Before Christ", "Anno Domini"]).or_else(|| reader.one_of(&SHORT_ERAS))?
                        }
                        b'a' if self.is_fast => reader.one_of(&["AM", "PM", "A", "P"])? % 2,
                        b'a' => reader.one_of(&HALF_DAYS)?,
                        b'E' => reader.one_of(&DAYS).or_else(|| reader.one_of(&SHORT_DAYS))? + 1,
                        _ => reader.one_of(&MONTHS).or_else(|| reader.one_of(&SHORT_MONTHS))? + 1,
                    };
                    calendar.set(letter, value, self.is_fast)?;
                }
            }
        }

        let mut local_us = calendar.resolve(self)?;
        if calendar.has_short_year && !self.is_fast && local_us < century_start_days() * DAY_US {
            calendar.fields.iter_mut().filter(|(letter, _)| b"yY".contains(letter)).for_each(|(_, year)| *year += 100);
            local_us = calendar.resolve(self)?;
        }

        let zone = match calendar.zone {
            None => zone,
            Some(ParsedZone::Zone(zone)) => zone,
            Some(ParsedZone::Name(name)) if self.is_fast => Zone::of_offset(name.offset),
            Some(ParsedZone::Name(name)) => Zone::of_offset(historical_offset(name, local_us)),
        };
        // An ambiguous local time resolves to its last occurrence.
        match zone.offsets_of_local(local_us) {
            Some((_, last)) => Some(Parsed { local_us, zone: Some(Zone::of_offset(last)) }),
            None => self.is_fast.then_some(Parsed { local_us, zone: Some(zone) }),
        }
    }

    /// Reads a number and returns it with its digit count. `width` limits it if another number follows directly.
    fn read_number(&self, width: Option<usize>, reader: &mut Reader<'_>) -> Option<(i64, usize)> {
        let length = match width {
            Some(width) if !self.is_fast && width > reader.rest.len() => return None,
            _ => width.unwrap_or(usize::MAX).min(reader.rest.len()),
        };
        let mut field = Reader { rest: &reader.rest[..length] };
        if !self.is_fast || width.is_none() {
            while field.take(b' ') || field.take(b'\t') {}
        }
        let sign = if !self.is_fast && field.take(b'-') { -1 } else { 1 };

        let digits = field.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let value: i32 = std::str::from_utf8(&field.rest[..digits]).ok()?.parse().ok()?;
        reader.rest = &reader.rest[length - field.rest.len() + digits..];
        Some((sign * i64::from(value), digits))
    }

    fn read_zone(&self, letter: u8, count: usize, session: Zone, reader: &mut Reader<'_>) -> Option<ParsedZone> {
        if !self.is_fast {
            while reader.take(b' ') || reader.take(b'\t') {}
        }
        let iso_letters = match (letter, count) {
            (b'X', _) => Some(count),
            (b'Z', 2) if self.is_fast => Some(3),
            _ => None,
        };
        let has_prefix = iso_letters.is_none() && reader.take_word("GMT");

        let Some(sign) = reader.sign() else {
            return match iso_letters {
                Some(_) => reader.take(b'Z').then_some(ParsedZone::Zone(Zone::UTC)),
                None if has_prefix => Some(ParsedZone::Zone(Zone::UTC)),
                None => read_zone_name(session, self.is_fast, reader),
            };
        };

        let hours = reader.digits(if has_prefix { 1 } else { 2 }, 2).filter(|hours| *hours < 24)? as i32;
        let minutes = match iso_letters {
            Some(1) => 0,
            letters => reader.sexagesimal(if has_prefix || letters == Some(3) { ":" } else { "" })?,
        };
        Some(ParsedZone::Zone(Zone::of_offset(sign * (hours * 3600 + minutes * 60))))
    }

    pub(super) fn format(&self, moment: &Moment, out: &mut String) {
        // Java's old time zones have no history before 1900.
        let is_early = moment.get(Field::Year) < 1900;
        let standard = |zone: Zone| seasonal_offsets(zone).into_iter().min().unwrap_or(0);
        let offset = moment.zoned.map_or(0, |zoned| if is_early { standard(zoned.zone) } else { zoned.offset });
        for part in &self.parts {
            let (letter, count) = match *part {
                Part::Literal(c) => {
                    out.push(c);
                    continue;
                }
                Part::Letters(letter, count) => (letter, count),
            };
            let value = match value_of(letter, moment, self.fraction_units()) {
                weekday if matches!(letter, b'E' | b'u') => (weekday - 1 + julian_lag(moment)).rem_euclid(7) + 1,
                value => value,
            };

            let name = |names: &[&'static str], first: i64| names.get((value - first) as usize).copied().unwrap_or("");
            match (letter, count) {
                (b'G', _) => out.push_str(name(&SHORT_ERAS, 0)),
                (b'a', _) => out.push_str(name(&HALF_DAYS, 0)),
                (b'M' | b'L', 3..) => out.push_str(name(if count == 3 { &SHORT_MONTHS } else { &MONTHS }, 1)),
                (b'E', _) => out.push_str(name(if count < 4 { &SHORT_DAYS } else { &DAYS }, 1)),
                (b'y' | b'Y', 2) => write_padded(value % 100, 2, out),
                (b'z', _) => match moment.zoned.and_then(|zoned| zoned.name(NameLength::of_letters(count), false)) {
                    Some(name) => out.push_str(name),
                    None if offset == 0 => out.push_str(if count < 4 { "UTC" } else { "Coordinated Universal Time" }),
                    None => write_localized_offset(NameLength::Long, offset, out),
                },
                (b'X', 1) => write_offset(OffsetStyle::new(1, "Z"), offset - offset % 3600, out),
                (b'X', _) => write_offset(OffsetStyle::new(count, "Z"), offset, out),
                (b'Z', 2) if self.is_fast => write_offset(OffsetStyle::new(3, "Z"), offset, out),
                (b'Z', 3..) if self.is_fast => write_offset(OffsetStyle::new(3, "+00:00"), offset, out),
                (b'Z', _) => write_offset(OffsetStyle::new(2, "+0000"), offset, out),
                _ => write_padded(value, count, out),
            }
        }
    }
}

/// The zone in a text.
#[derive(Clone, Copy)]
enum ParsedZone {
    Zone(Zone),
    Name(NamedOffset),
}

/// `SimpleDateFormat` moves the offset of a name with the standard time of its region, which it knows from 1900 on.
fn historical_offset(name: NamedOffset, local_us: i64) -> i32 {
    let Some(region) = name.region.filter(|_| local_us >= first_of(1900, 1) * DAY_US) else { return name.offset };
    let utc_us = local_us - i64::from(name.offset) * SECOND_US;
    name.offset + region.standard_offset_at(utc_us) - region.standard_offset_at(JANUARY_2024_US)
}

/// Reads a zone name, trying the names of the session time zone first. A name denotes one offset in all seasons.
fn read_zone_name(session: Zone, is_fast: bool, reader: &mut Reader<'_>) -> Option<ParsedZone> {
    let seasons = seasonal_offsets(session);
    let offsets = [seasons[0].min(seasons[1]), seasons[0].max(seasons[1])];
    for names in [NameLength::Long, NameLength::Short].into_iter().filter_map(|length| names_of(session, length)) {
        if let Some(index) = reader.one_of(&names[..2]) {
            let name = NamedOffset { offset: offsets[index as usize], region: Some(session) };
            return Some(if offsets[0] == offsets[1] { ParsedZone::Zone(session) } else { ParsedZone::Name(name) });
        }
    }

    let (name, length) = legacy_offset_at_start(reader.rest)?;
    let (text, rest) = reader.rest.split_at(length);
    reader.rest = rest;
    Some(match name.region {
        Some(region) if !is_fast && is_former_daylight_name(region, text) => ParsedZone::Zone(region),
        _ => ParsedZone::Name(name),
    })
}

/// Whether a name denotes a daylight saving time which the region no longer has. It then stands for the region's own time.
fn is_former_daylight_name(region: Zone, name: &[u8]) -> bool {
    let [january, july] = seasonal_offsets(region);
    let mut names = [NameLength::Long, NameLength::Short].into_iter().filter_map(|length| names_of(region, length));
    january == july && names.any(|names| names[1].as_bytes().eq_ignore_ascii_case(name))
}

/// Two-digit years lie in the hundred years that begin 80 years ago.
fn century_start_days() -> i64 {
    let start = Utc::now().date_naive() - Months::new(80 * 12);
    days_of(start.year(), start.month(), start.day()).map_or(0, i64::from)
}

fn within_century(short_year: i64) -> i64 {
    let (start, ..) = civil(century_start_days());
    start + (short_year - start).rem_euclid(100)
}

/// The last Sunday on or before a day.
fn week_start(days: i64) -> i64 {
    days - (weekday(days) + 1) % 7
}

/// A zone's offsets of today, in January and in July.
fn seasonal_offsets(zone: Zone) -> [i32; 2] {
    [JANUARY_2024_US, JANUARY_2024_US + 182 * DAY_US].map(|utc_us| zone.offset_at(utc_us))
}

/// The days by which a date is later in the Julian calendar, in which the legacy formats take dates before 1582-10-05.
fn julian_lag(moment: &Moment) -> i64 {
    const END_OF_JULIAN_CALENDAR_DAYS: i64 = -141_437;
    let year = moment.get(Field::Year) - i64::from(moment.get(Field::Month) < 3);
    if moment.days < END_OF_JULIAN_CALENDAR_DAYS { crate::datetime::julian::lag_days(year) } else { 0 }
}

/// The value of the field that a pattern letter denotes.
fn value_of(letter: u8, moment: &Moment, fraction_units: i64) -> i64 {
    let week_year = || civil(week_start(moment.days) + 6).0;
    let week_since = |first_day: i64| (week_start(moment.days) - week_start(first_day)) / 7 + 1;
    moment.get(match letter {
        b'Y' => return week_year().max(1 - week_year()),
        b'w' => return week_since(first_of(week_year(), 1)),
        b'W' => return week_since(moment.days - moment.get(Field::DayOfMonth) + 1),
        b'F' => return (moment.get(Field::DayOfMonth) - 1) / 7 + 1,
        b'S' => return moment.get(Field::Nanosecond) / 1000 * fraction_units / SECOND_US,
        b'G' => Field::Era,
        b'y' => Field::YearOfEra,
        b'M' | b'L' => Field::Month,
        b'd' => Field::DayOfMonth,
        b'D' => Field::DayOfYear,
        b'E' | b'u' => Field::DayOfWeek,
        b'a' => Field::HalfDay,
        b'H' => Field::HourOfDay,
        b'k' => Field::ClockHourOfDay,
        b'K' => Field::HourOfHalfDay,
        b'h' => Field::ClockHourOfHalfDay,
        b'm' => Field::Minute,
        _ => Field::Second,
    })
}

/// Parsed fields, resolved as by Java's `GregorianCalendar`: if a day or an hour is specified in several ways, the last
/// one wins.
#[derive(Default)]
struct Calendar {
    /// Letters and values, in the order of the text.
    fields: Vec<(u8, i64)>,
    zone: Option<ParsedZone>,
    has_short_year: bool,
}

impl Calendar {
    fn set(&mut self, letter: u8, value: i64, is_lenient: bool) -> Option<()> {
        let clock_hour = |hours: RangeInclusive<i64>| {
            (is_lenient || hours.contains(&value)).then_some(if value == *hours.end() { 0 } else { value })
        };
        let (letter, value) = match letter {
            b'k' => (b'H', clock_hour(1..=24)?),
            b'h' => (b'K', clock_hour(1..=12)?),
            b'L' => (b'M', value),
            b'u' => (b'E', value),
            b'Y' if is_lenient => (b'y', value),
            other => (other, value),
        };
        self.fields.retain(|(known, _)| *known != letter);
        self.fields.push((letter, value));
        Some(())
    }

    fn get(&self, letter: u8) -> Option<i64> {
        self.fields.iter().find(|(known, _)| *known == letter).map(|(_, value)| *value)
    }

    /// The position of the last of these fields, if all are present.
    fn position(&self, letters: &[u8]) -> Option<usize> {
        let position = |letter: &u8| self.fields.iter().position(|(known, _)| known == letter);
        letters.iter().try_fold(0, |last, letter| Some(last.max(position(letter)?)))
    }

    /// Returns the local time in microseconds.
    fn resolve(&self, pattern: &LegacyPattern) -> Option<i64> {
        let value = |letter: u8| self.get(letter).unwrap_or(0);
        let is_hour_of_day = self.get(b'H').is_some() && self.position(b"H") > self.position(b"Ka");
        let hour = if is_hour_of_day { value(b'H') } else { value(b'a') * 12 + value(b'K') };
        let units = pattern.fraction_units();
        let time_us = (hour * 3600 + value(b'm') * 60 + value(b's')) * SECOND_US + value(b'S') * SECOND_US / units;

        let is_week_date = self.position(b"Y") > self.position(b"y");
        let local_us = self.resolve_day(is_week_date)?.checked_mul(DAY_US)?.checked_add(time_us)?;
        if pattern.is_fast {
            return Some(local_us);
        }

        // In strict mode every field must match the result, except those that a week date overwrites.
        let moment = Moment::new(Temporal::Local(local_us));
        let overwritten: &[u8] = if is_week_date { b"GyMd" } else { b"Y" };
        let mut checked = self.fields.iter().filter(|(letter, _)| !overwritten.contains(letter));
        checked.all(|(letter, value)| value_of(*letter, &moment, units) == *value).then_some(local_us)
    }

    fn resolve_day(&self, is_week_date: bool) -> Option<i64> {
        let year = self.get(if is_week_date { b'Y' } else { b'y' }).unwrap_or(1970);
        let year = if self.get(b'G') == Some(0) { 1 - year } else { year };
        let first_day = |month: i64| {
            let year = i32::try_from(year + (month - 1).div_euclid(12)).ok()?;
            days_of(year, (month - 1).rem_euclid(12) as u32 + 1, 1).map(i64::from)
        };
        let ordinal = |letter: u8| self.get(letter).unwrap_or(1) - 1;
        let days_after_sunday = self.get(b'E').map_or(0, |day| day % 7);
        let in_week = |first_day: i64, letter: u8| week_start(first_day) + ordinal(letter) * 7 + days_after_sunday;

        let last_of = |ways: &[&'static [u8]]| {
            ways.iter().filter_map(|way| Some((self.position(way)?, way[0]))).max().map(|(_, letter)| letter)
        };
        let way = last_of(&[b"d", b"D", b"WE", b"FE", b"wE"]).or_else(|| last_of(&[b"W", b"F", b"E", b"w"]));
        let (year_start, month_start) = (first_day(1)?, first_day(ordinal(b'M') + 1)?);
        Some(match if is_week_date { b'w' } else { way.unwrap_or(b'd') } {
            b'd' => month_start + ordinal(b'd'),
            b'D' => year_start + ordinal(b'D'),
            b'w' => in_week(year_start, b'w'),
            b'W' => in_week(month_start, b'W'),
            _ => month_start + (days_after_sunday - 1 - weekday(month_start)).rem_euclid(7) + ordinal(b'F') * 7,
        })
    }
}
