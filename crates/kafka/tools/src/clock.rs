//! The wall clock as the tools print and read it. Without a time zone's table at hand, times are UTC.

use std::time::{SystemTime, UNIX_EPOCH};

use andiron_java::date::civil;

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// `2026-01-31 23:59:59,999`, as log4j's `%d` prints it.
pub(crate) fn local_time_of_log() -> String {
    let now = now_ms();
    let (year, month, day) = civil(now.div_euclid(86_400_000));
    let ms = now.rem_euclid(86_400_000);
    format!(
        "{year:04}-{month:02}-{day:02} {:02}:{:02}:{:02},{:03}",
        ms / 3_600_000,
        ms / 60_000 % 60,
        ms / 1_000 % 60,
        ms % 1_000
    )
}
