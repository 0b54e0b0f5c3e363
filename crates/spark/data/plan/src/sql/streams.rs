//! STREAM and WATERMARK in the clause FROM.

use super::Parser;
use crate::PlanError;
use crate::spec::{Expr, Literal, Relation, RelationNode, TableRead};
use crate::syntax::Parsed;
use crate::types::quoted_parts;

impl Parser<'_> {
    /// Whether the next word is STREAM, and not the name of a table.
    pub(super) fn is_stream(&self) -> bool {
        let is_keyword = || match self.dialect.stream_is_keyword {
            true => !self.ends_table(1) && !self.peek(1).is("AS"),
            false => !self.is_table_name(),
        };
        self.is("STREAM") && (self.peek(1).is("(") || self.peek(1).is_name() && is_keyword())
    }

    /// `STREAM t` or `STREAM(t)`, with the options of its reader.
    pub(super) fn stream(&mut self) -> Parsed<Relation> {
        self.expect("STREAM")?;
        let (reads, is_enclosed) = (self.state.reads.len(), self.is("("));
        let table = if is_enclosed { self.enclosed(Self::table_or_function)? } else { self.table_or_function()? };
        let RelationNode::ReadTable { name, mut options, .. } = table.node else {
            self.refuse("STREAM of a function");
            return Ok(RelationNode::OneRow.into());
        };
        if is_enclosed && self.is("WITH (") && self.eat("WITH") {
            options.extend(self.properties()?);
        }
        self.state.reads.truncate(reads);
        Ok(self.read(TableRead { name, options, is_streaming: true }))
    }

    /// IDENTIFIED BY and WATERMARK, which stand before an alias.
    pub(super) fn stream_clauses(&mut self, mut input: Relation) -> Parsed<Relation> {
        if self.after("IDENTIFIED BY", Self::identifier)?.is_some() {
            self.refuse("IDENTIFIED BY");
        }
        if self.is_table_name() || !self.eat("WATERMARK") {
            return Ok(input);
        }
        let mut time = self.expression()?;
        if !self.is("DELAY OF") {
            time = self.aliased(time)?;
        }
        self.expect("DELAY OF")?;
        let delay_threshold = self.delay()?;

        let invalid = |class, message: &str| PlanError::Analysis { class, sql_state: "42000", message: message.into() };
        let name = match time {
            Expr::Attribute { name, .. } => name,
            Expr::Alias { ref names, .. } if names.len() == 1 => {
                let (name, all) = (names.clone(), Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() });
                input = RelationNode::Project { input: Box::new(input), expressions: vec![time, all] }.into();
                name
            }
            Expr::Alias { .. } => {
                let message = "The expression of WATERMARK takes only one name.";
                self.defer(invalid("CANNOT_USE_MULTI_ALIASES_IN_WATERMARK_CLAUSE", message));
                Vec::new()
            }
            _ => {
                let message = "An expression after WATERMARK needs a name, as in WATERMARK to_timestamp(text) AS time.";
                self.defer(invalid("REQUIRES_EXPLICIT_NAME_IN_WATERMARK_CLAUSE", message));
                Vec::new()
            }
        };
        self.grow(2)?;
        let event_time = quoted_parts(&name);
        Ok(RelationNode::WithWatermark { input: Box::new(input), event_time, delay_threshold }.into())
    }

    /// An interval, as the text that `withWatermark` takes.
    fn delay(&mut self) -> Parsed<String> {
        let interval = match if self.is("INTERVAL") { self.interval_literal()? } else { None } {
            Some(Expr::Cast { expr, .. }) => *expr,
            Some(other) => other,
            None => return self.error(),
        };
        Ok(match interval {
            Expr::Literal(Literal::DayTimeInterval(microseconds)) => format!("{microseconds} microseconds"),
            Expr::Literal(Literal::YearMonthInterval(months)) => format!("{months} months"),
            Expr::Literal(Literal::CalendarInterval { months, days, microseconds }) => {
                format!("{months} months {days} days {microseconds} microseconds")
            }
            // The literal has deferred its error.
            _ => String::new(),
        })
    }
}
