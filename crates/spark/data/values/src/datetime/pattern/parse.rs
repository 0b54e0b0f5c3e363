//! Parses a string with a compiled pattern and resolves its fields strictly: contradictory fields are rejected.

use super::Parsed;
use super::compile::{EPOCH_JULIAN_DAY, FIELD_COUNT, Field, Number, OffsetStyle, Part, Sign};
use crate::datetime::zone::OFFSET_SECONDS_MAX;
use crate::datetime::zone_names::{NameLength, zone_at_start};
use crate::datetime::{DAY_US, Reader, SECOND_US, Zone, civil, days_of};
use crate::{Exception, SparkError};

/// The days of the 400 years after which the calendar repeats.
const CYCLE_DAYS: i64 = 146_097;
const YEAR_MAX: i64 = 999_999_999;

/// The fields parsed so far.
#[derive(Clone, Copy, Default)]
struct Fields {
    /// A bit for each field that has a value.
    present: u32,
    values: [i64; FIELD_COUNT],
    offset: Option<i32>,
    zone: Option<Zone>,
}

pub fn parse(parts: &[Part], text: &str) -> Result<Option<Parsed>, SparkError> {
    let (mut reader, mut fields) = (Reader { rest: text.as_bytes() }, Fields::default());
    if fields.read(parts, &mut reader).is_none() || !reader.rest.is_empty() {
        return Ok(None);
    }

    let (Some(days), Some(time_us)) = (fields.resolve_date(), fields.resolve_time()) else { return Ok(None) };
    let zone = match (fields.zone, fields.offset) {
        (None, Some(offset)) if offset.abs() > OFFSET_SECONDS_MAX => return Ok(None),
        (zone, offset) => zone.or(offset.map(Zone::of_offset)),
    };
    match days.checked_mul(DAY_US).and_then(|us| us.checked_add(time_us)) {
        Some(local_us) => Ok(Some(Parsed { local_us, zone })),
        None => Err(SparkError::plain(Exception::Arithmetic, "long overflow")),
    }
}

impl Fields {
    fn get(&self, field: Field) -> Option<i64> {
        (self.present & (1 << field as u32) != 0).then(|| self.values[field as usize])
    }

    /// Returns `None` if the field already has a different value.
    fn set(&mut self, field: Field, value: i64) -> Option<()> {
        if self.get(field).is_some_and(|known| known != value) {
            return None;
        }
        self.present |= 1 << field as u32;
        self.values[field as usize] = value;
        Some(())
    }

    /// Returns a field's value or its default, or `None` if that is out of range.
    fn within(&self, field: Field, default: i64, min: i64, max: i64) -> Option<i64> {
        Some(self.get(field).unwrap_or(default)).filter(|value| (min..=max).contains(value))
    }

    fn set_offset(&mut self, seconds: i32) -> Option<()> {
        (*self.offset.get_or_insert(seconds) == seconds).then_some(())
    }

    fn read(&mut self, parts: &[Part], reader: &mut Reader<'_>) -> Option<()> {
        for part in parts {
            match part {
                Part::Literal(c) => read_literal(*c, reader)?,
                Part::Number(number) => self.set(number.field, read_number(*number, reader)?)?,
                Part::Text(field, names, first) => self.set(*field, first + reader.one_of(names)?)?,
                Part::Offset(style) => self.set_offset(read_offset(*style, reader)?)?,
                Part::LocalizedOffset(length) => self.set_offset(read_localized_offset(*length, reader)?)?,
                Part::ZoneId => self.zone = Some(read_zone(None, reader)?),
                Part::ZoneName { length, .. } => self.zone = Some(read_zone(Some(*length), reader)?),
                Part::Optional(section) => {
                    let before = (reader.rest, *self);
                    if self.read(section, reader).is_none() {
                        (reader.rest, *self) = before;
                    }
                }
            }
        }
        Some(())
    }

    /// Days since 1970-01-01.
    fn resolve_date(&mut self) -> Option<i64> {
        if self.get(Field::YearOfEra).is_some() {
            let year = self.within(Field::YearOfEra, 1, 1, YEAR_MAX)?;
            // Without an era the year stays unresolved.
            if let Some(era) = self.get(Field::Era) {
                self.set(Field::Year, if era == 0 { 1 - year } else { year })?;
            }
        }
        if let Some(day) = self.get(Field::ModifiedJulianDay) {
            let days = i32::try_from(day.checked_sub(EPOCH_JULIAN_DAY)?).ok()?;
            let (year, month, day) = civil(days.into());
            self.set(Field::Year, year)?;
            self.set(Field::Month, month.into())?;
            self.set(Field::DayOfMonth, day.into())?;
        }

        let year = self.within(Field::Year, 1970, -YEAR_MAX, YEAR_MAX)?;
        let (cycles, year) = (year.div_euclid(400), year.rem_euclid(400) as i32);
        if self.get(Field::DayOfYear).is_some() {
            let days = i64::from(days_of(year, 1, 1)?) + self.within(Field::DayOfYear, 1, 1, 366)? - 1;
            let (_, month, day) = Some(civil(days)).filter(|date| date.0 == i64::from(year))?;
            self.set(Field::Month, month.into())?;
            self.set(Field::DayOfMonth, day.into())?;
        }
        let (month, day) = (self.within(Field::Month, 1, 1, 12)?, self.within(Field::DayOfMonth, 1, 1, 31)?);
        Some(cycles * CYCLE_DAYS + i64::from(days_of(year, month as u32, day as u32)?))
    }

