//! The clauses of FROM that Spark 4 has and that are refused by name.

use super::Parser;
use crate::spec::{Relation, RelationNode};
use crate::syntax::Parsed;

impl Parser<'_> {
    /// UNNEST or JSON_TABLE in the place of a table.
    pub(super) fn refused_table(&mut self) -> Parsed<Option<Relation>> {
        if self.is("UNNEST (") && self.eat("UNNEST") {
            self.refuse("UNNEST; use explode");
            self.enclosed(Self::expressions)?;
            self.eat("WITH ORDINALITY");
        } else if self.is("JSON_TABLE (") && self.encloses(1, "COLUMNS") && self.eat("JSON_TABLE") {
            self.refuse("JSON_TABLE");
            self.enclosed(Self::json_table)?;
        } else {
            return Ok(None);
        }
        Ok(Some(RelationNode::OneRow.into()))
    }

    fn json_table(&mut self) -> Parsed<()> {
        self.expression()?;
        self.expect(",")?;
        self.string()?;
        self.expect("COLUMNS")?;
        self.enclosed_list(|parser| {
            parser.identifier()?;
            if !parser.eat("FOR ORDINALITY") {
                parser.data_type()?;
                parser.eat("EXISTS");
                parser.after("PATH", Self::string)?;
            }
            Ok(())
        })?;
        self.eat_any(&["ERROR ON ERROR", "NULL ON ERROR"]);
        Ok(())
    }

    /// `@v1` and CHANGES after a table's name.
    pub(super) fn refused_history(&mut self) -> Parsed<()> {
        if self.eat("@") {
            self.refuse("time travel by @; use VERSION AS OF or TIMESTAMP AS OF");
            let version = self.peek(0).text.strip_prefix(['v', 'V']).unwrap_or(&self.peek(0).text);
            if version.is_empty() || !version.bytes().all(|byte| byte.is_ascii_digit()) {
                return self.error();
            }
            self.at += 1;
        } else if self.eat("CHANGES FROM") {
            self.refuse("CHANGES; use table_changes");
            loop {
                self.expect_any(&["VERSION", "SYSTEM_VERSION", "TIMESTAMP", "SYSTEM_TIME"])?;
                self.value()?;
                self.eat_any(&["INCLUSIVE", "EXCLUSIVE"]);
                if !self.eat("TO") {
                    break;
                }
            }
        }
        Ok(())
    }

    /// An ASOF JOIN or BIN BY after a relation. Returns whether one was there.
    pub(super) fn refused_extension(&mut self) -> Parsed<bool> {
        if self.eat_any(&["ASOF JOIN", "INNER ASOF JOIN", "LEFT ASOF JOIN", "LEFT OUTER ASOF JOIN"]).is_some() {
            self.refuse("ASOF JOIN");
            self.primary_relation()?;
            self.expect("MATCH_CONDITION")?;
            self.enclosed(Self::expression)?;
            self.join_criteria()?;
        } else if self.eat("BIN BY") {
            self.refuse("BIN BY");
            self.enclosed(Self::bins)?;
            self.table_alias()?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn bins(&mut self) -> Parsed<()> {
        for keyword in ["RANGE", "TO"] {
            self.expect(keyword)?;
            self.dotted_name()?;
        }
        self.expect("BIN WIDTH")?;
        self.expression()?;
        self.after("ALIGN TO", Self::expression)?;
        self.expect("DISTRIBUTE UNIFORM")?;
        self.enclosed_list(Self::dotted_name)?;
        for column in ["BIN_START AS", "BIN_END AS", "BIN_DISTRIBUTE_RATIO AS"] {
            self.after(column, Self::identifier)?;
        }
        Ok(())
    }

    /// NEAREST BY in the place of a join's condition.
    pub(super) fn refused_nearest(&mut self) -> Parsed<()> {
        if self.eat_any(&["APPROX NEAREST", "EXACT NEAREST"]).is_some() {
            self.refuse("NEAREST BY in SQL; use nearestByJoin");
            if !self.is("BY") {
                self.number::<u64>()?;
            }
            self.expect("BY")?;
            self.expect_any(&["DISTANCE", "SIMILARITY"])?;
            self.expression()?;
        }
        Ok(())
    }
}
