//! The five fields of a line of crontab(5), and the instants that they mean in a time zone.

use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike as _, MappedLocalTime, NaiveDate, NaiveDateTime, TimeDelta, TimeZone as _};
use chrono_tz::Tz;

use crate::limits::{CLOCK_GAP_MINUTES_MAX, CRON_SEARCH_DAYS_MAX};

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 8] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat", "sun"];

pub struct Cron {
    minutes: Field,
    hours: Field,
    days: Field,
    months: Field,
    weekdays: Field,
}

struct Field {
    /// A bit for each value.
    values: u64,
    /// Whether its text begins with `*`.
    is_wildcard: bool,
}

impl Cron {
    pub(super) fn parse(text: &str) -> Result<Cron, String> {
        let text = match text.trim() {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            other => other,
        };
        let [minutes, hours, days, months, weekdays] = Vec::from_iter(text.split_whitespace())[..] else {
            return Err("expected five fields: minute, hour, day of the month, month and day of the week".to_owned());
        };
        let cron = Cron {
            minutes: Field::parse("minute", minutes, 0..=59, &[])?,
            hours: Field::parse("hour", hours, 0..=23, &[])?,
            days: Field::parse("day of the month", days, 1..=31, &[])?,
            months: Field::parse("month", months, 1..=12, &MONTHS)?,
            weekdays: Field::parse("day of the week", weekdays, 0..=7, &WEEKDAYS)?,
        };
        if cron.next_ms(Tz::UTC, 0).is_none() {
            return Err("no year has such a day".to_owned());
        }
        Ok(cron)
    }

    pub(super) fn next_ms(&self, zone: Tz, after_ms: i64) -> Option<i64> {
        // The local date is at most one day before that of UTC.
        let first = DateTime::from_timestamp_millis(after_ms)?.date_naive().pred_opt()?;
        let mut dates = first.iter_days().take(CRON_SEARCH_DAYS_MAX).filter(|date| self.has_date(*date));
        dates.find_map(|date| {
            let of_hour = |hour| self.minutes.iter().filter_map(move |minute| date.and_hms_opt(hour, minute, 0));
            let instants = self.hours.iter().flat_map(of_hour).flat_map(|time| self.instants(zone, time));
            instants.map(|instant| instant.timestamp_millis()).filter(|ms| *ms > after_ms).min()
        })
    }

    /// If both fields of the day are restricted, either may match.
    fn has_date(&self, date: NaiveDate) -> bool {
        let weekday = date.weekday();
        let has_weekday =
            self.weekdays.has(weekday.num_days_from_sunday()) || self.weekdays.has(weekday.number_from_monday());
        let has_day = self.days.has(date.day());
        let needs_both = self.days.is_wildcard || self.weekdays.is_wildcard;
        self.months.has(date.month()) && if needs_both { has_day && has_weekday } else { has_day || has_weekday }
    }

    /// A fixed time counts once, also if the clocks skip or repeat it. A time with a wildcard counts whenever they show it.
    fn instants(&self, zone: Tz, time: NaiveDateTime) -> Vec<DateTime<Tz>> {
        let is_fixed = !self.minutes.is_wildcard && !self.hours.is_wildcard;
        match zone.from_local_datetime(&time) {
            MappedLocalTime::Single(instant) => vec![instant],
            MappedLocalTime::Ambiguous(first, _) if is_fixed => vec![first],
            MappedLocalTime::Ambiguous(first, second) => vec![first, second],
            MappedLocalTime::None if is_fixed => Vec::from_iter(end_of_gap(zone, time)),
            MappedLocalTime::None => Vec::new(),
        }
    }
}

fn end_of_gap(zone: Tz, skipped: NaiveDateTime) -> Option<DateTime<Tz>> {
    (1..=CLOCK_GAP_MINUTES_MAX).find_map(|minutes| {
        zone.from_local_datetime(&skipped.checked_add_signed(TimeDelta::minutes(minutes))?).earliest()
    })
}

impl Field {
    /// `names` stand for the values from the first of `bounds` on.
    fn parse(name: &str, text: &str, bounds: RangeInclusive<u32>, names: &[&str]) -> Result<Field, String> {
        let mut values = 0;
        for item in text.split(',') {
            values |= item_values(item, &bounds, names).ok_or_else(|| {
                format!("the {name} '{item}' is no value or range within {}-{}", bounds.start(), bounds.end())
            })?;
        }
        Ok(Field { values, is_wildcard: text.starts_with('*') })
    }

    fn has(&self, value: u32) -> bool {
        self.values & (1 << value) != 0
    }

    fn iter(&self) -> impl Iterator<Item = u32> {
        (0..u64::BITS).filter(|value| self.has(*value))
    }
}

/// The bits of `*`, `5`, `1-5`, `*/2` or `1-5/2`.
fn item_values(item: &str, bounds: &RangeInclusive<u32>, names: &[&str]) -> Option<u64> {
    let value_from = |text: &str, least: u32| {
        let named = bounds.clone().zip(names).filter(|(_, name)| name.eq_ignore_ascii_case(text));
        named.map(|(value, _)| value).chain(text.parse().ok()).find(|value| (least..=*bounds.end()).contains(value))
    };
    let (range, step) = item.split_once('/').unwrap_or((item, "1"));
    let step = step.parse().ok().filter(|step| (1..=bounds.clone().count()).contains(step))?;
    let values = match range.split_once('-') {
        Some((first, last)) => {
            let first = value_from(first, *bounds.start())?;
            first..=value_from(last, first)?
        }
        None if range == "*" => bounds.clone(),
        None => value_from(item, *bounds.start()).map(|value| value..=value)?,
    };
    Some(values.step_by(step).map(|value| 1u64 << value).sum())
}