    /// Microseconds since midnight.
    fn resolve_time(&mut self) -> Option<i64> {
        if self.get(Field::ClockHourOfDay).is_some() {
            self.set(Field::HourOfDay, self.within(Field::ClockHourOfDay, 1, 1, 24)? % 24)?;
        }
        if self.get(Field::ClockHourOfHalfDay).is_some() {
            self.set(Field::HourOfHalfDay, self.within(Field::ClockHourOfHalfDay, 1, 1, 12)? % 12)?;
        }
        let half_day_hour = self.get(Field::HalfDay).unwrap_or(0) * 12 + self.within(Field::HourOfHalfDay, 0, 0, 11)?;
        if self.get(Field::HalfDay).is_some() && self.get(Field::HourOfHalfDay).is_some() {
            self.set(Field::HourOfDay, half_day_hour)?;
        }
        let hour = self.within(Field::HourOfDay, half_day_hour, 0, 23)?;

        // Java checks the other hour fields only against a time without a gap between its fields.
        let [has_hour, has_minute, has_second, has_fraction] =
            [Field::HourOfDay, Field::Minute, Field::Second, Field::Nanosecond].map(|field| self.get(field).is_some());
        if has_hour && (has_minute || !has_second) && (has_second || !has_fraction) {
            self.set(Field::HalfDay, hour / 12)?;
            self.set(Field::HourOfHalfDay, hour % 12)?;
        }

        let seconds =
            hour * 3600 + self.within(Field::Minute, 0, 0, 59)? * 60 + self.within(Field::Second, 0, 0, 59)?;
        Some(seconds * SECOND_US + self.get(Field::Nanosecond).unwrap_or(0) / 1000)
    }
}

fn read_literal(literal: char, reader: &mut Reader<'_>) -> Option<()> {
    if literal.is_ascii() {
        let (first, rest) = reader.rest.split_first()?;
        reader.rest = rest;
        return first.eq_ignore_ascii_case(&(literal as u8)).then_some(());
    }
    let mut cases = std::iter::once(literal).chain(literal.to_lowercase()).chain(literal.to_uppercase());
    cases.any(|c| reader.take_word(c.encode_utf8(&mut [0; 4]))).then_some(())
}

fn read_number(number: Number, reader: &mut Reader<'_>) -> Option<i64> {
    let Number { field, digits_min, digits_max, sign, digits_reserved } = number;
    let is_negative = sign != Sign::Never && reader.take(b'-');
    let is_positive = sign == Sign::ExceedsPad && !is_negative && reader.take(b'+');

    let mut available = 0;
    while available < digits_max + digits_reserved && reader.rest.get(available).is_some_and(u8::is_ascii_digit) {
        available += 1;
    }
    let length = available.saturating_sub(digits_reserved).max(digits_min);
    let (digits, rest) = reader.rest.split_at_checked(length).filter(|_| available >= digits_min)?;
    reader.rest = rest;
    let value = digits.iter().fold(0, |value, digit| value * 10 + u64::from(digit - b'0'));
    let value = i64::try_from(value).ok()?;

    if is_negative {
        (value != 0).then_some(-value)
    } else if sign == Sign::ExceedsPad && is_positive != (length > digits_min) {
        None
    } else if field == Field::Nanosecond {
        Some(value * 10_i64.pow(9 - length as u32))
    } else {
        Some(if number.is_short_year() { 2000 + value } else { value })
    }
}

fn read_offset(style: OffsetStyle, reader: &mut Reader<'_>) -> Option<i32> {
    if reader.take_word(style.zero) {
        return Some(0);
    }
    let sign = reader.sign()?;
    let hours = reader.sexagesimal("").filter(|hours| *hours < 24)?;
    let minutes = reader.sexagesimal(style.separator).or((!style.requires_minutes).then_some(0))?;
    let seconds = if style.allows_seconds { reader.sexagesimal(style.separator).unwrap_or(0) } else { 0 };
    Some(sign * (hours * 3600 + minutes * 60 + seconds))
}

fn read_localized_offset(length: NameLength, reader: &mut Reader<'_>) -> Option<i32> {
    if !reader.take_word("GMT") {
        return None;
    }
    let Some(sign) = reader.sign() else { return Some(0) };
    let is_long = length == NameLength::Long;
    let hours = reader.digits(if is_long { 2 } else { 1 }, 2)? as i32;
    let minutes = reader.sexagesimal(":").or((!is_long).then_some(0))?;
    Some(sign * (hours * 3600 + minutes * 60 + reader.sexagesimal(":").unwrap_or(0)))
}

/// Reads an offset with an optional prefix, a zone id, or a zone name of the given length.
fn read_zone(names: Option<NameLength>, reader: &mut Reader<'_>) -> Option<Zone> {
    if reader.take_word("GMT0") {
        return Some(Zone::UTC);
    }
    let has_prefix = reader.one_of(&["UTC", "UT", "GMT"]).is_some();
    if matches!(reader.rest.first(), Some(b'+' | b'-')) {
        let before = reader.rest;
        if let Some(seconds) = read_offset(OffsetStyle::new(5, "Z"), reader) {
            return (seconds.abs() <= OFFSET_SECONDS_MAX).then_some(Zone::of_offset(seconds));
        }
        reader.rest = before;
    }
    if has_prefix {
        return Some(Zone::UTC);
    }

    let Some((zone, length)) = zone_at_start(reader.rest, names) else {
        return reader.take_word("Z").then_some(Zone::UTC);
    };
    reader.rest = &reader.rest[length..];
    Some(zone)
}
