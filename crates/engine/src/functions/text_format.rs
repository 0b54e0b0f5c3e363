//! Numbers and others as text by a format: Java's `Formatter`, and the formats of `to_char` and `to_number`.

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int32Type, Int64Type};

use super::table::{Arg, Call, Gives, Nulls, Out, Row, each, each_text, numbers, text};
use crate::number::{Digits, Half, grouped, rescale, write_decimal, write_double};
use crate::{Exception, SparkError};
use std::sync::Arc;

use Arg::{Any, Int, Text};
use Nulls::{Always, First};

pub(crate) const TABLE: &[Row] = &[
    Row::new("format_number", &[Any, Int], Gives::Text, Always, format_number),
    Row::new("format_string", &[Text], Gives::Text, First, format_string).more(Any),
];

/// The digits of a decimal before and behind the point, with the sign apart.
fn decimal_parts(unscaled: i128, scale: i8) -> (bool, String, String) {
    let mut out = String::new();
    write_decimal(&mut out, unscaled.checked_abs().unwrap_or(i128::MAX), scale);
    let (whole, fraction) = out.split_once('.').unwrap_or((&out, ""));
    (unscaled < 0, whole.to_owned(), fraction.to_owned())
}

fn format_number(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let places = numbers::<Int32Type>(&args[1])?;
    let write = |out: &mut String, negative: bool, whole: &str, fraction: &str| {
        if negative && (whole.bytes().chain(fraction.bytes())).any(|b| b != b'0') {
            out.push('-');
        }
        out.push_str(&grouped(whole));
        if !fraction.is_empty() {
            out.push('.');
            out.push_str(fraction);
        }
    };
    match args[0].data_type() {
        DataType::Decimal128(_, scale) => {
            let (values, scale) = (args[0].as_primitive::<Decimal128Type>(), *scale);
            each_text(args, |row, out| {
                let Ok(places) = i8::try_from(places.value(row)) else { return Ok(false) };
                if places < 0 {
                    return Ok(false);
                }
                let value = values.value(row);
                let Some(rounded) = rescale(value, i32::from(scale), i32::from(places), Half::Even) else {
                    return Ok(false);
                };
                let (negative, whole, fraction) = decimal_parts(rounded, places);
                write(out, negative, &whole, &fraction);
                Ok(true)
            })
        }
        t if t.is_floating() => {
            let values = numbers::<Float64Type>(&args[0])?;
            each_text(args, |row, out| {
                let Ok(places) = usize::try_from(places.value(row)) else { return Ok(false) };
                let value = values.value(row);
                if value.is_finite() {
                    // Java's DecimalFormat rounds the exact value of the double, as Rust does.
                    let text = format!("{:.places$}", value.abs());
                    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
                    write(out, value < 0.0, whole, fraction);
                } else {
                    out.push_str(match value {
                        v if v.is_nan() => "NaN",
                        v if v > 0.0 => "∞",
                        _ => "-∞",
                    });
                }
                Ok(true)
            })
        }
        _ => {
            let values = numbers::<Int64Type>(&args[0])?;
            each_text(args, |row, out| {
                let Ok(places) = usize::try_from(places.value(row)) else { return Ok(false) };
                let value = values.value(row);
                write(out, value < 0, &value.unsigned_abs().to_string(), &"0".repeat(places));
                Ok(true)
            })
        }
    }
}

/// A value to be formatted.
enum Value {
    Null,
    Whole(i64),
    Double(f64),
    Decimal(i128, i8),
    Text(String),
}

/// A column of values to be formatted; dates and timestamps are numbers here, as in Spark.
enum Column {
    Whole(arrow::array::Int64Array, DataType),
    Double(arrow::array::Float64Array),
    Decimal(arrow::array::Decimal128Array, i8),
    Text(StringViewArray),
}

impl Column {
    fn new(array: &ArrayRef, call: &Call<'_>) -> Result<Self, SparkError> {
        Ok(match array.data_type() {
            t if t.is_integer() || matches!(t, DataType::Date32 | DataType::Timestamp(..)) => {
                let narrow = if t == &DataType::Date32 {
                    arrow::compute::cast(array, &DataType::Int32)?
                } else {
                    Arc::clone(array)
                };
                Self::Whole(numbers(&narrow)?, t.clone())
            }
            t if t.is_floating() => Self::Double(numbers(array)?),
            DataType::Decimal128(_, scale) => Self::Decimal(array.as_primitive::<Decimal128Type>().clone(), *scale),
            _ => Self::Text(super::cast::to_text(array, call.rules.zone)?),
        })
    }

