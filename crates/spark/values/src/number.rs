//! Numbers as Java prints them: Spark's text of a double is Java's, and programs compare it.

use std::fmt::Write;

/// Appends what `Double.toString` prints.
pub fn write_double(out: &mut String, value: f64) {
    if value.is_finite() {
        let size = value.abs();
        if size == 0.0 || (1e-3..1e7).contains(&size) {
            plain(out, |out| write!(out, "{value}"));
        } else if size.to_bits() < 10 {
            // Java prints at least two digits, which only here can be closer than one.
            scientific(out, &format!("{value:.1e}"));
        } else {
            scientific(out, &format!("{value:e}"));
        }
    } else {
        out.push_str(not_finite(value));
    }
}

/// Appends what `Float.toString` prints.
pub fn write_float(out: &mut String, value: f32) {
    if value.is_finite() {
        let size = value.abs();
        if size == 0.0 || (1e-3..1e7).contains(&size) {
            plain(out, |out| write!(out, "{value}"));
        } else if size.to_bits() < 10 {
            // Java prints at least two digits, which only here can be closer than one.
            scientific(out, &format!("{value:.1e}"));
        } else {
            scientific(out, &format!("{value:e}"));
        }
    } else {
        out.push_str(not_finite(f64::from(value)));
    }
}

fn not_finite(value: f64) -> &'static str {
    if value.is_nan() {
        "NaN"
    } else if value > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    }
}

fn plain(out: &mut String, write: impl FnOnce(&mut String) -> std::fmt::Result) {
    let from = out.len();
    // Writing to a String cannot fail.
    let _ = write(out);
    if !out[from..].contains('.') {
        out.push_str(".0");
    }
}

/// Turns Rust's `1.5e10` or `1e10` into Java's `1.5E10` and `1.0E10`.
fn scientific(out: &mut String, text: &str) {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    out.push_str(digits);
    if !digits.contains('.') {
        out.push_str(".0");
    }
    out.push('E');
    out.push_str(exponent);
}

/// Appends an unscaled decimal with its point in place, never in scientific form.
pub fn write_decimal(out: &mut String, unscaled: i128, scale: i8) {
    if unscaled < 0 {
        out.push('-');
    }
    let digits = unscaled.unsigned_abs().to_string();
    match usize::try_from(scale) {
        Ok(0) => out.push_str(&digits),
        Ok(scale) if digits.len() > scale => {
            out.push_str(&digits[..digits.len() - scale]);
            out.push('.');
            out.push_str(&digits[digits.len() - scale..]);
        }
        Ok(scale) => {
            out.push_str("0.");
            out.extend(std::iter::repeat_n('0', scale - digits.len()));
            out.push_str(&digits);
        }
        Err(_) => {
            out.push_str(&digits);
            if unscaled != 0 {
                out.extend(std::iter::repeat_n('0', usize::from(scale.unsigned_abs())));
            }
        }
    }
}

/// Reads decimal text (`-12.50`, `1e3`) as an unscaled number of the given type, rounding half up behind the scale.
pub fn parse_decimal(text: &str, precision: u8, scale: i8) -> Option<i128> {
    let bytes = text.trim_ascii().as_bytes();
    let (negative, mut rest) = match bytes.first()? {
        b'-' => (true, &bytes[1..]),
        b'+' => (false, &bytes[1..]),
        _ => (false, bytes),
    };
    let mut exponent = 0i64;
    if let Some(at) = rest.iter().position(|b| matches!(b, b'e' | b'E')) {
        exponent = std::str::from_utf8(&rest[at + 1..]).ok()?.parse::<i64>().ok()?;
        rest = &rest[..at];
    }
    let (whole, fraction) = match rest.iter().position(|&b| b == b'.') {
        Some(at) => (&rest[..at], &rest[at + 1..]),
        None => (rest, &rest[rest.len()..]),
    };
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    if !whole.iter().chain(fraction).all(u8::is_ascii_digit) {
        return None;
    }
    // How many of all digits are kept: those down to 10^-scale.
    let keep = i64::try_from(whole.len()).ok()?.checked_add(exponent)?.checked_add(i64::from(scale))?;
    let mut value = 0i128;
    let mut digits = whole.iter().chain(fraction).map(|b| i128::from(b - b'0'));
    if keep < 0 {
        return Some(0);
    }
    for place in 0..keep {
        match digits.next() {
            Some(digit) => value = value.checked_mul(10)?.checked_add(digit)?,
            None if value == 0 => break,
            None if place > 100 => return None,
            None => value = value.checked_mul(10)?,
        }
    }
    if digits.next().is_some_and(|digit| digit >= 5) {
        value = value.checked_add(1)?;
    }
    let limit = 10i128.checked_pow(u32::from(precision))?;
    (value < limit).then_some(if negative { -value } else { value })
}

