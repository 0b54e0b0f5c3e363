//! Formats, parses and rounds numbers as Java does. Spark prints doubles in Java's format, and programs compare that
//! text.

#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub use andiron_java::number::{write_double, write_float};

/// The powers of ten that a decimal can have.
const POWERS: [i128; 39] = {
    let (mut powers, mut exponent) = ([1; 39], 1);
    while exponent < powers.len() {
        powers[exponent] = 10 * powers[exponent - 1];
        exponent += 1;
    }
    powers
};

/// Returns `None` for a negative exponent and for one above 38.
#[inline]
pub fn power_of_ten(exponent: i32) -> Option<i128> {
    POWERS.get(usize::try_from(exponent).ok()?).copied()
}

/// The quotient and the remainder of a division by a positive number, in 64 bits where they suffice.
#[inline]
pub fn divide(value: i128, unit: i128) -> (i128, i128) {
    match (i64::try_from(value), i64::try_from(unit)) {
        (Ok(value), Ok(unit)) => ((value / unit).into(), (value % unit).into()),
        _ => (value / unit, value % unit),
    }
}

#[inline]
pub fn write_integer(out: &mut String, value: i64) {
    out.push_str(itoa::Buffer::new().format(value));
}

/// Appends a number with leading zeros.
#[inline]
pub fn write_padded(value: i64, digits: usize, out: &mut String) {
    match (value, digits) {
        (0..100, 2) => write_two_digits(value, out),
        (0..10_000, 4) => {
            write_two_digits(value / 100, out);
            write_two_digits(value % 100, out);
        }
        _ => {
            let length = value.checked_ilog10().unwrap_or(0) as usize + 1;
            out.extend(std::iter::repeat_n('0', digits.saturating_sub(length)));
            write_integer(out, value);
        }
    }
}

#[inline]
fn write_two_digits(value: i64, out: &mut String) {
    out.push(char::from(b'0' + value as u8 / 10));
    out.push(char::from(b'0' + value as u8 % 10));
}

/// Appends a decimal in plain notation.
pub fn write_decimal(out: &mut String, unscaled: i128, scale: i8) {
    if unscaled < 0 {
        out.push('-');
    }
    let (mut buffer, magnitude) = (itoa::Buffer::new(), unscaled.unsigned_abs());
    let digits = match u64::try_from(magnitude) {
        Ok(short) => buffer.format(short),
        Err(_) => buffer.format(magnitude),
    };
    match usize::try_from(scale) {
        Ok(0) => out.push_str(digits),
        Ok(scale) if digits.len() > scale => {
            out.push_str(&digits[..digits.len() - scale]);
            out.push('.');
            out.push_str(&digits[digits.len() - scale..]);
        }
        Ok(scale) => {
            out.push_str("0.");
            out.extend(std::iter::repeat_n('0', scale - digits.len()));
            out.push_str(digits);
        }
        Err(_) => {
            out.push_str(digits);
            if unscaled != 0 {
                out.extend(std::iter::repeat_n('0', usize::from(scale.unsigned_abs())));
            }
        }
    }
}

/// The zero of each script's digits, up to U+FFFF. The other nine digits follow it.
const ZEROS: [u32; 37] = [
    0x30, 0x660, 0x6f0, 0x7c0, 0x966, 0x9e6, 0xa66, 0xae6, 0xb66, 0xbe6, 0xc66, 0xce6, 0xd66, 0xde6, 0xe50, 0xed0,
    0xf20, 0x1040, 0x1090, 0x17e0, 0x1810, 0x1946, 0x19d0, 0x1a80, 0x1a90, 0x1b50, 0x1bb0, 0x1c40, 0x1c50, 0xa620,
    0xa8d0, 0xa900, 0xa9d0, 0xa9f0, 0xaa50, 0xabf0, 0xff10,
];

/// The value of a digit of any script, as Java's `Character.digit` finds it in one UTF-16 unit.
pub fn decimal_digit(c: char) -> Option<u32> {
    let zero = ZEROS.iter().rfind(|zero| **zero <= u32::from(c))?;
    Some(u32::from(c) - zero).filter(|value| *value < 10)
}

/// Replaces the digits of other scripts, which Java's parsers of integers and decimals accept.
#[inline]
pub fn with_ascii_digits(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    let to_ascii = |c: char| decimal_digit(c).and_then(|value| char::from_digit(value, 10)).unwrap_or(c);
    text.chars().map(to_ascii).collect()
}

/// Parses a decimal such as `-12.50` or `1e3` to its unscaled value, rounding half up. Returns `None` if it is
/// malformed or exceeds the precision.
pub fn parse_decimal(text: &str, precision: u8, scale: i8) -> Option<i128> {
    let Some((unscaled, places)) = parse_short_decimal(text) else { return parse_any_decimal(text, precision, scale) };
    let limit = power_of_ten(precision.into())?;
    rescale(unscaled.into(), places, scale.into(), Half::Up).filter(|value| (1 - limit..limit).contains(value))
}

