//! Converts JSON to variants.

use andiron_values::datetime::Zone;
use andiron_values::number::parse_decimal;
use andiron_values::variant::Variant;

use super::tape::{TapeNode, Token};
use super::{JsonReadOptions, lenient};

/// The parser of `parse_json`.
pub struct VariantParser(JsonReadOptions);

impl VariantParser {
    pub fn new(duplicate_variant_keys: bool) -> Self {
        Self(JsonReadOptions {
            single_quotes: false,
            non_numeric_numbers: false,
            lone_surrogates: false,
            duplicate_variant_keys,
            ..JsonReadOptions::new(Zone::UTC)
        })
    }

    /// Passes the first value of a text to `consume`. Returns `None` if it is malformed.
    pub fn parse<T>(&self, text: &str, consume: impl FnOnce(&Variant<'_>) -> T) -> Option<T> {
        let tape = lenient::parse(text, &self.0)?;
        // Jackson requires whitespace after a number that is the whole value.
        if matches!(tape.first()?.token(), Token::Int(_) | Token::Number(_)) {
            text.split_ascii_whitespace().next()?.parse::<f64>().ok()?;
        }
        Some(consume(&variant_at(&tape, 0, &self.0)))
    }
}

/// The value at an index of the tape.
pub(super) fn variant_at<'a, N: TapeNode>(tape: &'a [N], at: usize, options: &JsonReadOptions) -> Variant<'a> {
    let mut next = at + 1;
    let mut next_child = || {
        let child = variant_at(tape, next, options);
        next += tape[next].size();
        child
    };
    match tape[at].token() {
        Token::Null => Variant::Null,
        Token::Bool(value) => Variant::Boolean(value),
        Token::Int(value) => Variant::Long(value),
        Token::UInt(value) => Variant::Decimal(value.into(), 0),
        Token::Float(value) => Variant::Double(value),
        Token::Number(text) => decimal(text).unwrap_or_else(|| Variant::Double(text.parse().unwrap_or(f64::NAN))),
        Token::Text(text) => Variant::Text(text.into()),
        Token::Array(len) => Variant::Array((0..len).map(|_| next_child()).collect()),
        Token::Object(len) => {
            let mut fields = Vec::with_capacity(len);
            for _ in 0..len {
                if let (Variant::Text(key), value) = (next_child(), next_child()) {
                    fields.push((key, value));
                }
            }
            if options.duplicate_variant_keys {
                fields.reverse();
                fields.sort_by(|a, b| a.0.cmp(&b.0));
                fields.dedup_by(|a, b| a.0 == b.0);
            }
            Variant::Object(fields)
        }
    }
}

/// A number without an exponent and with at most 38 digits.
fn decimal(text: &str) -> Option<Variant<'static>> {
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let scale = i8::try_from(scale).ok().filter(|scale| *scale <= 38 && !text.contains(['e', 'E']))?;
    Some(Variant::Decimal(parse_decimal(text, 38, scale)?, scale))
}