/// How a number that stands between two is rounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Half {
    Up,
    Even,
}

/// A finite number as its shortest decimal digits, with so many of them before the point: what Java's `BigDecimal` makes of
/// `Double.toString`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digits {
    pub negative: bool,
    pub digits: Vec<u8>,
    pub point: i32,
}

impl Digits {
    pub fn of(value: f64) -> Self {
        let text = format!("{:e}", value.abs());
        let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        let digits = digits.bytes().filter(u8::is_ascii_digit).map(|b| b - b'0').collect();
        Self { negative: value.is_sign_negative(), digits, point: exponent.parse::<i32>().unwrap_or(0) + 1 }
    }

    /// The digits of `-12.50`.
    pub fn of_plain(text: &str) -> Self {
        let size = text.trim_start_matches('-');
        let digits = size.bytes().filter(u8::is_ascii_digit).map(|b| b - b'0').collect();
        Self { negative: size.len() < text.len(), digits, point: size.find('.').unwrap_or(size.len()) as i32 }
    }

    /// Cuts off what lies behind so many places after the point.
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

    /// The number as an unscaled decimal, half rounded up; none if it has more than 38 digits.
    pub fn unscaled(mut self, scale: i32) -> Option<i128> {
        self.round(scale, Half::Up);
        let digits = i32::try_from(self.digits.len()).ok()?;
        let size = self.digits.iter().try_fold(0i128, |size, d| size.checked_mul(10)?.checked_add(i128::from(*d)))?;
        if size == 0 {
            return Some(0);
        }
        let size = size.checked_mul(10i128.checked_pow(u32::try_from(self.point + scale - digits).ok()?)?)?;
        Some(if self.negative { -size } else { size })
    }

    /// The digits before the point and those of `scale` places behind it.
    pub fn parts(&self, scale: usize) -> (String, String) {
        let at =
            |place: i32| usize::try_from(place).ok().and_then(|place| self.digits.get(place)).copied().unwrap_or(0);
        let digit = |place: i32| char::from(b'0' + at(place));
        let whole = if self.point <= 0 { "0".to_owned() } else { (0..self.point).map(digit).collect() };
        let fraction = (0..i32::try_from(scale).unwrap_or(0)).map(|i| digit(self.point + i)).collect();
        (whole, fraction)
    }
}

/// A number rounded to so many places after the point, before it if negative.
pub fn round_double(value: f64, scale: i32, half: Half) -> f64 {
    if !value.is_finite() {
        return value;
    }
    let mut digits = Digits::of(value);
    digits.round(scale, half);
    let text: String = digits.digits.iter().map(|d| char::from(b'0' + d)).collect();
    let exponent = digits.point - i32::try_from(digits.digits.len()).unwrap_or(0);
    let size: f64 = if text.is_empty() { 0.0 } else { format!("{text}e{exponent}").parse().unwrap_or(value.abs()) };
    if digits.negative && size != 0.0 { -size } else { size }
}

/// Puts a comma before every three digits from the end.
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

/// An unscaled decimal brought to another scale.
pub fn rescale(unscaled: i128, from: i32, to: i32, half: Half) -> Option<i128> {
    if to >= from {
        return unscaled.checked_mul(10i128.checked_pow(u32::try_from(to - from).ok()?)?);
    }
    let Some(unit) = u32::try_from(from - to).ok().and_then(|places| 10i128.checked_pow(places)) else {
        return Some(0);
    };
    let (quotient, rest) = (unscaled / unit, (unscaled % unit).abs());
    // The unit is at most 10^38, its double within an i128 only below that.
    let up = match rest.cmp(&(unit - rest)) {
        std::cmp::Ordering::Less => false,
        std::cmp::Ordering::Greater => true,
        std::cmp::Ordering::Equal => half == Half::Up || quotient % 2 != 0,
    };
    Some(if up { quotient + unscaled.signum() } else { quotient })
}

/// Appends what `BigDecimal.toString` prints: scientific notation below 0.000001.
pub fn write_java_decimal(out: &mut String, unscaled: i128, scale: i8) {
    let places = unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) as i8;
    let exponent = i32::from(places) - i32::from(scale);
    write_decimal(out, unscaled, if exponent < -6 { places } else { scale });
    if exponent < -6 {
        out.push_str(&format!("E{exponent}"));
    }
}
