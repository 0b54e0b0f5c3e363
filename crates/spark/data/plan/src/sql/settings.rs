//! SET and RESET.

use super::Parser;
use crate::spec::{Expr, Literal, Statement};
use crate::syntax::{Kind, Parsed};

const TIME_ZONE: &str = "spark.sql.session.timeZone";

/// Whether a text can be a key without backticks.
fn is_key(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || r"_.:\".contains(c))
}

impl Parser<'_> {
    pub(super) fn setting_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if self.eat("SET") {
            if self.peek(0).is_spelled(&["TIME"]) && self.peek(1).is_spelled(&["ZONE"]) {
                self.at += 2;
                return self.time_zone().map(Some);
            }
            self.set()
        } else if self.eat("RESET") {
            let key = if self.is_quoted(";") { Some(self.take()) } else { self.reset_key() };
            Statement::Reset { key }
        } else {
            return Ok(None);
        }))
    }

    /// Whether a name in backticks stands before the symbol or the end.
    fn is_quoted(&self, before: &str) -> bool {
        self.peek(0).kind == Kind::Quoted
            && (self.peek(1).kind == Kind::End || self.peek(1).is(before) || self.peek(1).is(";"))
    }

    fn reset_key(&mut self) -> Option<String> {
        let (start, key) = (self.at, self.rest());
        if !key.is_empty() && !is_key(key) {
            let message = "Expected format is 'RESET' or 'RESET key'. If you want to include special characters in key, \
                please use quotes, e.g., RESET `key`.";
            self.reject(start - 1, "INVALID_RESET_COMMAND_FORMAT", "42000", message);
        }
        Some(key.to_owned()).filter(|key| !key.is_empty())
    }

    /// What follows SET. Comments may be part of a value.
    fn set(&mut self) -> Statement {
        let start = self.at;
        if self.is_at_end() || self.eat("- v") {
            return Statement::Set { key: None, value: None };
        }
        let is_key_quoted = self.is_quoted("=");
        let key = if is_key_quoted { self.take() } else { self.unquoted_key() };
        let is_key_valid = is_key_quoted || is_key(&key);
        if self.is_at_end() {
            if !is_key_valid {
                self.reject_set(start - 1);
            }
            return Statement::Set { key: Some(key), value: None };
        }

        let written = self.text[self.peek(0).start..].split_once('=').map_or("", |(_, value)| value);
        let written = written.trim_end_matches(|c: char| c == ';' || c.is_whitespace()).trim_start();
        let is_value_quoted = self.eat("=") && self.is_quoted(";");
        let value = if is_value_quoted { self.take() } else { written.to_owned() };
        let is_value_valid = is_value_quoted || !value.contains(';');
        self.rest();

        let remedy = format!("please use quotes, e.g. SET \"{key}\"=\"{value}\"");
        if !is_key_valid && is_value_quoted {
            let message = format!("\"{key}\" is an invalid property key, {remedy}.");
            self.reject(start - 1, "INVALID_PROPERTY_KEY", "42602", &message);
        } else if !is_value_valid && is_key_quoted {
            let message = format!("\"{value}\" is an invalid property value, {remedy}");
            self.reject(start - 1, "INVALID_PROPERTY_VALUE", "42602", &message);
        } else if !is_key_valid || !is_value_valid {
            self.reject_set(start - 1);
        }
        Statement::Set { key: Some(key), value: Some(value) }
    }

    /// The text up to the first `=`.
    fn unquoted_key(&mut self) -> String {
        let start = self.at;
        while !(self.is_at_end() || self.peek(0).kind == Kind::Symbol && self.peek(0).text.contains('=')) {
            self.at += 1;
        }
        self.text_since(start).to_owned()
    }

    fn reject_set(&mut self, start: usize) {
        let message = "Expected format is 'SET', 'SET key', or 'SET key=value'. If you want to include special \
            characters in key, or include semicolon in value, please use backquotes, e.g., SET `key`=`value`.";
        self.reject(start, "INVALID_SET_SYNTAX", "42000", message);
    }

    fn time_zone(&mut self) -> Parsed<Statement> {
        let start = self.at;
        let zone = if self.is_string() { Some(self.take()) } else { self.zone_offset()? };
        let is_local = zone.is_none() && self.eat("LOCAL");
        if !self.rest().is_empty() || zone.is_none() && !is_local {
            self.reject(start - 3, "_LEGACY_ERROR_TEMP_0045", "42601", "Invalid time zone displacement value.");
        }
        Ok(zone.map_or(Statement::SetLocalTimeZone, |zone| Statement::Set {
            key: Some(TIME_ZONE.to_owned()),
            value: Some(zone),
        }))
    }

    /// An interval as the name of a zone, such as `+05:30`.
    fn zone_offset(&mut self) -> Parsed<Option<String>> {
        let start = self.at;
        let interval = match if self.is("INTERVAL") { self.interval_literal()? } else { None } {
            Some(Expr::Cast { expr, .. }) => *expr,
            Some(other) => other,
            None => return Ok(None),
        };
        let us = match interval {
            Expr::Literal(
                Literal::DayTimeInterval(us) | Literal::CalendarInterval { months: 0, days: 0, microseconds: us },
            ) => us,
            _ => i64::MAX,
        };
        let seconds = us.unsigned_abs() / 1_000_000;
        if us % 1_000_000 != 0 || seconds > 18 * 3600 {
            let message = format!(
                "Error parsing '{}' to interval. The interval value must be in the range of [-18, +18] hours with second \
                 precision.",
                self.text_since(start)
            );
            self.reject(start, "INVALID_INTERVAL_FORMAT.TIMEZONE_INTERVAL_OUT_OF_RANGE", "22006", &message);
        }
        let minutes = format!("{}{:02}:{:02}", if us < 0 { '-' } else { '+' }, seconds / 3600, seconds / 60 % 60);
        Ok(Some(match seconds % 60 {
            _ if seconds == 0 => "Z".to_owned(),
            0 => minutes,
            rest => format!("{minutes}:{rest:02}"),
        }))
    }
}
