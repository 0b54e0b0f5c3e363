//! Cassandra's type `duration`, which Spark has as text.

use std::fmt::Write as _;

use scylla::value::CqlDuration;

/// A unit: its symbol, whether it counts months (0), days (1) or nanoseconds (2), and how many.
type Unit = (&'static str, usize, i64);

const UNITS: [Unit; 10] = [
    ("y", 0, 12),
    ("mo", 0, 1),
    ("w", 1, 7),
    ("d", 1, 1),
    ("h", 2, 3_600_000_000_000),
    ("m", 2, 60_000_000_000),
    ("s", 2, 1_000_000_000),
    ("ms", 2, 1_000_000),
    ("us", 2, 1000),
    ("ns", 2, 1),
];

/// Parses `1h30m` or `PT1H30M` to months, days and nanoseconds.
pub(super) fn parse(text: &str) -> Option<[i64; 3]> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let text = match text.strip_prefix('P').map(|iso| iso.split_once('T').unwrap_or((iso, ""))) {
        Some((date, time)) => date.replace('M', "mo") + time,
        None => text.replace('µ', "u"),
    };

    let (mut rest, mut units, mut parts) = (text.as_str(), UNITS.iter(), [0i64; 3]);
    loop {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let (symbol, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        let (_, part, size) = *units.find(|unit| unit.0.eq_ignore_ascii_case(symbol))?;
        parts[part] = parts[part].checked_add(number.parse::<i64>().ok()?.checked_mul(sign * size)?)?;
        rest = tail;
        if rest.is_empty() {
            return Some(parts);
        }
    }
}

/// Appends the parts as the protocol's signed variable-length integers.
pub(super) fn encode(parts: [i64; 3], out: &mut Vec<u8>) {
    for part in parts {
        let zigzag = ((part << 1) ^ (part >> 63)).cast_unsigned();
        let extra_bytes = ((zigzag | 1).ilog2() as usize / 7).min(8);
        let first = out.len();
        out.extend(&u128::from(zigzag).to_be_bytes()[15 - extra_bytes..]);
        out[first] |= (0xff00u16 >> extra_bytes) as u8;
    }
}

pub(super) fn format(duration: CqlDuration) -> String {
    let mut parts = [duration.months.into(), duration.days.into(), duration.nanoseconds];
    let mut out = String::from(if parts.iter().any(|part| *part < 0) { "-" } else { "" });
    for (symbol, part, size) in UNITS {
        if symbol != "w" && parts[part] / size != 0 {
            _ = write!(out, "{}{symbol}", (parts[part] / size).unsigned_abs());
            parts[part] %= size;
        }
    }
    out
}
