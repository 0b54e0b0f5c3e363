//! The number formats of `to_char` and `to_number`, and Java's `DecimalFormat` for `format_number`.

use std::sync::Arc;

use andiron_function_def::prepared::Parsed;
use andiron_values::number::{Digits, Half};
use andiron_values::print::to_text;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int32Type};

use super::table::{ArrayResult, Call, each, each_text, numbers, text};
use super::text_format::decimal_parts;

/// A format of `to_char` and `to_number`, such as `S99G999D99`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NumberFormat {
    /// The tokens before the decimal point: `0` and `9` are digits, and `,` separates groups.
    integral: Vec<char>,
    fraction: usize,
    has_point: bool,
    dollar: bool,
    /// The sign token (`S`, `M` for MI or `P` for PR), and whether it precedes the number.
    sign: Option<(char, bool)>,
}

impl NumberFormat {
    pub fn parse(text: &str) -> Result<Self, SparkError> {
        let invalid = |kind: &str| {
            SparkError::analysis(
                &format!("INVALID_FORMAT.{kind}"),
                "42601",
                format!(
                    "The format is invalid: '{text}'. The structure of the format string must match: `[MI|S] [$] [0|9|G|,]* [.|D] [0|9]* [$] [PR|MI|S]`."
                ),
            )
        };

        let upper = text.to_uppercase();
        let mut rest = upper.as_str();
        let mut sign = None;
        for (word, letter) in [("MI", 'M'), ("S", 'S')] {
            if let (None, Some(after)) = (sign, rest.strip_prefix(word)) {
                (rest, sign) = (after, Some((letter, true)));
            }
        }
        for (word, letter) in [("PR", 'P'), ("MI", 'M'), ("S", 'S')] {
            if let (None, Some(before)) = (sign, rest.strip_suffix(word)) {
                (rest, sign) = (before, Some((letter, false)));
            }
        }

        let dollar = rest.starts_with('$') || rest.ends_with('$');
        let rest = rest.trim_start_matches('$').trim_end_matches('$');
        let (integral, fraction) = rest.split_once(['.', 'D']).map_or((rest, None), |(w, f)| (w, Some(f)));
        let integral: Vec<char> = integral.chars().map(|c| if c == 'G' { ',' } else { c }).collect();
        let digits = |c: &char| matches!(c, '0' | '9');
        let fits =
            integral.iter().all(|c| digits(c) || *c == ',') && fraction.is_none_or(|f| f.chars().all(|c| digits(&c)));
        let fraction_digits = fraction.map_or(0, str::len);

        let faults = [
            ("EMPTY", text.is_empty()),
            ("WRONG_NUM_DIGIT", !text.contains(['0', '9'])),
            ("CUR_MUST_BEFORE_DIGIT", text.ends_with('$')),
            ("CONT_THOUSANDS_SEPS", text.contains(",,")),
            ("WRONG_NUM_TOKEN", upper.matches(['.', 'D']).count() > 1 || upper.matches('S').count() > 1),
            ("UNEXPECTED_TOKEN", !fits),
        ];
        if let Some((kind, _)) = faults.into_iter().find(|(_, found)| *found) {
            return Err(invalid(kind));
        }

        Ok(Self { integral, fraction: fraction_digits, has_point: fraction.is_some(), dollar, sign })
    }

    fn integral_digits(&self) -> usize {
        self.integral.iter().filter(|c| **c != ',').count()
    }

    /// The precision and scale of the result of `to_number`.
    pub fn decimal(&self) -> (u8, i8) {
        let precision = u8::try_from(self.integral_digits() + self.fraction).unwrap_or(38).min(38);
        (precision, i8::try_from(self.fraction).unwrap_or(38).min(38))
    }

    fn write(&self, unscaled: i128, scale: i8, out: &mut String) {
        let (negative, integral, fraction) = decimal_parts(unscaled, scale);
        let integral = integral.trim_start_matches('0');
        let fraction = fraction.trim_end_matches('0');
        let integral_digits = self.integral_digits();
        let too_long = integral.len() > integral_digits || fraction.len() > self.fraction;
        let mut body = String::new();
        let mut missing = integral_digits.saturating_sub(integral.len());
        let mut digits = integral.chars();
        let zeros = self.integral.first() == Some(&'0');

        for c in &self.integral {
            if *c == ',' {
                body.push(if body.ends_with(|c: char| c.is_ascii_digit()) { ',' } else { ' ' });
                continue;
            }
            body.push(match (too_long, missing) {
                (true, _) => '#',
                (false, 0) => digits.next().unwrap_or('0'),
                (false, _) if zeros => '0',
                (false, _) => ' ',
            });
            missing = missing.saturating_sub(1);
        }

        if self.has_point {
            body.push('.');
            body.extend(
                (0..self.fraction)
                    .map(|i| if too_long { '#' } else { fraction.as_bytes().get(i).map_or('0', |b| char::from(*b)) }),
            );
        }

        let (before, after) = match (self.sign, negative) {
            (None, _) => ("", ""),
            (Some(('P', _)), true) => ("<", ">"),
            (Some(('P', _)), false) => ("", "  "),
            (Some((kind, in_front)), _) => {
                let sign = if negative {
                    "-"
                } else if kind == 'S' {
                    "+"
                } else {
                    " "
                };
                if in_front { (sign, "") } else { ("", sign) }
            }
        };

        if self.dollar {
            body.insert(0, '$');
        }
        // The sign is adjacent to the digits. A zero precedes the decimal point if there is room for it.
        body.insert_str(body.len() - body.trim_start().len(), before);
        out.extend([body.replace(" .", "0.").as_str(), after]);
    }

