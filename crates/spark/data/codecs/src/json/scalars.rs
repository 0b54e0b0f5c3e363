//! Converts a value of a tape to a scalar type.

use andiron_values::SparkError;
use andiron_values::datetime::{SECOND_US, TimeFormats};
use andiron_values::number::parse_decimal;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::columns::Shared;
use super::tape::{TapeNode, Token, write_compact, write_scalar};
use crate::scalar_builder::ScalarBuilder;

/// Appends `token`, which is at index `at` of the tape. If it has the wrong type, appends nothing and returns `None`.
// Always inlined, so that the match on the scalar type and that on `Column` are in one function.
#[inline(always)]
pub(super) fn append_scalar<N: TapeNode>(
    builder: &mut ScalarBuilder,
    tape: &[N],
    at: usize,
    token: Token<'_>,
    shared: &mut Shared,
) -> Option<()> {
    match builder {
        ScalarBuilder::Int(b) => integer::<i32>(token).map(|v| b.append_value(v)),
        ScalarBuilder::Text(b) => {
            match token {
                Token::Text(text) => b.append_value(text),
                Token::Number(text) if shared.options.exact_strings => b.append_value(text),
                _ if shared.options.exact_strings
                    && let Some(text) = tape[at].source() =>
                {
                    b.append_value(text)
                }
                _ => {
                    let may_differ = matches!(token, Token::Float(_) | Token::Array(_) | Token::Object(_));
                    shared.lacks_source |= shared.options.exact_strings && may_differ;
                    shared.scratch.clear();
                    write_compact(tape, at, &mut shared.scratch);
                    b.append_value(&shared.scratch);
                }
            }
            Some(())
        }
        ScalarBuilder::Long(b) => integer::<i64>(token).map(|v| b.append_value(v)),
        ScalarBuilder::Double(b) => double(token, shared).map(|v| b.append_value(v)),
        ScalarBuilder::Boolean(b) => {
            let Token::Bool(value) = token else { return None };
            b.append_value(value);
            Some(())
        }
        // Jackson also accepts an unsigned byte.
        ScalarBuilder::Byte(b) => {
            integer::<i8>(token).or_else(|| integer::<u8>(token).map(u8::cast_signed)).map(|v| b.append_value(v))
        }
        ScalarBuilder::Short(b) => integer::<i16>(token).map(|v| b.append_value(v)),
        ScalarBuilder::Float(b) => float(token, shared).map(|v| b.append_value(v)),
        ScalarBuilder::Decimal { builder, precision, scale } => {
            decimal(token, *precision, *scale, shared).map(|v| builder.append_value(v))
        }
        ScalarBuilder::Date(b) => shared.read_time(token, TimeFormats::read_date).map(|v| b.append_value(v)),
        ScalarBuilder::Timestamp(b) => match token {
            Token::Int(seconds) => seconds.checked_mul(SECOND_US).map(|v| b.append_value(v)),
            _ => shared.read_time(token, TimeFormats::read_timestamp).map(|v| b.append_value(v)),
        },
        ScalarBuilder::TimestampNtz(b) => {
            shared.read_time(token, TimeFormats::read_timestamp_ntz).map(|v| b.append_value(v))
        }
        ScalarBuilder::Interval(b) => {
            let Token::Text(text) = token else { return None };
            b.append(text)
        }
    }
}

#[inline]
fn integer<T: TryFrom<i64>>(token: Token<'_>) -> Option<T> {
    match token {
        Token::Int(value) => T::try_from(value).ok(),
        _ => None,
    }
}

#[allow(clippy::cast_precision_loss, reason = "Java's getDoubleValue rounds too")]
fn double(token: Token<'_>, shared: &Shared) -> Option<f64> {
    match token {
        Token::Float(value) => Some(value),
        Token::Int(value) => Some(value as f64),
        Token::UInt(value) => Some(value as f64),
        Token::Number(text) => text.parse().ok(),
        Token::Text(_) if !shared.options.non_numeric_numbers => None,
        Token::Text("NaN") => Some(f64::NAN),
        Token::Text("Infinity" | "+Infinity" | "+INF") => Some(f64::INFINITY),
        Token::Text("-Infinity" | "-INF") => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Rounds once: a number that is first rounded to a double can end up exactly between two floats.
#[allow(clippy::cast_possible_truncation, clippy::cast_precision_loss, reason = "Java's getFloatValue rounds too")]
fn float(token: Token<'_>, shared: &mut Shared) -> Option<f32> {
    match token {
        Token::Int(value) => Some(value as f32),
        Token::UInt(value) => Some(value as f32),
        Token::Number(text) => text.parse().ok(),
        Token::Float(value) => {
            let (below, above) = (value.next_down() as f32, value.next_up() as f32);
            shared.lacks_source |= below < above;
            Some(value as f32)
        }
        _ => double(token, shared).map(|value| value as f32),
    }
}

fn decimal(token: Token<'_>, precision: u8, scale: i8, shared: &mut Shared) -> Option<i128> {
    let scratch = &mut shared.scratch;
    match token {
        // Java's BigDecimal takes no white space, unlike a cast.
        Token::Text(text) if text.trim_ascii() != text => None,
        Token::Text(text) if text.contains(',') => {
            if !shared.options.is_us_locale {
                shared.failure = Some(SparkError::unsupported("the option `locale` for a decimal with a comma"));
                return None;
            }
            parse_decimal(&text.replace(',', ""), precision, scale)
        }
        Token::Number(text) | Token::Text(text) => parse_decimal(text, precision, scale),
        Token::Int(_) | Token::UInt(_) | Token::Float(_) => {
            scratch.clear();
            write_scalar(scratch, token);
            parse_decimal(scratch, precision, scale)
        }
        _ => None,
    }
}

/// Decodes Base64, which may be divided into lines.
pub(super) fn binary(token: Token<'_>) -> Option<Vec<u8>> {
    let Token::Text(text) = token else { return None };
    let mut bytes = Vec::new();
    for line in text.split_ascii_whitespace() {
        STANDARD.decode_vec(line, &mut bytes).ok()?;
    }
    Some(bytes)
}