    fn value(&self, row: usize) -> Value {
        match self {
            Self::Whole(a, _) if a.is_valid(row) => Value::Whole(a.value(row)),
            Self::Double(a) if a.is_valid(row) => Value::Double(a.value(row)),
            Self::Decimal(a, scale) if a.is_valid(row) => Value::Decimal(a.value(row), *scale),
            Self::Text(a) if a.is_valid(row) => Value::Text(a.value(row).to_owned()),
            _ => Value::Null,
        }
    }

    /// A negative number in another base has as many bits as its type.
    fn bits(&self, value: i64) -> u64 {
        let value = value.cast_unsigned();
        match self {
            Self::Whole(_, DataType::Int8) => value & 0xFF,
            Self::Whole(_, DataType::Int16) => value & 0xFFFF,
            Self::Whole(_, DataType::Int32) => value & 0xFFFF_FFFF,
            _ => value,
        }
    }
}

/// `%[index$][flags][width][.precision]conversion`.
#[derive(Default)]
struct Spec {
    index: Option<usize>,
    flags: String,
    width: usize,
    precision: Option<usize>,
    conversion: char,
}

impl Spec {
    fn read(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<Self> {
        let mut spec = Self::default();
        let number = |chars: &mut std::iter::Peekable<std::str::Chars<'_>>| {
            let mut digits = String::new();
            while let Some(c) = chars.next_if(char::is_ascii_digit) {
                digits.push(c);
            }
            digits.parse::<usize>().ok().map(|n| n.min(10_000))
        };
        // Digits are an index if a dollar follows; a zero in front is a flag.
        if chars.peek().is_some_and(|c| ('1'..='9').contains(c)) {
            let digits = number(chars)?;
            if chars.next_if_eq(&'$').is_some() {
                spec.index = Some(digits);
            } else {
                spec.width = digits;
            }
        }
        while let Some(flag) = chars.next_if(|c| "-#+ 0,(<".contains(*c)) {
            spec.flags.push(flag);
        }
        if chars.peek().is_some_and(char::is_ascii_digit) {
            spec.width = number(chars)?;
        }
        if chars.next_if_eq(&'.').is_some() {
            spec.precision = Some(number(chars)?);
        }
        spec.conversion = chars.next()?;
        Some(spec)
    }

    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    fn padded(&self, text: &str, out: &mut String) {
        let missing = self.width.saturating_sub(text.chars().count());
        if self.has('-') {
            out.push_str(text);
            out.extend(std::iter::repeat_n(' ', missing));
        } else {
            out.extend(std::iter::repeat_n(' ', missing));
            out.push_str(text);
        }
    }

    /// A number's digits with its sign, grouped and filled with zeros as the flags say.
    fn signed(&self, negative: bool, whole: &str, rest: &str, out: &mut String) {
        let whole = if self.has(',') { grouped(whole) } else { whole.to_owned() };
        let (before, after) = match negative {
            true if self.has('(') => ("(", ")"),
            true => ("-", ""),
            false if self.has('+') => ("+", ""),
            false if self.has(' ') => (" ", ""),
            false => ("", ""),
        };
        let length = before.len() + whole.len() + rest.len() + after.len();
        let zeros = if self.has('0') { self.width.saturating_sub(length) } else { 0 };
        self.padded(&format!("{before}{}{whole}{rest}{after}", "0".repeat(zeros)), out);
    }