    fn parse_number(&self, text: &str) -> Option<i128> {
        let mut rest = text.trim();
        let mut negative = false;
        if self.sign.is_some_and(|(kind, _)| kind == 'P') {
            if let Some(inner) = rest.strip_prefix('<').and_then(|r| r.strip_suffix('>')) {
                (rest, negative) = (inner, true);
            }
        } else if let Some((_, in_front)) = self.sign {
            let strip = |rest: &'_ str, sign: char| {
                if in_front { rest.strip_prefix(sign).map(str::len) } else { rest.strip_suffix(sign).map(str::len) }
            };
            for sign in ['-', '+'] {
                if let Some(length) = strip(rest, sign) {
                    rest = if in_front { &rest[rest.len() - length..] } else { &rest[..length] };
                    negative = sign == '-';
                    break;
                }
            }
        }

        if self.dollar {
            rest = rest.strip_prefix('$').or_else(|| rest.strip_suffix('$'))?;
        }

        let (integral, fraction) = rest.split_once('.').unwrap_or((rest, ""));
        let digits: String = integral.chars().filter(|c| *c != ',').collect();
        let exact = self.integral.first() == Some(&'0');
        let fits = if exact { digits.len() == self.integral_digits() } else { digits.len() <= self.integral_digits() };
        let groups_match = {
            // Commas must be at the same distances from the decimal point as in the format.
            let from_end = |chars: &[char]| -> Vec<usize> {
                chars.iter().rev().enumerate().filter(|(_, c)| **c == ',').map(|(i, _)| i).collect()
            };
            let characters: Vec<char> = integral.chars().collect();
            let (actual, expected) = (from_end(&characters), from_end(&self.integral));
            expected.starts_with(&actual)
                && expected.iter().skip(actual.len()).all(|position| *position >= characters.len())
        };
        if !fits
            || digits.starts_with(['+', '-'])
            || !groups_match
            || fraction.len() > self.fraction
            || (digits.is_empty() && fraction.is_empty())
        {
            return None;
        }

        let unscaled: i128 = format!("{digits}{fraction:0<width$}", width = self.fraction).parse().ok()?;
        Some(if negative { -unscaled } else { unscaled })
    }
}

/// `to_char` of a decimal.
pub fn to_char(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let DataType::Decimal128(_, scale) = args[0].data_type() else {
        return Err(SparkError::internal("to_char needs a decimal"));
    };
    let (values, formats) = (args[0].as_primitive::<Decimal128Type>(), text(&args[1])?);
    let mut parsed = Parsed::new(&formats);
    each_text(args, |row, out| {
        parsed.get(row, NumberFormat::parse)?.write(values.value(row), *scale, out);
        Ok(true)
    })
}

/// `to_number`. The format determines the result type.
pub fn to_number(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (values, formats) = (text(&args[0])?, text(&args[1])?);
    let mut parsed = Parsed::new(&formats);
    let numbers = each::<Decimal128Type>(args, |row| {
        let (value, format) = (values.value(row), formats.value(row));
        match parsed.get(row, NumberFormat::parse)?.parse_number(value) {
            Some(number) => Ok(Some(number)),
            None if call.name.starts_with("try_") => Ok(None),
            None => Err(SparkError::new(
                Exception::IllegalArgument,
                "INVALID_FORMAT.MISMATCH_INPUT",
                "42601",
                format!("The format is invalid: '{format}'. The input \"STRING\" '{value}' does not match the format."),
            )),
        }
    })?;
    Ok(Arc::new(numbers.with_data_type(call.returns.clone())))
}

/// A pattern such as `$#,##0.0#`.
#[derive(Default)]
struct DecimalFormat<'a> {
    prefix: &'a str,
    suffix: &'a str,
    /// The prefix and suffix of negative numbers, if the pattern specifies them.
    negative: Option<(&'a str, &'a str)>,
    group: usize,
    integral_min: usize,
    fraction_min: usize,
    fraction_max: usize,
}

