//! Parses numbers as Java does.

use andiron_values::number::with_ascii_digits;

/// Parses an integer: an optional sign and digits, without whitespace.
#[inline]
pub fn integer<T: TryFrom<i64>>(text: &str) -> Option<T> {
    let bytes = text.as_bytes();
    let (negative, digits) = match bytes.first()? {
        b'-' => (true, &bytes[1..]),
        b'+' => (false, &bytes[1..]),
        _ => (false, bytes),
    };
    if digits.is_empty() {
        return None;
    }

    if digits.len() < 19 {
        // Too short to overflow.
        let mut value = 0i64;
        for digit in digits {
            let digit = digit.wrapping_sub(b'0');
            if digit > 9 {
                return integer_of_other_digits(text).and_then(|value| T::try_from(value).ok());
            }
            value = value * 10 + i64::from(digit);
        }
        return T::try_from(if negative { -value } else { value }).ok();
    }

    // Accumulate a negative value, because `i64::MIN` has no positive counterpart.
    let mut value = 0i64;
    for digit in digits {
        let digit = digit.wrapping_sub(b'0');
        if digit > 9 {
            return integer_of_other_digits(text).and_then(|value| T::try_from(value).ok());
        }
        value = value.checked_mul(10)?.checked_sub(i64::from(digit))?;
    }
    T::try_from(if negative { value } else { value.checked_neg()? }).ok()
}

#[cold]
fn integer_of_other_digits(text: &str) -> Option<i64> {
    with_ascii_digits(text).parse().ok()
}

/// Parses like `Double.parseDouble`, which ignores surrounding whitespace and a suffix `d` or `f`.
pub fn double(text: &str) -> Option<f64> {
    let text = text.trim_matches(|c| c <= ' ');
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    match unsigned.as_bytes().first()? {
        b'0'..=b'9' | b'.' => {
            let number = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
            number.parse().ok()
        }
        _ => match unsigned {
            "NaN" => Some(f64::NAN),
            "Infinity" if text.starts_with('-') => Some(f64::NEG_INFINITY),
            "Infinity" => Some(f64::INFINITY),
            _ => None,
        },
    }
}

/// Returns the precision of the text as a `BigDecimal`, if its scale is zero and the precision at most 38.
pub fn whole_digits(text: &str) -> Option<u8> {
    precision_and_scale(text).and_then(|(precision, scale)| (scale == 0).then_some(precision))
}

/// Returns the precision and the scale of the text as a `BigDecimal`, if the precision is at most 38.
pub fn precision_and_scale(text: &str) -> Option<(u8, i64)> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (digits, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((digits, exponent)) => (digits, exponent.parse::<i64>().ok()?),
        None => (unsigned, 0),
    };
    let (integer_part, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let is_number = !(integer_part.is_empty() && fraction.is_empty())
        && integer_part.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit());
    let scale = i64::try_from(fraction.len()).ok()?.checked_sub(exponent).filter(|_| is_number)?;
    let significant = integer_part.bytes().chain(fraction.bytes()).skip_while(|b| *b == b'0').count().max(1);
    Some((u8::try_from(significant).ok().filter(|precision| *precision <= 38)?, scale))
}

#[cfg(test)]
mod tests {
    use super::{double, integer, whole_digits};

    #[test]
    fn numbers_are_parsed_as_in_java() {
        for (text, expected) in [
            ("1", Some(1)),
            ("+1", Some(1)),
            ("-2147483648", Some(i32::MIN)),
            ("2147483648", None),
            (" 1", None),
            ("", None),
            ("-", None),
            ("1.0", None),
        ] {
            assert_eq!(integer::<i32>(text), expected, "{text}");
        }
        assert_eq!(integer::<i64>("-9223372036854775808"), Some(i64::MIN));
        assert_eq!(integer::<i64>("9223372036854775808"), None);

        for (text, expected) in [
            (" 1.5 ", Some(1.5)),
            ("1.5d", Some(1.5)),
            ("-.5", Some(-0.5)),
            ("1e3", Some(1000.0)),
            ("inf", None),
            ("nan", None),
            ("-Infinity", Some(f64::NEG_INFINITY)),
            ("1,5", None),
            ("d", None),
        ] {
            assert_eq!(double(text), expected, "{text}");
        }

        for (text, expected) in [
            ("12345678901234567890", Some(20)),
            ("1.5E1", Some(2)),
            ("1e3", None),
            ("1.5", None),
            ("x", None),
            ("100000000000000000000000000000000000000", None),
        ] {
            assert_eq!(whole_digits(text), expected, "{text}");
        }
    }
}