/// The unscaled value and the scale of up to 18 digits in plain notation.
fn parse_short_decimal(text: &str) -> Option<(i64, i32)> {
    let digits = Some(text.strip_prefix('-').unwrap_or(text)).filter(|digits| (1..=18).contains(&digits.len()))?;
    let (mut unscaled, mut places) = (0, None);
    for (index, byte) in digits.bytes().enumerate() {
        match byte {
            b'0'..=b'9' => unscaled = unscaled * 10 + i64::from(byte - b'0'),
            b'.' if index > 0 && places.is_none() => places = Some(digits.len() - index - 1),
            _ => return None,
        }
    }
    Some((if digits.len() < text.len() { -unscaled } else { unscaled }, places.unwrap_or(0) as i32))
}

fn parse_any_decimal(text: &str, precision: u8, scale: i8) -> Option<i128> {
    let text = with_ascii_digits(text.trim_ascii());
    let bytes = text.as_bytes();
    let (negative, mut rest) = match bytes.first()? {
        b'-' => (true, &bytes[1..]),
        b'+' => (false, &bytes[1..]),
        _ => (false, bytes),
    };

    let mut exponent = 0i64;
    if let Some(index) = rest.iter().position(|b| matches!(b, b'e' | b'E')) {
        exponent = std::str::from_utf8(&rest[index + 1..]).ok()?.parse::<i64>().ok()?;
        rest = &rest[..index];
    }
    let (integral, fraction) = match rest.iter().position(|&b| b == b'.') {
        Some(index) => (&rest[..index], &rest[index + 1..]),
        None => (rest, &rest[rest.len()..]),
    };
    if integral.is_empty() && fraction.is_empty() {
        return None;
    }
    if !integral.iter().chain(fraction).all(u8::is_ascii_digit) {
        return None;
    }

    // The number of digits to keep: those down to 10^-scale.
    let keep = i64::try_from(integral.len()).ok()?.checked_add(exponent)?.checked_add(i64::from(scale))?;
    let mut value = 0i128;
    let mut digits = integral.iter().chain(fraction).map(|b| i128::from(b - b'0'));
    if keep < 0 {
        return Some(0);
    }
    for position in 0..keep {
        match digits.next() {
            Some(digit) => value = value.checked_mul(10)?.checked_add(digit)?,
            None if value == 0 => break,
            None if position > 100 => return None,
            None => value = value.checked_mul(10)?,
        }
    }

    if digits.next().is_some_and(|digit| digit >= 5) {
        value = value.checked_add(1)?;
    }
    let limit = 10i128.checked_pow(u32::from(precision))?;
    (value < limit).then_some(if negative { -value } else { value })
}

/// The rounding of ties.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Half {
    Up,
    Even,
}

/// A finite number as its decimal digits, of which `point` precede the decimal point. Equivalent to Java's
/// `BigDecimal` of `Double.toString`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digits {
    pub negative: bool,
    pub digits: Vec<u8>,
    pub point: i32,
}

impl Digits {
    pub fn of(value: f64) -> Self {
        // Java 17 keeps more digits of a large integer that fits a long: all but those that a quarter of its gap covers.
        if let bits @ 53..63 = (value.abs() as u64).checked_ilog2().unwrap_or(0) {
            let unit = 10u64.pow((1u64 << bits.saturating_sub(54)).ilog10());
            let rounded = (value.abs() as u64 + unit / 2) / unit * unit;
            return Self { negative: value < 0.0, ..Self::of_plain(&rounded.to_string()) };
        }
        let text = format!("{:e}", value.abs());
        let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        let digits = digits.bytes().filter(u8::is_ascii_digit).map(|b| b - b'0').collect();
        Self { negative: value.is_sign_negative(), digits, point: exponent.parse::<i32>().unwrap_or(0) + 1 }
    }

    /// Parses plain notation, such as `-12.50`.
    pub fn of_plain(text: &str) -> Self {
        let magnitude = text.trim_start_matches('-');
        let digits = magnitude.bytes().filter(u8::is_ascii_digit).map(|b| b - b'0').collect();
        Self {
            negative: magnitude.len() < text.len(),
            digits,
            point: magnitude.find('.').unwrap_or(magnitude.len()) as i32,
        }
    }

    /// Rounds to `scale` decimal places.
    pub fn round(&mut self, scale: i32, half: Half) {
        let keep = i64::from(self.point) + i64::from(scale);
        let Ok(keep) = usize::try_from(keep) else {
            self.digits.clear();
            return;
        };
        if keep >= self.digits.len() {
            return;
        }

        let odd = keep.checked_sub(1).is_some_and(|last| self.digits[last] % 2 == 1);
        let exact_half = self.digits[keep] == 5 && self.digits[keep + 1..].iter().all(|d| *d == 0);
        let up = self.digits[keep] >= 5 && (half == Half::Up || !exact_half || odd);
        self.digits.truncate(keep);
        if !up {
            return;
        }

        for digit in self.digits.iter_mut().rev() {
            if *digit < 9 {
                *digit += 1;
                return;
            }
            *digit = 0;
        }
        self.digits.insert(0, 1);
        self.point += 1;
    }