impl<'a> DecimalFormat<'a> {
    fn with_places(places: usize) -> Self {
        Self { group: 3, integral_min: 1, fraction_min: places, fraction_max: places, ..Self::default() }
    }

    fn parse(pattern: &'a str) -> Result<Self, SparkError> {
        const DIGITS: [char; 4] = ['#', '0', ',', '.'];
        if pattern.is_empty() {
            return Ok(Self::with_places(0));
        }

        let sections = |pattern: &'a str| {
            let (prefix, rest) = pattern.split_at(pattern.find(DIGITS).unwrap_or(pattern.len()));
            let suffix = rest.trim_start_matches(DIGITS);
            (prefix, &rest[..rest.len() - suffix.len()], suffix)
        };
        let (positive, negative) = pattern.split_once(';').map_or((pattern, None), |(p, n)| (p, Some(sections(n))));
        let (prefix, number, suffix) = sections(positive);
        if suffix.contains(['#', '0']) || pattern.contains(['\'', '¤', '‰']) {
            return Err(SparkError::unsupported(format!("format_number with the pattern {pattern}")));
        }

        let (integral, fraction) = number.split_once('.').unwrap_or((number, ""));
        Ok(Self {
            prefix,
            suffix,
            negative: negative.map(|(prefix, _, suffix)| (prefix, suffix)),
            group: integral.rsplit_once(',').map_or(0, |(_, last)| last.len()),
            integral_min: if number.contains('0') { integral.matches('0').count() } else { integral.len().min(1) },
            fraction_min: fraction.matches('0').count(),
            fraction_max: fraction.len(),
        })
    }

    fn is_percent(&self) -> bool {
        self.prefix.contains('%') || self.suffix.contains('%')
    }

    fn number(&self, mut digits: Digits) -> String {
        digits.round(self.fraction_max as i32, Half::Even);
        let (integral, fraction) = digits.parts(self.fraction_max);
        let fraction = &fraction[..fraction.trim_end_matches('0').len().max(self.fraction_min)];
        let integral = integral.trim_start_matches('0');
        let integral =
            "0".repeat(self.integral_min.max(fraction.is_empty().into()).saturating_sub(integral.len())) + integral;

        let mut out = String::new();
        for (i, digit) in integral.chars().enumerate() {
            out.extend((i > 0 && (integral.len() - i).is_multiple_of(self.group)).then_some(','));
            out.push(digit);
        }
        if fraction.is_empty() { out } else { format!("{out}.{fraction}") }
    }

    fn write(&self, negative: bool, number: &str, out: &mut String) {
        match self.negative {
            Some((prefix, suffix)) if negative => out.extend([prefix, number, suffix]),
            _ => out.extend([if negative { "-" } else { "" }, self.prefix, number, self.suffix]),
        }
    }
}

/// `format_number` with a number of decimal places or a pattern.
pub fn format_number(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    const PLACES_MAX: usize = 340;
    // Numbers that are read as numbers are not printed.
    let printed = |values: &ArrayRef, is_read: bool| {
        to_text(&values.slice(0, if is_read { 0 } else { values.len() }), call.rules.zone)
    };
    let places = args[1].as_primitive_opt::<Int32Type>();
    let doubles = args[0].data_type().is_floating().then(|| numbers::<Float64Type>(&args[0])).transpose()?;
    let (exact, patterns) = (printed(&args[0], doubles.is_some())?, printed(&args[1], places.is_some())?);

    each_text(args, |row, out| {
        let format = match places.map(|places| usize::try_from(places.value(row))) {
            Some(Ok(places)) => DecimalFormat::with_places(places.min(PLACES_MAX)),
            Some(Err(_)) => return Ok(false),
            None => DecimalFormat::parse(patterns.value(row))?,
        };

        match doubles.as_ref().map(|values| values.value(row) * if format.is_percent() { 100.0 } else { 1.0 }) {
            Some(value) if value.is_nan() => out.push_str("NaN"),
            Some(value) if value.is_infinite() => format.write(value < 0.0, "∞", out),
            Some(value) => {
                // Java prints the shortest digits, but rounds by the exact value.
                let (mut digits, places) = (Digits::of(value), format.fraction_max.min(PLACES_MAX));
                if digits.digits.len() as i32 - digits.point > places as i32 {
                    digits = Digits::of_plain(&format!("{value:.places$}"));
                }
                format.write(digits.negative, &format.number(digits), out);
            }
            None => {
                let mut digits = Digits::of_plain(exact.value(row));
                digits.point += if format.is_percent() { 2 } else { 0 };
                format.write(digits.negative, &format.number(digits), out);
            }
        }
        Ok(true)
    })
}
