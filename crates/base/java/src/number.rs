//! Floating-point numbers as Java prints them.

use std::fmt::Write;

/// `Double.toString`.
pub fn double(value: f64) -> String {
    let mut text = String::new();
    write_double(&mut text, value);
    text
}

/// Appends a double as `Double.toString` prints it.
pub fn write_double(out: &mut String, value: f64) {
    if let Some(scaled) = in_eight_places(value.abs()) {
        if value < 0.0 {
            out.push('-');
        }
        let mut digits = itoa::Buffer::new();
        out.push_str(digits.format(scaled / EIGHT_PLACES));
        out.push('.');
        let fraction = &digits.format(scaled % EIGHT_PLACES + EIGHT_PLACES)[1..];
        out.push_str(&fraction[..=fraction.bytes().rposition(|digit| digit != b'0').unwrap_or(0)]);
    } else if value.is_finite() {
        let magnitude = value.abs();
        if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
            write_plain(out, |out| write!(out, "{value}"));
        } else if magnitude.to_bits() < 10 {
            // Java prints at least two digits. Only for these tiny values can two be closer than one.
            write_scientific(out, &format!("{value:.1e}"));
        } else {
            write_scientific(out, &format!("{value:e}"));
        }
    } else {
        out.push_str(non_finite_text(value));
    }
}

const EIGHT_PLACES: u64 = 100_000_000;

/// The unscaled value of a number in plain notation that has at most eight decimal places. No two decimals of 15 digits
/// are the same double, so these are its shortest digits.
fn in_eight_places(magnitude: f64) -> Option<u64> {
    let scaled = (magnitude * EIGHT_PLACES as f64 + 0.5) as i64;
    ((1e-3..1e7).contains(&magnitude) && scaled as f64 / EIGHT_PLACES as f64 == magnitude).then_some(scaled as u64)
}

/// Appends a float as `Float.toString` prints it.
pub fn write_float(out: &mut String, value: f32) {
    if value.is_finite() {
        let magnitude = value.abs();
        if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
            write_plain(out, |out| write!(out, "{value}"));
        } else if magnitude.to_bits() < 10 {
            // Java prints at least two digits. Only for these tiny values can two be closer than one.
            write_scientific(out, &format!("{value:.1e}"));
        } else {
            write_scientific(out, &format!("{value:e}"));
        }
    } else {
        out.push_str(non_finite_text(f64::from(value)));
    }
}

fn non_finite_text(value: f64) -> &'static str {
    if value.is_nan() {
        "NaN"
    } else if value > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    }
}

fn write_plain(out: &mut String, write: impl FnOnce(&mut String) -> std::fmt::Result) {
    let from = out.len();
    // Writing to a String cannot fail.
    let _ = write(out);
    if !out[from..].contains('.') {
        out.push_str(".0");
    }
}

/// Turns Rust's `1.5e10` or `1e10` into Java's `1.5E10` and `1.0E10`.
fn write_scientific(out: &mut String, text: &str) {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    out.push_str(digits);
    if !digits.contains('.') {
        out.push_str(".0");
    }
    out.push('E');
    out.push_str(exponent);
}

/// `String.format("%.4f", value)` with any number of digits. Java rounds half up on the digits of `Double.toString`,
/// not on the binary value.
pub fn fixed(value: f64, digits: usize) -> String {
    if !value.is_finite() {
        return non_finite_text(value).to_owned();
    }

    // The shortest text that identifies the number, without an exponent.
    let text = value.abs().to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let mut kept: Vec<u8> = whole.bytes().chain(fraction.bytes().chain(std::iter::repeat(b'0')).take(digits)).collect();
    if fraction.as_bytes().get(digits).is_some_and(|digit| *digit >= b'5') {
        let nines_start = kept.iter().rposition(|digit| *digit != b'9').map_or(0, |at| at + 1);
        kept[nines_start..].fill(b'0');
        match nines_start.checked_sub(1) {
            Some(at) => kept[at] += 1,
            None => kept.insert(0, b'1'),
        }
    }

    let (whole, fraction) = kept.split_at(kept.len() - digits);
    let sign = if value.is_sign_negative() { "-" } else { "" };
    let (whole, fraction) = (String::from_utf8_lossy(whole), String::from_utf8_lossy(fraction));
    if digits == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{fraction}") }
}

#[cfg(test)]
mod tests {
    use super::{double, fixed};

    #[test]
    fn doubles_print_as_in_java() {
        for (value, text) in
            [(1024.0, "1024.0"), (0.5, "0.5"), (1e7, "1.0E7"), (12_345_678.5, "1.23456785E7"), (1e-4, "1.0E-4")]
        {
            assert_eq!(double(value), text);
        }
    }

    #[test]
    fn short_decimals_print_their_shortest_digits() {
        for step in 1..20_000u64 {
            let digits = step.wrapping_mul(0x9E37_79B9_7F4A_7C15) % 10u64.pow(step as u32 % 17 + 1);
            let value = digits as f64 / 10f64.powi((step % 11) as i32);
            for value in [value, -value, value.next_up()].into_iter().filter(|v| (1e-3..1e7).contains(&v.abs())) {
                assert_eq!(double(value), format!("{value:?}"));
            }
        }
        assert_eq!(super::in_eight_places(12.5), Some(1_250_000_000));
    }

    #[test]
    fn halves_round_up_as_in_java() {
        let table = [
            (0.125, 2, "0.13"),
            (1.005, 2, "1.01"),
            (2.5, 0, "3"),
            (9.999, 2, "10.00"),
            (1.295, 2, "1.30"),
            (1234.5, 4, "1234.5000"),
            (-0.05, 1, "-0.1"),
            (0.0, 2, "0.00"),
            (f64::NAN, 2, "NaN"),
            (f64::INFINITY, 1, "Infinity"),
            (1e21, 1, "1000000000000000000000.0"),
        ];
        for (value, digits, text) in table {
            assert_eq!(fixed(value, digits), text);
        }
    }
}