    /// Returns the unscaled value, rounded half up, or `None` if it has more than 38 digits.
    pub fn unscaled(mut self, scale: i32) -> Option<i128> {
        self.round(scale, Half::Up);
        let digits = i32::try_from(self.digits.len()).ok()?;
        let magnitude = self
            .digits
            .iter()
            .try_fold(0i128, |magnitude, d| magnitude.checked_mul(10)?.checked_add(i128::from(*d)))?;
        if magnitude == 0 {
            return Some(0);
        }
        let magnitude = magnitude.checked_mul(10i128.checked_pow(u32::try_from(self.point + scale - digits).ok()?)?)?;
        Some(if self.negative { -magnitude } else { magnitude })
    }

    /// Returns the integral digits and `scale` fractional digits.
    pub fn parts(&self, scale: usize) -> (String, String) {
        let digit_at = |position: i32| {
            usize::try_from(position).ok().and_then(|position| self.digits.get(position)).copied().unwrap_or(0)
        };
        let digit = |position: i32| char::from(b'0' + digit_at(position));
        let integral = if self.point <= 0 { "0".to_owned() } else { (0..self.point).map(digit).collect() };
        let fraction = (0..i32::try_from(scale).unwrap_or(0)).map(|i| digit(self.point + i)).collect();
        (integral, fraction)
    }
}

/// Rounds as [`Digits`] does, without the digits. Returns the unscaled value and `10^scale`, or `None` unless both have at
/// most 14 digits.
///
/// The decimal halfway between two results then has at most 15 digits. It is thus the shortest form of its nearest
/// double, and the shortest form of any other double is on the same side of it as that double.
#[inline]
fn round_short(value: f64, scale: i32, half: Half) -> Option<(i64, f64)> {
    let (magnitude, unit) = (value.abs(), power_of_ten(scale).filter(|_| scale < 14)? as i64 as f64);
    let below = Some(magnitude * unit).filter(|scaled| *scaled < 1e14)? as i64;
    let tie = (below as f64 + 0.5) / unit;
    let rounded = below + i64::from((magnitude > tie) | (magnitude == tie && (half == Half::Up || below % 2 == 1)));
    Some((if value < 0.0 { -rounded } else { rounded }, unit))
}

/// Converts a double to an unscaled decimal, rounding half up. Returns `None` if it is not finite or too large.
#[inline]
pub fn unscaled_of_double(value: f64, scale: i32) -> Option<i128> {
    match round_short(value, scale, Half::Up) {
        Some((unscaled, _)) => Some(unscaled.into()),
        None => value.is_finite().then(|| Digits::of(value))?.unscaled(scale),
    }
}

/// Rounds to `scale` decimal places. A negative scale rounds to tens, hundreds and so on.
#[inline]
pub fn round_double(value: f64, scale: i32, half: Half) -> f64 {
    match round_short(value, scale, half) {
        Some((unscaled, unit)) => unscaled as f64 / unit,
        None => round_digits(value, scale, half),
    }
}

fn round_digits(value: f64, scale: i32, half: Half) -> f64 {
    if !value.is_finite() {
        return value;
    }
    let mut digits = Digits::of(value);
    digits.round(scale, half);
    let text: String = digits.digits.iter().map(|d| char::from(b'0' + d)).collect();
    let exponent = digits.point - i32::try_from(digits.digits.len()).unwrap_or(0);
    let magnitude: f64 =
        if text.is_empty() { 0.0 } else { format!("{text}e{exponent}").parse().unwrap_or(value.abs()) };
    if digits.negative && magnitude != 0.0 { -magnitude } else { magnitude }
}

/// Inserts thousands separators.
pub fn grouped(digits: &str) -> String {
    let mut out = String::with_capacity(digits.len() * 4 / 3);
    for (i, c) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(c);
    }
    out
}

/// Converts an unscaled decimal to another scale. Returns `None` on overflow.
#[inline]
pub fn rescale(unscaled: i128, from: i32, to: i32, half: Half) -> Option<i128> {
    if to >= from {
        let unit = power_of_ten(to - from)?;
        return match (i64::try_from(unscaled), i64::try_from(unit)) {
            (Ok(unscaled), Ok(unit)) => Some(i128::from(unscaled) * i128::from(unit)),
            _ => unscaled.checked_mul(unit),
        };
    }
    let Some(unit) = power_of_ten(from - to) else { return Some(0) };

    let (quotient, rest) = divide(unscaled, unit);
    // Compare with the difference, because twice the remainder could overflow.
    let (below, above) = (rest.abs(), unit - rest.abs());
    let up = (below > above) | (below == above && (half == Half::Up || quotient % 2 != 0));
    Some(quotient + i128::from(up) * unscaled.signum())
}

/// Appends a decimal as `BigDecimal.toString` prints it, in scientific notation below 0.000001 and for a negative scale.
pub fn write_java_decimal(out: &mut String, unscaled: i128, scale: i8) {
    let leading_exponent = unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) as i8;
    let exponent = i32::from(leading_exponent) - i32::from(scale);
    let is_scientific = exponent < -6 || scale < 0;
    write_decimal(out, unscaled, if is_scientific { leading_exponent } else { scale });
    if is_scientific {
        out.push_str(&format!("E{exponent:+}"));
    }
}
