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

/// Returns [`now_ms`], and corrects a node's wall clock if the system's clock was set or the machine has slept.
pub(crate) fn synchronize(wall_clock: &WallClock) -> i64 {
    let (now, wall, offset) = (now_ms(), millis(since_1970()), wall_clock.offset());

    // Neither rounding nor a pause between the readings changes the offset, or timestamps would go back and forth.
    let difference = wall - now - offset;
    if difference < -1 || (difference > 1 && wall - now_ms() - offset > 1) {
        wall_clock.set_offset(wall - now);
    }
    now
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_offset_is_corrected_in_both_directions() {
        let wall_clock = WallClock::default();
        for offset in [3_600_000, -3_600_000] {
            wall_clock.set_offset(offset);
            synchronize(&wall_clock);
            assert!(wall_clock.offset().abs() < 60_000);
        }
    }
}
