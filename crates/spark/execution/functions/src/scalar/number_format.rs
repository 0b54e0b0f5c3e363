//! The number formats of `to_char` and `to_number`, and Java's `DecimalFormat` for `format_number`.

use std::sync::Arc;

use andiron_function_def::prepared::Parsed;
use andiron_values::number::{Digits, Half, power_of_ten};
use andiron_values::print::to_text;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int32Type};

use super::table::{ArrayResult, Call, each, each_text, numbers, text};
use super::text_format::decimal_parts;

/// A format of `to_char` and `to_number`, such as `S99G999D99`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NumberFormat {
    /// The digits before the decimal point, between their separators.
    groups: Vec<Group>,
    fraction: usize,
    has_point: bool,
    dollar: bool,
    /// The sign token (`S`, `M` for MI or `P` for PR), and whether it precedes the number.
    sign: Option<(char, bool)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Group {
    width: usize,
    /// It begins with `0`, so it has all its digits.
    is_full: bool,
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
        let groups = integral.split([',', 'G']);
        let fits = groups.clone().chain(fraction).all(|digits| digits.trim_matches(['0', '9']).is_empty());
        let groups = groups.map(|digits| Group { width: digits.len(), is_full: digits.starts_with('0') }).collect();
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

        Ok(Self { groups, fraction: fraction_digits, has_point: fraction.is_some(), dollar, sign })
    }

    fn integral_digits(&self) -> usize {
        self.groups.iter().map(|group| group.width).sum()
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
        let missing = std::iter::repeat_n(' ', integral_digits.saturating_sub(integral.len()));
        let mut digits = missing.chain(integral.chars());

        for (index, group) in self.groups.iter().enumerate() {
            if index > 0 {
                body.push(if body.ends_with(|c: char| c.is_ascii_digit()) { ',' } else { ' ' });
            }
            body.extend(digits.by_ref().take(group.width).map(|digit| match digit {
                _ if too_long => '#',
                ' ' if group.is_full => '0',
                digit => digit,
            }));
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
        let mut body = body.replace(" .", "0.");
        if self.fraction == 0 {
            body = body.replace('.', " ");
        }
        body.insert_str(body.trim_end().len(), after);
        out.push_str(&body);
    }

    /// Whether a text is negative, and what is left without its sign.
    fn without_sign<'a>(&self, text: &'a str) -> (bool, &'a str) {
        let Some((kind, in_front)) = self.sign else { return (false, text) };
        let strip = |sign: char| if in_front { text.strip_prefix(sign) } else { text.strip_suffix(sign) };
        let negative = if kind == 'P' { strip('>').and_then(|rest| rest.strip_prefix('<')) } else { strip('-') };
        let positive = strip('+').filter(|_| kind == 'S');
        (negative.is_some(), negative.or(positive).unwrap_or(text))
    }

    fn parse_number(&self, text: &str) -> Option<i128> {
        let (negative, rest) = self.without_sign(text);
        let rest = if self.dollar { rest.strip_prefix('$')? } else { rest };
        let rest = rest.replace(|c: char| c.is_ascii_whitespace(), "");
        let (integral, fraction) = rest.split_once('.').filter(|_| self.has_point).unwrap_or((&rest, ""));

        let mut widths = integral.rsplit(',').map(str::len);
        let groups_fit = self.groups.iter().rev().all(|group| match widths.next().unwrap_or(0) {
            width if group.is_full => width == group.width,
            width => width <= group.width,
        });
        let digits = integral.replace(',', "") + fraction;
        if !groups_fit || widths.next().is_some() || digits.starts_with(['+', '-']) {
            return None;
        }
        let missing = i32::try_from(self.fraction.checked_sub(fraction.len())?).ok()?;
        let unscaled = digits.parse::<i128>().ok()?.checked_mul(power_of_ten(missing)?)?;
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
        let parser = parsed.get(row, NumberFormat::parse)?;
        match parser.parse_number(value) {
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
    /// The decimal point is written even if no digit follows.
    keeps_point: bool,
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
        let (positive, negative) = pattern.split_once(';').unwrap_or((pattern, ""));
        let negative = Some(negative).filter(|section| !section.is_empty()).map(sections);
        let (prefix, number, suffix) = sections(positive);
        if suffix.contains(['#', '0']) || pattern.contains(['\'', '¤', '‰']) {
            return Err(SparkError::unsupported(format!("format_number with the pattern {pattern}")));
        }

        let (integral, fraction) = number.split_once('.').unwrap_or((number, ""));
        Ok(Self {
            prefix,
            suffix,
            negative: negative.map(|(prefix, _, suffix)| (prefix, suffix)).filter(|own| *own != (prefix, suffix)),
            group: integral.rsplit_once(',').map_or(0, |(_, last)| last.len()),
            integral_min: if number.contains('0') { integral.matches('0').count() } else { integral.len().min(1) },
            // Without any `0`, the digit beside the decimal point counts as one.
            fraction_min: fraction.matches('0').count().max(number.starts_with(".#").into()),
            keeps_point: number.ends_with('.'),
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
        if fraction.is_empty() && !self.keeps_point { out } else { format!("{out}.{fraction}") }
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