    fn write(&self, value: &Value, column: &Column, out: &mut String) -> Result<(), SparkError> {
        let wrong = || {
            SparkError::plain(
                Exception::IllegalArgument,
                format!("%{} does not take a value of this type", self.conversion),
            )
        };
        let upper = self.conversion.is_ascii_uppercase();
        let plain = |text: String, out: &mut String| {
            let text = match self.precision {
                Some(most) => text.chars().take(most).collect(),
                None => text,
            };
            self.padded(&if upper { text.to_uppercase() } else { text }, out);
        };
        match (self.conversion.to_ascii_lowercase(), value) {
            ('b', Value::Null) => plain("false".to_owned(), out),
            ('b', Value::Text(text)) => plain(if text == "false" { "false" } else { "true" }.to_owned(), out),
            ('b', _) => plain("true".to_owned(), out),
            (_, Value::Null) => plain("null".to_owned(), out),
            ('s', value) => plain(shown(value), out),
            ('c', Value::Whole(code)) => {
                plain(u32::try_from(*code).ok().and_then(char::from_u32).ok_or_else(wrong)?.to_string(), out);
            }
            ('c', Value::Text(text)) => plain(text.clone(), out),
            ('d', Value::Whole(v)) => self.signed(*v < 0, &v.unsigned_abs().to_string(), "", out),
            ('x' | 'o', Value::Whole(v)) => {
                let bits = column.bits(*v);
                let (prefix, digits) =
                    if self.conversion == 'o' { ("0", format!("{bits:o}")) } else { ("0x", format!("{bits:x}")) };
                let text = if self.has('#') { format!("{prefix}{digits}") } else { digits };
                let zeros = if self.has('0') { self.width.saturating_sub(text.len()) } else { 0 };
                let text = format!("{}{text}", "0".repeat(zeros));
                self.padded(&if upper { text.to_uppercase() } else { text }, out);
            }
            ('f' | 'e' | 'g', Value::Double(v)) if !v.is_finite() => {
                let mut text = String::new();
                write_double(&mut text, *v);
                self.padded(&text, out);
            }
            ('f', Value::Double(v)) => self.fixed(Digits::of(*v), out),
            ('f', Value::Decimal(unscaled, scale)) => {
                let places = i8::try_from(self.precision.unwrap_or(6)).unwrap_or(38);
                let rounded = rescale(*unscaled, i32::from(*scale), i32::from(places), Half::Up).unwrap_or(*unscaled);
                let (negative, whole, fraction) = decimal_parts(rounded, places);
                let rest = if fraction.is_empty() { String::new() } else { format!(".{fraction}") };
                self.signed(negative, &whole, &rest, out);
            }
            ('e', Value::Double(v)) => {
                let text = self.scientific(*v, self.precision.unwrap_or(6));
                self.signed(v.is_sign_negative(), "", &if upper { text.to_uppercase() } else { text }, out);
            }
            ('g', Value::Double(v)) => {
                let precision = self.precision.unwrap_or(6).max(1);
                let size = v.abs();
                if size == 0.0 || (1e-4..10f64.powi(i32::try_from(precision).unwrap_or(6))).contains(&size) {
                    let mut digits = Digits::of(*v);
                    let places = (i32::try_from(precision).unwrap_or(6) - digits.point).max(0);
                    digits.round(places, Half::Up);
                    let (whole, fraction) = digits.parts(usize::try_from(places).unwrap_or(0));
                    let rest = if fraction.is_empty() { String::new() } else { format!(".{fraction}") };
                    self.signed(digits.negative, &whole, &rest, out);
                } else {
                    self.signed(v.is_sign_negative(), "", &self.scientific(*v, precision - 1), out);
                }
            }
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn fixed(&self, mut digits: Digits, out: &mut String) {
        let places = self.precision.unwrap_or(6);
        digits.round(i32::try_from(places).unwrap_or(i32::MAX), Half::Up);
        let (whole, fraction) = digits.parts(places);
        let rest = if fraction.is_empty() { String::new() } else { format!(".{fraction}") };
        self.signed(digits.negative, &whole, &rest, out);
    }

    /// `1.500000e+10`, without a sign.
    fn scientific(&self, value: f64, places: usize) -> String {
        let mut digits = Digits::of(value);
        digits.round(i32::try_from(places).unwrap_or(i32::MAX) + 1 - digits.point, Half::Up);
        let exponent = if value == 0.0 { 0 } else { digits.point - 1 };
        let digit = |i: usize| char::from(b'0' + digits.digits.get(i).copied().unwrap_or(0));
        let fraction: String = (1..=places).map(digit).collect();
        let point = if fraction.is_empty() { "" } else { "." };
        format!("{}{point}{fraction}e{}{:02}", digit(0), if exponent < 0 { '-' } else { '+' }, exponent.abs())
    }
}

fn shown(value: &Value) -> String {
    let mut text = String::new();
    match value {
        Value::Null => text.push_str("null"),
        Value::Whole(v) => text = v.to_string(),
        Value::Double(v) => write_double(&mut text, *v),
        Value::Decimal(unscaled, scale) => write_decimal(&mut text, *unscaled, *scale),
        Value::Text(v) => text.clone_from(v),
    }
    text
}

fn format_string(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let formats = text(&args[0])?;
    let columns = args[1..].iter().map(|a| Column::new(a, call)).collect::<Result<Vec<_>, _>>()?;
    each_text(&args[..1], |row, out| {
        let format = formats.value(row);
        let mut chars = format.chars().peekable();
        let (mut next, mut last) = (0, 0);
        while let Some(c) = chars.next() {
            if c != '%' {
                out.push(c);
                continue;
            }
            let spec = Spec::read(&mut chars).ok_or_else(|| {
                SparkError::plain(Exception::IllegalArgument, format!("Conversion = '%' in the format '{format}'"))
            })?;
            match spec.conversion {
                '%' => spec.padded("%", out),
                'n' => out.push('\n'),
                _ => {
                    let at = match spec.index {
                        Some(index) => index.saturating_sub(1),
                        None if spec.has('<') => last,
                        None => {
                            next += 1;
                            next - 1
                        }
                    };
                    last = at;
                    let column = columns.get(at).ok_or_else(|| {
                        SparkError::plain(
                            Exception::IllegalArgument,
                            format!("Format specifier '%{}'", spec.conversion),
                        )
                    })?;
                    spec.write(&column.value(row), column, out)?;
                }
            }
        }
        Ok(true)
    })
}

/// A format of `to_char` and `to_number`, such as `S99G999D99`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NumberFormat {
    /// Before the point, in order: `0` and `9` are places of digits, `,` groups them.
    whole: Vec<char>,
    fraction: usize,
    has_point: bool,
    dollar: bool,
    /// `S`, `M` for MI or `P` for PR, and whether it stands in front.
    sign: Option<(char, bool)>,
}

impl NumberFormat {
    pub(crate) fn parse(text: &str) -> Result<Self, SparkError> {
        let wrong = || {
            SparkError::analysis(
                "INVALID_FORMAT.UNEXPECTED_TOKEN",
                "42601",
                format!(
                    "The format is invalid: '{text}'. Found an unexpected token; the structure of the format string must match: `[MI|S] [$] [0|9|G|,]* [.|D] [0|9]* [$] [PR|MI|S]`."
                ),
            )
        };
        let upper = text.to_uppercase();
        let mut rest = upper.as_str();
        let mut sign = None;
        for (word, letter) in [("MI", 'M'), ("S", 'S')] {
            if let (None, Some(behind)) = (sign, rest.strip_prefix(word)) {
                (rest, sign) = (behind, Some((letter, true)));
            }
        }
        for (word, letter) in [("PR", 'P'), ("MI", 'M'), ("S", 'S')] {
            if let (None, Some(before)) = (sign, rest.strip_suffix(word)) {
                (rest, sign) = (before, Some((letter, false)));
            }
        }
        let dollar = rest.starts_with('$') || rest.ends_with('$');
        let rest = rest.trim_start_matches('$').trim_end_matches('$');
        let (whole, fraction) = rest.split_once(['.', 'D']).map_or((rest, None), |(w, f)| (w, Some(f)));
        let whole: Vec<char> = whole.chars().map(|c| if c == 'G' { ',' } else { c }).collect();
        let digits = |c: &char| matches!(c, '0' | '9');
        let fits =
            whole.iter().all(|c| digits(c) || *c == ',') && fraction.is_none_or(|f| f.chars().all(|c| digits(&c)));
        let fraction_digits = fraction.map_or(0, str::len);
        if !fits || whole.iter().filter(|c| digits(c)).count() + fraction_digits == 0 {
            return Err(wrong());
        }
        Ok(Self { whole, fraction: fraction_digits, has_point: fraction.is_some(), dollar, sign })
    }

