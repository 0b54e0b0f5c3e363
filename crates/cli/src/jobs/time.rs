//! Times as `andiron jobs` reads and prints them.

use andiron_jobs::schedule::duration_ms;
use chrono::{DateTime, Local, NaiveDateTime, SecondsFormat, TimeZone, Utc};

/// In this machine's zone, in a form that [`parse`] takes.
pub(super) fn text(time_ms: i64) -> String {
    let time = Local.timestamp_millis_opt(time_ms).single();
    time.map_or_else(|| time_ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// Returns milliseconds since the epoch.
pub(super) fn parse(text: &str) -> Result<i64, String> {
    parse_at(text, Utc::now().timestamp_millis(), &Local)
}

fn parse_at(text: &str, now_ms: i64, zone: &impl TimeZone) -> Result<i64, String> {
    let text = text.trim();
    if text == "start" {
        return Ok(0);
    }
    let time_ms = ago_ms(text).and_then(|ms| now_ms.checked_sub(ms)).or_else(|| absolute_ms(text, zone));
    match time_ms {
        Some(time_ms) if time_ms <= now_ms => Ok(time_ms.max(0)),
        Some(_) => Err("that time is in the future; without a zone it is in this machine's".to_owned()),
        None => Err("expected a time such as 2026-01-31T08:00:00Z that the zone has exactly once, a duration such as 2h, or start".to_owned()),
    }
}

fn ago_ms(text: &str) -> Option<i64> {
    duration_ms(text.trim_start_matches('-').trim_end_matches(" ago"))
}

fn absolute_ms(text: &str, zone: &impl TimeZone) -> Option<i64> {
    // Fewer digits are more likely seconds or a date.
    if text.len() == 13 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }
    let text = if text.len() == 10 { format!("{text}T00:00") } else { text.replacen(' ', "T", 1) };
    ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"].into_iter().find_map(|format| {
        let zoned = DateTime::parse_from_str(&text, &format!("{format}%#z")).ok().map(|time| time.timestamp_millis());
        let local = || NaiveDateTime::parse_from_str(&text, format).ok()?.and_local_timezone(zone.clone()).single();
        zoned.or_else(|| Some(local()?.timestamp_millis()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_durations_and_the_start_are_read() {
        const NOON: i64 = 1_769_860_800_000;
        let parse = |text| parse_at(text, NOON, &chrono::FixedOffset::east_opt(3600).unwrap());
        for (text, before_ms) in [
            ("2026-01-31T12:00:00Z", 0),
            ("2026-01-31T11:59:59.750+00:00", 250),
            ("2026-01-31 12:00", 3_600_000),
            ("2026-01-31T12:00+02", 7_200_000),
            ("2026-01-31", 13 * 3_600_000),
            ("1769860799000", 1_000),
            ("90s", 90_000),
            ("2 hours ago", 7_200_000),
            ("start", NOON),
        ] {
            assert_eq!(parse(text), Ok(NOON - before_ms), "{text}");
        }
        for wrong in ["", "yesterday", "1769860799", "31.01.2026", "2026-01-31T13:00:01", "9999999999999999999d"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
