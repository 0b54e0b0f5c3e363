//! Converts from the calendar of `java.util`, which Spark 2 used, as Spark's `RebaseDateTime` does. A value keeps its
//! local date and time. That calendar is the Julian one before 1582-10-15, and its zones have no history before 1900.

use super::{DAY_US, SECOND_US, Zone, first_of};

/// 1582-10-15, from which dates are the same in both calendars.
pub const FIRST_COMMON_DAY: i32 = -141_427;
/// 1900-01-01T00:00:00Z, from which timestamps are the same.
pub const FIRST_COMMON_US: i64 = -2_208_988_800 * SECOND_US;

/// March 1 of the year 0 in the Julian calendar.
const JULIAN_EPOCH_DAY: i64 = -719_470;
const FOUR_YEARS_DAYS: i64 = 1461;
/// Spark converts by tables that have the standard offsets of this year.
const OFFSETS_YEAR: i64 = 2022;

/// The days by which the Julian calendar is behind, from March of a year to the next February.
pub(super) fn lag_days(year: i64) -> i64 {
    year.div_euclid(100) - year.div_euclid(400) - 2
}

fn lag_at(day: i64) -> i64 {
    if day >= i64::from(FIRST_COMMON_DAY) {
        return 0;
    }
    lag_days((4 * (day - JULIAN_EPOCH_DAY) + 3).div_euclid(FOUR_YEARS_DAYS))
}

/// A February 29 that only the Julian calendar has becomes March 1.
pub fn rebase_day(day: i32) -> i32 {
    day - lag_at(day.into()) as i32
}

/// Converts a time without a zone.
pub fn rebase_local(local_us: i64) -> i64 {
    local_us - lag_at(local_us.div_euclid(DAY_US)) * DAY_US
}

/// The conversion of the timestamps that were written in a zone.
pub fn timestamp_rebaser(zone: Zone) -> impl Fn(i64) -> i64 {
    let offsets = (1..=12).map(|month| zone.offset_at(first_of(OFFSETS_YEAR, month) * DAY_US));
    let standard_us = i64::from(offsets.min().unwrap_or(0)) * SECOND_US;
    move |utc_us| {
        if utc_us >= FIRST_COMMON_US {
            return utc_us;
        }
        let local_us = rebase_local(utc_us.saturating_add(standard_us));
        match zone.offsets_of_local(local_us) {
            Some((_, last)) => local_us - i64::from(last) * SECOND_US,
            None => zone.to_utc(local_us),
        }
    }
}
