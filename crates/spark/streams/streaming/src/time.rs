//! Parses and formats Spark's time strings: intervals (`10 seconds`), durations (`15m`) and UTC timestamps.

/// Parses an interval such as `interval 1 minute 30 seconds` to milliseconds; `None` if it is invalid or contains
/// months.
#[must_use]
pub fn interval_ms(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_lowercase();
    let text = text.strip_prefix("interval ").unwrap_or(&text);
    let mut words = text.split_ascii_whitespace().peekable();
    words.peek()?;

    let mut micros = 0i64;
    while let Some(number) = words.next() {
        let unit = words.next()?;
        let unit_us: i64 = match unit.strip_suffix('s').unwrap_or(unit) {
            "week" => 7 * 86_400_000_000,
            "day" => 86_400_000_000,
            "hour" => 3_600_000_000,
            "minute" => 60_000_000,
            "second" => 1_000_000,
            "millisecond" => 1_000,
            "microsecond" => 1,
            _ => return None,
        };
        micros = micros.checked_add(scaled(number, unit_us)?)?;
    }
    Some(micros.div_euclid(1000))
}

/// Multiplies a decimal string by `unit`. Integers are multiplied exactly.
fn scaled(number: &str, unit: i64) -> Option<i64> {
    if let Ok(integer) = number.parse::<i64>() {
        return integer.checked_mul(unit);
    }
    let parsed: f64 = number.parse().ok()?;
    let scaled = parsed * unit as f64;
    // Above 2^53 a double loses integer precision; no trigger interval is that long.
    (scaled.is_finite() && scaled.abs() < 9.0e15).then_some(scaled as i64)
}

/// Parses a duration with a unit suffix (`15m`, `100ms`, `2h`) to milliseconds. The default unit is milliseconds.
#[must_use]
pub fn duration_ms(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_lowercase();
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: i64 = number.parse().ok()?;
    match unit.trim() {
        "" | "ms" => Some(number),
        "us" => Some(number / 1000),
        "s" => number.checked_mul(1000),
        "m" | "min" => number.checked_mul(60_000),
        "h" => number.checked_mul(3_600_000),
        "d" => number.checked_mul(86_400_000),
        _ => None,
    }
}

/// Formats epoch milliseconds as ISO 8601, such as `2026-11-23T00:04:51.000Z`.
#[must_use]
pub fn iso_utc(ms: i64) -> String {
    let (days, in_day) = (ms.div_euclid(86_400_000), ms.rem_euclid(86_400_000));
    let (year, month, day) = andiron_java::date::civil(days);
    let (hour, minute, second, milli) = (in_day / 3_600_000, in_day / 60_000 % 60, in_day / 1000 % 60, in_day % 1000);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_parsed_as_in_spark() {
        for (text, ms) in [
            ("10 seconds", Some(10_000)),
            ("interval 1 minute 30 seconds", Some(90_000)),
            ("0 seconds", Some(0)),
            ("500 milliseconds", Some(500)),
            ("1.5 seconds", Some(1_500)),
            ("1 DAY", Some(86_400_000)),
            ("-1 second", Some(-1_000)),
            ("1 month", None),
            ("soon", None),
            ("10", None),
            ("", None),
        ] {
            assert_eq!(interval_ms(text), ms, "{text}");
        }
    }

    #[test]
    fn durations_are_parsed_with_their_unit() {
        for (text, ms) in [
            ("15m", Some(900_000)),
            ("100ms", Some(100)),
            ("7", Some(7)),
            ("2h", Some(7_200_000)),
            ("x", None),
            ("3y", None),
        ] {
            assert_eq!(duration_ms(text), ms, "{text}");
        }
    }

    #[test]
    fn timestamps_are_utc_with_millis() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_795_392_228_765, "2026-11-23T00:03:48.765Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(iso_utc(ms), text);
        }
    }
}
