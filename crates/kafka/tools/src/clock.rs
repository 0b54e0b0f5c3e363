//! The wall clock. All times are UTC, because the tools have no time zone database.

use std::time::{SystemTime, UNIX_EPOCH};

use andiron_java::date;

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// The current time, as log4j's `%d` prints it.
pub(crate) fn log_timestamp() -> String {
    date::format("yyyy-MM-dd HH:mm:ss,SSS", now_ms()).unwrap_or_default()
}
