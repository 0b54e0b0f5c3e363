//! Decimal numbers with the semantics of Java's `BigDecimal`.

use std::fmt::Write as _;

/// The parts of a JSON number.
struct Decimal<'a> {
    negative: bool,
    integer: &'a str,
    fraction: &'a str,
    exponent: i64,
}

fn parse(text: &str) -> Option<Decimal<'_>> {
    let (negative, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (digits, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((digits, exponent)) => (digits, exponent.parse().ok()?),
        None => (unsigned, 0),
    };
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    Some(Decimal { negative, integer, fraction, exponent })
}

/// Appends a number in the format of `BigDecimal.toString`, as Jackson does. Integers are unchanged.
pub(super) fn write_java_decimal(text: &str, out: &mut String) {
    let is_integer = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    let Some(decimal) = (!is_integer).then(|| parse(text)).flatten() else {
        out.push_str(text);
        return;
    };

    let digits = format!("{}{}", decimal.integer, decimal.fraction);
    let digits = match digits.trim_start_matches('0') {
        "" => "0",
        digits => digits,
    };
    let scale = i64::try_from(decimal.fraction.len()).unwrap_or_default().saturating_sub(decimal.exponent);
    let length = i64::try_from(digits.len()).unwrap_or_default();
    let adjusted = (length - 1).saturating_sub(scale);

    if decimal.negative && digits != "0" {
        out.push('-');
    }
    if scale == 0 {
        out.push_str(digits);
    } else if scale > 0 && adjusted >= -6 {
        let missing = usize::try_from((scale + 1 - length).max(0)).unwrap_or_default();
        let padded = format!("{}{digits}", "0".repeat(missing));
        let point = padded.len() - usize::try_from(scale).unwrap_or_default();
        let _ = write!(out, "{}.{}", &padded[..point], &padded[point..]);
    } else {
        let (first, rest) = digits.split_at(1);
        let point = if rest.is_empty() { "" } else { "." };
        let _ = write!(out, "{first}{point}{rest}E{adjusted:+}");
    }
}

/// Whether `number` is an integer multiple of `divisor`. `None` if the computation overflows.
pub(super) fn is_multiple(number: &str, divisor: &str) -> Option<bool> {
    let (number, divisor) = (parse(number)?, parse(divisor)?);
    let scale_of = |decimal: &Decimal<'_>| i64::try_from(decimal.fraction.len()).ok()?.checked_sub(decimal.exponent);
    let scale = scale_of(&number)?.max(scale_of(&divisor)?);
    let unscaled = |decimal: &Decimal<'_>| {
        let digits: i128 = format!("{}{}", decimal.integer, decimal.fraction).parse().ok()?;
        digits.checked_mul(10i128.checked_pow(u32::try_from(scale.checked_sub(scale_of(decimal)?)?).ok()?)?)
    };
    let (number, divisor) = (unscaled(&number)?, unscaled(&divisor)?);
    Some(divisor != 0 && number % divisor == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_written_as_java_does() {
        for (text, expected) in [
            ("1", "1"),
            ("1.0", "1.0"),
            ("1.50", "1.50"),
            ("1e10", "1E+10"),
            ("1.5e3", "1.5E+3"),
            ("12.5e1", "125"),
            ("0.0000001", "1E-7"),
            ("0.00000125", "0.00000125"),
            ("-0.5", "-0.5"),
            ("-0.0", "0.0"),
            ("0.000001", "0.000001"),
        ] {
            let mut out = String::new();
            write_java_decimal(text, &mut out);
            assert_eq!(out, expected, "{text}");
        }
    }

    #[test]
    fn multiples_are_exact() {
        assert_eq!(is_multiple("0.3", "0.1"), Some(true));
        assert_eq!(is_multiple("0.50", "0.5"), Some(true));
        assert_eq!(is_multiple("1", "0.3"), Some(false));
        assert_eq!(is_multiple("1e2", "10"), Some(true));
        assert_eq!(is_multiple("1", "0"), Some(false));
        assert_eq!(is_multiple("1", "1e99"), None);
    }
}
