//! The times of schedules, and what is refused.

use andiron_jobs::options::{CRON, EVERY, TIME_ZONE};
use andiron_jobs::schedule::Schedule;
use chrono::{DateTime, NaiveDateTime};

const FORMAT: &str = "%Y-%m-%d %H:%M";

fn schedule(settings: &[(&str, &str)]) -> Result<Schedule, String> {
    Schedule::of(&settings.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect())
        .map(Option::unwrap)
}

/// Each time, in UTC, must be the next after the one before it.
fn assert_times(cron: &str, zone: &str, times: &[&str]) {
    let schedule = schedule(&[(CRON, cron), (TIME_ZONE, zone)]).unwrap();
    for pair in times.windows(2) {
        let after_ms = NaiveDateTime::parse_from_str(pair[0], FORMAT).unwrap().and_utc().timestamp_millis();
        let next = DateTime::from_timestamp_millis(schedule.next_ms(0, after_ms).unwrap()).unwrap();
        assert_eq!(next.format(FORMAT).to_string(), pair[1], "{cron} in {zone} after {}", pair[0]);
    }
}

#[test]
fn fields_have_lists_ranges_steps_and_names() {
    assert_times("5,10-40/30 9 * * *", "UTC", &["2026-01-01 09:05", "2026-01-01 09:10", "2026-01-01 09:40"]);
    assert_times("0 0 * FEB sat-sun", "UTC", &["2026-01-01 00:00", "2026-02-01 00:00", "2026-02-07 00:00"]);
    assert_times("0 0 * * 7", "UTC", &["2026-01-01 00:00", "2026-01-04 00:00"]);
    assert_times("0 0 29 2 *", "UTC", &["2096-02-29 00:00", "2104-02-29 00:00"]);
    assert_times("@monthly", "Asia/Kolkata", &["2026-01-01 00:00", "2026-01-31 18:30"]);
    assert_times("0 23 * * *", "America/New_York", &["2026-01-02 01:00", "2026-01-02 04:00"]);
}

#[test]
fn either_field_of_the_day_matches_unless_one_is_a_wildcard() {
    assert_times("0 0 13 * fri", "UTC", &["2026-01-09 00:00", "2026-01-13 00:00", "2026-01-16 00:00"]);
    assert_times("0 0 */2 * fri", "UTC", &["2026-01-09 00:00", "2026-01-23 00:00"]);
}

#[test]
fn a_fixed_time_counts_once_when_the_clocks_change() {
    assert_times("30 2 * * *", "Europe/Berlin", &["2026-03-28 01:30", "2026-03-29 01:00", "2026-03-30 00:30"]);
    assert_times("30 2 * * *", "Europe/Berlin", &["2026-10-24 00:30", "2026-10-25 00:30", "2026-10-26 01:30"]);
    assert_times("@daily", "America/Sao_Paulo", &["2018-11-03 03:00", "2018-11-04 03:00", "2018-11-05 02:00"]);
}

#[test]
fn a_range_with_a_step_is_a_fixed_time() {
    assert_times("0-59/20 2 * * *", "Europe/Berlin", &["2026-03-28 12:00", "2026-03-29 01:00", "2026-03-30 00:00"]);
    assert_times("0-59/20 2 * * *", "Europe/Berlin", &["2026-10-25 00:40", "2026-10-26 01:00"]);
}

#[test]
fn a_skipped_time_runs_even_if_the_change_ends_its_day() {
    assert_times("30 23 * * sat", "America/Nuuk", &["2027-03-27 12:00", "2027-03-28 01:00", "2027-04-04 00:30"]);
}

#[test]
fn a_wildcard_keeps_its_interval_when_the_clocks_change() {
    assert_times("30 * * * *", "Europe/Berlin", &["2026-03-29 00:30", "2026-03-29 01:30"]);
    assert_times("*/30 * * * *", "Europe/Berlin", &["2026-10-25 00:30", "2026-10-25 01:00", "2026-10-25 01:30"]);
}

#[test]
fn an_interval_counts_from_the_submission() {
    let schedule = schedule(&[(EVERY, "1 minute")]).unwrap();
    let next = [500, 60_499, 60_500, i64::MAX].map(|after_ms| schedule.next_ms(500, after_ms));
    assert_eq!(next, [Some(60_500), Some(60_500), Some(120_500), None]);
}

#[test]
fn invalid_schedules_are_refused_by_name() {
    let error = |settings: &[(&str, &str)]| schedule(settings).err().unwrap();
    for minute in ["60", "*/0", "*/90", "5/2", "9-3", "1,", "-1", "é", "99999999999"] {
        assert!(error(&[(CRON, &format!("{minute} * * * *"))]).contains("the minute"), "{minute}");
    }
    for cron in ["", "@reboot", "0 0 12 * * ?"] {
        assert!(error(&[(CRON, cron)]).contains("five fields"), "{cron}");
    }
    for every in ["", "5", "0s", "-1m", "1.5h", "367d", "999999999999999999d"] {
        assert!(error(&[(EVERY, every)]).starts_with("--every must be"), "{every}");
    }
    assert!(error(&[(CRON, "0 0 30 2 *")]).contains("no year"));
    assert!(error(&[(CRON, "@daily"), (TIME_ZONE, "Berlin")]).contains("'Berlin'"));
    assert!(error(&[(CRON, "@daily"), (EVERY, "1d")]).contains("either"));
    assert!(error(&[(EVERY, "1d"), (TIME_ZONE, "UTC")]).contains("needs --cron"));
}