    fn places(&self) -> usize {
        self.whole.iter().filter(|c| **c != ',').count()
    }

    /// Precision and scale of what `to_number` yields.
    pub(crate) fn decimal(&self) -> (u8, i8) {
        let precision = u8::try_from(self.places() + self.fraction).unwrap_or(38).min(38);
        (precision, i8::try_from(self.fraction).unwrap_or(38).min(38))
    }

    fn write(&self, unscaled: i128, scale: i8, out: &mut String) {
        let (negative, whole, fraction) = decimal_parts(unscaled, scale);
        let whole = whole.trim_start_matches('0');
        let fraction = fraction.trim_end_matches('0');
        let places = self.places();
        let too_long = whole.len() > places || fraction.len() > self.fraction;
        let mut body = String::new();
        let mut missing = places.saturating_sub(whole.len());
        let mut digits = whole.chars();
        let zeros = self.whole.first() == Some(&'0');
        let mut place = 0;
        for c in &self.whole {
            if *c == ',' {
                body.push(if too_long || zeros || missing == 0 { ',' } else { ' ' });
                continue;
            }
            place += 1;
            body.push(match (too_long, missing) {
                (true, _) => '#',
                (false, 0) => digits.next().unwrap_or('0'),
                // A number below one still shows its zero.
                (false, _) if zeros || (place == places && whole.is_empty()) => '0',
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
        // Signs stand next to the number, behind the blanks before it.
        let blanks = body.len() - body.trim_start_matches(' ').len();
        let number = body.split_off(blanks);
        out.push_str(&body);
        let dollar = if self.dollar { "$" } else { "" };
        match (self.sign, negative) {
            (Some(('S', true)), true) | (Some(('M', true)), true) => out.push_str(&format!("-{dollar}{number}")),
            (Some(('S', true)), false) => out.push_str(&format!("+{dollar}{number}")),
            (Some(('M', true)), false) => out.push_str(&format!(" {dollar}{number}")),
            (Some(('P', _)), true) => out.push_str(&format!("<{dollar}{number}>")),
            (Some(('P', _)), false) => out.push_str(&format!(" {dollar}{number} ")),
            (Some(_), true) => out.push_str(&format!("{dollar}{number}-")),
            (Some(('S', _)), false) => out.push_str(&format!("{dollar}{number}+")),
            (Some(_), false) => out.push_str(&format!("{dollar}{number} ")),
            (None, _) => out.push_str(&format!("{dollar}{number}")),
        }
    }

    fn read(&self, text: &str) -> Option<i128> {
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
        let (whole, fraction) = rest.split_once('.').unwrap_or((rest, ""));
        let digits: String = whole.chars().filter(|c| *c != ',').collect();
        let exact = self.whole.first() == Some(&'0');
        let fits = if exact { digits.len() == self.places() } else { digits.len() <= self.places() };
        let groups_match = {
            // Commas must stand where the format has them, counted from the point.
            let from_end = |chars: &[char]| -> Vec<usize> {
                chars.iter().rev().enumerate().filter(|(_, c)| **c == ',').map(|(i, _)| i).collect()
            };
            let own: Vec<char> = whole.chars().collect();
            let (given, wanted) = (from_end(&own), from_end(&self.whole));
            wanted.starts_with(&given) && wanted.iter().skip(given.len()).all(|at| *at >= own.len())
        };
        if !fits || !groups_match || fraction.len() > self.fraction || (digits.is_empty() && fraction.is_empty()) {
            return None;
        }
        let unscaled: i128 = format!("{digits}{fraction:0<width$}", width = self.fraction).parse().ok()?;
        Some(if negative { -unscaled } else { unscaled })
    }
}

/// The format of the row before, which nearly always is that of this row too.
fn known<'a>(kept: &'a mut Option<(String, NumberFormat)>, text: &str) -> Result<&'a NumberFormat, SparkError> {
    if kept.as_ref().is_none_or(|(known, _)| known != text) {
        *kept = Some((text.to_owned(), NumberFormat::parse(text)?));
    }
    kept.as_ref().map(|(_, format)| format).ok_or_else(|| SparkError::internal("a format that was not kept"))
}

/// `to_char` of a decimal.
pub(crate) fn to_char(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let DataType::Decimal128(_, scale) = args[0].data_type() else {
        return Err(SparkError::internal("to_char of what is no decimal"));
    };
    let (values, formats) = (args[0].as_primitive::<Decimal128Type>(), text(&args[1])?);
    let mut kept = None;
    each_text(args, |row, out| {
        known(&mut kept, formats.value(row))?.write(values.value(row), *scale, out);
        Ok(true)
    })
}

/// `to_number`, whose type the format says.
pub(crate) fn to_number(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (values, formats) = (text(&args[0])?, text(&args[1])?);
    let mut kept = None;
    let numbers = each::<Decimal128Type>(args, |row| {
        let (value, format) = (values.value(row), formats.value(row));
        match known(&mut kept, format)?.read(value) {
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
