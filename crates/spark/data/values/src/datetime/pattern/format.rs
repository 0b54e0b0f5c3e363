//! Formats a date or a time by the parts of a pattern.

use super::Temporal;
use super::compile::{EPOCH_JULIAN_DAY, Field, Number, OffsetStyle, Part, Sign};
use crate::datetime::zone_names::{NameLength, names_of};
use crate::datetime::{DAY_US, SECOND_US, Zone, civil, first_of, weekday};
use crate::number::{power_of_ten, write_padded};

/// A value to be formatted, split into its local date and time.
pub(super) struct Moment {
    pub(super) days: i64,
    year: i64,
    month: u32,
    day: u32,
    time_us: Option<i64>,
    pub(super) zoned: Option<Zoned>,
}

#[derive(Clone, Copy)]
pub(super) struct Zoned {
    pub(super) zone: Zone,
    pub(super) offset: i32,
    utc_us: i64,
}

impl Zoned {
    /// The zone's name at this instant, or `None` for a fixed offset.
    pub(super) fn name(self, length: NameLength, is_generic: bool) -> Option<&'static str> {
        let index = if is_generic { 2 } else { usize::from(self.zone.is_daylight(self.utc_us)) };
        names_of(self.zone, length)?.get(index).copied()
    }
}

impl Moment {
    pub(super) fn new(value: Temporal) -> Self {
        let split = |local_us: i64| (local_us.div_euclid(DAY_US), Some(local_us.rem_euclid(DAY_US)));
        let ((days, time_us), zoned) = match value {
            Temporal::Date(days) => ((days.into(), None), None),
            Temporal::Local(local_us) => (split(local_us), None),
            Temporal::Instant(utc_us, zone) => {
                let offset = zone.offset_at(utc_us);
                (split(utc_us.saturating_add(i64::from(offset) * SECOND_US)), Some(Zoned { zone, offset, utc_us }))
            }
        };
        let (year, month, day) = civil(days);
        Self { days, year, month, day, time_us, zoned }
    }

    /// Returns a field's value. The time of a date is midnight.
    #[inline]
    pub(super) fn get(&self, field: Field) -> i64 {
        let time_us = self.time_us.unwrap_or(0);
        let hour = time_us / SECOND_US / 3600;
        match field {
            Field::Era => i64::from(self.year > 0),
            Field::Year => self.year,
            Field::YearOfEra => self.year.max(1 - self.year),
            Field::Quarter => i64::from(self.month.div_ceil(3)),
            Field::Month => self.month.into(),
            Field::DayOfMonth => self.day.into(),
            Field::DayOfYear => self.days - first_of(self.year, 1) + 1,
            Field::DayOfWeek => weekday(self.days) + 1,
            Field::AlignedDayOfWeek => i64::from((self.day - 1) % 7 + 1),
            Field::ModifiedJulianDay => self.days + EPOCH_JULIAN_DAY,
            Field::HourOfDay => hour,
            Field::ClockHourOfDay => (hour + 23) % 24 + 1,
            Field::HourOfHalfDay => hour % 12,
            Field::ClockHourOfHalfDay => (hour + 11) % 12 + 1,
            Field::HalfDay => hour / 12,
            Field::Minute => time_us / SECOND_US / 60 % 60,
            Field::Second => time_us / SECOND_US % 60,
            Field::Nanosecond => time_us % SECOND_US * 1000,
        }
    }

    fn supported(&self, field: Field) -> Option<i64> {
        (field < Field::HourOfDay || self.time_us.is_some()).then(|| self.get(field))
    }
}

/// Returns `None` if a part outside optional sections needs a time or a time zone that the value lacks.
pub(super) fn format(parts: &[Part], moment: &Moment, out: &mut String) -> Option<()> {
    for part in parts {
        match part {
            Part::Literal(c) => out.push(*c),
            Part::Number(number) => write_number(*number, moment.supported(number.field)?, out),
            Part::Text(field, names, first) => out.push_str(names.get((moment.supported(*field)? - first) as usize)?),
            Part::Offset(style) => write_offset(*style, moment.zoned?.offset, out),
            Part::LocalizedOffset(length) => write_localized_offset(*length, moment.zoned?.offset, out),
            Part::ZoneId => out.push_str(&moment.zoned?.zone.id()),
            Part::ZoneName { length, is_generic } => match moment.zoned?.name(*length, *is_generic) {
                Some(name) => out.push_str(name),
                None => out.push_str(&moment.zoned?.zone.id()),
            },
            Part::Optional(section) => {
                let length = out.len();
                if format(section, moment, out).is_none() {
                    out.truncate(length);
                }
            }
        }
    }
    Some(())
}

fn write_number(number: Number, value: i64, out: &mut String) {
    let digits = number.digits_min;
    if number.field == Field::Nanosecond {
        return write_padded(value / 10_i64.pow(9 - digits as u32), digits, out);
    }
    if number.is_short_year() {
        return write_padded(value.abs() % 100, digits, out);
    }

    if value < 0 {
        out.push('-');
    } else if number.sign == Sign::ExceedsPad && power_of_ten(digits as i32).is_some_and(|limit| limit <= value.into())
    {
        out.push('+');
    }
    write_padded(value.abs(), digits, out);
}

pub(super) fn write_offset(style: OffsetStyle, offset: i32, out: &mut String) {
    let magnitude = i64::from(offset.abs());
    let (hours, minutes, seconds) =
        (magnitude / 3600, magnitude / 60 % 60, if style.allows_seconds { magnitude % 60 } else { 0 });
    if hours + minutes + seconds == 0 {
        return out.push_str(style.zero);
    }

    out.push(if offset < 0 { '-' } else { '+' });
    write_padded(hours, 2, out);
    for (value, is_shown) in [(minutes, style.requires_minutes || minutes > 0), (seconds, seconds > 0)] {
        if is_shown {
            out.push_str(style.separator);
            write_padded(value, 2, out);
        }
    }
}

pub(super) fn write_localized_offset(length: NameLength, offset: i32, out: &mut String) {
    out.push_str("GMT");
    let start = out.len();
    let requires_minutes = length == NameLength::Long || offset % 3600 != 0;
    write_offset(OffsetStyle { requires_minutes, ..OffsetStyle::new(5, "") }, offset, out);
    if length == NameLength::Short && out.as_bytes().get(start + 1) == Some(&b'0') {
        out.remove(start + 1);
    }
}
