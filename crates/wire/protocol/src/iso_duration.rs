//! ISO 8601 durations, as in the offset reset strategy `by_duration`.

use std::time::Duration;

/// Parses `PnDTnHnMn.nS` in either case, like Java's `Duration`. Negative durations are refused.
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.to_ascii_lowercase();
    let rest = text.strip_prefix('p')?;
    let (days, time) = rest.split_once('t').map_or((rest, None), |(days, time)| (days, Some(time)));
    let mut seconds = 0_f64;
    let mut parts = 0;
    if !days.is_empty() {
        seconds += days.strip_suffix('d')?.parse::<u32>().ok()? as f64 * 86_400.0;
        parts += 1;
    }
    if let Some(mut time) = time {
        for (unit, factor) in [('h', 3_600.0), ('m', 60.0), ('s', 1.0)] {
            let Some((number, after)) = time.split_once(unit) else { continue };
            if number.contains(|c: char| !c.is_ascii_digit() && (unit != 's' || c != '.')) {
                return None;
            }
            seconds += number.parse::<f64>().ok()? * factor;
            time = after;
            parts += 1;
        }
        if !time.is_empty() {
            return None;
        }
    }
    (parts > 0).then(|| Duration::try_from_secs_f64(seconds).ok()).flatten()
}
