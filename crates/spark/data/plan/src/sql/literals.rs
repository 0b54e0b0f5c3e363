//! Literals and parameter markers.

use super::{Parameters, Parser};
use crate::PlanError;
use crate::spec::{CastMode, DataType, Expr, Literal, parse_decimal};
use crate::syntax::{Kind, Leniency, Parsed, Token};
use crate::types::ddl;

pub(super) fn string(text: impl Into<String>) -> Expr {
    Expr::Literal(Literal::String(text.into()))
}

/// A literal that the resolver reads as a type. An invalid one is an error even without ANSI mode.
pub(super) fn typed(literal: Literal, data_type: DataType) -> Expr {
    Expr::Cast { expr: Box::new(Expr::Literal(literal)), data_type, mode: CastMode::Ansi }
}

impl Parameters {
    /// The value for `?`, or for the name after a colon.
    pub(super) fn value(&self, marker: &Token<'_>) -> Result<Expr, PlanError> {
        let (found, name) = if marker.is("?") {
            (self.positional.get(marker.link), format!("`?{}`", marker.link))
        } else {
            let found = self.named.iter().find(|(key, _)| *key == marker.text);
            (found.map(|(_, value)| value), format!("`{}`", marker.text))
        };
        found.cloned().ok_or(PlanError::UnboundParameter { name })
    }
}

impl Parser<'_> {
    /// Returns `None` if no literal or marker follows.
    pub(super) fn constant(&mut self) -> Parsed<Option<Expr>> {
        let found = match (self.peek(0).kind, self.peek(1).kind) {
            (Kind::Number, _) => number(&self.take()),
            // The sign is part of the number: -9223372036854775808 is a BIGINT.
            (Kind::Symbol, Kind::Number) if self.eat("-") => number(&format!("-{}", self.take())),
            (Kind::String, _) if self.dialect.keeps_escapes => Ok(string(self.string_as_written())),
            (Kind::String, _) => Ok(string(self.string()?)),
            (Kind::Symbol, _) if self.is("?") || self.peek(1).is_name() && self.eat_marker() => {
                let value = self.state.parameters.value(self.peek(0));
                self.at += 1;
                value
            }
            (Kind::Word, _) if self.eat("NULL") => Ok(Expr::Literal(Literal::Null(DataType::Null))),
            (Kind::Word, _) if let Some(word) = self.eat_any(&["TRUE", "FALSE"]) => {
                Ok(Expr::Literal(Literal::Boolean(word == "TRUE")))
            }
            (Kind::Word, _) if self.is("INTERVAL") => return self.interval_literal(),
            (Kind::Word, Kind::String) if self.eat("X") => binary(&self.take()),
            (Kind::Word, Kind::String) => return Ok(self.typed_literal()),
            _ => return Ok(None),
        };
        Ok(Some(self.or_defer(found)))
    }

    /// The expression, or a placeholder after its error is deferred.
    pub(super) fn or_defer(&mut self, found: Result<Expr, PlanError>) -> Expr {
        found.unwrap_or_else(|error| {
            self.defer(error);
            Expr::Literal(Literal::Null(DataType::Null))
        })
    }

    fn eat_marker(&mut self) -> bool {
        self.eat(":") || ["@", "$"].iter().any(|prefix| self.eat_lenient(prefix, Leniency::ParameterPrefix))
    }

    /// `DATE '2024-01-02'`. After any word but a type, a string is an alias.
    fn typed_literal(&mut self) -> Option<Expr> {
        let data_type = match ddl::single_type_in(&self.peek(0).text, self.dialect).ok()? {
            DataType::TimestampNtz if self.is("TIMESTAMP") && has_zone(&self.peek(1).text) => DataType::Timestamp,
            time @ (DataType::Date | DataType::Timestamp | DataType::TimestampNtz | DataType::Time { .. }) => time,
            other => {
                self.lenient(Leniency::TypedLiteral);
                other
            }
        };
        self.at += 1;
        Some(typed(Literal::String(self.take()), data_type))
    }
}

/// Whether a time zone follows the time of a timestamp.
fn has_zone(text: &str) -> bool {
    text.trim().split_once(':').is_some_and(|(_, time)| time.contains(|c: char| !matches!(c, '0'..='9' | ':' | '.')))
}

fn number(text: &str) -> Result<Expr, PlanError> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let double = || digits.parse().ok().filter(|value: &f64| value.is_finite()).map(Literal::Double);
    let literal = match text[digits.len()..].to_ascii_uppercase().as_str() {
        "D" => double(),
        "F" => digits.parse().ok().filter(|value: &f32| value.is_finite()).map(Literal::Float),
        "L" => digits.parse().ok().map(Literal::Long),
        "S" => digits.parse().ok().map(Literal::Short),
        "Y" => digits.parse().ok().map(Literal::Byte),
        "" if let Ok(value) = digits.parse() => Some(Literal::Integer(value)),
        "" if let Ok(value) = digits.parse() => Some(Literal::Long(value)),
        "" if digits.contains(['e', 'E']) => double(),
        _ => return decimal(digits),
    };
    literal.map(Expr::Literal).ok_or_else(|| PlanError::NumberRange { value: text.to_owned() })
}

fn decimal(text: &str) -> Result<Expr, PlanError> {
    parse_decimal(text).map(Expr::Literal).ok_or_else(|| {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let digits = mantissa.bytes().filter(u8::is_ascii_digit).count();
        let zeros = exponent.parse::<isize>().map_or(usize::MAX, isize::unsigned_abs);
        PlanError::DecimalPrecision { precision: digits.saturating_add(zeros) }
    })
}

fn binary(text: &str) -> Result<Expr, PlanError> {
    let error = || PlanError::TypedLiteral { type_name: "\"X\"".to_owned(), value: format!("'{text}'") };
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    // An odd number of digits lacks a leading zero.
    let pairs = text.as_bytes().rchunks(2).rev();
    let bytes = pairs.map(|pair| pair.iter().try_fold(0, |value, byte| Some(value * 16 + digit(byte)? as u8)));
    Ok(Expr::Literal(Literal::Binary(bytes.collect::<Option<Vec<u8>>>().ok_or_else(error)?.into())))
}
