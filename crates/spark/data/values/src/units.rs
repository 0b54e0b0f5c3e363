//! Flags, sizes and times as Spark writes them in settings and options: `True`, `128mb`, `15m`.

/// Parses `true` or `false` in any case.
pub fn flag(text: &str) -> Option<bool> {
    text.trim().to_ascii_lowercase().parse().ok()
}

/// Parses a size such as `10k` or `10kb`, in powers of 1,024. A number without a suffix counts `unit` bytes.
pub fn bytes(text: &str, unit: i64) -> Option<i64> {
    let (number, suffix) = split(text)?;
    if suffix.is_empty() {
        return number.checked_mul(unit);
    }
    let prefix = suffix.strip_suffix('b').unwrap_or(&suffix);
    let power = ["", "k", "m", "g", "t", "p"].iter().position(|known| *known == prefix)?;
    number.checked_mul(1 << (10 * power))
}

/// Parses a time such as `100ms`, `15m` or `7d` to milliseconds. A number without a suffix counts `unit_ms`.
pub fn time_ms(text: &str, unit_ms: i64) -> Option<i64> {
    let (number, suffix) = split(text)?;
    number.checked_mul(match suffix.as_str() {
        "" => unit_ms,
        "us" => return Some(number / 1000),
        "ms" => 1,
        "s" => 1000,
        "m" | "min" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    })
}

/// An integer, and the suffix after it in lower case.
fn split(text: &str) -> Option<(i64, String)> {
    let (number, suffix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    Some((number.trim().parse().ok()?, suffix.trim().to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::{bytes, flag, time_ms};

    #[test]
    fn suffixes_scale_the_number() {
        assert_eq!([" True", "false", "yes", ""].map(flag), [Some(true), Some(false), None, None]);
        let sizes = ["3", "3b", "2K", " 1mb ", "-1b", "1.5g", "b", "1x", "9999999p"].map(|text| bytes(text, 10));
        assert_eq!(sizes, [Some(30), Some(3), Some(2048), Some(1 << 20), Some(-1), None, None, None, None]);
        let times = ["3", "2500us", "2S", "1min", "1d", "0.5s", "3y", "é"].map(|text| time_ms(text, 1000));
        assert_eq!(times, [Some(3000), Some(2), Some(2000), Some(60_000), Some(86_400_000), None, None, None]);
    }
}
