//! `INTERVAL 1 DAY -2 HOURS`, `INTERVAL '1 day'` and `INTERVAL '1 02' DAY TO HOUR`.

use super::literals::typed;
use super::{Parser, interval};
use crate::PlanError;
use crate::spec::{DataType, Expr};
use crate::syntax::{Kind, Leniency, Parsed};
use crate::types::ddl;

const UNITS: [&str; 11] =
    ["year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond", "microsecond", "nanosecond"];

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
            [] if self.is_string() => interval::typed_literal(&self.take()),
            [] => {
                self.at = start;
                return Ok(None);
            }
            [(value, from)] if self.eat("TO") => {
                let to = self.expect_any(&["YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND"])?;
                let data_type = ddl::single_type(&format!("interval {from} to {to}")).ok();
                data_type.and_then(|data_type| Some((interval::interval_of_type(value, &data_type)?, data_type)))
            }
            _ => {
                let text = amounts.iter().map(|(value, unit)| format!("{value} {unit} ")).collect::<String>();
                if self.dialect.legacy_intervals {
                    interval::interval_of_type(&text, &DataType::CalendarInterval).zip(Some(DataType::CalendarInterval))
                } else {
                    interval::typed_literal(&text)
                }
            }
        };

        let value = self.text_since(start).to_owned();
        let invalid = PlanError::TypedLiteral { type_name: "\"INTERVAL\"".to_owned(), value };
        // The cast carries the interval's fields.
        Ok(Some(self.or_defer(literal.map(|(literal, data_type)| typed(literal, data_type)).ok_or(invalid))))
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
