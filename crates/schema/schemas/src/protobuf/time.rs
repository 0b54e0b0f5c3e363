//! `google.protobuf.Timestamp` and `Duration` as the strings of the JSON mapping.

use chrono::{DateTime, Datelike as _, SecondsFormat};

const NANOS_PER_SECOND: u32 = 1_000_000_000;
/// Ten thousand years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

pub(super) fn format_timestamp(seconds: i64, nanos: i32) -> Option<String> {
    let time = DateTime::from_timestamp(seconds, u32::try_from(nanos).ok().filter(|nanos| *nanos < NANOS_PER_SECOND)?)?;
    (1..=9999).contains(&time.year()).then(|| time.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

pub(super) fn parse_timestamp(text: &str) -> Option<(i64, i32)> {
    let time = DateTime::parse_from_rfc3339(text).ok()?;
    let (seconds, nanos) = (time.timestamp(), i32::try_from(time.timestamp_subsec_nanos()).ok()?);
    format_timestamp(seconds, nanos).map(|_| (seconds, nanos))
}

pub(super) fn format_duration(seconds: i64, nanos: i32) -> Option<String> {
    let is_in_range = seconds.unsigned_abs() <= DURATION_SECONDS_MAX && nanos.unsigned_abs() < NANOS_PER_SECOND;
    if !is_in_range || seconds.signum() * i64::from(nanos.signum()) < 0 {
        return None;
    }
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    let fraction = format!(".{:09}", nanos.unsigned_abs());
    Some(format!("{sign}{}{}s", seconds.unsigned_abs(), fraction.trim_end_matches("000").trim_end_matches('.')))
}

pub(super) fn parse_duration(text: &str) -> Option<(i64, i32)> {
    let text = text.strip_suffix('s')?;
    let (integer, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let seconds = integer.parse::<i64>().ok().filter(|seconds| seconds.unsigned_abs() <= DURATION_SECONDS_MAX)?;
    let nanos: i32 = format!("{fraction:0<9}").parse().ok()?;
    Some((seconds, if integer.starts_with('-') { -nanos } else { nanos }))
}
