//! `INTERVAL 1 DAY -2 HOURS`, `INTERVAL '1 day'` and `INTERVAL '1 02' DAY TO HOUR`.

use super::literals::typed;
use super::{Parser, interval};
use crate::PlanError;
use crate::spec::{DataType, Expr, Literal};
use crate::syntax::{Kind, Leniency, Parsed};
use crate::types::ddl;

const UNITS: [&str; 11] =
    ["year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond", "microsecond", "nanosecond"];

/// The class and the message of an error.
type Invalid = (&'static str, String);

/// The unit in the singular.
fn unit(word: &str) -> Option<&'static str> {
    let word = word.strip_suffix(['s', 'S']).unwrap_or(word);
    UNITS.into_iter().find(|unit| unit.eq_ignore_ascii_case(word))
}

impl Parser<'_> {
    /// Returns `None` if INTERVAL is the name of a column.
    pub(super) fn interval_literal(&mut self) -> Parsed<Option<Expr>> {
        let start = self.at;
        self.at += 1;
        let mut amounts = Vec::new();
        while let Some(amount) = self.interval_amount() {
            amounts.push(amount);
        }

        let literal = match amounts.as_slice() {
            [] if self.is_string() => {
                let text = self.take();
                let value = self.text_since(start).to_owned();
                let invalid = PlanError::TypedLiteral { type_name: "\"INTERVAL\"".to_owned(), value };
                let literal = self.interval_of_units(&text).ok_or(invalid);
                return Ok(Some(self.or_defer(literal)));
            }
            [] => {
                self.at = start;
                return Ok(None);
            }
            [(value, from)] if self.eat("TO") => {
                let to = self.expect_any(&["YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND"]).or_else(|error| {
                    let is_there = |plural: &&str| self.eat_lenient(plural, Leniency::IntervalUnit);
                    let plural = ["MONTHS", "HOURS", "MINUTES", "SECONDS"].into_iter().find(is_there);
                    plural.map(|plural| plural.trim_end_matches('S')).ok_or(error)
                })?;
                self.interval_of_fields(value, from, to)
            }
            _ => self.interval_of_amounts(&amounts),
        };

        Ok(Some(literal.unwrap_or_else(|(class, message)| {
            self.reject(start, class, "22006", &message);
            Expr::Literal(Literal::Null(DataType::Null))
        })))
    }

    /// The cast around the literal carries the interval's fields.
    fn interval_of_units(&self, text: &str) -> Option<Expr> {
        match self.dialect.legacy_intervals {
            true => interval::interval_of_type(text, &DataType::CalendarInterval).map(Expr::Literal),
            false => interval::typed_literal(text).map(|(literal, data_type)| typed(literal, data_type)),
        }
    }

    fn interval_of_amounts(&self, amounts: &[(String, &str)]) -> Result<Expr, Invalid> {
        let text = amounts.iter().map(|(value, unit)| format!("{value} {unit}")).collect::<Vec<_>>().join(" ");
        let fault = |(value, unit): &(String, &str)| match *unit {
            "nanosecond" => Some(("INVALID_INTERVAL_FORMAT.INVALID_UNIT", "The unit nanosecond is invalid")),
            _ if value.contains(char::is_alphabetic) => {
                Some(("INVALID_INTERVAL_FORMAT.INVALID_VALUE", "A unit needs a number"))
            }
            "second" => None,
            _ => value
                .contains('.')
                .then_some(("INVALID_INTERVAL_FORMAT.INVALID_FRACTION", "Only seconds can have a fraction")),
        };
        let invalid = |(class, reason)| (class, format!("Error parsing '{text}' to interval. {reason}."));
        amounts.iter().find_map(fault).map(invalid).map_or(Ok(()), Err)?;
        let otherwise = ("INVALID_INTERVAL_FORMAT.INVALID_VALUE", "A number is malformed or too large");
        self.interval_of_units(&text).ok_or_else(|| invalid(otherwise))
    }

    fn interval_of_fields(&self, value: &str, from: &str, to: &str) -> Result<Expr, Invalid> {
        let data_type = ddl::single_type(&format!("interval {from} to {to}")).map_err(|_| {
            let message =
                format!("Error parsing '{value}' to interval. Intervals FROM {from} TO {to} are not supported.");
            ("INVALID_INTERVAL_FORMAT.UNSUPPORTED_FROM_TO_EXPRESSION", message)
        })?;
        let literal = interval::interval_of_type(value, &data_type);
        let literal = match self.dialect.legacy_intervals {
            true => literal.and_then(interval::as_calendar).map(Expr::Literal),
            false => literal.map(|literal| typed(literal, data_type.clone())),
        };
        literal.ok_or_else(|| interval::interval_format_error(value, &data_type))
    }

    /// A signed number or string with its unit.
    fn interval_amount(&mut self) -> Option<(String, &'static str)> {
        let (is_negative, sign) = (self.is("-"), usize::from(self.is_any(&["-", "+"])));
        let (amount, next) = (self.peek(sign), self.peek(sign + 1));
        let digits = amount.text.find(|c: char| !c.is_ascii_digit()).unwrap_or(0);
        let (value, unit, length) = match amount.kind {
            Kind::Number | Kind::String if next.kind == Kind::Word => (&*amount.text, unit(&next.text)?, 2),
            Kind::Word if digits > 0 => (&amount.text[..digits], unit(&amount.text[digits..])?, 1),
            _ => return None,
        };

        let negated = || value.strip_prefix('-').map_or_else(|| format!("-{value}"), str::to_owned);
        let value = if is_negative { negated() } else { value.to_owned() };
        if length == 1 || unit == "quarter" {
            self.lenient(Leniency::IntervalUnit);
        }
        self.at += sign + length;
        Some((value, unit))
    }
}
