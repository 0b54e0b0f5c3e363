//! The times at which a job that has ended starts again.

mod cron;

use std::collections::BTreeMap;

use chrono_tz::Tz;

use self::cron::Cron;
use crate::limits::SCHEDULE_INTERVAL_MS;
use crate::options::{CRON, EVERY, TIME_ZONE};

const UNITS: [(&[&str], i64); 4] = [
    (&["s", "second", "seconds"], 1_000),
    (&["m", "min", "minute", "minutes"], 60_000),
    (&["h", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
];

pub enum Schedule {
    Every { interval_ms: i64 },
    Cron(Cron, Tz),
}

impl Schedule {
    /// Reads it from a job's settings. The error is a text for the user.
    pub fn of(settings: &BTreeMap<String, String>) -> Result<Option<Schedule>, String> {
        match [EVERY, CRON, TIME_ZONE].map(|key| settings.get(key)) {
            [None, None, None] => Ok(None),
            [Some(_), Some(_), _] => Err("a job takes either --every or --cron".to_owned()),
            [_, None, Some(_)] => Err("--time-zone needs --cron".to_owned()),
            [Some(text), None, None] => match duration_ms(text).filter(|ms| SCHEDULE_INTERVAL_MS.contains(ms)) {
                Some(interval_ms) => Ok(Some(Schedule::Every { interval_ms })),
                None => Err(format!("--every must be a time from 1s to 366d, such as 15m, but not '{text}'")),
            },
            [None, Some(text), zone] => {
                let cron = Cron::parse(text).map_err(|reason| format!("--cron '{text}' is invalid: {reason}"))?;
                let zone = zone.map_or(Tz::UTC.name(), String::as_str);
                let unknown = |_| format!("--time-zone must be a name such as Europe/Berlin, but not '{zone}'");
                Ok(Some(Schedule::Cron(cron, zone.parse().map_err(unknown)?)))
            }
        }
    }

    /// The schedule in these settings as users see it.
    pub fn text(settings: &BTreeMap<String, String>) -> Option<String> {
        let zone = settings.get(TIME_ZONE).map_or(Tz::UTC.name(), String::as_str);
        let cron = settings.get(CRON).map(|cron| format!("{cron} ({zone})"));
        cron.or_else(|| Some(format!("every {}", settings.get(EVERY)?)))
    }

    /// Its first time after `after_ms`. Intervals count from the submission, so that late runs do not shift the others.
    pub fn next_ms(&self, submitted_ms: i64, after_ms: i64) -> Option<i64> {
        match self {
            Schedule::Every { interval_ms } => {
                let elapsed_ms = after_ms.checked_sub(submitted_ms)?.checked_rem_euclid(*interval_ms)?;
                after_ms.checked_add(interval_ms - elapsed_ms)
            }
            Schedule::Cron(cron, zone) => cron.next_ms(*zone, after_ms),
        }
    }
}

/// Parses a duration such as `90s` or `2 hours`.
pub fn duration_ms(text: &str) -> Option<i64> {
    let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    count.parse::<i64>().ok()?.checked_mul(UNITS.iter().find(|(names, _)| names.contains(&unit.trim()))?.1)
}
