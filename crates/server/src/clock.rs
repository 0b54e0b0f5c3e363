//! The two clocks of a node: the monotonic one for timers, and the wall clock for timestamps.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use andiron_broker::WallClock;

/// The first reading of both clocks in this process.
static ORIGIN: LazyLock<(Duration, Instant)> = LazyLock::new(|| (since_1970(), Instant::now()));

/// The monotonic time in milliseconds. It equals the time since 1970 until the system's clock is set.
pub fn now_ms() -> i64 {
    let (wall, instant) = *ORIGIN;
    millis(wall + instant.elapsed())
}

/// Corrects a node's wall clock if the system's clock was set.
pub(crate) fn synchronize(wall_clock: &WallClock) {
    let (before, wall, after) = (now_ms(), millis(since_1970()), now_ms());

    // An offset that agrees with these readings stays, so that rounding never makes timestamps go back.
    if !(wall - after - 1..=wall - before + 1).contains(&wall_clock.offset()) {
        wall_clock.set_offset(wall - after);
    }
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
